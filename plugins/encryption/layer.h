// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "keyway/abi.h"
#include "keyway/cipher.hpp"

namespace keyway::encryption {

// A store or a log in one directory, either encrypted or in clear text. These functions run on the control thread.
class Layer {
 public:
  virtual ~Layer() = default;

  // Opens the inner plugin in `dir`. Without a data key, all data passes through unchanged.
  virtual int32_t Open(const std::string& dir, const std::optional<cipher::Key>& data_key,
                       kw_error* error) = 0;
  virtual void Close() = 0;
  // Reads all data once after Open(), and extends `checksum` by it. If there is a `target`, which is open, empty and of the
  // same class, the data is also written to it durably.
  virtual int32_t CopyTo(Layer* target, uint32_t* checksum, kw_error* error) = 0;
};

}  // namespace keyway::encryption
