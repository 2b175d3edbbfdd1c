// SPDX-License-Identifier: Apache-2.0
//
// The JSON of the messages between members and of adoption.json. The names of the fields are part of the format.
#pragma once

#include <nlohmann/json.hpp>

#include "adoption/decision.h"

namespace keyway::etcd_flags {

inline constexpr int kAdoptionFormat = 1;

// NOLINTBEGIN(readability-identifier-naming): the library requires these function names.
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(EtcdMember, name, peer_urls, is_learner)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Report, cluster_id, member_id, applied_index, last_write_index,
                                   commit_index_max, members, has_imported, is_sealed)
// NOLINTEND(readability-identifier-naming)

}  // namespace keyway::etcd_flags
