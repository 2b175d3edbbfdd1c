// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <algorithm>
#include <cinttypes>
#include <cstdint>
#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

#include "keyway/crc32c.h"

namespace keyway {

// The number and the checksum of a set of live keys, by which an operator compares a copy with its source. The order of
// the keys does not matter. It detects accidents, not forgery. Different releases must compute the same value.
class PrefixChecksum {
 public:
  // The fields of mvccpb.KeyValue.
  struct Key {
    std::string_view key, value;
    int64_t create_revision = 0, mod_revision = 0, version = 0, lease = 0;
  };

  // Add each key once.
  void Add(const Key& key) {
    uint64_t hash = Mix(Mix(HashBytes(key.key)) ^ HashBytes(key.value));
    for (const int64_t number : {key.create_revision, key.mod_revision, key.version, key.lease})
      hash = Mix(hash ^ static_cast<uint64_t>(number));
    sum_ += hash;
    ++count_;
  }

  [[nodiscard]] uint64_t count() const { return count_; }
  // Returns the checksum as 16 hexadecimal digits.
  [[nodiscard]] std::string FormatHex() const {
    char text[17];
    std::snprintf(text, sizeof text, "%016" PRIx64, sum_);
    return text;
  }
  // Returns the line that the commands print, without a newline.
  [[nodiscard]] std::string FormatLine(int64_t revision) const {
    return "Keys: " + std::to_string(count_) + ", checksum: " + FormatHex() + ", at revision " +
           std::to_string(revision);
  }

 private:
  static uint64_t HashBytes(std::string_view bytes) {
    return uint64_t{bytes.size()} << 32 | kw_crc32c(0, bytes.data(), bytes.size());
  }
  // This is SplitMix64. Without it, changes to two keys could cancel out in the sum.
  static uint64_t Mix(uint64_t number) {
    number += 0x9e3779b97f4a7c15;
    number = (number ^ number >> 30) * 0xbf58476d1ce4e5b9;
    number = (number ^ number >> 27) * 0x94d049bb133111eb;
    return number ^ number >> 31;
  }

  uint64_t count_ = 0, sum_ = 0;
};

// Returns the prefixes in ascending order, without those that lie inside another one, so that no key is counted twice.
inline std::vector<std::string> KeepOutermostPrefixes(std::vector<std::string> prefixes) {
  std::ranges::sort(prefixes);
  std::vector<std::string> outermost;
  for (std::string& prefix : prefixes) {
    if (outermost.empty() || !prefix.starts_with(outermost.back())) outermost.push_back(std::move(prefix));
  }
  return outermost;
}

inline bool HasAnyPrefix(std::string_view key, const std::vector<std::string>& prefixes) {
  return std::ranges::any_of(prefixes, [key](const std::string& prefix) { return key.starts_with(prefix); });
}

}  // namespace keyway
