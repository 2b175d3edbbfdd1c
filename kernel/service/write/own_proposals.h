// SPDX-License-Identifier: Apache-2.0
//
// OwnProposals: what a member proposes by itself: what the others are to know of it, and, if it leads, the end of leases
// that have run out.
//
// The log is first come, first served, so a client's write waits for every command before it. Expiries and checkpoints can
// come by the million, and therefore wait here until the members have applied the earlier ones. Every other own proposal
// is a single command that is repeated on a timer at most.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <string_view>

#include "kernel/raft/raft.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/write/proposals.h"
#include "kernel/state/state.h"

namespace keyway::core {

class OwnProposals {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Damage* damage;
    const Availability* availability;
    Proposals* proposals;
  };
  explicit OwnProposals(const Parts& parts) : parts_(parts) {}

  // Name, client URLs and the incarnation of the data directory, if the cluster has others.
  void PublishSelf();
  void ExpireLeases();
  // Continues that between ticks, as far as the members have applied the earlier expiries.
  void ExpireMoreLeases();
  void CheckpointLeases();
  // Of users that came with a backup, which has none.
  void GiveTokenKey();
  // Replaces a provisional history ID, which clusters that were set up alike share, by a random one. With the same entry, a new
  // cluster begins to wait for its witnesses.
  void NameHistory();
  // See initial_auth.h.
  void EnableInitialAuth();

 private:
  // An entry with expiries or checkpoints, and the cost of applying it.
  struct Batch {
    uint64_t index;
    size_t keys;
  };

  bool EndsLeases() const;
  // Returns the cost of this term's batches behind `index`.
  size_t CountKeysAfter(uint64_t index) const;
  // Returns the cost that the leader's own apply can take now.
  size_t GetFreeKeys() const;
  // Returns whether a follower or a store is so far behind that only the minimum rate may be proposed.
  bool IsAnyMemberBehind() const;
  size_t GetMinimumLeasesPerTick() const;
  void ProposeBatch(std::string_view commands, size_t keys);

  const Parts parts_;
  std::deque<Batch> batches_;  // The latest ones of `batches_term_`, enough to fill the followers' window.
  size_t batches_keys_ = 0;
  uint64_t batches_term_ = 0;
  int64_t tick_ms_ = 0;        // The time of the last tick. A later expiry may have a renewal that HoldAt() has not seen.
  size_t expiries_left_ = 0;   // In this tick.
  size_t expiries_done_ = 0;   // In this tick.
  uint64_t published_ms_ = 0;  // 0: not yet.
  uint64_t key_term_ = 0;      // In which a token key was proposed.
  uint64_t history_term_ = 0;  // The term in which NameHistory() has checked the ID.
  uint64_t auth_term_ = 0;     // The term in which the initial root user was proposed, until that is applied.
};

}  // namespace keyway::core
