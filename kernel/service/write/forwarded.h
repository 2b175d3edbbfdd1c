// SPDX-License-Identifier: Apache-2.0
//
// Forwarded: the leader's side of proposals.h. What other members forward is checked by the same rules as what is asked for here,
// and appended in the term in which it was sent, or never.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/membership/incarnations.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/service/admission/admission.h"
#include "kernel/service/write/forwarded_ids.h"
#include "kernel/service/cluster/member_changes.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"

namespace keyway::core {

inline constexpr size_t kProposalsAskedMax = 10'000;  // In one question.

class Forwarded {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const PeerPort* port;
    Peers* peers;
    const Incarnations* incarnations;
    const Admission* admission;
    MemberChanges* changes;
  };
  explicit Forwarded(const Parts& parts) : parts_(parts) {}

  void OnPropose(const FrameHeader& header, Reader* reader);
  // Which of these proposals have not come? They are given up.
  void OnQuery(uint64_t from, Reader* reader);

  // ---- whether a command is taken: a column of commands.cc ----
  // Errors: those that the client gets; INVALID_ARGUMENT without a detail: no member sends this.
  Outcome TakeAll(const FrameHeader&, const Proposal&) const { return {}; }
  Outcome CheckTxn(const FrameHeader& header, const Proposal& proposal) const;
  Outcome CheckGrant(const FrameHeader& header, const Proposal& proposal) const;
  Outcome CheckRestore(const FrameHeader& header, const Proposal& proposal) const;
  Outcome CheckLeaseCheckpoint(const FrameHeader& header, const Proposal& proposal) const;
  Outcome CheckAuthChange(const FrameHeader& header, const Proposal& proposal) const;
  Outcome CheckPublished(const FrameHeader& header, const Proposal& proposal) const;

 private:
  // What is left of a frame of proposals.
  struct Sifted {
    std::vector<int64_t> granted;  // Leases, by those that are taken.
    std::vector<uint64_t> ids;     // Of those that are taken,
    bool is_cut = false;           // which are not all:
    std::string taken;             // these.
    std::vector<std::pair<uint64_t, Outcome>> refused;
    bool is_only_data = true;  // The taken commands change only keys and leases.
  };
  ForwardedIds& IdsOf(uint64_t origin);
  bool Sift(const FrameHeader& header, std::string_view proposals, Sifted* out);
  bool IsNewKey(const Proposal& proposal) const;
  Outcome Check(const FrameHeader& header, const Proposal& proposal, size_t bytes) const;
  void ProposeMemberChange(const FrameHeader& header, std::string_view proposal);
  void Refuse(uint64_t origin, uint64_t id, Outcome outcome) const;

  const Parts parts_;
  std::map<uint64_t, ForwardedIds> ids_;  // By origin, in term_.
  uint64_t term_ = 0;
  uint64_t unannounced_index_ = 0;  // Announcements pause until this entry is committed.
};

}  // namespace keyway::core
