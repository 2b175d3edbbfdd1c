// SPDX-License-Identifier: Apache-2.0
#include "fork_watch.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "status/propagate.h"

namespace keyway::backup {

void ForkWatch::Restart() {
  restart_ms_ = context_.MonoMs();
  next_check_ms_ = 0;
  rival_count_ = 0;
  context_.metrics.other_histories.Set(0);
  context_.metrics.began_empty.Set(0);
}

absl::Status ForkWatch::CheckChain(const continuous::Chain& chain) {
  if (std::exchange(chain_, chain.id) != chain.id) cleared_steps_.clear();
  if (chain.segments.empty()) return absl::OkStatus();
  absl::Status status = hold_->CheckReached(chain.end_revision(), chain.segments.back().raft_index);
  for (size_t i = 0; i < chain.side_ends.size() && status.ok(); ++i)
    status = CompareEnd(chain.side_ends[i], chain);
  return status;
}

absl::Status ForkWatch::CompareEnd(const continuous::SegmentName& end, const continuous::Chain& chain) {
  if (cleared_steps_.contains(end.to_id)) return absl::OkStatus();
  const absl::StatusOr<bool> diverges =
      Diverges({place_, context_.work_dir, context_.maybe_keys}, end, chain);
  if (diverges.value_or(false))
    return absl::AbortedError("two writers have saved different changes up to " + end.ToText());
  if (diverges.ok()) cleared_steps_.insert(end.to_id);
  return diverges.status();
}

absl::Status ForkWatch::CheckDestination(const continuous::Chain& chain) {
  if (std::exchange(branch_, chain.mark.branch) != chain.mark.branch) {
    next_check_ms_ = 0;
    rival_count_ = 0;
  }
  if (context_.MonoMs() < next_check_ms_) return absl::OkStatus();
  HeadListing listing;
  if (const PlaceStatus listed = ListChainHeads(context_, place_, 0, &listing); !listed.ok())
    return ToStatus(listed);
  // A bucket bills each page. A cluster that fills many pages shows with its uploads that it is running.
  const int64_t more_pages = listing.page_count - 1;
  next_check_ms_ = context_.MonoMs() + (context_.is_directory() ? 1'000 + (more_pages * 10'000)
                                                                : 30'000 + (more_pages * 900'000));
  std::erase_if(listing.heads, [](const ChainHead& head) { return !head.is_present(); });
  const HistoryRecord record = hold_->GetHistory().record;
  if (record.empty() || (chain.history() != 0 && chain.history() != GetFinalId(record)))
    return absl::OkStatus();
  for (const ChainHead& head : listing.heads) {
    // An old chain may be archived or under another master key, so only a proven fork counts.
    if (absl::Status status = CheckOtherChain(head, chain); absl::IsAborted(status)) return status;
  }
  return ReportRivals(listing.heads, record, chain);
}

absl::Status ForkWatch::CheckOtherChain(const ChainHead& head, const continuous::Chain& chain) {
  const continuous::ChainLabel& label = head.label;
  const bool is_same_branch =
      label.history != 0 && label.history == chain.history() && head.mark.branch == chain.mark.branch;
  if (!is_same_branch || label.chain == chain.id || !context_.SharesChainsWith(label.member))
    return absl::OkStatus();
  if (head.has_base && label.member == Load(context_.node->member_id) && label.revision > base_revision_max_)
    return absl::AbortedError("another process with this member's ID has written " + label.ToText());
  const int64_t revision = head.GetLast().revision;
  if (revision > chain.end_revision()) return hold_->CheckReached(revision, 0);
  const bool overlaps = head.end && !chain.segments.empty() && revision >= chain.base->revision;
  return overlaps ? CompareEnd(*head.end, chain) : absl::OkStatus();
}

absl::Status ForkWatch::ReportRivals(const std::vector<ChainHead>& heads, const HistoryRecord& record,
                                     const continuous::Chain& chain) {
  // The members of an old site can lead for a moment when they return, before they are fenced.
  constexpr int64_t kFenceWaitMs = 2'000;
  const uint64_t history = GetFinalId(record);
  auto [own, rivals, has_related_rival, began_empty] =
      FindRivals(heads, record, {.cluster = chain.cluster, .chain = chain.id, .branch = chain.mark.branch});
  context_.metrics.began_empty.Set(began_empty ? 1 : 0);
  own.id = history;
  int64_t mark_ms = 0;
  for (const continuous::Branch& rival : rivals) {
    if (rival.is_labeled && rival.history == history) own.id = continuous::MakeTrunkId(history);
    if (own.EndsBefore(rival)) mark_ms = std::max(mark_ms, rival.first.time_ms + 1);
  }
  if (chain.mark.branch != 0) own.id = chain.mark.branch;
  if (mark_ms != 0) {
    const int64_t next_check_ms = std::exchange(next_check_ms_, 0);
    KW_RETURN_IF_ERROR(context_.ConfirmCurrent());
    hold_->Tick();
    if (context_.MonoMs() < restart_ms_ + kFenceWaitMs || hold_->GetHistory().record != record)
      return absl::OkStatus();
    // The mark must be later than the rival's start, whichever clock is wrong.
    const continuous::BranchMark mark = {.chain = chain.id,
                                         .time_ms = std::max(mark_ms, context_.AskClusterTimeMs()),
                                         .history = chain.history(),
                                         .branch = chain.mark.branch};
    if (absl::Status status = UploadMark(context_, place_, mark); !status.ok()) {
      context_.metrics.other_histories.Set(rivals.size());
      return status;
    }
    next_check_ms_ = next_check_ms;
  }
  if (std::exchange(rival_count_, rivals.size()) < rivals.size()) {
    context_.log.Warn("backup_has_rivals", {{"to", context_.to},
                                            {"own_history", absl::StrCat(absl::Hex(own.id))},
                                            {"others", rivals.size()},
                                            {"began_empty", began_empty ? "true" : "false"}});
  }
  context_.metrics.other_histories.Set(rivals.size());
  return absl::OkStatus();
}

}  // namespace keyway::backup
