// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/restore_steps.h"

#include <algorithm>
#include <format>
#include <map>
#include <optional>
#include <ranges>
#include <utility>
#include <vector>

#include "kernel/base/check.h"
#include "kernel/state/history.h"
#include "kernel/state/restore_target.h"
#include "keyway/lock_key.h"
#include "keyway/restore.h"

namespace keyway::core {
namespace {

// A store that began with more would soon have no next revision.
constexpr int64_t kStartRevisionMax = int64_t{1} << 60;
constexpr size_t kProgressTextBytesMax = KW_RULE_VALUE_BYTES_MAX / 4;
constexpr char kInvalidStepText[] = "the request is invalid. Use the keywayctl of the members' release";
constexpr char kOtherRunText[] = "another command has finished, aborted or taken over this restore";
constexpr char kNotStartedText[] = "the restore has not started";

class RestoreStepper {
 public:
  RestoreStepper(const RestoreStep& step, State* state)
      : step_(step), state_(state), progress_(state->closure.progress().value_or(restore::Progress())) {}

  // Decodes the body, checks its sender, and passes it on.
  template <typename Body>
  std::string Run(std::string (RestoreStepper::*apply)(const Body&)) {
    const std::optional<Body> body = restore::Decode<Body>(step_.body);
    if (!body.has_value() || body->sender.run == 0) return kInvalidStepText;
    if (step_.action == KW_RESTORE_FREEZE || body->sender.run == progress_.run) return (this->*apply)(*body);
    return kOtherRunText;
  }

  std::string Freeze(const restore::Freeze& freeze) {
    if (freeze.backup.size() + freeze.resume_command.size() > kProgressTextBytesMax) return kInvalidStepText;
    if (freeze.sender.run == progress_.run) return "";
    if (freeze.replaced_run != progress_.run) return "another restore has begun or ended meanwhile";
    if (!IsCurrentHistory(freeze.sender)) return "the cluster was restored or recovered after the preview";
    progress_.run = freeze.sender.run;
    if (!is_started()) progress_.frozen_revision = state_->mvcc->revision();
    progress_.backup = freeze.backup;
    progress_.resume_command = freeze.resume_command;
    return SaveProgress();
  }

  std::string Start(const restore::Start& start) {
    if (is_started()) return "";
    const int64_t revision = state_->mvcc->revision();
    if (start.frozen_revision != revision) return "the cluster has failed over since the restore began";
    if (start.start_revision <= revision || start.start_revision > kStartRevisionMax ||
        start.undo_command.size() > kProgressTextBytesMax) {
      return kInvalidStepText;
    }
    state_->mvcc->SkipRevisions(start.start_revision - revision);
    progress_.start_revision = start.start_revision;
    progress_.undo_command = start.undo_command;
    return SaveProgress();
  }

  std::string Write(const restore::Write& write) {
    if (!is_started()) return kNotStartedText;
    const auto is_valid = [this](const restore::Key& key) {
      return !key.key.empty() && key.create_revision >= 0 &&
             key.create_revision <= state_->mvcc->revision() &&
             (key.create_revision == 0 || (key.version > 0 && key.version <= kStartRevisionMax)) &&
             key.lease_ttl_s >= 0 && key.lease_ttl_s <= kLeaseTtlMaxSeconds;
    };
    if (write.keys.size() > restore::kWriteKeysMax || !std::ranges::all_of(write.keys, is_valid))
      return kInvalidStepText;
    std::vector<mvcc::RecordFields> records;
    records.reserve(write.keys.size());
    for (const restore::Key& key : write.keys) {
      if (key.lease != 0 && state_->ApplyGrant(key.lease, key.lease_ttl_s, step_.now_ms).ok())
        state_->EndLease(key.lease);
      records.push_back({.key = key.key,
                         .value = key.value,
                         .create_revision = key.create_revision,
                         .version = key.version,
                         .lease = key.lease});
    }
    state_->mvcc->ReplaceKeys(records);
    return "";
  }

  std::string Finish(const restore::Finish& finish) {
    if (!is_started()) return kNotStartedText;
    if (std::string error = CheckKeyCount(finish); !error.empty()) return error;
    const auto changes = CompareTarget(*state_, finish.target);
    if (!changes.has_value()) return changes.error();
    ApplyTargetChanges(*changes, state_);
    // The cluster's own locks have stayed. It cannot know those that another history granted after its backup.
    const bool knows_locks = !state_->closure.is_waiting() &&
                             IsDescendant(ReadHistory(*state_, step_.epoch), finish.restored_history);
    const Rules::ValuesByName rules = state_->rules.OfKind(KW_RULE_RESTORE);
    for (const auto& [name, value] : rules) {
      if (name.starts_with(restore::kWaitingRulePrefix)) state_->RemoveRule(MakeRestoreRule(name));
    }
    BeginHistory(ForkKind::kOnlineRestore, finish);
    state_->EndSessions(/*delays_locks=*/!knows_locks);
    return Reopen();
  }

