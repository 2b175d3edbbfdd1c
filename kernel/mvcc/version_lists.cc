// SPDX-License-Identifier: Apache-2.0
#include "kernel/mvcc/version_lists.h"

#include <algorithm>

#include "kernel/base/check.h"

namespace keyway::mvcc {
namespace {

constexpr std::string_view kAllKeys("\0", 1);

void PutVersion(Revision revision, int64_t previous_main, std::string* out) {
  const int64_t delta = revision.main - previous_main;
  const auto distance = static_cast<uint64_t>(delta < 0 ? -delta : delta);
  PutVarint(out, (distance & 31) << 2 | (delta < 0 ? 2U : 0U) | (revision.sub != 0 ? 1U : 0U));
  PutVarint(out, distance >> 5);
  if (revision.sub != 0) PutVarint(out, static_cast<uint64_t>(revision.sub));
}

Revision ReadVersion(int64_t previous_main, Reader* reader) {
  const uint64_t head = reader->Varint();
  const uint64_t distance = reader->Varint() << 5 | head >> 2;
  const auto previous = static_cast<uint64_t>(previous_main);
  const uint64_t main = (head & 2) != 0 ? previous - distance : previous + distance;
  return {static_cast<int64_t>(main), (head & 1) != 0 ? static_cast<int32_t>(reader->Varint()) : 0};
}

}  // namespace

void VersionCursor::Advance(const KeyIndex& index, int64_t main_max, size_t work, Visit visit) {
  KeyIndex::Span span = index.SpanOf(key_, kAllKeys);
  for (; !span.empty(); span.begin = index.Next(span.begin), version_ = 0, ++key_number_) {
    const Item item = index.ItemAt(span.begin);
    const History& history = item.history();
    for (const size_t newest = history.size(); version_ <= newest; ++version_) {
      const Revision revision = version_ == newest ? item.revision() : history.at(version_).revision();
      if (work-- == 0) return index.CopyKey(span.begin, &key_);
      if (revision.main > main_max) break;
      if (!visit(revision, version_)) return index.CopyKey(span.begin, &key_);
    }
  }
  is_done_ = true;
}

bool VersionLister::Step(const KeyIndex& index, size_t work) {
  KW_CHECK(!cursor_.is_done());
  cursor_.Advance(index, main_max_, work, [this](Revision revision, size_t /*older_count*/) {
    PutVersion(revision, std::exchange(previous_main_, revision.main), &parts_.back());
    ++count_;
    if (parts_.back().size() >= part_bytes_) {
      parts_.emplace_back();
      previous_main_ = 0;
    }
    return true;
  });
  if (cursor_.is_done() && !parts_.back().empty()) parts_.emplace_back();
  return cursor_.is_done();
}

VersionMatcher::Result VersionMatcher::Match(const KeyIndex& index, std::string_view part, size_t work,
                                             absl::FunctionRef<void(Revision)> keep) {
  if (cursor_.is_done()) return part.empty() ? Result::kPartDone : Result::kDiffers;
  Reader reader(part.substr(offset_));
  bool differs = false;
  cursor_.Advance(index, INT64_MAX, work, [&](Revision revision, size_t older_count) {
    if (!wanted_.has_value() && !part.empty()) {
      if (reader.empty()) return false;
      wanted_ = ReadVersion(previous_main_, &reader);
      previous_main_ = wanted_->main;
    }
    if (wanted_ == revision) {
      wanted_.reset();
      keep(revision);
      return true;
    }
    if (older_count == 0) stale_keys_.push_back({cursor_.key_number()});
    // A compaction removes the oldest versions of a key first.
    differs = stale_keys_.empty() || stale_keys_.back().number != cursor_.key_number() ||
              stale_keys_.back().version_count++ != older_count;
    stale_.push_back(revision);
    return !differs;
  });
  offset_ = part.size() - reader.remaining();
  const bool is_used_up = reader.empty() && !wanted_.has_value();
  if (differs || !reader.ok() || (cursor_.is_done() && !is_used_up)) return Result::kDiffers;
  if (part.empty() ? !cursor_.is_done() : !is_used_up) return Result::kMore;
  offset_ = 0;
  previous_main_ = 0;
  return Result::kPartDone;
}

bool VersionMatcher::DropStale(Mvcc* mvcc, size_t work) {
  constexpr size_t kKeyWork = 8, kSkippedPerWork = 16;
  const KeyIndex& index = mvcc->index();
  for (size_t done = 0; done < work && !stale_keys_.empty(); done += kKeyWork) {
    StaleKey& next = stale_keys_.front();
    KeyIndex::Span span = index.SpanOf(drop_key_, kAllKeys);
    const size_t skipped = index.Skip(&span, std::min(next.number - drop_number_, work * kSkippedPerWork));
    KW_CHECK(!span.empty());
    index.CopyKey(span.begin, &drop_key_);
    drop_number_ += skipped;
    done += (skipped / kSkippedPerWork) + (drop_key_.size() / kBytesPerKey);
    if (drop_number_ != next.number) continue;
    const size_t count = std::min(next.version_count, work);
    if (mvcc->DropOldest(drop_key_, count)) ++drop_number_;
    done += count;
    next.version_count -= count;
    if (next.version_count == 0) stale_keys_.pop_front();
  }
  return stale_keys_.empty();
}

}  // namespace keyway::mvcc
