// SPDX-License-Identifier: Apache-2.0
//
// What an offline recovery would do. The operator sees it before anything is changed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace keyway::core {

// The part of this member's own data that cannot be read. Writes that only other members hold are not counted.
struct DataLoss {
  uint64_t keys = 0, revisions = 0, log_entries = 0;
  bool is_damaged = false;       // The store or the log is damaged, so the counts are lower bounds.
  bool is_unrecognized = false;  // The store should hold records, but none of them can be read.
  bool is_uncounted = false;     // Records are missing, and nothing tells how many. It may be most of them.
};

struct RecoveryPlan {
  // Returns whether the operator must explicitly accept the loss.
  bool LosesMost() const {
    return loss.is_unrecognized || loss.is_uncounted || loss.keys > keys || loss.revisions > revisions ||
           loss.log_entries > index;
  }

  uint64_t old_cluster_id = 0, old_member_id = 0;
  uint64_t old_history_id = 0;  // It is 0 if it is provisional or unknown.
  uint64_t cluster_id = 0, member_id = 0;
  std::string name;
  std::vector<std::string> peer_urls;
  int64_t revision = 0;       // The newest revision that the member holds.
  int64_t next_revision = 0;  // The revision of the first write after the recovery.
  // The last log entry. The member with the highest term, and then the highest index, has the most data. The revision
  // does not tell, because entries that were never committed raise it too.
  uint64_t term = 0, index = 0;
  uint64_t unconfirmed_entries = 0;  // Another leader may have replaced this many of the last entries.
  uint64_t keys = 0, revisions = 0, leases = 0;  // What is kept.
  DataLoss loss;
  bool is_whole = true;                 // No acknowledged write can be missing.
  bool needs_copy = false;              // The store is damaged, so the result goes into a new one.
  std::vector<std::string> other_urls;  // The client URLs of the other members of the old cluster.
  std::vector<std::string> notes;       // Sentences that say what may be missing, and why.
  std::string outdated;                 // Why other members hold writes that this one lacks, or empty.
};

}  // namespace keyway::core
