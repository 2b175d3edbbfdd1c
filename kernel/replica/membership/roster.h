// SPDX-License-Identifier: Apache-2.0
//
// Roster: who the members are, as far as it is known here. That is what is applied, and for one that lags
// what somebody says who has applied more.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "kernel/member/membership.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"

namespace keyway::core {

class Roster {
 public:
  // Members as somebody has them who has applied so much.
  struct Ahead {
    uint64_t applied = 0;
    std::map<uint64_t, Member> members;
  };

  // All outlive this. `raft` may be null as long as nothing is applied.
  Roster(const Self* self, const std::unique_ptr<raft::Raft>& raft, const Membership* applied)
      : self_(self), raft_(raft), applied_(applied) {}

  const Membership& applied() const { return *applied_; }
  // Returns the applied index, with the number of failovers in its upper 16 bits. An old site that has applied more
  // entries is therefore not ahead of the site that replaced it.
  uint64_t AppliedPosition() const { return raft_->applied_epoch() >> 16 << 48 | raft_->applied_index(); }
  // Null if there is no such member, or it was removed. Valid until the next change.
  const Member* Find(uint64_t id) const;
  // All but this one.
  std::vector<uint64_t> PeerIds() const;
  // By whoever has applied most: this member may stand still in the middle of the log.
  std::vector<raft::NodeId> LatestVoters() const;
  // Returns whether this member is a learner in the newest membership that it knows. It is false if it knows none.
  bool IsSelfLearner() const;
  // Where each of them is.
  std::map<uint64_t, std::vector<std::string>> PeerUrls() const;

  // Takes what a member says of the members if it is ahead of all that is known. Returns whether anything is
  // new.
  bool Learn(uint64_t from, Ahead ahead);
  // While this node waits to be named, nothing is applied.
  void SetAhead(Ahead ahead) { ahead_ = std::move(ahead); }
  // Nobody has to say any more what was applied meanwhile.
  void ForgetOutdated();

 private:
  bool IsNewMember(uint64_t id) const { return applied_->Find(id) == nullptr && !applied_->IsRemoved(id); }

  const Self* const self_;
  const std::unique_ptr<raft::Raft>& raft_;
  const Membership* const applied_;
  Ahead ahead_;
};

}  // namespace keyway::core
