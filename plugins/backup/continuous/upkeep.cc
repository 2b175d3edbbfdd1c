// SPDX-License-Identifier: Apache-2.0
#include "upkeep.h"

#include <unistd.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "backup/continuous/segment_writer.h"
#include "chain_index.h"
#include "destination.h"
#include "status/propagate.h"

namespace keyway::backup {

using continuous::SegmentName;

std::vector<std::span<const SegmentName>> PlanMerges(std::span<const SegmentName> path) {
  constexpr size_t kFilesPerMerge = 16;
  constexpr uint64_t kSmallFileBytes = 4 << 20;
  // A file of level n has been through n merges, and has at least 16^n steps.
  const auto level = [](const SegmentName& name) {
    return (std::bit_width(name.last_step - name.first_step + 1) - 1) / 4;
  };
  std::vector<std::span<const SegmentName>> groups;
  size_t first = 0;
  for (size_t at = 0; at < path.size(); ++at) {
    if (path[at].bytes >= kSmallFileBytes) {
      first = at + 1;
    } else if (level(path[at]) != level(path[first])) {
      first = at;
    } else if (at + 1 - first == kFilesPerMerge) {
      groups.push_back(path.subspan(first, kFilesPerMerge));
      first = at + 1;
    }
  }
  return groups;
}

Upkeep::Upkeep(const Context* context, HoldKeeper* hold, LagMeter* lag)
    : context_(*context),
      hold_(hold),
      lag_(lag),
      place_(context->open_destination(context->stop)),
      retention_(context, hold, place_.get(), std::bind_front(&Upkeep::Remove, this)),
      fork_watch_(context, hold, place_.get()) {}

void Upkeep::SetTip(const std::optional<Tip>& tip) {
  const std::lock_guard lock(mutex_);
  input_.tip = tip;
  input_.is_requested = tip.has_value();
}

void Upkeep::Restart() {
  const std::lock_guard lock(mutex_);
  input_ = {.is_restarted = true};
}

void Upkeep::SetLeader(const Leader& leader) {
  const std::lock_guard lock(mutex_);
  input_.leader = leader;
}

void Upkeep::SetBranch(uint64_t branch) {
  const std::lock_guard lock(mutex_);
  input_.branch = branch;
}

uint64_t Upkeep::GetListedIndex(uint64_t chain) {
  const std::lock_guard lock(mutex_);
  return listed_end_.chain == chain ? listed_end_.raft_index : 0;
}

void Upkeep::RequestCheck() {
  const std::lock_guard lock(mutex_);
  input_.is_requested = true;
}

bool Upkeep::HasLoss() {
  const std::lock_guard lock(mutex_);
  return loss_.has_value();
}

std::optional<Upkeep::Loss> Upkeep::TakeLoss() {
  const std::lock_guard lock(mutex_);
  return std::exchange(loss_, std::nullopt);
}

void Upkeep::ReportLoss(std::string reason, bool is_permanent) {
  if (is_permanent) retention_.NoteUnusable(chain_.id);
  read_back_.reset();
  const std::lock_guard lock(mutex_);
  loss_ = Loss{chain_.id, std::move(reason), is_permanent};
}

void Upkeep::Tick() {
  constexpr int64_t kWarnPeriodMs = 600'000;
  std::unique_lock lock(mutex_);
  const Input input = input_;
  input_.is_restarted = false;
  lock.unlock();
  const absl::Status status = CatchErrors([&] { return Work(input); });
  if (status.ok() || (!input.leader && !context_.IsUploader()) || !context_.Wait(0)) return;
  if (warned_ms_ != 0 && context_.MonoMs() < warned_ms_ + kWarnPeriodMs) return;
  warned_ms_ = context_.MonoMs();
  context_.log.Warn("backup_upkeep_failed", {{"to", context_.to}, {"reason", std::string(status.message())}});
}

int64_t Upkeep::ComputeRoundPeriodMs(bool is_busy) const {
  const Options options = context_.options();
  if (!options.is_continuous) {
    // Until the next round, a deleted backup still counts as restorable.
    return is_busy ? std::min<int64_t>(options.upload_every_ms / 5, 10'000)
                   : std::min<int64_t>(options.upload_every_ms, context_.is_directory() ? 10'000 : 60'000);
  }
  // A listing takes a request for each 1,000 files, and a chain that cannot be merged has many.
  const int64_t pages = 1 + (std::ssize(chain_.segments) + std::ssize(chain_.unused)) / 1000;
  return pages * (is_busy ? std::min<int64_t>(5 * options.upload_every_ms, 10'000)
                          : std::min<int64_t>(options.ComputeRetentionMs(0) / 2,
                                              context_.is_directory() ? 2'000 : 30'000));
}

absl::Status Upkeep::Work(const Input& input) {
  if (input.is_restarted) {
    retention_.Invalidate();
    read_back_.reset();
    context_.metrics.destination_differs.Set(0);
    fork_watch_.Restart();
    context_.metrics.listing_failed.Set(0);
    compared_term_ = 0;
  }
  if (input.leader) return CompareWithLeader(*input.leader);
  if (!input.tip || input.tip->chain != chain_.id) read_back_.reset();
  absl::Status status;
  if ((input.tip || input.is_requested) &&
      context_.MonoMs() >= round_ms_ + ComputeRoundPeriodMs(input.is_requested || !replaced_.empty())) {
    std::unique_lock lock(mutex_);
    const Input latest = input_;
    input_.is_requested = false;
    lock.unlock();
    status = CatchErrors([&] { return RunRound(latest); });
    round_ms_ = context_.MonoMs();
  }
  if (!read_back_) return status;
  const bool was_settled = read_back_->is_settled();
  const absl::Status read_status = Judge(read_back_->Advance(chain_));
  if (!was_settled && read_back_ && read_back_->is_settled()) RequestCheck();
  return status.ok() ? read_status : status;
}

absl::Status Upkeep::RunRound(const Input& input) {
  const std::optional<Tip>& tip = input.tip;
  continuous::Chain listed;
  absl::Status status;
  if (tip) status = ToStatus(ListChain(place_.get(), Load(context_.node->cluster_id), tip->chain, &listed));
  context_.metrics.listing_failed.Set(status.ok() ? 0 : 1);
  if (!status.ok() || !input.branch) return status;
  if (tip) {
    if (std::exchange(chain_, std::move(listed)).id != tip->chain) read_back_.reset();
    status = WatchForks();
    if (absl::IsAborted(status)) return absl::OkStatus();
    CheckChain(*tip);
  }
  const Options options = context_.options();
  if (status.ok() && read_back_ && tip && tip->segment && options.is_continuous &&
      context_.MonoMs() >= next_tidy_ms_)
    status = Tidy(*tip->segment);
  if (tip && !read_back_) return status;
  // A merge or a full backup that has failed may need the space of the expired chains.
  const absl::Status deletion_status =
      retention_.DeleteExpired(*input.branch, tip ? &chain_ : nullptr, tip && read_back_->is_settled());
  if (options.is_continuous || deletion_status.ok()) return status.ok() ? deletion_status : status;
  if (context_.Wait(0))
    context_.log.Warn("old_backups_not_deleted",
                      {{"to", context_.to}, {"reason", std::string(deletion_status.message())}});
  return absl::OkStatus();
}

absl::Status Upkeep::WatchForks() {
  if (!chain_.base) return absl::OkStatus();
  const size_t rival_count = fork_watch_.rival_count();
  absl::Status status = fork_watch_.CheckChain(chain_);
  if (!absl::IsAborted(status)) {
    if (absl::Status others = fork_watch_.CheckDestination(chain_); !others.ok()) status = std::move(others);
  }
  if (fork_watch_.rival_count() != rival_count) retention_.Invalidate();
  const std::lock_guard lock(mutex_);
  if (status.ok() && !chain_.segments.empty()) listed_end_ = chain_.segments.back();
  if (absl::IsAborted(status)) {
    read_back_.reset();
    loss_ = Loss{
        .chain = chain_.id, .reason = std::string(status.message()), .is_permanent = true, .is_fork = true};
  }
  return status;
}

void Upkeep::CheckChain(const Tip& tip) {
  const std::vector<SegmentName>& path = chain_.segments;
  if (const absl::Status status = CheckPath(path); !status.ok())
    return ReportLoss(std::string(status.message()), true);
  if (chain_.base &&
      (!tip.segment || std::ranges::find(path, tip.segment->to_id, &SegmentName::to_id) != path.end())) {
    if (!read_back_) read_back_.emplace(&context_, place_.get());
    return;
  }
  read_back_.reset();
  // The fork watch judges an upload that has overtaken the tip.
  const bool is_overtaken = tip.segment && !path.empty() &&
                            path.back().raft_index >= tip.segment->raft_index &&
                            std::ranges::find(chain_.unused, *tip.segment) != chain_.unused.end();
  if (!is_overtaken)
    ReportLoss(chain_.fault.empty() ? tip.segment->ToText() + " is missing" : chain_.fault, false);
}

absl::Status Upkeep::Tidy(const SegmentName& tip) {
  absl::Status status = DeleteReplaced(tip);
  // Merging without the right to delete would only add files.
  if (!status.ok()) return status;
  // The tip stays as it is, because the uploader looks for it.
  const auto end = std::ranges::find(chain_.segments, tip.to_id, &SegmentName::to_id);
  for (const auto group : PlanMerges(std::span<const SegmentName>(chain_.segments.begin(), end))) {
    if (status = Merge(group); !status.ok()) break;
    RequestCheck();
    if (next_tidy_ms_ != 0) break;  // One merge is enough to learn whether deletions are still refused.
  }
  return status;
}

absl::Status Upkeep::DeleteReplaced(const SegmentName& tip) {
  constexpr int64_t kRefusedPauseMs = 600'000;
  const std::set<std::string> before = std::exchange(replaced_, {});
  std::vector<SegmentName> due;
  for (const SegmentName& name : chain_.unused) {
    if (name.raft_index > tip.raft_index) continue;
    replaced_.insert(name.ToText());
    if (before.contains(name.ToText())) due.push_back(name);
  }
  for (const SegmentName& kept : chain_.segments) {
    const auto overlaps = [&kept](const SegmentName& name) {
      return name.first_step <= kept.last_step && kept.first_step <= name.last_step;
    };
    if (std::ranges::none_of(due, overlaps)) continue;
    continuous::StepVisitor ignored;
    KW_RETURN_IF_ERROR(Read(kept, &ignored));
  }
  for (const SegmentName& name : due) {
    const PlaceStatus status = Remove(name.ToText());
    const bool is_refused =
        status.code == PlaceStatus::Code::kLocked || status.code == PlaceStatus::Code::kDenied;
    next_tidy_ms_ = is_refused ? context_.MonoMs() + kRefusedPauseMs : 0;
    if (!status.ok()) return ToStatus(status);
    replaced_.erase(name.ToText());
  }
  return absl::OkStatus();
}

absl::Status Upkeep::Merge(std::span<const SegmentName> group) {
  uint64_t bytes = 0;
  for (const SegmentName& name : group) bytes += name.bytes;
  absl::Status status = ToStatus(CheckRoom(context_.work_dir, bytes, /*is_lasting=*/false, context_.stop));
  if (!status.ok()) return status;
  const std::string path = context_.ClearPartPath(".merge");
  continuous::SegmentWriter writer(path, context_.maybe_keys);
  for (size_t i = 0; i < group.size() && status.ok(); ++i) status = Read(group[i], &writer);
  SegmentName merged = group.front();
  if (status.ok()) status = ToStatus(writer.Finish(&merged));
  if (status.ok() && (merged.from_id != group.front().from_id || merged.to_id != group.back().to_id))
    status = absl::InternalError(merged.ToText() +
                                 " lacks steps of the files that it merges. Report this as a bug");
  if (status.ok()) status = ToStatus(place_->Take(path, merged.ToText()));
  if (!status.ok()) ::unlink(path.c_str());
  return status;
}

absl::Status Upkeep::CompareWithLeader(const Leader& leader) {
  constexpr int64_t kRetryMs = 10'000, kPeriodMs = 300'000;
  constexpr size_t kChainsTriedMax = 3;
  if (leader.takes_backups && leader.saved_revision == 0) return absl::OkStatus();
  if (std::exchange(compared_term_, leader.term) == leader.term && context_.MonoMs() < next_comparison_ms_)
    return absl::OkStatus();
  next_comparison_ms_ = context_.MonoMs() + kPeriodMs;
  const uint64_t cluster = Load(context_.node->cluster_id);
  const auto has_saved = [&] {
    return chain_.base && FindHighestRevision(chain_) >= std::max<int64_t>(leader.saved_revision, 1);
  };
  if (!leader.takes_backups) chain_ = {};
  PlaceStatus status = chain_.base ? ListChain(place_.get(), cluster, chain_.id, &chain_) : PlaceStatus();
  HeadListing listing;
  if (status.ok() && !has_saved()) status = ListChainHeads(context_, place_.get(), cluster, &listing);
  std::vector<ChainHead>& heads = listing.heads;
  std::erase_if(heads, [record = hold_->GetHistory().record](const ChainHead& head) {
    return head.label.history != 0 && !ContainsRevision(record, head.label.history, head.label.revision);
  });
  for (size_t i = 1; status.ok() && !has_saved() && i <= std::min(heads.size(), kChainsTriedMax); ++i) {
    status = ListChain(place_.get(), cluster, heads[heads.size() - i].label.chain, &chain_);
  }
  if (!status.ok() && status.code != PlaceStatus::Code::kMissing) return ToStatus(status);
  if (!leader.takes_backups && chain_.base) {
    lag_->NoteSaved(0, chain_.end_revision());
    context_.metrics.last_success.Set(static_cast<uint64_t>(chain_.end_time_ms() / 1000));
  }
  // A standby site may have a destination of its own.
  const bool differs = leader.takes_backups && !has_saved() && Load(context_.node->is_learner) == 0;
  context_.metrics.destination_differs.Set(differs ? 1 : 0);
  if (!differs) return absl::OkStatus();
  next_comparison_ms_ = context_.MonoMs() + kRetryMs;
  return absl::FailedPreconditionError(
      "the destination lacks revision " + std::to_string(leader.saved_revision) +
      ", which the leader has saved: give all members one shared destination, or set members = \"all\"");
}

absl::Status Upkeep::Read(const SegmentName& name, continuous::StepVisitor* visitor) {
  if (!context_.Wait(0)) return absl::CancelledError("the member is shutting down");
  return Judge(
      continuous::ReadSegment({place_.get(), context_.work_dir, context_.maybe_keys}, name, visitor));
}

// Reports the loss of the chain if a restore would fail in the same way.
absl::Status Upkeep::Judge(const continuous::ReadResult& result) {
  using Code = continuous::ReadResult::Code;
  if (result.place_code == PlaceStatus::Code::kMissing) RequestCheck();
  if (result.code == Code::kInvalid || result.code == Code::kNeedsKey ||
      result.place_code == PlaceStatus::Code::kArchived) {
    ReportLoss(result.error, true);
  }
  return ToStatus(result);
}

PlaceStatus Upkeep::Remove(const std::string& name) {
  if (!context_.IsUploader() || !context_.Wait(0))
    return {PlaceStatus::Code::kTemporary, "this member no longer uploads"};
  if (Load(context_.node->corrupt) != 0)
    return {PlaceStatus::Code::kTemporary, "the CORRUPT alarm is active, so no backup is deleted"};
  const bool was_versioned = place_->KeepsDeletedFiles();
  PlaceStatus status = place_->Remove(name);
  if (!was_versioned && place_->KeepsDeletedFiles()) {
    context_.log.Info(
        "backup_bucket_is_versioned",
        {{"to", context_.to},
         {"advice", "deletions free no space unless a lifecycle rule expires noncurrent versions"}});
  }
  return status;
}

}  // namespace keyway::backup
