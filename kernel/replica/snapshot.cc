// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot.h"

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/mvcc/record.h"

namespace keyway::core {

SnapshotReader::~SnapshotReader() {
  CloseCursor();
  if (view_ != nullptr) store_.table->view_close(store_.plugin, view_);
}

void SnapshotReader::CloseCursor() {
  if (cursor_ != nullptr) store_.table->cursor_close(store_.plugin, cursor_);
  cursor_ = nullptr;
}

void SnapshotReader::Rewind() {
  CloseCursor();
  table_ = 0;
  pairs_.clear();
  next_pair_ = 0;
}

bool SnapshotReader::Open() {
  kw_error failure{};
  failure.size = sizeof failure;
  if (store_.table->view_open(store_.plugin, &view_, &failure) != KW_OK) {
    error_ = failure.text;
    return false;
  }
  const kw_slice key = ToSlice(kMetaApplied);
  kw_slice value{};
  if (store_.table->get(store_.plugin, view_, kTableMeta, &key, 1, &value, &failure) != KW_OK) {
    error_ = failure.text;
    return false;
  }
  std::optional<Applied> applied;
  if (value.ptr != nullptr) applied = DecodeApplied(ToView(value));
  if (!applied.has_value()) {
    error_ = "the store has no applied index yet";
    return false;
  }
  applied_ = *applied;
  return true;
}

bool SnapshotReader::OpenCursor(uint32_t table) {
  kw_error failure{};
  failure.size = sizeof failure;
  char from[mvcc::kRevisionKeyBytes], above[mvcc::kRevisionKeyBytes];
  mvcc::EncodeRevisionKey({.main = from_revision_}, from);
  mvcc::EncodeRevisionKey({.main = applied_.revision + 1}, above);
  const bool is_records = table == kTableRevisions;
  const kw_slice begin = is_records ? ToSlice({from, sizeof from}) : ToSlice({"\0", 1});
  const kw_slice end = is_records ? ToSlice({above, sizeof above}) : kw_slice{};
  if (store_.table->cursor_open(store_.plugin, view_, table, begin, end, 0, &cursor_, &failure) == KW_OK) {
    return true;
  }
  error_ = failure.text;
  return false;
}

bool SnapshotReader::Fill() {
  kw_error failure{};
  failure.size = sizeof failure;
  constexpr size_t kTables = std::size(kReplicatedTables);
  while (next_pair_ == pairs_.size() && table_ < kTables) {
    if (cursor_ == nullptr && !OpenCursor(kReplicatedTables[table_])) return false;
    constexpr size_t kPairs = 64;
    pairs_.resize(kPairs);
    next_pair_ = 0;
    size_t count = 0;
    const int32_t code =
        store_.table->cursor_next(store_.plugin, cursor_, pairs_.data(), kPairs, &count, &failure);
    pairs_.resize(code == KW_OK ? count : 0);
    if (code != KW_OK) {
      error_ = failure.text;
      return false;
    }
    if (count == 0) {
      CloseCursor();
      ++table_;
    }
  }
  return true;
}

bool SnapshotReader::Next(std::string* items, bool* last) {
  items->reserve(chunk_bytes_ + chunk_bytes_ / 8);  // Growing costs a copy each time.
  while (items->size() < chunk_bytes_) {
    if (next_pair_ == pairs_.size() && !Fill()) return false;
    if (pairs_.empty()) {
      *last = true;
      return true;
    }
    const kw_kv_pair& pair = pairs_[next_pair_++];
    items->push_back(static_cast<char>(kReplicatedTables[table_]));
    PutBytes(items, ToView(pair.key));
    PutBytes(items, ToView(pair.value));
  }
  *last = false;
  return true;
}

}  // namespace keyway::core
