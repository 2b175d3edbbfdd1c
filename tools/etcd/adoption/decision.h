// SPDX-License-Identifier: Apache-2.0
//
// The rules by which the members of a stopped etcd cluster become one Keyway cluster. ADR 42 has the safety argument.
//
// The voter that would win a Raft election is the source. It imports its database and its WAL. Every voter then compares
// its keys with the source's, and verifies that it can hold the import. Only when all have succeeded do they seal their
// directories against etcd. The source then commits and starts. The others join it, and receive a snapshot.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "keyway/backup_proof.hpp"
#include "keyway/etcd_wal.hpp"

namespace keyway::etcd_flags {

struct EtcdMember {
  std::string name;
  std::vector<std::string> peer_urls;
  bool is_learner = false;
  std::vector<std::string> client_urls = {};  // Only the member's own copy has them, not its report.
};
using EtcdMembers = std::map<uint64_t, EtcdMember>;  // By ID.

// The source's data in Keyway's format.
struct ImportedData {
  uint64_t id = 0;    // It is random, and 0 means that there is no import.
  uint64_t term = 0;  // Keyway's elections continue after it.
  uint64_t store_bytes = 0, log_bytes = 0;
  std::string engine = {};
};

// A member's statement about its copy of etcd's data, and about its progress.
struct Report {
  uint64_t cluster_id = 0, member_id = 0;
  uint64_t term = 0;                           // The highest one that the member has seen.
  EtcdPosition last = {};                      // The end of its log.
  uint64_t applied_index = 0;                  // The database has all entries up to this one.
  int64_t revision = 1, compact_revision = 0;  // Of the database.
  uint64_t auth_revision = 0,
           auth_digest = 0;  // The digest covers the users' roles and the roles' permissions.
  EtcdMembers members = {};  // As of `last`.
  std::vector<StoreFingerprint> fingerprints = {};
  ImportedData import = {};
  uint64_t verified_import = 0;  // The ID of the import that fits this member's disk and quota.
  std::string obstacle = {};     // Why this member gives up.
  bool is_sealed = false;        // etcd refuses the directory, so the copy cannot change.
  std::string token = {};        // The member's --initial-cluster-token.
};
using Reports = std::map<uint64_t, Report>;  // By member ID.

inline constexpr char kRemovedText[] =
    "this member was removed from the cluster. Move its data away, and add it again";

enum class Action { kWait, kImport, kHash, kVerify, kSeal, kCommit, kJoin, kRefuse };

struct Decision {
  Action action = Action::kWait;
  std::string reason = {};  // It is set for kWait and kRefuse.
};

// Returns the most advanced report of a voter, or of a learner if no voter has reported. `reports` is not empty.
const Report& ChooseSource(const Reports& reports);

// Returns the report of a voter whose token the cluster takes. etcd ignores that flag after the bootstrap, so the tokens may
// differ. A secret one is preferred to a well-known one, then the most common one, and then the source's.
const Report& ChooseToken(const Reports& reports);

// Returns the term that no member has exceeded.
uint64_t FindHighestTerm(const Reports& reports);

// Returns the fingerprints that the member has yet to compute, without their digests.
std::vector<StoreFingerprint> ListMissingFingerprints(uint64_t own_id, const Reports& reports);

// Returns the names of the voters that lag behind the source's last compaction, so that no hash can compare them.
std::vector<std::string> ListUncomparedVoters(const Reports& reports);

// Returns the next step of a member. `reports` includes its own. `has_formed` says that the Keyway cluster has contacted it.
Decision Decide(uint64_t own_id, const Reports& reports, bool has_formed);

}  // namespace keyway::etcd_flags
