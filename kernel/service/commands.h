// SPDX-License-Identifier: Apache-2.0
//
// Commands: the kinds of what a Raft entry carries, one row each: who may ask for it, whether members forward it, and what
// it does. How it looks as bytes is in state/proposal.h. One without a row does not compile.
#pragma once

#include "kernel/auth/access.h"
#include "kernel/base/outcome.h"
#include "kernel/mvcc/txn_run.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/state/proposal.h"
#include "kernel/state/upkeep.h"

namespace keyway::core {

class Applier;
class Forwarded;

struct CommandRow {
  ProposalKind kind{};
  bool writes = false;  // It changes what clients have: not while the alarm CORRUPT is on.
  // Whether it is refused while NOSPACE is; null: it is not.
  bool (*takes_space)(const Proposal& command) = nullptr;
  // Who may ask for it: touches.h. AskedByNobody: members propose it by themselves.
  Outcome (*touches)(const Proposal& command, auth::Ask ask) = nullptr;
  // Whether the leader takes it from another member. Null, only if nobody asks: never.
  Outcome (Forwarded::*check)(const FrameHeader& header, const Proposal& command) const = nullptr;
  // What it does. It is called again until it is done.
  mvcc::Progress (Applier::*apply)() = nullptr;
};

const CommandRow& CommandOf(ProposalKind kind);

// Whether it may change anything while the alarms are on. Asked by every member when it applies it, so that all decide
// the same. Source: etcd, server/etcdserver/apply, applierV3Capped and applierV3Corrupt.
Outcome CheckAlarms(const Upkeep& upkeep, const Proposal& command);

}  // namespace keyway::core
