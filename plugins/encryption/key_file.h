// SPDX-License-Identifier: Apache-2.0
//
// The file ENCRYPTED, which holds the data key of a directory:
//
//   "keyway encryption 1\n" | the wrapped data key (keyway/cipher.hpp) | SHA-256 of all bytes before it
//
// Every format keeps the first line and the checksum, so that damage, a newer format and a wrong master key can be told
// apart. The file is replaced atomically.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "keyway/cipher.hpp"

namespace keyway::encryption {

struct DataKey {
  cipher::Key key = {};
  std::string master_key_id;  // In hexadecimal.
};

// `section` is "storage" or "log". Returns FAILED_PRECONDITION if no master key fits or the format is newer, and DATA_LOSS
// if the file is damaged.
int32_t ReadKeyFile(const std::string& dir, std::string_view section, const kw_keys& master_keys,
                    DataKey* out, kw_error* error);

// Wraps `data_key->key` with the current master key, writes it durably, and updates `data_key->master_key_id`.
int32_t WriteKeyFile(const std::string& dir, std::string_view section, const kw_keys& master_keys,
                     DataKey* data_key, kw_error* error);

}  // namespace keyway::encryption
