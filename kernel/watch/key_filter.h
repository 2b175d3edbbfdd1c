// SPDX-License-Identifier: Apache-2.0
//
// KeyFilter is a copy of the keys that a set of watches covers. A revision that is too large for memory is read through
// it on a lane. One thread at a time may use it.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/watch/watch_registry.h"

namespace keyway::watch {

class KeyFilter {
 public:
  void Add(const Group& group);
  // Sorts the keys and merges the ranges. The functions below require it.
  void Seal();

  // Leaves out a single key, whose watches then wait for another read.
  void RemoveKey(std::string_view key);

  [[nodiscard]] bool HasKey(std::string_view key) const;  // Among the single keys.
  [[nodiscard]] bool HasRangeWith(std::string_view key) const { return FindRange(key) != nullptr; }
  // Returns whether every key of `group` passes the filter.
  [[nodiscard]] bool Covers(const Group& group) const;

 private:
  struct Range {
    std::string start, end;
    bool is_unbounded = false;
  };
  [[nodiscard]] const Range* FindRange(std::string_view key) const;

  std::vector<std::string> keys_;
  std::vector<Range> ranges_;
};

}  // namespace keyway::watch
