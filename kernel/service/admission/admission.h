// SPDX-License-Identifier: Apache-2.0
//
// Admission: what a member takes, by its size, by what it would need, and by what there is room for. The member that has
// the client asks, and the leader again for what others forward: it is not known who speaks, and an entry that
// cannot be applied would end every member.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "kernel/base/outcome.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"
#include "keyway/kernel.h"

namespace keyway::core {

class Admission {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    const Checkpointer* checkpointer;
    const Peers* peers;
  };
  explicit Admission(const Parts& parts) : parts_(parts) {}

  // Checks an encoded command against limits.request_bytes_max, the cluster version and the plugins of all members.
  Outcome CheckSize(size_t bytes) const;
  // The same for the body of a KW_REQ_RESTORE. The small steps always pass, so that no limit keeps a cluster closed.
  Outcome CheckRestoreSize(uint64_t action, size_t body_bytes) const;
  Outcome CheckTxn(const kw_txn& txn) const;
  // One look at all keys is done in slices. Many of them keep later writes waiting, and fill the memory: if this is
  // true, VisitsTask counts first.
  bool MayVisitTooMuch(const kw_txn& txn) const;
  // Of a checked transaction that writes: whether it compares or sorts the values of several ranges, and that may be gigabytes.
  // That tells how many keys there are: so it is false if the caller of `maybe_request` may not ask, who is refused later on.
  bool MayCompareTooMuch(const kw_txn& txn, const kw_request* maybe_request) const;
  // Returns the message for a transaction whose response is certain to be too large, or an empty text.
  std::string ExplainOversizedResponse(const kw_txn& txn) const;
  Outcome CheckGrant(int64_t ttl_s) const;
  // Whether the store has as much as it may. Asked by the member that has the client, as in etcd: the leader does not
  // ask again, since the alarm keeps out all that takes space.
  bool IsOverQuota() const;
  // Whether too much is committed and not applied yet, by count or by what it takes of the memory.
  bool IsLagging() const;

 private:
  bool HoldsReplacedKeys() const;

  const Parts parts_;
};

}  // namespace keyway::core
