// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <format>
#include <string_view>

namespace keyway {

// Returns whether a key with this lease is a claim on a lock or an election. etcd's recipes name it after its lease.
inline bool IsLockKey(std::string_view key, int64_t lease) {
  return lease != 0 && key.ends_with(std::format("/{:x}", lease));
}

}  // namespace keyway
