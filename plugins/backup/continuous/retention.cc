// SPDX-License-Identifier: Apache-2.0
#include "retention.h"

#include <algorithm>
#include <map>
#include <numeric>
#include <set>
#include <utility>

namespace keyway::backup {

void EstimateBeginnings(std::span<RetainedChain> chains, int64_t period_ms, ClockReading now) {
  int64_t age_ms = -period_ms;
  int64_t later_ms = now.wall_ms;
  for (auto chain = chains.rbegin(); chain != chains.rend(); ++chain) {
    age_ms += std::clamp<int64_t>(later_ms - chain->label.time_ms, 0, period_ms);
    later_ms = chain->label.time_ms;
    chain->begun_ms = now.mono_ms - std::max<int64_t>(age_ms, 0);
    chain->clock_offset_ms = now.wall_ms - now.mono_ms;
  }
}

RetainedChain* FindReplacement(std::span<RetainedChain> chains, size_t at, const Options& options,
                               ClockReading now) {
  const RetainedChain& old = chains[at];
  const int64_t retention_ms = options.ComputeRetentionMs(old.label.period_s);
  if (retention_ms != 0 && now.mono_ms - old.begun_ms < retention_ms) return nullptr;
  // Revisions are reused after a rollback, so a later chain must also have a later date, unless that cannot be right.
  const int64_t old_ms = old.label.time_ms > now.wall_ms ? 0 : old.label.time_ms;
  RetainedChain* replacement = nullptr;
  const RetainedChain* later = nullptr;
  int64_t span_ms = 0;
  for (size_t i = chains.size(); i-- != at;) {
    RetainedChain& chain = chains[i];
    if (i != at && (!chain.has_base || chain.label.cluster == 0 || chain.label.time_ms <= old_ms)) continue;
    if (later != nullptr) {
      const int64_t step_ms = std::max<int64_t>(later->clock_offset_ms - chain.clock_offset_ms, 0);
      span_ms +=
          std::clamp<int64_t>(later->label.time_ms - chain.label.time_ms - step_ms, 0, options.period_ms);
    }
    later = &chain;
    const int64_t age_ms = std::min(now.mono_ms - chain.begun_ms, now.wall_ms - chain.label.time_ms);
    if (i != at && replacement == nullptr && (retention_ms == 0 || age_ms >= retention_ms))
      replacement = &chain;
  }
  if (options.is_continuous) return replacement;
  // Backups start only at intervals, and never exactly on time, so the span is rounded to the nearest interval.
  return span_ms + (options.upload_every_ms / 2) >= options.keep * options.period_ms ? replacement : nullptr;
}

void Retention::Invalidate() {
  next_scan_ms_ = paused_until_ms_ = 0;
  context_.metrics.undeletable_chains.Set(0);
}

void Retention::NoteUnusable(uint64_t chain) {
  constexpr size_t kRememberedMax = 1000;
  if (unusable_.size() == kRememberedMax) unusable_.erase(unusable_.begin());
  unusable_.push_back(chain);
}

absl::Status Retention::UpdateChains(const continuous::Chain* maybe_current, ClockReading now) {
  constexpr int64_t kScanPeriodMs = 86'400'000;
  const Options options = context_.options();
  const auto is_current = [&](const RetainedChain& chain) { return chain.label.chain == maybe_current->id; };
  const auto lacks_current = [&] {
    return maybe_current != nullptr && std::ranges::none_of(chains_, is_current);
  };
  // A schedule counts its chains, so it must not rely on any that has vanished.
  if (std::exchange(was_on_all_, options.is_on_all) != options.is_on_all ||
      (!options.is_continuous && lacks_current())) {
    next_scan_ms_ = 0;
  }
  if (now.mono_ms >= next_scan_ms_) {
    HeadListing listing;
    if (const PlaceStatus status =
            ListChainHeads(context_, place_, Load(context_.node->cluster_id), &listing);
        !status.ok()) {
      return ToStatus(status);
    }
    const HistoryRecord record = hold_->GetHistory().record;
    std::vector<ChainHead> own_heads = listing.heads;
    KeepOwnHeads(context_, record, branch_, &own_heads);
    std::map<std::pair<uint64_t, int64_t>, RetainedChain> known;
    for (RetainedChain& chain : std::exchange(chains_, {}))
      known[{chain.label.chain, chain.label.time_ms}] = chain;
    for (ChainHead& head : own_heads) chains_.push_back({std::move(head)});
    EstimateBeginnings(chains_, options.ComputeFullEveryMs(), now);
    for (RetainedChain& chain : chains_) {
      const auto before = known.find({chain.label.chain, chain.label.time_ms});
      if (before == known.end()) continue;
      before->second.label = chain.label;
      before->second.has_base = chain.has_base;
      chain = before->second;
    }
    MarkSharedChains(listing.heads, record);
    next_scan_ms_ = now.mono_ms + kScanPeriodMs;
  }
  if (lacks_current() && maybe_current->label) {
    const auto later =
        std::ranges::upper_bound(chains_, maybe_current->label->revision, {},
                                 [](const RetainedChain& chain) { return chain.label.revision; });
    chains_.insert(later, RetainedChain{{.label = *maybe_current->label, .has_base = true}, now.mono_ms});
  }
  for (RetainedChain& chain : chains_)
    chain.has_base &= std::ranges::count(unusable_, chain.label.chain) == 0;
  return absl::OkStatus();
}

void Retention::MarkSharedChains(const std::vector<ChainHead>& heads, const HistoryRecord& record) {
  const Rivalry rivalry =
      FindRivals(heads, record, {.cluster = Load(context_.node->cluster_id), .branch = branch_});
  for (RetainedChain& chain : chains_)
    chain.is_shared = rivalry.has_related_rival && chain.label.history != GetFinalId(record);
  // A sibling may have left this branch, which then holds its earlier times.
  std::set<uint64_t> seen = {0, branch_};
  for (const ChainHead& head : heads) {
    const continuous::ChainLabel& label = head.label;
    if (!head.is_present() || label.history != GetFinalId(record) || !seen.insert(head.mark.branch).second)
      continue;
    const continuous::Point oldest = {label.time_ms, label.revision};
    const continuous::Point start = sibling_starts_.try_emplace(head.mark.branch, oldest).first->second;
    for (RetainedChain& chain : chains_)
      chain.is_shared |= chain.label.time_ms < start.time_ms && chain.label.revision <= start.revision;
  }
}

absl::Status Retention::DeleteExpired(uint64_t branch, const continuous::Chain* maybe_current,
                                      bool is_read_back) {
  constexpr int64_t kPauseMsMax = 3'600'000;
  if (std::exchange(branch_, branch) != branch) Invalidate();
  const ClockReading now = {context_.MonoMs(), context_.AskClusterTimeMs()};
  absl::Status status = UpdateChains(maybe_current, now);
  const auto current = std::ranges::find_if(chains_, [&](const RetainedChain& chain) {
    return maybe_current != nullptr && chain.label.chain == maybe_current->id;
  });
  if (current != chains_.end()) current->has_base = is_read_back;
  // A chain that cannot be deleted goes to the end of the queue. A locked bucket then costs one attempt for each pause.
  std::vector<size_t> queue(chains_.size());
  std::iota(queue.begin(), queue.end(), 0);
  std::ranges::stable_sort(queue, {}, [this](size_t at) { return chains_[at].retry_ms; });
  for (const size_t at : queue) {
    RetainedChain& chain = chains_[at];
    if (!status.ok() || now.mono_ms < std::max(paused_until_ms_, chain.retry_ms)) break;
    if (chain.label.cluster == 0 || chain.is_shared || std::cmp_equal(at, current - chains_.begin()))
      continue;
    const Options options = context_.options();  // The retention may have been raised meanwhile.
    RetainedChain* const replacement = FindReplacement(chains_, at, options, now);
    chain.is_undeletable &= replacement != nullptr;
    if (replacement == nullptr) continue;
    chain.retry_ms = now.mono_ms + std::min(options.ComputeFullEveryMs(), kPauseMsMax);
    status = Expire(&chain, replacement);
    if (!status.ok() && chain.is_undeletable) paused_until_ms_ = chain.retry_ms;
  }
  if (current != chains_.end()) current->has_base = true;
  std::erase_if(chains_, [](const RetainedChain& chain) { return chain.label.cluster == 0; });
  context_.metrics.undeletable_chains.Set(
      static_cast<uint64_t>(std::ranges::count(chains_, true, &RetainedChain::is_undeletable)));
  return status;
}

absl::Status Retention::Inspect(RetainedChain* head, continuous::Chain* out,
                                std::vector<std::string>* maybe_labels) {
  continuous::ChainLabel& label = head->label;
  if (!head->old_files.empty()) {
    *out = {.base = continuous::BaseName{.revision = label.revision}, .newest_time_ms = label.time_ms};
    return absl::OkStatus();
  }
  std::vector<std::string> labels;
  if (const PlaceStatus status = ListChain(place_, label.cluster, label.chain, out, &labels); !status.ok())
    return ToStatus(status);
  const HoldKeeper::History own = hold_->GetHistory();
  const uint64_t history = out->label ? out->label->history : label.history;
  // An ancestor may still be running, and its writes after the fork exist nowhere else.
  bool is_own =
      history == 0 ? !labels.empty() : ContainsRevision(own.record, history, FindHighestRevision(*out));
  if (history == 0 && !out->segments.empty()) {
    ChainTip tip;
    const continuous::ReadResult read = ReadChainTip(context_, place_, out->segments.back(), &tip);
    if (read.place_code == PlaceStatus::Code::kTemporary) return ToStatus(read);
    is_own =
        read.ok() && tip.point.lineage == own.lineage &&
        std::ranges::find_first_of(tip.point.incarnations, own.incarnations) != tip.point.incarnations.end();
  }
  if (!is_own) label.cluster = 0;
  if (maybe_labels != nullptr) *maybe_labels = std::move(labels);
  return absl::OkStatus();
}

absl::Status Retention::Expire(RetainedChain* old, RetainedChain* replacement) {
  continuous::Chain chain, next;
  std::vector<std::string> names;
  absl::Status status = Inspect(replacement, &next, nullptr);
  if (status.ok()) status = Inspect(old, &chain, &names);
  if (!status.ok() || old->label.cluster == 0) return status;
  if (replacement->label.cluster == 0 || !next.base || !next.fault.empty()) {
    replacement->has_base = false;
    old->retry_ms = 0;
    return absl::OkStatus();
  }
  // The old chain goes on if the uploader could not continue the later one.
  if (chain.base && std::pair(next.end_revision(), next.newest_time_ms) <
                        std::pair(chain.end_revision(), chain.newest_time_ms)) {
    return absl::OkStatus();
  }
  // Each deletion leaves a valid, shorter chain. A file with the wrong size may not be Keyway's, and stays.
  const size_t label_count = names.size();
  names.insert(names.end(), old->old_files.begin(), old->old_files.end());
  if (chain.base && old->old_files.empty()) names.push_back(chain.base->ToText());
  for (const continuous::SegmentName& name : chain.segments) names.push_back(name.ToText());
  for (const continuous::SegmentName& name : chain.unused) names.push_back(name.ToText());
  for (auto name = names.rbegin(); name != names.rend(); ++name) {
    const PlaceStatus removed = remove_(*name);
    old->is_undeletable = !removed.ok() && removed.code != PlaceStatus::Code::kTemporary;
    if (!removed.ok()) return ToStatus(removed);
  }
  old->label.cluster = 0;
  if (names.size() > label_count) {
    context_.log.Info("backup_chain_expired",
                      {{"to", context_.to}, {"name", names[label_count]}, {"files", names.size()}});
  }
  return absl::OkStatus();
}

}  // namespace keyway::backup
