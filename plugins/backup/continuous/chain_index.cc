// SPDX-License-Identifier: Apache-2.0
#include "chain_index.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>
#include <tuple>
#include <utility>

#include "backup/increment.h"
#include "backup/name.h"
#include "destination.h"
#include "keyway/prefix_copy_origin.h"

namespace keyway::backup {
namespace {

// `files` are in the order of their times.
void AddOldScheduledChains(const std::vector<BackupPlace::File>& files, std::vector<ChainHead>* heads) {
  for (const BackupPlace::File& file : files) {
    const BackupName name = *ParseBackupName(file.name);
    if (!name.is_increment || heads->empty()) {
      heads->push_back({.label = {.cluster = name.cluster,
                                  .time_ms = name.time_s * 1000,
                                  .member = name.member,
                                  .revision = name.revision},
                        .has_base = !name.is_increment});
    }
    heads->back().old_files.push_back(file.name);
  }
}

// Uploads a file whose name is all that matters.
absl::Status UploadName(const Context& context, BackupPlace* place, const std::string& kind,
                        const std::string& name) {
  // Several threads may upload such files at once.
  const std::string path = context.ClearPartPath("." + kind + std::to_string(::gettid()));
  PartFile file(path, context.stop);
  file.Append("keyway " + kind + " 1\n");
  absl::Status status = ToStatus(file.Finish());
  if (status.ok()) status = ToStatus(place->Take(path, name));
  RemoveFile(path, context.stop);
  return status;
}

// The listed segments by the prefix of their chain. A chain whose listing was cut short has no value.
using SegmentsByChain = std::map<std::string, std::optional<std::vector<BackupPlace::File>>>;

PlaceStatus FindEnds(BackupPlace* place, SegmentsByChain segments, std::vector<ChainHead>* heads) {
  constexpr int kChainsPerBranchMax = 3;
  std::map<std::tuple<uint64_t, uint64_t, uint64_t>, int> counts;
  for (auto head = heads->rbegin(); head != heads->rend(); ++head) {
    const continuous::ChainLabel& label = head->label;
    const auto found = segments.find(continuous::MakeChainPrefix(label.cluster, label.chain));
    if (found == segments.end() ||
        ++counts[{label.cluster, label.history, head->mark.branch}] > kChainsPerBranchMax)
      continue;
    auto& [prefix, files] = *found;
    if (!files) {
      if (PlaceStatus status = place->List({.prefix = prefix}, &files.emplace()); !status.ok()) return status;
    }
    for (const BackupPlace::File& file : *files) {
      const auto name = continuous::ParseSegmentName(file.name);
      if (name && (!head->end || std::pair(name->revision, name->last_step) >
                                     std::pair(head->end->revision, head->end->last_step)))
        head->end = name;
    }
  }
  return {};
}

}  // namespace

uint64_t GetFinalId(const HistoryRecord& history) {
  return history.empty() || history.back().is_provisional() ? 0 : history.back().id;
}

continuous::ChainLabel MakeLabel(const continuous::BaseName& base, const HistoryRecord& history,
                                 const Options& options) {
  const bool has_parent = GetFinalId(history) != 0 && history.size() > 1;
  return {.cluster = base.cluster,
          .chain = base.chain,
          .time_ms = base.time_ms,
          .member = base.member,
          .revision = base.revision,
          .history = GetFinalId(history),
          .parent = has_parent ? history[history.size() - 2].id : 0,
          .fork_revision = has_parent ? history.back().fork_revision : 0,
          .period_s = options.is_continuous ? options.period_ms / 1000 : 0};
}

absl::Status UploadLabel(const Context& context, BackupPlace* place, const continuous::BaseName& base,
                         const HistoryRecord& history) {
  return UploadName(context, place, "label", MakeLabel(base, history, context.options()).ToText());
}

absl::Status UploadMark(const Context& context, BackupPlace* place, continuous::BranchMark mark) {
  mark.cluster = Load(context.node->cluster_id);
  mark.member = Load(context.node->member_id);
  mark.revision = Load(context.node->revision);
  return UploadName(context, place, "branch", mark.ToText());
}

PlaceStatus ListChainHeads(const Context& context, BackupPlace* place, uint64_t cluster, HeadListing* out) {
  const size_t prefix_size = continuous::MakeChainPrefix(0, 0).size();
  std::map<std::string, ChainHead> heads;
  SegmentsByChain segments;
  std::vector<BackupPlace::File> page, old_files;
  ListRange range = {.prefix = cluster == 0 ? "keyway-" : continuous::MakeClusterPrefix(cluster),
                     .count_max = 1000};
  for (*out = {.page_count = 1};; ++out->page_count) {
    if (PlaceStatus status = place->List(range, &page); !status.ok()) return status;
    std::string prefix;
    for (const BackupPlace::File& file : page) {
      prefix.assign(file.name, 0, prefix_size);
      if (file.name.ends_with(".seg")) {
        auto& files = segments.try_emplace(prefix, std::in_place).first->second;
        if (files) files->push_back(file);
      } else if (const auto label = continuous::ParseChainLabel(file.name)) {
        heads[prefix].label = *label;
      } else if (const auto mark = continuous::ParseBranchMark(file.name)) {
        const ChainHead head = {
            {mark->cluster, mark->chain, mark->time_ms, mark->member, mark->revision, mark->history}};
        heads.try_emplace(prefix, head).first->second.mark = *mark;
      } else if (const auto base = continuous::ParseBaseName(file.name)) {
        ChainHead& head = heads.try_emplace(prefix, ChainHead{MakeLabel(*base, {}, {})}).first->second;
        head.has_base |= file.bytes == base->bytes;
      } else if (const auto old = ParseBackupName(file.name); old && old->cluster == cluster) {
        if (!context.options().is_continuous && IsBackupSize(file.bytes) &&
            context.SharesChainsWith(old->member))
          old_files.push_back(file);
      }
    }
    if (page.size() != range.count_max) break;
    range.start_after = page.back().name;
    if (heads.contains(prefix) &&
        heads[prefix].has_base) {  // The next page skips the chain's remaining segments.
      range.start_after = std::max(range.start_after, prefix + "z");
      segments[prefix].reset();
    }
  }
  AddOldScheduledChains(old_files, &out->heads);
  for (auto& [prefix, head] : heads) out->heads.push_back(std::move(head));
  std::ranges::sort(out->heads, {},
                    [](const ChainHead& head) { return std::pair(head.label.revision, head.label.time_ms); });
  return FindEnds(place, std::move(segments), &out->heads);
}

absl::Status CheckNotSharedWithSource(const Context& context, BackupPlace* place,
                                      const HistoryRecord& history) {
  if (!IsPrefixCopy(history)) return absl::OkStatus();
  HeadListing listing;
  if (const PlaceStatus status = ListChainHeads(context, place, 0, &listing); !status.ok())
    return ToStatus(status);
  for (const ChainHead& head : listing.heads) {
    const continuous::ChainLabel& label = head.label;
    if (std::ranges::none_of(std::array{label.member, label.history, label.parent},
                             [&history](uint64_t id) { return IsOfCopiedCluster(history, id); })) {
      continue;
    }
    return absl::FailedPreconditionError(
        "the destination has backups of the cluster from which this one was copied with `snapshot restore "
        "--prefix`, "
        "and a restore of that cluster could choose this one's backups. Set [backup] to to a folder of its "
        "own, and "
        "restart the members");
  }
  return absl::OkStatus();
}

void KeepOwnHeads(const Context& context, const HistoryRecord& history, uint64_t branch,
                  std::vector<ChainHead>* heads) {
  std::map<uint64_t, std::set<uint64_t>> branches;  // By history.
  for (const ChainHead& head : *heads) branches[head.label.history].insert(head.mark.branch);
  std::erase_if(*heads, [&](const ChainHead& head) {
    const continuous::ChainLabel& label = head.label;
    if (!context.SharesChainsWith(label.member)) return true;
    if (label.history == 0 || label.history == GetFinalId(history)) return head.mark.branch != branch;
    return branches[label.history].size() > 1 || !ContainsRevision(history, label.history, label.revision);
  });
}

Rivalry FindRivals(const std::vector<ChainHead>& heads, const HistoryRecord& record,
                   const continuous::BranchMark& writer) {
  const uint64_t history = GetFinalId(record);
  std::map<std::tuple<uint64_t, uint64_t, uint64_t>, continuous::Branch> branches;
  continuous::Branch& own = branches[{writer.cluster, history, writer.branch}];
  own.record = record;
  for (const ChainHead& head : heads) {
    if (!head.is_present()) continue;
    continuous::ChainLabel label = head.label;
    if (label.cluster == writer.cluster && label.chain != 0 && label.chain == writer.chain)
      label.history = history;
    // These chains are from before this cluster's history had its final ID.
    if (label.cluster == writer.cluster && label.history == 0 && history != 0) continue;
    continuous::Branch& branch = branches[{label.cluster, label.history, head.mark.branch}];
    branch.history = label.history;
    branch.is_labeled = label.history != 0;
    if (label.parent != 0) branch.parent = label.parent;
    branch.Extend({label.time_ms, label.revision}, head.GetLast());
    branch.marked_ms = std::max(branch.marked_ms, head.mark.time_ms);
  }
  std::vector<const continuous::Branch*> tree;
  for (const auto& [key, branch] : branches) tree.push_back(&branch);
  Rivalry rivalry = {.own = own};
  for (const continuous::Branch* const rival : ListRivals(tree, own)) {
    rivalry.rivals.push_back(*rival);
    rivalry.has_related_rival |= AreRelated(tree, own, *rival);
    rivalry.began_empty |= rival->EndsBefore(own) && BeganEmptyAfter(tree, own, *rival);
  }
  return rivalry;
}

PlaceStatus ListChain(BackupPlace* place, uint64_t cluster, uint64_t chain, continuous::Chain* out,
                      std::vector<std::string>* maybe_labels) {
  std::vector<BackupPlace::File> files;
  PlaceStatus status = place->List({.prefix = continuous::MakeChainPrefix(cluster, chain)}, &files);
  std::vector<continuous::Chain> found = continuous::FindChains(files);
  *out =
      found.empty()
          ? continuous::Chain{.cluster = cluster, .id = chain, .fault = "the files of the chain are missing"}
          : std::move(found.front());
  for (const BackupPlace::File& file : files) {
    if (maybe_labels != nullptr &&
        (continuous::ParseChainLabel(file.name) || continuous::ParseBranchMark(file.name)))
      maybe_labels->push_back(file.name);
  }
  return status;
}

int64_t FindHighestRevision(const continuous::Chain& chain) {
  int64_t highest = chain.base ? chain.end_revision() : 0;
  for (const continuous::SegmentName& name : chain.unused) highest = std::max(highest, name.revision);
  return highest;
}

continuous::ReadResult ReadChainTip(const Context& context, BackupPlace* place,
                                    const continuous::SegmentName& name, ChainTip* tip) {
  continuous::LastStep last;
  continuous::ReadResult result =
      continuous::ReadSegment({place, context.work_dir, context.maybe_keys}, name, &last);
  if (result.ok()) *tip = {std::move(last.step), std::move(last.point)};
  return result;
}

}  // namespace keyway::backup
