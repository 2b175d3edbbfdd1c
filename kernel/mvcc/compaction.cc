// SPDX-License-Identifier: Apache-2.0
//
// Compaction, in slices. Scheduling one makes older revisions unreadable at once; the versions that it
// removes go step by step, and no read can tell how far it has come.
#include <algorithm>

#include "kernel/base/check.h"
#include "kernel/mvcc/mvcc.h"

namespace keyway::mvcc {

Outcome Mvcc::ApplyCompact(int64_t revision) {
  // Nothing is ever below revision 0: compacting at it is etcd's no-op, unless there was one already.
  if (revision == 0 && compact_revision_ == 0) return {};
  if (revision <= compact_revision_) return Failure(KW_DETAIL_COMPACTED);
  if (revision > revision_) return Failure(KW_DETAIL_FUTURE_REVISION);
  compact_revision_ = revision;
  ends_.DropBelow(revision);
  compact_stop_ = compacting_ ? compact_cursor_ : std::string();
  compact_wrapped_ = false;
  if (!compacting_) compact_cursor_.clear();
  compacting_ = true;
  return {};
}

bool Mvcc::CompactStep(size_t keys_max, std::vector<Revision>* deleted) {
  if (!compacting_) return true;
  KW_CHECK(keys_max > 0);
  size_t versions_left = std::max<size_t>(keys_max * 4, 64);
  const size_t deleted_before = deleted->size();
  std::vector<std::string> gone;

  static const std::string kFirst(1, '\0');
  std::string_view end = compact_wrapped_ ? std::string_view(compact_stop_) : kFirst;
  KeyIndex::Span span = index_.SpanOf(compact_cursor_, end);
  for (size_t visited = 0; visited < keys_max && !span.empty(); ++visited) {
    if (span.begin.slot == 0 && index_.SkipCompactLeaf(&span)) continue;
    Item item = index_.ItemAt(span.begin);
    size_t before = deleted->size();
    KeyIndex::Compacted done = index_.Compact(&item, compact_revision_, versions_left, deleted);
    size_t used = std::min(deleted->size() - before, versions_left);
    versions_left -= used;
    if (done == KeyIndex::Compacted::kGone) {
      index_.CopyKey(span.begin, &gone.emplace_back());
      visited += gone.back().size() / kBytesPerKey;
    }
    if (done == KeyIndex::Compacted::kMore) break;
    span.begin = index_.Next(span.begin);
  }
  written_.weight += deleted->size() - deleted_before;

  const bool is_at_end = span.empty();
  if (!is_at_end) {
    index_.CopyKey(span.begin, &compact_cursor_);
  } else if (!compact_wrapped_ && !compact_stop_.empty()) {
    compact_wrapped_ = true;
    compact_cursor_.clear();
  } else {
    compacting_ = false;
  }
  for (const std::string& key : gone) index_.Erase(key);
  return is_at_end;
}

void Mvcc::DropCompacted(int64_t main, const std::function<void(std::span<const Revision>)>& take) {
  constexpr size_t kKeysPerBatch = 1024;
  compact_revision_ = main;
  compacting_ = main > 0;
  for (std::vector<Revision> dropped; compacting_; dropped.clear()) {
    CompactStep(kKeysPerBatch, &dropped);
    take(dropped);
  }
}

}  // namespace keyway::mvcc
