// SPDX-License-Identifier: Apache-2.0
#include "hold_keeper.h"

#include "destination.h"
#include "keyway/slice.hpp"
#include "status/propagate.h"

namespace keyway::backup {

HoldKeeper::HoldKeeper(const Context* context, LagMeter* lag)
    : context_(context), lag_(lag), required_(context->options().is_continuous ? 1 : 0) {
  context->metrics.held_from.Set(1);
}

HoldKeeper::History HoldKeeper::GetHistory() {
  const std::lock_guard lock(mutex_);
  return {DecodeHistory(encoded_history_), lineage_, incarnations_};
}

void HoldKeeper::Tick() {
  if (Load(context_->node->loading) != 0) return;
  const std::lock_guard lock(mutex_);
  const Answer answer = Renew();
  if (!answer.ok()) return;
  const kw_snapshot& applied = *answer->snapshot;
  applied_index_ = applied.raft_index;
  encoded_history_ = View(applied.history);
  lineage_ = applied.lineage;
  incarnations_.assign(applied.incarnations, applied.incarnations + applied.incarnation_count);
  lag_->NoteApplied(applied.raft_index, applied.revision, context_->MonoMs(), context_->IsUploader());
  if (required_ != 0 && applied.compact_revision > required_) CheckBudget(applied.compact_revision);
  is_blocking_ = delay_ && !delay_->is_released;
}

void HoldKeeper::Require(int64_t revision) {
  const std::lock_guard lock(mutex_);
  if (!context_->options().is_continuous || required_.exchange(revision) == revision) return;
  context_->metrics.held_from.Set(static_cast<uint64_t>(revision));
  if (delay_ && (revision == 0 || revision >= delay_->compact_revision)) delay_.reset();
  is_blocking_ = delay_ && !delay_->is_released;
  Renew();
}

absl::Status HoldKeeper::CheckReached(int64_t revision, uint64_t raft_index) {
  if (revision <= Load(context_->node->revision) && raft_index <= applied_index_) return absl::OkStatus();
  KW_RETURN_IF_ERROR(context_->ConfirmCurrent());
  const std::lock_guard lock(mutex_);
  const Answer answer = Renew();
  if (!answer.ok())
    return absl::UnavailableError(std::string("cannot read the store's revision: ") + answer.text());
  if (revision <= answer->snapshot->revision && raft_index <= answer->snapshot->raft_index)
    return absl::OkStatus();
  return absl::AbortedError("the destination has changes up to revision " + std::to_string(revision) +
                            " that the cluster, at revision " + std::to_string(answer->snapshot->revision) +
                            ", has not made");
}

Answer HoldKeeper::Renew() {
  const bool is_released = delay_ && delay_->is_released;
  return context_->AskSnapshot(is_released ? 0 : static_cast<uint64_t>(required_.load()), KW_SNAPSHOT_HOLD);
}

void HoldKeeper::CheckBudget(int64_t compact_revision) {
  if (delay_ && delay_->is_released) return;
  const Answer answer = context_->Ask(KW_REQ_STATUS, kw_request{});
  if (!answer.ok()) return;
  if (!delay_) delay_ = Delay{compact_revision, context_->MonoMs(), answer->status->db_bytes_in_use};
  const std::string reason = ExplainRelease(*answer->status);
  if (reason.empty()) return;
  delay_->is_released = true;
  Renew();
  context_->log.Warn(
      "backup_hold_released",
      {{"from_revision", required_.load()}, {"compact_revision", compact_revision}, {"reason", reason}});
}

std::string HoldKeeper::ExplainRelease(const kw_status& status) const {
  // A healthy backup catches up within this time, so a store that is always nearly full still has no gaps.
  constexpr int64_t kGraceMs = 2'000;
  const Options options = context_->options();
  const int64_t waited_ms = context_->MonoMs() - delay_->since_ms;
  if (waited_ms >= options.hold_ms_max) return "a compaction has waited for hold_time_max";
  if (status.db_bytes_in_use > delay_->store_bytes + options.hold_bytes_max)
    return "the store has grown by hold_bytes_max";
  if (waited_ms < kGraceMs) return "";
  if (Load(context_->node->no_space) != 0) return "the NOSPACE alarm is active";
  if (IsDiskNearlyFull(context_->work_dir)) return "the disk is nearly full";
  const bool is_near_quota =
      status.db_bytes_quota != 0 && status.db_bytes_in_use >= status.db_bytes_quota / 5 * 4;
  return is_near_quota ? "the store uses 80 % of its quota" : "";
}

}  // namespace keyway::backup
