// SPDX-License-Identifier: Apache-2.0
//
// Host is the kernel's main interface to the code around it, which is in host/. The kernel reports what happens, and
// passes on the requests that need no replicated logic of their own. Every function has a default, so the kernel also
// runs without a host. The kernel also calls CoreDeps::measure_store_space, the host's subclasses of ReadTask, and the
// callbacks that it receives through kernel/api.
//
// Members can have different hosts, so applying a command must never depend on one. A host changes the replicated state
// only by proposing commands through the Kernel that it was created with.
//
// The core thread calls all functions, so they must not block. Core::Recover() calls OnRulesChanged() before that
// thread starts.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

#include "kernel/base/coding.h"
#include "kernel/base/outcome.h"
#include "kernel/base/reply.h"
#include "keyway/admission.h"
#include "keyway/kernel.h"
#include "keyway/observer.h"

namespace keyway {

struct MemberChange;

namespace core {

class Answer;
class ReadTask;
struct ProposalSource;

// The credit that the kernel takes from a paused watch. It exceeds all that an API plugin gives.
inline constexpr int64_t kPausedWatchCredit = int64_t{1} << 50;

// When a request reached each KW_AT_ phase, and when its entry was written to the log. 0 means unknown.
struct RequestTimes {
  std::array<uint64_t, KW_AT_END> at_ns = {};
  uint64_t log_begin_ns = 0, log_end_ns = 0;
};

class Host {
 public:
  virtual ~Host() = default;

  // Runs once for each heartbeat, after the member has its ID.
  virtual void OnTick() {}
  // Runs after each iteration of the event loop. `is_last` is true when the member stops.
  virtual void OnTurnEnd(bool /*is_last*/) {}
  // Runs when the revision has changed, before any client can know it.
  virtual void OnRevision(int64_t /*revision*/) {}
  // Runs when a quorum has confirmed Kernel::RequestReadIndex(). The host must ignore the contexts of other callers.
  virtual void OnReadIndex(uint64_t /*context*/, uint64_t /*index*/) {}
  // Runs when a membership change that no client requested has been applied.
  virtual void OnMemberChange(const ProposalSource& /*source*/, const MemberChange& /*change*/) {}
  // Runs after a rule of this KW_RULE_ kind has changed. KW_RULE_SETTING stands for all kinds, and is also passed at
  // startup, after a snapshot was installed, and for MemberHandle::RefreshSettings().
  virtual void OnRulesChanged(uint32_t /*kind*/) {}

  // These serve an authorized request whose row in kernel/service/verbs.cc names the host. If the host neither takes
  // nor completes `answer`, the kernel refuses the request as unimplemented. BeginRead() returns the remaining work.
  virtual std::shared_ptr<ReadTask> BeginRead(Answer* /*answer*/) { return nullptr; }
  virtual void RunRequest(Answer* /*answer*/) {}
  // Runs before an authorized client's command is proposed. The host may fail `answer`.
  virtual void CheckProposal(Answer* /*answer*/) {}
  // These receive the frames kReportQuery and kReportAnswer of other members' hosts.
  virtual void OnPeerQuery(uint64_t /*from*/, Reader* /*body*/) {}
  virtual void OnPeerAnswer(uint64_t /*from*/, Reader* /*body*/) {}

  // Returns whether the kernel is to record the RequestTimes of clients' requests.
  [[nodiscard]] virtual bool WantsRequestTimes() const { return false; }
  // Returns whether clients must be refused, because the host could not record their requests.
  [[nodiscard]] virtual bool IsBacklogged() const { return false; }
  virtual void OnRequestEnded(const kw_request& /*request*/, Outcome /*outcome*/,
                              const Reply* /*maybe_reply*/, const RequestTimes* /*maybe_times*/) {}
  // Decides about an authorized watch. If it sets `*is_paused`, the watch starts as OnWatchEvents() would leave it. An
  // `id` of 0 means that the watch is already open, and is being authorized again.
  virtual Outcome AdmitWatch(uint64_t /*id*/, const kw_watch& /*watch*/, bool* /*is_paused*/) { return {}; }
  virtual void OnWatchOpened(uint64_t /*id*/, const kw_watch& /*watch*/, Outcome /*outcome*/) {}
  virtual void OnWatchEnded(uint64_t /*id*/, const kw_caller& /*caller*/, kw_slice /*key*/, kw_slice /*end*/,
                            Outcome /*outcome*/) {}
  // Reports that a closed prefix refuses or ends a watch. Its outcome is COMPACTED, which does not tell that cause.
  virtual void OnWatchOfClosedPrefix(const kw_watch& /*watch*/, std::string_view /*prefix*/) {}
  // Returns whether the watch is to pause. It resumes when it receives kPausedWatchCredit.
  virtual bool OnWatchEvents(uint64_t /*id*/, const kw_admission_delivery& /*delivery*/) { return false; }
};

// Returns the host that does nothing.
inline Host* NoHost() {
  static Host host;
  return &host;
}

}  // namespace core
}  // namespace keyway
