// SPDX-License-Identifier: Apache-2.0
//
// LeaseRequests: renewals of leases, and questions how long they last. The leader alone knows when a lease runs out, so
// the others ask it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/service/write/proposals.h"
#include "kernel/service/read/reads.h"
#include "kernel/state/state.h"

namespace keyway::core {

class LeaseRequests {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const PeerPort* port;
    Peers* peers;
    Reads* reads;
    Proposals* proposals;
  };
  explicit LeaseRequests(const Parts& parts) : parts_(parts), next_query_(parts.self->start) {}

  void Start(Answer answer);
  // A quorum has confirmed that this member led when it came.
  void Run(Answer answer);
  // There is another leader, or another term: it is asked as well.
  void OnLeader();
  // Asks again where there is no answer.
  void Tick();
  // Goes on with what these two have begun. Returns whether the next turn has something to do.
  bool Step();
  bool is_due() const { return again_.has_value(); }
  // No transaction is half applied any more. Returns those that have waited for that, to be started anew.
  std::vector<Answer> TakeHeld() { return std::exchange(held_, {}); }

  // ---- frames ----
  void OnQuery(const FrameHeader& header, Reader* reader);
  void OnAnswer(uint64_t from, Reader* reader);

 private:
  struct Asked {
    Answer answer;
    uint64_t sent_ms = 0;
    uint64_t leader = 0;  // Who was asked last. No other is believed.
  };
  // A pass over the queries of [next, end), of which it repeats those that were sent until then.
  struct Again {
    uint64_t next = 0, end = 0, sent_until_ms = 0;
  };
  void Ask(uint64_t query, Asked* asked);
  void StartOnLeader(Answer answer);
  bool IsChangeAnnounced(int64_t lease);
  // What the leader answers. Nothing: it is to be asked again, the log has to forget a checkpoint of the lease first.
  std::optional<int64_t> TtlOf(int64_t lease, bool is_renewal);
  void Tell(Answer answer, int64_t ttl_s, int64_t granted_ttl_s);
  void Refuse(uint64_t origin, uint64_t query, Outcome outcome) const;

  const Parts parts_;
  uint64_t next_query_;              // Begins elsewhere in each process: see ReadQueue.
  std::map<uint64_t, Asked> asked_;  // The leader, by query; it may be this member by now.
  std::optional<Again> again_;
  uint64_t scanned_index_ = 0;  // The last entry that IsChangeAnnounced() has read in this term.
  std::map<int64_t, uint64_t>
      announced_changes_;     // For each lease, the last of those entries that grants or revokes it.
  std::vector<Answer> held_;  // They want keys, of which half may be gone.
};

}  // namespace keyway::core
