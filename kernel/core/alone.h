// SPDX-License-Identifier: Apache-2.0
//
// What `keywayctl member recover` tells: the state of one member that is to begin a new cluster alone.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "kernel/base/executor.h"

namespace keyway::core {

// Added to the revision where the old cluster may have given out more than this member has: clients hold
// revisions that would come a second time, with something else. A day of 10 million writes a second.
inline constexpr int64_t kRevisionsSkipped = 1'000'000'000'000;

struct AlonePlan {
  uint64_t old_cluster_id = 0, old_member_id = 0;
  uint64_t cluster_id = 0, member_id = 0;
  std::string name;
  std::vector<std::string> peer_urls;
  int64_t revision = 0;       // What it holds.
  int64_t next_revision = 0;  // Of the first write.
  // The last entry. Of several members the one with the highest term has the most; of those, that with the highest
  // index. Revisions do not tell: entries that were never committed raise them, too.
  uint64_t term = 0, index = 0;
  size_t keys = 0, leases = 0;
  uint64_t committed = 0;  // Up to here it was known that a majority had everything.
  bool is_whole = true;    // Nothing can be missing.
  // The store is damaged, maybe more than is seen: nothing is written into it. See CopyIntact().
  bool needs_copy = false;
  // Of what the engine holds: see RestoredState.
  int64_t stored_revision = 0;
  bool is_ahead = false;
  size_t intact_records = 0;
  std::vector<std::string> other_urls;  // Where clients reach the other members of the old cluster.
  std::vector<std::string> notes;       // Sentences: what may be missing, and why.
  std::string outdated;                 // Why others have what it lacks, or "".
};

// The executor of a core that only plans: runs each job at once. The core takes the results from its inbox.
class InPlace final : public Executor {
 public:
  explicit InPlace(Inbox* inbox) : inbox_(inbox) {}
  void Submit(Lane, std::unique_ptr<Job> job) override {
    job->Execute();
    inbox_->Push(job.release());
  }

 private:
  Inbox* const inbox_;
};

}  // namespace keyway::core