  std::string Abort(const restore::Finish& abort) {
    if (!is_started()) return Reopen();
    if (std::string error = CheckKeyCount(abort); !error.empty()) return error;
    BeginHistory(ForkKind::kAbortedRestore, abort);
    EndLeasesOfWaiters();
    return Reopen();
  }

 private:
  [[nodiscard]] bool is_started() const { return progress_.start_revision != 0; }

  [[nodiscard]] bool IsCurrentHistory(const restore::Sender& sender) const {
    const HistoryRecord history = ReadHistory(*state_, step_.epoch);
    return !history.empty() && !history.back().is_provisional() && history.back().id == sender.history;
  }

  // A failover may have lost writes that were acknowledged to the command.
  [[nodiscard]] std::string CheckKeyCount(const restore::Finish& finish) const {
    if (!IsCurrentHistory(finish.sender)) return "the cluster has failed over since the restore began";
    if (state_->mvcc->key_count() == finish.key_count) return "";
    return std::format("the cluster has {} keys instead of the expected {}", state_->mvcc->key_count(),
                       finish.key_count);
  }

  // The start has ended the watches of those who waited for a lock, and they could not withdraw their claims.
  void EndLeasesOfWaiters() {
    std::map<std::string, std::map<int64_t, int64_t>>
        queues;  // For each lock, the leases by the revision of their claim.
    for (const int64_t lease : state_->leases->Ids()) {
      std::vector<std::string> keys;
      state_->leases->attached_keys().KeysFrom(lease, {}, SIZE_MAX, &keys);
      for (const std::string& key : keys) {
        const auto item = IsLockKey(key, lease) ? state_->mvcc->index().Find(key) : std::nullopt;
        if (item.has_value()) queues[key.substr(0, key.rfind('/'))][item->create_revision()] = lease;
      }
    }
    for (const auto& [name, queue] : queues) {
      for (const auto& [revision, lease] : queue | std::views::drop(1)) state_->EndLease(lease);
    }
  }

  std::string SaveProgress() {
    const std::string value = restore::Encode(progress_);
    KW_CHECK(state_->SetRule(MakeRestoreRule(restore::kProgressRule, value)).ok());
    return "";
  }

  // The compaction hides every revision that has only a part of the writes.
  void BeginHistory(ForkKind kind, const restore::Finish& finish) {
    state_->mvcc->SkipRevisions(1);
    HistoryRecord history = ReadHistory(*state_, step_.epoch);
    Fork fork = {.id = restore::MakeHistoryId(finish.sender),
                 .derived_id = history.back().derived_id,
                 .kind = kind,
                 .fork_revision = progress_.frozen_revision,
                 .start_revision = state_->mvcc->revision(),
                 .epoch = history.back().epoch,
                 .restored_id = finish.restored_history};
    KW_CHECK(
        state_->SetRule(MakeHistoryRule(EncodeHistory(ExtendHistory(std::move(history), std::move(fork)))))
            .ok());
  }

  // No lease could expire meanwhile, and perhaps none could be renewed.
  std::string Reopen() {
    state_->RemoveRule(MakeRestoreRule(restore::kProgressRule));
    if (state_->leases->primary()) state_->leases->RestartClocks(static_cast<int64_t>(step_.now_ms));
    return "";
  }

  const RestoreStep& step_;
  State* const state_;
  restore::Progress progress_;  // Its run is 0 if there is no restore.
};

}  // namespace

std::string ApplyRestoreStep(const RestoreStep& step, State* state) {
  RestoreStepper stepper(step, state);
  switch (step.action) {
    case KW_RESTORE_FREEZE:
      return stepper.Run(&RestoreStepper::Freeze);
    case KW_RESTORE_START:
      return stepper.Run(&RestoreStepper::Start);
    case KW_RESTORE_WRITE:
      return stepper.Run(&RestoreStepper::Write);
    case KW_RESTORE_FINISH:
      return stepper.Run(&RestoreStepper::Finish);
    case KW_RESTORE_ABORT:
      return stepper.Run(&RestoreStepper::Abort);
    default:
      return kInvalidStepText;
  }
}

}  // namespace keyway::core
