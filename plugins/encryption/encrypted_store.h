// SPDX-License-Identifier: Apache-2.0
//
// A store whose values are sealed records (keyway/cipher.hpp). The position of a value is its table number in one byte,
// followed by its key. The engine's keys stay in clear text, because the engine sorts by them. They are revisions and IDs,
// never the keys of clients. A value that fails authentication is reported as DATA_LOSS.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "keyway/wrapper.hpp"
#include "layer.h"
#include "opener_pool.h"

namespace keyway::encryption {

// Uninitialized memory that is reused from call to call.
class Scratch {
 public:
  // Returns `bytes` of memory, never NULL. Earlier results become invalid.
  uint8_t* Take(size_t bytes);

 private:
  std::unique_ptr<uint8_t[]> memory_;
  size_t capacity_ = 0;
};

// The threads are those of keyway/kv_store.h.
class EncryptedStore : public StoreWrapper, public Layer {
 public:
  static constexpr char kSection[] = "storage";

  explicit EncryptedStore(const kw_host* host) : StoreWrapper(host) {}

  int32_t Open(const std::string& dir, const std::optional<cipher::Key>& data_key, kw_error* error) override;
  void Close() override { CloseInner(); }
  int32_t CopyTo(Layer* target, uint32_t* checksum, kw_error* error) override;
  bool IsVolatile() { return (outer_table().caps & KW_KV_CAP_VOLATILE) != 0; }

  int32_t Write(const kw_kv_op* ops, size_t op_count, kw_error* error) override;
  int32_t OpenView(kw_kv_view** out, kw_error* error) override;
  void CloseView(kw_kv_view* view) override;
  int32_t Get(kw_kv_view* view, uint32_t table, const kw_slice* keys, size_t key_count, kw_slice* values,
              kw_error* error) override;
  int32_t OpenCursor(kw_kv_view* view, uint32_t table, kw_slice begin, kw_slice end, uint32_t descending,
                     kw_kv_cursor** out, kw_error* error) override;
  int32_t Next(kw_kv_cursor* cursor, kw_kv_pair* pairs, size_t capacity, size_t* count,
               kw_error* error) override;
  void CloseCursor(kw_kv_cursor* cursor) override;

 private:
  struct ReadView;
  struct Cursor;

  int32_t CopyPairs(kw_kv_view* view, uint32_t table, EncryptedStore* target, uint32_t* checksum,
                    kw_error* error);

  std::optional<OpenerPool> openers_;  // Absent if the store is in clear text.
  // These belong to the thread that writes.
  std::optional<cipher::Sealer> sealer_;
  std::vector<kw_kv_op> sealed_ops_;
  Scratch sealed_values_;
};

}  // namespace keyway::encryption
