// SPDX-License-Identifier: Apache-2.0
//
// The checks of one member that both an adoption and --check-adoption make. An error is an obstacle, and names its remedy.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "adoption/adoption_files.h"
#include "adoption/etcd_copy.h"
#include "flags.h"
#include "host/common/base_config.h"
#include "host/common/member_summary.h"

namespace keyway::etcd_flags {

// Returns a size as "12 MB", rounded up.
std::string FormatMegabytes(uint64_t bytes);

EtcdCopy::Options MakeCopyOptions(const Settings& settings, const AdoptionFiles& files);

// Checks that the flags permit the adoption of this copy, and adds the losses that they accept to `warnings`.
absl::Status CheckFlags(const Settings& settings, const EtcdCopy& copy, std::vector<std::string>* warnings);

// Checks that the member will not encrypt. It could not start beside etcd's files, which an adoption keeps in clear text.
absl::Status CheckNotEncrypting(const base_config::BaseConfig& base);

// Returns the expected result of an import, without making it.
ImportedData EstimateImport(const StoreEstimate& store, const MemberSummary& member);
// Returns whether that estimate is close. Otherwise it is an upper bound, because the engine may compress the data.
bool IsEstimateClose(const MemberSummary& member);

// Returns how much the store may grow between two compactions. etcd's file keeps the largest size that it has had, so its
// unused space shows how much history the usual writes leave.
uint64_t EstimateGrowth(const StoreEstimate& store, uint64_t database_bytes, const MemberSummary& member);

// Checks that the store leaves room for writes. It adds a warning if that room is small, or less than `growth_bytes`.
absl::Status CheckQuota(const Settings& settings, const ImportedData& data, uint64_t growth_bytes,
                        const MemberSummary& member, std::vector<std::string>* warnings);

// What a member has yet to do with the data.
enum class SpaceUse { kImport, kInstallImport, kReceiveSnapshot };
absl::Status CheckSpace(const ImportedData& data, SpaceUse use, const AdoptionFiles& files);

}  // namespace keyway::etcd_flags
