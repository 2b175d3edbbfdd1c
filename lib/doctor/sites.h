// SPDX-License-Identifier: Apache-2.0
//
// Summarizes the members' reports by site.
#pragma once

#include <cstdint>
#include <string>

#include "doctor/doctor.h"
#include "etcd/inspect.pb.h"

namespace keyway::doctor {

// Returns the epoch of a Raft term, as raft::EpochOf() does in the kernel. Each failover begins a higher epoch.
constexpr uint64_t GetEpoch(uint64_t term) { return term >> 48 == 0 ? 0 : term >> 32; }

// Returns the highest epoch of the members that answer.
uint64_t FindNewestEpoch(const Survey& survey);

// Returns the remedy for a leader in an earlier epoch than the newest one, without a final period.
std::string AdviseOnEarlierEpoch(bool has_newest_epoch_leader);

// Returns the name, or a placeholder for the members without one.
std::string ShowSiteName(const std::string& name);

// Returns the subject of a finding about the site.
std::string NameSiteSubject(const std::string& name);

// Fills in `cluster->sites` from its members, and from the metrics in `survey`. `own_id` is the member whose
// list that is.
void SummarizeSites(const Survey& survey, const std::string& primary_site, uint64_t own_id,
                    keywaypb::InspectClusterResponse* cluster);

}  // namespace keyway::doctor
