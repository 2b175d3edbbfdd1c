// SPDX-License-Identifier: Apache-2.0
//
// Checks that a restored member fits its storage quota, so that it does not start with the alarm NOSPACE.
#pragma once

#include <cstdint>

#include "absl/status/status.h"
#include "backup/read/prefix_copy.h"
#include "backup/read/restore_records.h"
#include "host/common/base_config.h"
#include "offline/restore.h"

namespace keyway::ctl {

class RestoreQuota {
 public:
  // Finds the quota that the restored member will have. `base` counts only without --config. `flags` must outlive this object.
  RestoreQuota(const RestoreFlags& flags, const base_config::BaseConfig& base, const BackupState& state,
               const PrefixCopy* maybe_copy);

  // Judges the new store, in which the engine counts `store_bytes` for `records`. It only prints a warning if the quota is
  // unknown, with --skip-quota-check, and under etcd's names.
  [[nodiscard]] absl::Status CheckStore(uint64_t store_bytes, RestoreRecords* records) const;
  // For a dry run, which has no store: prints a warning if the records in the backup files alone reach the quota.
  void WarnOfLargeRecords(const BackupState& state, const PrefixCopy* maybe_copy) const;

 private:
  enum class Source : uint8_t { kDefault, kFile, kSetting };

  [[nodiscard]] std::string DescribeExcess(uint64_t bytes) const;

  const RestoreFlags& flags_;
  Source source_ = Source::kDefault;
  uint64_t quota_bytes_ = uint64_t{2} << 30;  // 0 means no quota.
};

}  // namespace keyway::ctl
