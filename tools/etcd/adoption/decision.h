// SPDX-License-Identifier: Apache-2.0
//
// The rules by which the members of a stopped etcd cluster become one Keyway cluster. ADR 42 has the safety argument.
//
// The voter with the most advanced database is the source. It imports that database. The other voters then seal their
// directories against etcd, and the source commits and starts. The others join it, and receive a snapshot.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace keyway::etcd_flags {

struct EtcdMember {
  std::string name;
  std::vector<std::string> peer_urls;
  bool is_learner = false;
};
using EtcdMembers = std::map<uint64_t, EtcdMember>;  // By ID.

// A member's statement about its copy of etcd's data.
struct Report {
  uint64_t cluster_id = 0, member_id = 0;
  uint64_t applied_index = 0;     // The database has all entries up to this one.
  uint64_t last_write_index = 0;  // The WAL has no later write.
  uint64_t commit_index_max = 0;  // The member has never known a later write to be committed.
  EtcdMembers members;            // As of `applied_index`.
  bool has_imported = false;
  bool is_sealed = false;  // etcd refuses the directory, so this report stays true.
};
using Reports = std::map<uint64_t, Report>;  // By member ID.

enum class Action { kWait, kImport, kSeal, kCommit, kJoin, kRefuse };

struct Decision {
  Action action = Action::kWait;
  std::string reason;  // It is set for kWait and kRefuse.
};

// Keeps the possibly committed writes of the member's `earlier` report. A failed start of etcd closes the WAL, which hides an
// unclean stop, but does not recover the commit index.
void KeepPossibleCommits(const Report& earlier, Report* report);

// Returns the most advanced report of a voter, or of a learner if no voter has reported. `reports` is not empty.
const Report& ChooseSource(const Reports& reports);

// Returns the next step of a member. `reports` includes its own. `has_formed` says that the Keyway cluster has contacted it.
Decision Decide(uint64_t own_id, const Reports& reports, bool has_formed);

}  // namespace keyway::etcd_flags
