// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/index_node.h"

#include <algorithm>
#include <cstring>

#include "kernel/base/coding.h"

namespace keyway::mvcc {
namespace {

// Returns the first eight bytes as a number that sorts as they do.
uint64_t LoadHead(std::string_view bytes) {
  if (bytes.size() >= sizeof(uint64_t)) return ReadBigEndian64(bytes.data());
  char padded[sizeof(uint64_t)] = {};
  std::copy(bytes.begin(), bytes.end(), padded);
  return ReadBigEndian64(padded);
}

}  // namespace

void CountLog::Append(int64_t previous_main, int64_t main, int64_t change) {
  // The replay after a checkpoint brings events that are older than some of those in the checkpoint.
  if (main < previous_main) return events_.clear();
  if (events_.empty() || main - base_main_ > INT32_MAX) {
    events_.clear();
    base_main_ = main;
    complete_from_ = previous_main + 1;
  } else if (events_.size() == kEventsMax) {
    complete_from_ = MainOf(events_[kEventsMax / 2 - 1]) + 1;
    events_.erase(events_.begin(), events_.begin() + kEventsMax / 2);
  }
  events_.push_back(static_cast<uint32_t>(main - base_main_) << 1 | (change > 0 ? 1u : 0u));
}

std::optional<int64_t> CountLog::SumFrom(Revision begin, size_t* work) const {
  constexpr size_t kEventsPerWork = 32;
  if (events_.empty() || begin.main < complete_from_) return std::nullopt;
  int64_t sum = 0;
  size_t first = events_.size();
  for (; first > 0 && MainOf(events_[first - 1]) >= begin.main; --first) {
    sum += (events_[first - 1] & 1) != 0 ? 1 : -1;
  }
  *work += (events_.size() - first) / kEventsPerWork;
  // The log has no sub revisions.
  if (begin.sub != 0 && first < events_.size() && MainOf(events_[first]) == begin.main) return std::nullopt;
  return sum;
}

uint32_t InnerNode::FindChild(std::string_view key) const {
  constexpr uint32_t kHeadsPerLine = 8;
  for (uint32_t i = 0; i < kFanoutMax; i += kHeadsPerLine) __builtin_prefetch(heads + i);
  if (count == 1) return 0;
  if (const int order = key.substr(0, prefix_bytes).compare({prefix, prefix_bytes}); order != 0) {
    return order < 0 ? 0 : count - 1;
  }
  const uint64_t head = LoadHead(key.substr(prefix_bytes));
  // Finds the last child whose head is not above the key's. The first child's head is 0.
  uint32_t last = 0;
  for (uint32_t size = count; size > 1; size -= size / 2)
    last += heads[last + size / 2] <= head ? size / 2 : 0;
  if (last == 0 || heads[last] != head) return last;
  const auto first = std::lower_bound(heads + 1, heads + last, head) - heads;
  return static_cast<uint32_t>(std::upper_bound(bounds + first, bounds + last + 1, key) - bounds - 1);
}

void InnerNode::IndexBounds() {
  bounds[0] = std::string();
  bounds[0].shrink_to_fit();
  if (count < 2) return;
  const std::string_view first = std::string_view(bounds[1]).substr(0, kPrefixBytesMax);
  prefix_bytes = static_cast<uint8_t>(CountSharedBytes(first, bounds[count - 1]));
  std::memcpy(prefix, first.data(), prefix_bytes);
  for (uint32_t i = 1; i < count; ++i) heads[i] = LoadHead(std::string_view(bounds[i]).substr(prefix_bytes));
}

InnerNode::Child InnerNode::Summarize() {
  Child summary;
  summary.node = this;
  for (uint32_t i = 0; i < count; ++i) {
    summary.totals.Add(children[i].totals);
    summary.count_changed_main = std::max(summary.count_changed_main, children[i].count_changed_main);
  }
  return summary;
}

}  // namespace keyway::mvcc
