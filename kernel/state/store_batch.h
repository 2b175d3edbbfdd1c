// SPDX-License-Identifier: Apache-2.0
//
// StoreBatch: changes on their way to the engine. They count together, by the applied index that comes last. Filled on [core], written by
// StoreWriter.
#pragma once

#include <cstdint>
#include <cstring>
#include <deque>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/check.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"
#include "keyway/kv_store.h"

namespace keyway::core {

class StoreBatch {
 public:
  void Put(uint32_t table, std::string_view key, SharedBytes value) {
    Add(&ops_, KW_KV_PUT, table, key, std::move(value));
  }
  // As Put(), without a copy, for a `value` that lies within `owner`.
  void PutPart(uint32_t table, std::string_view key, const SharedBytes& owner, std::string_view value) {
    if (owners_.empty() || owners_.back().data() != owner.data()) owners_.push_back(owner);
    Add(&ops_, KW_KV_PUT, table, key, {});
    ops_.back().part = value;
    bytes_ += value.size();
  }
  void Delete(uint32_t table, std::string_view key) { Add(&ops_, KW_KV_DELETE, table, key, {}); }
  // Everything in the table.
  void Clear(uint32_t table) { Add(&ops_, KW_KV_DELETE_RANGE, table, std::string_view("\0", 1), {}); }
  // The keys in [begin, end). An empty `end` means all keys from `begin` on.
  void DeleteRange(uint32_t table, std::string_view begin, std::string_view end) {
    Add(&ops_, KW_KV_DELETE_RANGE, table, begin, end.empty() ? SharedBytes() : SharedBytes::Copy(end));
  }
  // All records above the main revision.
  void ClearRecordsAbove(int64_t main) {
    char key[mvcc::kRevisionKeyBytes];
    mvcc::EncodeRevisionKey({.main = main + 1}, key);
    Add(&ops_, KW_KV_DELETE_RANGE, kTableRevisions, {key, sizeof key}, {});
  }
  // A record above the applied revision that the engine has, of mvcc::EncodeSealed(). It may be written before the
  // rest.
  void PutRecord(mvcc::Revision revision, SharedBytes record) {
    char key[mvcc::kRevisionKeyBytes];
    mvcc::EncodeRevisionKey(revision, key);
    record_bytes_ += record.size() + kOpBytes;
    const kw_slice sealed = mvcc::WithSeal(record);
    Add(&records_, KW_KV_PUT, kTableRevisions, {key, sizeof key}, std::move(record));
    records_.back().part = ToView(sealed);  // Reading the size later would cost the store's thread a cache miss.
  }
  // At most once.
  void DeleteRecords(std::vector<mvcc::Revision> revisions) {
    KW_CHECK(deleted_.empty());
    bytes_ += revisions.size() * 32;
    deleted_ = std::move(revisions);
  }

  // Moves the records of PutRecord() into a batch of their own.
  StoreBatch TakeRecords() {
    StoreBatch taken;
    taken.records_.swap(records_);
    taken.bytes_ = taken.record_bytes_ = std::exchange(record_bytes_, 0);
    bytes_ -= taken.bytes_;
    return taken;
  }
  // There must be a record.
  mvcc::Revision last_record() const { return mvcc::DecodeRevisionKey({records_.back().key, mvcc::kRevisionKeyBytes}); }
  size_t record_bytes() const { return record_bytes_; }

  bool empty() const { return records_.empty() && deleted_.empty() && ops_.empty(); }
  size_t size() const { return records_.size() + deleted_.size() + ops_.size(); }
  size_t bytes() const { return bytes_; }
  size_t record_count() const { return records_.size(); }
  const std::vector<mvcc::Revision>& deleted_records() const { return deleted_; }

  // As the engine takes them: new records with their seals, then deleted ones (they may be the same), then the
  // rest in order. They point into this batch and into `memory`.
  std::vector<kw_kv_op> Ops(std::string* memory) const {
    std::vector<kw_kv_op> ops;
    ops.reserve(records_.size() + deleted_.size() + ops_.size());
    memory->resize(deleted_.size() * mvcc::kRevisionKeyBytes);
    for (const Op& op : records_) {
      ops.push_back({op.kind, op.table, ToSlice({op.key, op.key_bytes}), ToSlice(op.part)});
    }
    char* key = memory->data();
    for (mvcc::Revision revision : deleted_) {
      mvcc::EncodeRevisionKey(revision, key);
      ops.push_back({KW_KV_DELETE, kTableRevisions, ToSlice({key, mvcc::kRevisionKeyBytes}), {}});
      key += mvcc::kRevisionKeyBytes;
    }
    for (const Op& op : ops_) ops.push_back(op.ToAbi());
    return ops;
  }

 private:
  static constexpr size_t kKeyBytesMax = 16;
  static constexpr size_t kOpBytes = 32;
  struct Op {
    uint8_t kind = 0, table = 0, key_bytes = 0;
    char key[kKeyBytesMax];
    SharedBytes value;
    std::string_view part;  // Instead of `value`: see PutPart() and PutRecord().
    kw_kv_op ToAbi() const {
      return {kind, table, ToSlice({key, key_bytes}),
              value.has_value()            ? value.slice()
              : kind == KW_KV_DELETE_RANGE ? kw_slice{}
                                           : ToSlice(part)};
    }
  };
  void Add(std::deque<Op>* ops, uint32_t kind, uint32_t table, std::string_view key, SharedBytes value) {
    KW_CHECK(key.size() <= kKeyBytesMax);
    bytes_ += value.size() + kOpBytes;
    Op& op = ops->emplace_back();
    op.kind = static_cast<uint8_t>(kind);
    op.table = static_cast<uint8_t>(table);
    op.key_bytes = static_cast<uint8_t>(key.size());
    std::memcpy(op.key, key.data(), key.size());
    op.value = std::move(value);
  }

  std::deque<Op> records_;  // A vector would be copied as it grows, a million of them in one turn.
  std::vector<mvcc::Revision> deleted_;
  std::deque<Op> ops_;
  std::vector<SharedBytes> owners_;
  size_t bytes_ = 0;
  size_t record_bytes_ = 0;  // The part of `bytes_` that belongs to `records_`.
};

// Adds the applied point to `batch`, and the format mark if a finalized upgrade has raised the format.
inline void PutApplied(const Applied& applied, StoreBatch* batch) {
  if (const uint32_t format = StoreFormatAt(applied.cluster_version); format != kStoreFormatBase) {
    batch->Put(kTableMeta, kMetaFormat, SharedBytes::Copy(EncodeFormat(format)));
  }
  batch->Put(kTableMeta, kMetaApplied, SharedBytes::Copy(EncodeApplied(applied)));
}

}  // namespace keyway::core
