// SPDX-License-Identifier: Apache-2.0
//
// Where the entries of the log are, and their terms. The index is sparse: it takes about 24 bytes for each 128 KiB of log,
// however small the entries are.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <iterator>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "file_system.h"
#include "segment_format.h"

namespace keyway::log_segmented {

// One open segment file. Shared by the index and by readers; never written to by them.
struct Segment {
  SegmentHeader header;
  std::unique_ptr<File> file;
  std::string name() const { return SegmentName(header.number); }
};
using SegmentRef = std::shared_ptr<Segment>;

// The terms of the entries [first - 1, last], by runs of equal term. Not thread-safe.
class TermRuns {
 public:
  // Forgets everything; entry `base_index` has `base_term`.
  void Reset(uint64_t base_index, uint64_t base_term) { runs_ = {{base_index, base_term}}; }
  // Entry `index` gets `term`; what was at and after it goes.
  void Set(uint64_t index, uint64_t term) {
    while (!runs_.empty() && runs_.back().first >= index) runs_.pop_back();
    if (runs_.empty() || runs_.back().term != term) runs_.push_back({index, term});
  }
  void DropBelow(uint64_t index) {
    while (runs_.size() > 1 && runs_[1].first <= index) runs_.pop_front();
    if (runs_.front().first < index) runs_.front().first = index;
  }
  // Of an entry that is covered.
  uint64_t At(uint64_t index) const {
    auto run = std::upper_bound(runs_.begin(), runs_.end(), index,
                                [](uint64_t at, const Run& other) { return at < other.first; });
    return run == runs_.begin() ? 0 : std::prev(run)->term;
  }

 private:
  struct Run {
    uint64_t first, term;
  };
  std::deque<Run> runs_ = {{0, 0}};
};

// Not thread-safe.
class LogIndex {
 public:
  static constexpr uint64_t kExtentBytes = 128 << 10;

  // Bytes of a segment that hold consecutive entries of one term, from `first` up to the next extent. Records of other
  // types lie between them, and replaced entries may follow them. Only an extent of one entry exceeds kExtentBytes.
  struct Extent {
    uint64_t first, term;
    uint32_t offset, bytes;
  };
  struct Span {
    SegmentRef segment;
    std::vector<Extent> extents;  // Never empty.
  };
  // An extent to be read, whose entries end before `end`.
  struct Place {
    SegmentRef segment;
    Extent extent;
    uint64_t end;
  };

  LogIndex() = default;
  LogIndex(uint64_t first, uint64_t last, uint64_t base_term, std::deque<Span> spans)
      : first_(first), last_(last), base_term_(base_term), spans_(std::move(spans)) {}

  uint64_t first() const { return first_; }
  uint64_t last() const { return last_; }
  uint64_t base_term() const { return base_term_; }
  const std::deque<Span>& spans() const { return spans_; }

  void Reset(uint64_t base_index, uint64_t base_term) {
    *this = LogIndex(base_index + 1, base_index, base_term, {});
  }
  // The entry's index is from first() to last() + 1; entries at and after it are dropped first. `follows_last` says that
  // no other entry was written since the previous call.
  void Append(const SegmentRef& segment, const ScannedRecord& entry, bool follows_last = true) {
    if (entry.index <= last_) {
      DropFrom(entry.index);
      follows_last = false;
    }
    last_ = entry.index;
    const uint64_t end = entry.offset + FlushEncoder::EntryBytes(entry.data_bytes);
    if (spans_.empty() || spans_.back().segment != segment) {
      spans_.push_back({segment, {}});
    } else if (Extent& extent = spans_.back().extents.back();
               follows_last && extent.term == entry.term && end - extent.offset <= kExtentBytes) {
      extent.bytes = static_cast<uint32_t>(end - extent.offset);
      return;
    }
    spans_.back().extents.push_back({entry.index, entry.term, static_cast<uint32_t>(entry.offset),
                                     static_cast<uint32_t>(end - entry.offset)});
  }
  // Entries up to `base_index` go, which is at most last().
  void TruncatePrefix(uint64_t base_index, uint64_t base_term) {
    if (base_index < first_) return;
    first_ = base_index + 1;
    base_term_ = base_term;
    if (first_ > last_) spans_.clear();
    while (spans_.size() > 1 && spans_[1].extents.front().first <= first_) spans_.pop_front();
  }
  // Of an entry of [first, last].
  Place Find(uint64_t index) const {
    const auto next_span =
        std::upper_bound(spans_.begin(), spans_.end(), index,
                         [](uint64_t at, const Span& other) { return at < other.extents.front().first; });
    const Span& span = *std::prev(next_span);
    const auto next = std::upper_bound(span.extents.begin(), span.extents.end(), index,
                                       [](uint64_t at, const Extent& other) { return at < other.first; });
    const uint64_t span_end = next_span == spans_.end() ? last_ + 1 : next_span->extents.front().first;
    return {span.segment, *std::prev(next), next == span.extents.end() ? span_end : next->first};
  }

 private:
  void DropFrom(uint64_t index) {
    while (!spans_.empty() && spans_.back().extents.front().first >= index) spans_.pop_back();
    while (!spans_.empty() && spans_.back().extents.back().first >= index) spans_.back().extents.pop_back();
  }

  uint64_t first_ = 1, last_ = 0, base_term_ = 0;
  std::deque<Span> spans_;
};

// The first live entry of each segment, to tell the oldest segment that is needed. Not thread-safe.
class SegmentSpans {
 public:
  void Clear() { spans_.clear(); }
  void Append(uint64_t segment_number, uint64_t index) {
    while (!spans_.empty() && spans_.back().first >= index) spans_.pop_back();
    if (spans_.empty() || spans_.back().number != segment_number) {
      spans_.push_back({segment_number, index});
    }
  }
  // The log now is [first, last].
  void TruncatePrefix(uint64_t first, uint64_t last) {
    if (first > last) spans_.clear();
    while (spans_.size() > 1 && spans_[1].first <= first) spans_.pop_front();
  }
  uint64_t Oldest(uint64_t current_number) const {
    return spans_.empty() ? current_number : spans_.front().number;
  }

 private:
  struct Span {
    uint64_t number, first;
  };
  std::deque<Span> spans_;
};

}  // namespace keyway::log_segmented
