// SPDX-License-Identifier: Apache-2.0
//
// Farewells: members that were removed. The vote of one may be needed for a while: who has not heard that the
// removal is committed still counts by the members before. So it stays, as a follower that may not campaign,
// until the leader refuses it. The leader does that only when a majority of those who are left knows the
// change for good: then the removed one may be switched off, whoever else fails. docs/adr/0014.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "kernel/member/membership.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Farewells {
 public:
  // All outlive this.
  Farewells(const Self* self, const std::unique_ptr<raft::Raft>& raft, State* state)
      : self_(self), raft_(raft), state_(state) {}

  // The member is being removed: it is still to be told, also after a restart, by when the engine may have
  // the removal already.
  void Bid(const Member& member);
  void Restore(Member member);
  // Forgets those that were silent for long. Returns whether there were any.
  bool Tick();
  // A removed member was heard. Whether it may be told to go.
  bool MayLeave(uint64_t member);
  // Adds where they are.
  void AddUrls(std::map<uint64_t, std::vector<std::string>>* urls) const;

 private:
  struct Farewell {
    Member member;
    uint64_t until_ms = 0;  // 0: so long from the next tick on.
  };

  const Self* const self_;
  const std::unique_ptr<raft::Raft>& raft_;
  State* const state_;
  std::map<uint64_t, Farewell> farewells_;
};

}  // namespace keyway::core
