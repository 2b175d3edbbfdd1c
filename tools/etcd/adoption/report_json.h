// SPDX-License-Identifier: Apache-2.0
//
// The JSON of the messages between members. adoption.json has the same form of a member. The names of the fields are part
// of the formats.
#pragma once

#include <nlohmann/json.hpp>

#include "adoption/decision.h"

// NOLINTBEGIN(readability-identifier-naming): the library requires these function names.
namespace keyway {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(EtcdPosition, term, index)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(StoreFingerprint, revision, compact_revision, keys_digest, history_digest)

namespace etcd_flags {

// Members with different formats ignore each other, because they would choose different sources.
inline constexpr int kReportFormat = 2;

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(EtcdMember, name, peer_urls, is_learner)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(ImportedData, id, term, store_bytes, log_bytes, engine)
NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(Report, cluster_id, member_id, term, last, applied_index, revision,
                                   compact_revision, auth_revision, auth_digest, members, fingerprints,
                                   import, verified_import, obstacle, is_sealed)

}  // namespace etcd_flags
}  // namespace keyway
// NOLINTEND(readability-identifier-naming)
