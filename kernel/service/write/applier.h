// SPDX-License-Identifier: Apache-2.0
//
// Applier: committed entries into the state, in order, in slices: a turn does so much, whatever an entry asks for. What is
// half applied is above the last complete revision, where reads and watches are. It never does I/O: a run that needs a
// record of the engine says which, and goes on when it is there.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/integrity/digest_marks.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/service/cluster/member_changes.h"
#include "kernel/service/write/proposals.h"
#include "kernel/service/read/reads.h"
#include "kernel/service/telemetry/service_metrics.h"
#include "kernel/service/admission/touches.h"
#include "kernel/service/read/watches.h"
#include "kernel/state/keys_run.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Applier {
 public:
  using Progress = mvcc::Progress;
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    Engine* engine;
    const Checkpointer* checkpointer;
    Damage* damage;
    DigestMarks* marks;
    Watches* watches;
    Proposals* proposals;
    Reads* reads;
    MemberChanges* changes;
    Trails* trails;
    const ServiceMetrics* metrics;
    Availability* availability;
  };
  // `on_applied`: all of this entry is in the state.
  Applier(const Parts& parts, std::function<void(const raft::Entry&)> on_applied)
      : parts_(parts), on_applied_(std::move(on_applied)) {}

  // A turn begins, in which about so many keys are changed.
  void BeginTurn(size_t keys_max) { keys_left_ = keys_max; }
  // Applies what is committed, as far as that goes now.
  void Run();
  // One entry, whatever it asks for. False: it goes on with the next job that ends.
  bool ApplyNext();
  // Whether it has stopped only since the turn is over.
  bool is_due() const;
  // Whether it stands within an entry.
  bool is_within_entry() const { return at_.has_value(); }

  // What could not be read for now may be there after all.
  void ReadAgain() {
    if (at_.has_value() && at_->is_blocked) ReadMissing();
  }
  // The engine has more than before. Compactions that are to be physical are answered then.
  void OnStored();
  bool is_waiting_for_store() const { return !physical_.empty(); }
  // A snapshot comes instead of the state.
  void GiveUpState();

  // ---- what a command does: a column of commands.cc ----
  Progress ApplyKeys();
  Progress ApplyExpire();
  Progress ApplyCompact();
  Progress ApplyGrant();
  Progress ApplyLeaseCheckpoint();
  Progress ApplyMemberChange();
  Progress ApplyBootstrap();
  Progress ApplyDigestMark();
  Progress ApplyDigestVerdict();
  Progress ApplyAuthChange();
  Progress ApplyAlarm();
  Progress ApplyDowngrade();
  Progress ApplyClusterVersion();
  Progress ApplyRuleChange();
  Progress ApplyFailover();
  Progress ApplyRestore();

 private:
  // The entry that it stands at, and the proposal in it.
  struct Place {
    Place(raft::Entry of, uint64_t now_ns)
        : entry(std::move(of)), begun_ns(now_ns), reader(entry.data.view()) {}
    const raft::Entry entry;
    const uint64_t begun_ns;
    EntryTimes times;
    Arena arena;
    ProposalReader reader;
    size_t prefetched = 0;  // Of the proposals that `reader` has next.
    Proposal proposal;
    size_t proposal_bytes = 0;
    bool has_proposal = false;  // Begun, and not done.
    bool is_blocked = false;    // Its run waits for records.
    Answer answer;              // For who asked for it here.
    ReplyPtr reply;
    std::optional<CommandPermission> permission;  // While it is asked.
    std::optional<std::string> lease_cursor;      // While a lease's keys are compared with the closed prefixes.
    std::optional<LeaseIdReader> unpurged_leases;  // While a purge looks for the leases of its prefix.
    std::optional<KeysRun> run;
  };
  bool IsStopped() const;
  bool ApplyEntry();
  bool NextProposal();
  void PrefetchKeys();
  Progress ApplyProposal();
  std::optional<Progress> CheckClosedPrefixes();
  Progress StepKeys();
  bool SetRule(const kw_rule& rule);
  Progress ClosePrefix();
  Progress PurgePrefix();
  bool BeginPurge();
  bool RevokePurgedLeases();
  void CountKeys() const;
  void Refuse(Outcome outcome, std::string_view text = {});
  void ReadMissing();
  void Tell(Outcome outcome);
  Progress End(Outcome outcome) {
    Tell(outcome);
    return Progress::kDone;
  }
  Progress Fail(Outcome outcome, std::string_view text) {
    if (at_->answer) at_->answer.Fail(outcome, text);
    return Progress::kDone;
  }

  const Parts parts_;
  const std::function<void(const raft::Entry&)> on_applied_;
  std::optional<Place> at_;
  size_t keys_left_ = 0;          // In this turn.
  size_t read_ahead_left_ = 0;    // Of the next proposals, those whose records were read ahead.
  std::vector<Answer> physical_;  // For compactions of which the engine has still to hear.
};

}  // namespace keyway::core
