// SPDX-License-Identifier: Apache-2.0
#include "encrypted_store.h"

#include <algorithm>
#include <string_view>

#include "keyway/crc32c.h"

namespace keyway::encryption {
namespace {

// One call of Next() decrypts this much at most, unless its first value is larger.
constexpr size_t kNextBytesMax = 1 << 20;
constexpr size_t kScratchBytesKept = 16 << 20;
constexpr size_t kCopyBatchBytes = 8 << 20, kCopyBatchOps = 65536;

std::string_view PositionOfValue(uint32_t table, kw_slice key, std::string* buffer) {
  return buffer->assign(1, static_cast<char>(table)).append(View(key));
}

// Replaces `*value` by its plain text, which is written to `*out`, and advances `*out`.
bool OpenValue(cipher::Opener& opener, std::string_view position, kw_slice* value, uint8_t** out) {
  if (!opener.Open(position, *value, *out)) return false;
  *value = {*out, cipher::PlainBytes(*value)};
  *out += value->len;
  return true;
}

int32_t FailDamagedValue(uint32_t table, kw_slice key, kw_error* error) {
  const std::string hex = cipher::ToHex(View(key).substr(0, 24));
  return Fail(error, KW_DATA_LOSS, "the encrypted value of table ", table, ", key 0x", hex,
              " is damaged: it fails authentication");
}

// Collects pairs, and writes them in large batches.
class BatchWriter {
 public:
  BatchWriter(StoreWrapper* target, uint32_t table) : target_(target), table_(table) {}

  int32_t Add(const kw_kv_pair& pair, kw_error* error) {
    ops_.push_back({KW_KV_PUT, table_, {nullptr, pair.key.len}, {nullptr, pair.value.len}});
    bytes_.append(View(pair.key)).append(View(pair.value));
    return bytes_.size() >= kCopyBatchBytes || ops_.size() >= kCopyBatchOps ? Flush(error) : KW_OK;
  }
  int32_t Flush(kw_error* error) {
    if (ops_.empty()) return KW_OK;
    const uint8_t* at = Slice(bytes_).ptr;
    for (kw_kv_op& op : ops_) {
      op.key.ptr = at;
      op.value.ptr = at + op.key.len;
      at += op.key.len + op.value.len;
    }
    const int32_t code = target_->Write(ops_.data(), ops_.size(), error);
    ops_.clear();
    bytes_.clear();
    return code;
  }

