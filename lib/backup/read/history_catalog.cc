// SPDX-License-Identifier: Apache-2.0
//
// Sorts the chains of a BackupFolder into histories. A label names a chain's history. Without one, the history follows from
// the cluster ID, the lineage, the incarnations and the revisions. Then it splits each history into its branches.
#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "backup/read/backup_catalog.h"
#include "backup/read/backup_outline.h"

namespace keyway {
namespace {

struct MarkCollector final : continuous::StepVisitor {
  bool EndStep(const continuous::ResumePoint& point) override {
    chain->lineage = point.lineage;
    chain->marks.insert(point.incarnations.begin(), point.incarnations.end());
    return true;
  }
  BackupChain* chain = nullptr;
};

// Members can be replaced during a chain, so both of its ends count. A restore meets any lasting failure again. After a
// temporary one, the chain may be sorted into the wrong history, so it must not be used.
void ReadSegmentMarks(BackupFolder* folder, BackupChain* chain) {
  const std::vector<continuous::SegmentName>& segments = chain->segments.segments;
  if (segments.empty() || !folder->PrepareReading().ok()) return;
  MarkCollector collector;
  collector.chain = chain;
  continuous::ReadResult result = continuous::ReadSegment(folder->source, segments.front(), &collector);
  if (segments.size() > 1 && result.place_code != PlaceStatus::Code::kTemporary)
    result = continuous::ReadSegment(folder->source, segments.back(), &collector);
  if (result.place_code == PlaceStatus::Code::kTemporary) chain->CutAfter(0, result);
}

// It is used if the history or the chain has no label.
bool ContinuesHistory(const BackupHistory& history, const BackupChain& chain) {
  if (history.cluster != chain.cluster) return false;
  if (chain.segments.label && chain.segments.label->parent != 0 && chain.marks.empty()) return false;
  const int64_t end = history.last.revision;
  const bool has_revisions = chain.first.revision != 0 && end != 0;
  if (has_revisions &&
      (IsRevisionJump(end, chain.first.revision) || IsRevisionJump(chain.first.revision, end)))
    return false;
  if (!history.marks.empty() && !chain.marks.empty()) {
    return history.lineage == chain.lineage &&
           std::ranges::any_of(chain.marks, [&](uint64_t mark) { return history.marks.contains(mark); });
  }
  return !has_revisions || chain.first.revision >= end || chain.first.time_ms <= history.last.time_ms;
}

// Returns the index of the chain's history, which is `histories.size()` for a new one.
size_t FindHistoryIndex(const std::vector<BackupHistory>& histories, const BackupChain& chain) {
  const uint64_t id = chain.segments.history();
  for (size_t i = 0; id != 0 && i < histories.size(); ++i) {
    if (histories[i].history == id) return i;
  }
  for (size_t i = histories.size(); i-- > 0;) {
    if ((id == 0 || !histories[i].is_labeled) && ContinuesHistory(histories[i], chain)) return i;
  }
  return histories.size();
}

void AddChainToHistory(const BackupChain& chain, BackupHistory* history) {
  if (chain.segments.history() != 0) {
    history->history = chain.segments.history();
    history->is_labeled = true;
    history->parent = chain.segments.label->parent;
    history->fork_revision = chain.segments.label->fork_revision;
  }
  if (!chain.marks.empty()) history->lineage = chain.lineage;
  history->marks.insert(chain.marks.begin(), chain.marks.end());
  history->Extend(chain.first, chain.kind == BackupChain::Kind::kManual ? chain.last : chain.newest);
  history->marked_ms = std::max(history->marked_ms, chain.segments.mark.time_ms);
  if (chain.is_usable() && chain.files.front().member != 0)
    history->writers.insert(chain.files.front().member);
}

// Gives a branch to each path of a chain that the main path does not provably contain.
void SplitSidePaths(BackupFolder* folder) {
  std::vector<BackupChain> sides;
  for (const BackupChain& chain : folder->chains) {
    for (const continuous::SegmentName& end : chain.segments.side_ends) {
      folder->PrepareReading().IgnoreError();  // The comparison then fails.
      const absl::StatusOr<bool> diverges = Diverges(folder->source, end, chain.segments);
      // A writer deletes only the paths that it has cleared. Without the master key, nothing is restored anyway.
      if (!diverges.value_or(!absl::IsNotFound(diverges.status()) &&
                             !absl::IsUnauthenticated(diverges.status())))
        continue;
      sides.push_back(DescribeSegmentChain(FollowSidePath(chain.segments, end)));
      sides.back().history = chain.history;
      sides.back().segments.mark.branch = end.to_id;
    }
  }
  folder->chains.insert(folder->chains.end(), sides.begin(), sides.end());
}

// Gives a branch to each chain that contradicts the longest chain of its branch. Its writer had not noticed the fork yet,
// or ran a release that marks none.
void SplitOverlappingChains(BackupFolder* folder) {
  std::map<std::pair<uint64_t, uint64_t>, std::vector<continuous::Chain*>> by_branch;
  for (BackupChain& chain : folder->chains) {
    if (!chain.segments.segments.empty())
      by_branch[{chain.history, chain.segments.mark.branch}].push_back(&chain.segments);
  }
  for (const auto& [branch, chains] : by_branch) {
    const continuous::Chain* const longest = std::ranges::max(chains, {}, &continuous::Chain::end_revision);
    for (continuous::Chain* const chain : chains) {
      if (chain == longest || chain->end_revision() < longest->base->revision ||
          !folder->PrepareReading().ok())
        continue;
      const absl::StatusOr<bool> diverges = Diverges(folder->source, chain->segments.back(), *longest);
      if (absl::IsUnavailable(diverges.status())) folder->comparison_status.Update(diverges.status());
      if (diverges.value_or(false)) chain->mark.branch = chain->id;
    }
  }
}

// Replaces each history of the folder with its branches.
void SplitHistories(BackupFolder* folder) {
  std::map<uint64_t, std::map<uint64_t, BackupHistory>> branches;  // By history and branch.
  for (const BackupChain& chain : folder->chains) {
    if (chain.history == 0) continue;
    BackupHistory& branch = branches[chain.history][chain.segments.mark.branch];
    branch.cluster = chain.cluster;
    AddChainToHistory(chain, &branch);
  }
  for (const BackupPlace::File& file : folder->listing) {
    const std::optional<continuous::BranchMark> mark = continuous::ParseBranchMark(file.name);
    if (!mark || mark->chain != mark->branch || branches[mark->history].contains(mark->branch)) continue;
    BackupHistory& branch = branches[mark->history][mark->branch];
    branch.cluster = mark->cluster;
    branch.is_labeled = true;
    branch.first = branch.last = {mark->time_ms, mark->revision};
    branch.writers = {mark->member};
    branch.announcement = file.name;
  }
  folder->histories.clear();
  for (auto& [history, siblings] : branches) {
    const uint64_t trunk_id = siblings.size() == 1 ? history : continuous::MakeTrunkId(history);
    for (auto& [id, branch] : siblings) {
      branch.history = history;
      branch.id = id == 0 ? trunk_id : id;
      folder->histories.push_back(branch);
    }
  }
  for (BackupChain& chain : folder->chains)
    chain.history = branches[chain.history][chain.segments.mark.branch].id;
  std::ranges::stable_sort(folder->histories, {},
                           [](const BackupHistory& each) { return each.first.time_ms; });
}

void ReadRecordAndMembers(const BackupFile& file, BackupHistory* history) {
  HistoryRecord record = ReadBackupHistory(file);
  std::set<std::string> members = ReadBackupMembers(file);
  if (!file.read_error().empty()) return;
  history->record = std::move(record);
  history->members = std::move(members);
}

}  // namespace

void BackupFolder::FindHistories() {
  std::set<uint64_t> unlabeled_clusters;
  bool has_automatic = false;
  for (const BackupChain& chain : chains) {
    if (chain.segments.history() == 0 && !chain.segments.segments.empty())
      unlabeled_clusters.insert(chain.cluster);
    has_automatic = has_automatic || chain.kind != BackupChain::Kind::kManual;
  }
  histories.clear();
  std::map<BackupChain*, size_t> indexes;
  std::map<uint64_t, uint64_t> history_counts;  // By cluster.
  for (BackupChain& chain : chains) {
    if (has_automatic && chain.kind == BackupChain::Kind::kManual) continue;
    if (unlabeled_clusters.contains(chain.cluster)) ReadSegmentMarks(this, &chain);
    const size_t index = indexes[&chain] = FindHistoryIndex(histories, chain);
    if (index == histories.size()) {
      histories.emplace_back().history = MixHistoryId({chain.cluster, history_counts[chain.cluster]++});
      histories.back().cluster = chain.cluster;
    }
    AddChainToHistory(chain, &histories[index]);
  }
  for (const auto& [chain, index] : indexes) chain->history = histories[index].history;
  SplitOverlappingChains(this);
  SplitSidePaths(this);
  SplitHistories(this);
}

void BackupFolder::ReadOrigin(BackupHistory* history) {
  if (std::exchange(history->has_origin, true)) return;
  const auto newest = std::find_if(chains.rbegin(), chains.rend(), [history](const BackupChain& chain) {
    return chain.history == history->id && chain.is_usable();
  });
  if (newest == chains.rend()) return;
  const std::string& name = newest->files.front().name;
  const auto read = [&](uint64_t offset, size_t count, std::string* buffer,
                        std::string_view* out) -> std::string {
    buffer->clear();
    PlaceStatus status = count == 0 ? PlaceStatus() : source.place->ReadRange(name, offset, count, buffer);
    *out = *buffer;
    if (status.ok()) return buffer->size() == count ? "" : "is truncated";
    status.error = "cannot read " + name + ": " + status.error;
    if (absl::IsUnavailable(ToStatus(status))) comparison_status.Update(ToStatus(status));
    return "is unreadable";
  };
  BackupFile file;
  if (file.OpenUnverified(GetFileBytes(name), read, GetPath(name)).empty())
    ReadRecordAndMembers(file, history);
}

}  // namespace keyway
