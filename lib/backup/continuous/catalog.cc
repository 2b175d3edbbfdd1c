// SPDX-License-Identifier: Apache-2.0
#include "backup/continuous/catalog.h"

#include <algorithm>
#include <map>
#include <set>
#include <tuple>
#include <utility>

namespace keyway::continuous {
namespace {

struct ListedChain {
  Chain chain;
  std::vector<SegmentName> intact;
  std::vector<std::pair<SegmentName, uint64_t>> wrong_size;  // With the listed size.
};

std::string DescribeWrongSize(const std::string& name, uint64_t found, uint64_t expected) {
  return name + (found < expected ? " is truncated" : " is damaged or a foreign file") + ": it has " +
         std::to_string(found) + " bytes instead of " + std::to_string(expected);
}

// Moves the files of one path from `intact` to `chain->segments`, and the others to `chain->unused`. Without `maybe_end`,
// that is the only path that can contain all others.
void FindPath(std::vector<SegmentName> intact, const SegmentName* maybe_end, Chain* chain) {
  std::ranges::sort(intact, {}, [](const SegmentName& name) {
    return std::tie(name.last_step, name.first_step, name.to_id);
  });
  struct Arrival {
    size_t file_count = 0;
    const SegmentName* by = nullptr;
  };
  std::map<std::pair<uint64_t, uint64_t>, Arrival> reached;  // By the number and the ID of a step.
  if (chain->base) reached[{0, chain->id}] = {};
  const SegmentName* end = nullptr;
  for (const SegmentName& name : intact) {
    const auto from = reached.find({name.first_step - 1, name.from_id});
    if (from == reached.end()) continue;
    Arrival& arrival = reached[{name.last_step, name.to_id}];
    if (arrival.by == nullptr || from->second.file_count + 1 < arrival.file_count) {
      arrival = {from->second.file_count + 1, &name};
    }
    if (maybe_end != nullptr && name.to_id != maybe_end->to_id) continue;
    if (end == nullptr || name.raft_index >= end->raft_index) end = &name;
  }
  std::vector<bool> is_used(intact.size());
  if (end != nullptr) end = reached[{end->last_step, end->to_id}].by;
  for (; end != nullptr; end = reached[{end->first_step - 1, end->from_id}].by) {
    is_used[static_cast<size_t>(end - intact.data())] = true;
  }
  for (size_t i = 0; i < intact.size(); ++i)
    (is_used[i] ? chain->segments : chain->unused).push_back(intact[i]);
}

void FindSideEnds(Chain* chain) {
  if (chain->segments.empty() || chain->unused.empty()) return;
  std::set<uint64_t> passed;
  for (const SegmentName& name : chain->segments) passed.insert(name.to_id);
  for (const SegmentName& name : chain->unused) passed.insert(name.from_id);
  for (const SegmentName& name : chain->unused) {
    const bool is_behind_fault = name.raft_index > chain->segments.back().raft_index;
    if (!is_behind_fault && passed.insert(name.to_id).second) chain->side_ends.push_back(name);
  }
}

// Returns why files that are newer than the end of the path cannot be used, or an empty string.
std::string ExplainShortPath(const ListedChain& listed) {
  const Chain& chain = listed.chain;
  const uint64_t end_step = chain.segments.empty() ? 0 : chain.segments.back().last_step;
  const uint64_t end_index = chain.segments.empty() ? 0 : chain.segments.back().raft_index;
  for (const auto& [name, bytes] : listed.wrong_size) {
    if (name.raft_index > end_index && name.first_step <= end_step + 1) {
      return DescribeWrongSize(name.ToText(), bytes, name.bytes);
    }
  }
  const auto is_newer = [end_index](const SegmentName& name) { return name.raft_index > end_index; };
  const auto next = std::ranges::find_if(chain.unused, is_newer);
  const auto damaged =
      std::ranges::find_if(listed.wrong_size, [&](const auto& each) { return is_newer(each.first); });
  if (next == chain.unused.end() && damaged == listed.wrong_size.end()) return "";
  const std::string previous = chain.segments.empty() ? chain.base->ToText() : chain.segments.back().ToText();
  return "a file is missing between " + previous + " and " +
         (next != chain.unused.end() ? *next : damaged->first).ToText();
}

}  // namespace

std::vector<Chain> FindChains(const std::vector<BackupPlace::File>& files) {
  std::map<std::pair<uint64_t, uint64_t>, ListedChain> by_id;
  const auto note = [&by_id](const auto& name, const BackupPlace::File& file) -> ListedChain& {
    ListedChain& listed = by_id[{name.cluster, name.chain}];
    listed.chain.cluster = name.cluster;
    listed.chain.id = name.chain;
    listed.chain.newest_time_ms = std::max(listed.chain.newest_time_ms, name.time_ms);
    if (name.bytes != file.bytes) listed.chain.damaged.push_back(file.name);
    return listed;
  };
  for (const BackupPlace::File& file : files) {
    if (const std::optional<BaseName> base = ParseBaseName(file.name)) {
      Chain& chain = note(*base, file).chain;
      if (base->bytes != file.bytes) {
        chain.fault = DescribeWrongSize(file.name, file.bytes, base->bytes);
      } else if (!chain.base) {
        chain.base = base;
      }
    } else if (const std::optional<ChainLabel> label = ParseChainLabel(file.name)) {
      by_id[{label->cluster, label->chain}].chain.label = label;
    } else if (const std::optional<BranchMark> mark = ParseBranchMark(file.name)) {
      by_id[{mark->cluster, mark->chain}].chain.mark = *mark;
    } else if (const std::optional<SegmentName> segment = ParseSegmentName(file.name)) {
      ListedChain& listed = note(*segment, file);
      if (segment->bytes == file.bytes) {
        listed.intact.push_back(*segment);
      } else {
        listed.wrong_size.emplace_back(*segment, file.bytes);
      }
    }
  }
  std::vector<Chain> chains;
  for (auto& [id, listed] : by_id) {
    Chain& chain = listed.chain;
    if (!chain.base && listed.intact.empty() && chain.damaged.empty()) continue;
    FindPath(std::move(listed.intact), nullptr, &chain);
    FindSideEnds(&chain);
    if (chain.base) {
      chain.fault = ExplainShortPath(listed);
    } else if (chain.fault.empty()) {
      chain.fault = "the full backup before " +
                    (chain.unused.empty() ? chain.damaged.front() : chain.unused.front().ToText()) +
                    " is missing";
    }
    chains.push_back(std::move(chain));
  }
  std::ranges::stable_sort(chains, {}, &Chain::newest_time_ms);
  return chains;
}

Chain FollowSidePath(Chain chain, const SegmentName& end) {
  std::vector<SegmentName> intact = std::exchange(chain.segments, {});
  intact.insert(intact.end(), chain.unused.begin(), chain.unused.end());
  FindPath(std::move(intact), &end, &chain);
  chain.unused.assign(chain.segments.empty() ? 1 : 0, end);
  chain.fault = chain.segments.empty() ? "a file is missing before " + end.ToText() : "";
  chain.side_ends.clear();
  chain.damaged.clear();
  return chain;
}

absl::Status CheckPath(std::span<const SegmentName> path) {
  const auto broken = std::ranges::adjacent_find(path, [](const SegmentName& last, const SegmentName& next) {
    return next.chain != last.chain || next.first_step != last.last_step + 1 || next.from_id != last.to_id ||
           next.revision < last.revision || next.raft_index < last.raft_index;
  });
  if (broken == path.end()) return absl::OkStatus();
  return absl::InternalError(broken[1].ToText() + " does not continue step " +
                             std::to_string(broken->last_step) + " at revision " +
                             std::to_string(broken->revision) + ". Report this as a bug");
}

}  // namespace keyway::continuous