 private:
  StoreWrapper* const target_;
  const uint32_t table_;
  std::vector<kw_kv_op> ops_;
  std::string bytes_;
};

}  // namespace

uint8_t* Scratch::Take(size_t bytes) {
  const bool is_oversized = capacity_ > kScratchBytesKept && bytes < capacity_ / 4;
  if (memory_ == nullptr || bytes > capacity_ || is_oversized) {
    memory_.reset();
    capacity_ = bytes + bytes / 4 + 1;
    memory_ = std::make_unique_for_overwrite<uint8_t[]>(capacity_);
  }
  return memory_.get();
}

struct EncryptedStore::ReadView {
  kw_kv_view* inner = nullptr;
  Scratch values;
};

struct EncryptedStore::Cursor {
  kw_kv_cursor* inner = nullptr;
  uint32_t table = 0;
  std::vector<kw_kv_pair>
      sealed;  // The inner cursor's last result. The pairs from `next` on have not been returned.
  size_t next = 0;
  Scratch values;
};

int32_t EncryptedStore::Open(const std::string& dir, const std::optional<cipher::Key>& data_key,
                             kw_error* error) {
  const int32_t code = OpenInner(dir.c_str(), error);
  if (code != KW_OK || !data_key) return code;
  openers_.emplace(*data_key);
  sealer_.emplace(*data_key);
  // Plain text lives only until the next call, and a checkpoint of the inner engine would lack the data key.
  outer_table().caps &= ~uint32_t{KW_KV_CAP_PINNED_CURSOR | KW_KV_CAP_CHECKPOINT};
  outer_table().value_bytes_max =
      std::min<uint64_t>(outer_table().value_bytes_max, INT32_MAX) - cipher::kOverheadBytes;
  return KW_OK;
}

int32_t EncryptedStore::Write(const kw_kv_op* ops, size_t op_count, kw_error* error) {
  if (!sealer_) return StoreWrapper::Write(ops, op_count, error);
  sealed_ops_.assign(ops, ops + op_count);
  size_t bytes = 0;
  for (const kw_kv_op& op : sealed_ops_) {
    if (op.kind != KW_KV_PUT) continue;
    if (op.value.len > outer_table().value_bytes_max) {
      return Fail(error, KW_INVALID_ARGUMENT, "write: a value has ", op.value.len,
                  " bytes, and the limit is ", outer_table().value_bytes_max);
    }
    bytes += op.value.len + cipher::kOverheadBytes;
  }
  uint8_t* out = sealed_values_.Take(bytes);
  std::string position;
  for (kw_kv_op& op : sealed_ops_) {
    if (op.kind != KW_KV_PUT) continue;
    sealer_->Seal(PositionOfValue(op.table, op.key, &position), op.value, out);
    op.value = {out, op.value.len + cipher::kOverheadBytes};
    out += op.value.len;
  }
  return StoreWrapper::Write(sealed_ops_.data(), sealed_ops_.size(), error);
}

int32_t EncryptedStore::OpenView(kw_kv_view** out, kw_error* error) {
  auto view = std::make_unique<ReadView>();
  const int32_t code = StoreWrapper::OpenView(&view->inner, error);
  if (code == KW_OK) *out = reinterpret_cast<kw_kv_view*>(view.release());
  return code;
}

void EncryptedStore::CloseView(kw_kv_view* view) {
  const std::unique_ptr<ReadView> own(reinterpret_cast<ReadView*>(view));
  StoreWrapper::CloseView(own->inner);
}

int32_t EncryptedStore::Get(kw_kv_view* view, uint32_t table, const kw_slice* keys, size_t key_count,
                            kw_slice* values, kw_error* error) {
  ReadView& own = *reinterpret_cast<ReadView*>(view);
  const int32_t code = StoreWrapper::Get(own.inner, table, keys, key_count, values, error);
  if (code != KW_OK || !openers_) return code;
  size_t bytes = 0;
  for (size_t i = 0; i < key_count; ++i)
    bytes += values[i].ptr == nullptr ? 0 : cipher::PlainBytes(values[i]);
  uint8_t* out = own.values.Take(bytes);
  return openers_->Lend([&](cipher::Opener& opener) -> int32_t {
    std::string position;
    for (size_t i = 0; i < key_count; ++i) {
      if (values[i].ptr == nullptr) continue;
      if (!OpenValue(opener, PositionOfValue(table, keys[i], &position), &values[i], &out)) {
        return FailDamagedValue(table, keys[i], error);
      }
    }
    return KW_OK;
  });
}

int32_t EncryptedStore::OpenCursor(kw_kv_view* view, uint32_t table, kw_slice begin, kw_slice end,
                                   uint32_t descending, kw_kv_cursor** out, kw_error* error) {
  auto cursor = std::make_unique<Cursor>();
  cursor->table = table;
  const int32_t code = StoreWrapper::OpenCursor(reinterpret_cast<ReadView*>(view)->inner, table, begin, end,
                                                descending, &cursor->inner, error);
  if (code == KW_OK) *out = reinterpret_cast<kw_kv_cursor*>(cursor.release());
  return code;
}

// The pairs before a damaged one are returned first, and the damage is reported by the next call.
int32_t EncryptedStore::Next(kw_kv_cursor* cursor, kw_kv_pair* pairs, size_t capacity, size_t* count,
                             kw_error* error) {
  Cursor& own = *reinterpret_cast<Cursor*>(cursor);
  if (!openers_) return StoreWrapper::Next(own.inner, pairs, capacity, count, error);
  *count = 0;
  if (own.next == own.sealed.size()) {
    size_t fetched = 0;
    own.sealed.resize(capacity);
    own.next = 0;
    const int32_t code = StoreWrapper::Next(own.inner, own.sealed.data(), capacity, &fetched, error);
    own.sealed.resize(code == KW_OK ? fetched : 0);
    if (own.sealed.empty()) return code;
  }
  size_t wanted = 0, bytes = 0;
  for (; wanted < capacity && own.next + wanted < own.sealed.size(); ++wanted) {
    const size_t more = cipher::PlainBytes(own.sealed[own.next + wanted].value);
    if (wanted != 0 && bytes + more > kNextBytesMax) break;
    bytes += more;
  }
  uint8_t* out = own.values.Take(bytes);
  return openers_->Lend([&](cipher::Opener& opener) -> int32_t {
    std::string position;
    for (; *count < wanted; ++*count, ++own.next) {
      kw_kv_pair& pair = pairs[*count] = own.sealed[own.next];
      if (OpenValue(opener, PositionOfValue(own.table, pair.key, &position), &pair.value, &out)) continue;
      return *count == 0 ? FailDamagedValue(own.table, pair.key, error) : KW_OK;
    }
    return KW_OK;
  });
}

void EncryptedStore::CloseCursor(kw_kv_cursor* cursor) {
  const std::unique_ptr<Cursor> own(reinterpret_cast<Cursor*>(cursor));
  StoreWrapper::CloseCursor(own->inner);
}

int32_t EncryptedStore::CopyTo(Layer* target, uint32_t* checksum, kw_error* error) {
  auto* const store = static_cast<EncryptedStore*>(target);
  kw_kv_view* view = nullptr;
  int32_t code = OpenView(&view, error);
  if (code != KW_OK) return code;
  for (uint32_t table = 0; table < KW_KV_TABLE_COUNT && code == KW_OK; ++table) {
    code = CopyPairs(view, table, store, checksum, error);
  }
  CloseView(view);
  return code == KW_OK && store != nullptr ? store->Sync(error) : code;
}

int32_t EncryptedStore::CopyPairs(kw_kv_view* view, uint32_t table, EncryptedStore* target,
                                  uint32_t* checksum, kw_error* error) {
  kw_kv_cursor* cursor = nullptr;
  const int32_t opened = OpenCursor(view, table, {}, {}, 0, &cursor, error);
  if (opened != KW_OK) return opened;
  const int32_t result = Guard(error, [&] {
    BatchWriter writer(target, table);
    kw_kv_pair pairs[256];
    int32_t code = KW_OK;
    for (size_t count = 1; code == KW_OK && count != 0;) {
      code = Next(cursor, pairs, std::size(pairs), &count, error);
      for (size_t i = 0; code == KW_OK && i < count; ++i) {
        const uint64_t head[] = {table, pairs[i].key.len, pairs[i].value.len};
        *checksum = kw_crc32c(*checksum, head, sizeof head);
        *checksum = kw_crc32c(*checksum, pairs[i].key.ptr, pairs[i].key.len);
        *checksum = kw_crc32c(*checksum, pairs[i].value.ptr, pairs[i].value.len);
        if (target != nullptr) code = writer.Add(pairs[i], error);
      }
    }
    return code == KW_OK ? writer.Flush(error) : code;
  });
  CloseCursor(cursor);
  return result;
}

}  // namespace keyway::encryption
