// SPDX-License-Identifier: Apache-2.0
//
// The keys with a prefix, as a range.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "kernel/mvcc/key_index.h"

namespace keyway::core {

// Returns the first key after all keys with `prefix`. It is empty if there is none.
inline std::string FindPrefixEnd(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (!end.empty()) end.back() = static_cast<char>(static_cast<uint8_t>(end.back()) + 1);
  return end;
}

// Returns the keys of [begin, end). An empty `end` means that there is no upper bound.
inline mvcc::KeyIndex::Span FindSpan(const mvcc::KeyIndex& index, std::string_view begin,
                                     std::string_view end) {
  return index.SpanOf(begin, end.empty() ? std::string_view("\0", 1) : end);
}

inline mvcc::KeyTotals SumPrefix(const mvcc::KeyIndex& index, std::string_view prefix) {
  return index.SumLive(FindSpan(index, prefix, FindPrefixEnd(prefix)));
}

// Returns `prefix` in quotes, escaped and shortened so that a message with it fits a kw_error.
std::string QuotePrefix(std::string_view prefix);

// The cost of one KeyIndex::SumLive(), in visited keys.
inline constexpr size_t kKeysPerSum = 32;

}  // namespace keyway::core
