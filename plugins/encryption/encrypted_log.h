// SPDX-License-Identifier: Apache-2.0
//
// A log whose entries hold sealed records (keyway/cipher.hpp). The position of an entry is its index, term and kind, each as
// a little-endian u64. The position of the bytes of keep() is "kept". The inner log checksums the ciphertext, so it detects
// and salvages damage as it does without encryption. The hard state stays in clear text.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "keyway/wrapper.hpp"
#include "layer.h"
#include "opener_pool.h"

namespace keyway::encryption {

// The threads are those of keyway/log_store.h.
class EncryptedLog : public LogWrapper, public Layer {
 public:
  static constexpr char kSection[] = "log";

  explicit EncryptedLog(const kw_host* host) : LogWrapper(host) {}

  int32_t Open(const std::string& dir, const std::optional<cipher::Key>& data_key, kw_error* error) override;
  void Close() override { CloseInner(); }
  int32_t CopyTo(Layer* target, uint32_t* checksum, kw_error* error) override;
  static bool IsVolatile() { return false; }

  int32_t Append(const kw_log_entry* entries, size_t entry_count, const kw_hard_state* hard_state,
                 bool may_block, kw_completion* completion) override;
  int32_t Read(uint64_t begin, uint64_t end, uint64_t bytes_max, kw_log_batch** out,
               kw_error* error) override;
  int32_t Keep(kw_slice bytes, kw_error* error) override;
  int32_t Recall(kw_writer* writer, kw_error* error) override;

 private:
  int32_t CopyEntries(const kw_log_bounds& bounds, EncryptedLog* target, uint32_t* checksum, kw_error* error);

  // All three are absent if the log is in clear text.
  std::optional<cipher::Key> key_;
  std::optional<OpenerPool> openers_;
  std::optional<cipher::Sealer> sealer_;  // Of Append(), whose calls never overlap.
};

}  // namespace keyway::encryption
