// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/snapshot.h"

#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/coding.h"
#include "kernel/base/log.h"
#include "kernel/engine/salvage.h"
#include "kernel/mvcc/record.h"
#include "kernel/replica/integrity/scrub.h"

namespace keyway::core {
namespace {

// One call reads at most this many chunks of items that it does not return, which bounds its time.
constexpr size_t kUnsentChunksMax = 8;

}  // namespace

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
  if (pass_.has_value()) pass_ = Pass();
}

bool SnapshotReader::Fail(int32_t code, std::string error) {
  code_ = code == KW_DATA_LOSS ? KW_DATA_LOSS : KW_INTERNAL;
  error_ = std::move(error);
  return false;
}

bool SnapshotReader::Open() {
  kw_error failure{};
  failure.size = sizeof failure;
  int32_t code = store_.table->view_open(store_.plugin, &view_, &failure);
  if (code != KW_OK) return Fail(code, failure.text);
  const kw_slice key = ToSlice(kMetaApplied);
  kw_slice value{};
  code = store_.table->get(store_.plugin, view_, kTableMeta, &key, 1, &value, &failure);
  if (code != KW_OK) return Fail(code, failure.text);
  std::optional<Applied> applied;
  if (value.ptr != nullptr) applied = DecodeApplied(ToView(value));
  if (!applied.has_value()) return Fail(KW_INTERNAL, "the store has no applied index yet");
  applied_ = *applied;
  if (bounded_from_.value_or(0) == 0) code = ReadRecordBound(store_, view_, applied_, &bound_, &failure);
  if (code != KW_OK) return Fail(code, failure.text);
  if (bounded_from_.has_value() && !bound_.has_value()) meter_.emplace(*bounded_from_);
  return true;
}

bool SnapshotReader::Measure() {
  const uint64_t bytes_before = meter_->totals().bytes;
  std::string error;
  const int32_t code = meter_->Step(store_, view_, applied_, kUnsentChunksMax * chunk_bytes_, &error);
  if (code != KW_OK) return Fail(code, std::move(error));
  read_bytes_ += meter_->totals().bytes - bytes_before;
  if (meter_->is_done()) bound_ = std::exchange(meter_, std::nullopt)->totals();
  return true;
}

bool SnapshotReader::OpenCursor(uint32_t table) {
  kw_error failure{};
  failure.size = sizeof failure;
  char from[mvcc::kRevisionKeyBytes], above[mvcc::kRevisionKeyBytes];
  mvcc::EncodeRevisionKey({.main = skips_left_out_ || left_out_digest_.has_value() ? from_revision_ : 0}, from);
  mvcc::EncodeRevisionKey({.main = applied_.revision + 1}, above);
  const bool is_records = table == kTableRevisions;
  const kw_slice begin = is_records ? ToSlice({from, sizeof from}) : ToSlice({"\0", 1});
  const kw_slice end = is_records ? ToSlice({above, sizeof above}) : kw_slice{};
  const int32_t code = store_.table->cursor_open(store_.plugin, view_, table, begin, end, 0, &cursor_, &failure);
  return code == KW_OK || Fail(code, failure.text);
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
    if (code != KW_OK) return Fail(code, failure.text);
    if (count == 0) {
      CloseCursor();
      ++table_;
    }
  }
  return true;
}

bool SnapshotReader::CheckItem(uint32_t table, const kw_kv_pair& pair, bool* is_kept) {
  if (table == kTableRevisions) {
    const mvcc::Revision revision = RevisionOfKey(ToView(pair.key));
    // The digest does not depend on the order.
    if (revision <= pass_->last_record) {
      return Fail(KW_DATA_LOSS, "the records after revision " + std::to_string(pass_->last_record.main) +
                                    " are damaged or out of order");
    }
    pass_->last_record = revision;
    *is_kept = revision.main >= from_revision_;
  }
  AddStoredItem(table, ToView(pair.key), ToView(pair.value), *is_kept ? &pass_->kept : &pass_->left_out);
  return true;
}

bool SnapshotReader::CheckDigest() {
  const uint64_t left_out = left_out_digest_.value_or(pass_->left_out.value());
  if (const uint64_t digest = pass_->kept.value() + left_out; digest != applied_.digest) {
    return Fail(KW_DATA_LOSS, "an item is missing or damaged: the digest at index " + std::to_string(applied_.index) +
                                  " is " + HexId(digest) + " instead of " + HexId(applied_.digest));
  }
  left_out_digest_ = left_out;
  return true;
}

bool SnapshotReader::Next(std::string* items, bool* last) {
  *last = false;
  if (meter_.has_value() && !Measure()) return false;
  if (meter_.has_value()) return true;
  items->reserve(chunk_bytes_ + chunk_bytes_ / 8);  // Growing costs a copy each time.
  size_t left_out_bytes = 0;
  while (items->size() < chunk_bytes_ && left_out_bytes < kUnsentChunksMax * chunk_bytes_) {
    if (next_pair_ == pairs_.size() && !Fill()) return false;
    if (pairs_.empty()) {
      *last = true;
      return !pass_.has_value() || skips_left_out_ || CheckDigest();
    }
    const kw_kv_pair& pair = pairs_[next_pair_++];
    read_bytes_ += pair.key.len + pair.value.len;
    bool is_kept = true;
    if (pass_.has_value() && !CheckItem(kReplicatedTables[table_], pair, &is_kept)) return false;
    if (!is_kept) {
      left_out_bytes += pair.key.len + pair.value.len;
      continue;
    }
    items->push_back(static_cast<char>(kReplicatedTables[table_]));
    PutBytes(items, ToView(pair.key));
    PutBytes(items, ToView(pair.value));
  }
  return true;
}

}  // namespace keyway::core
