// SPDX-License-Identifier: Apache-2.0
//
// KeySet: a union of key ranges, merged and in order, so that a question costs one binary search.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace keyway::auth {

inline constexpr std::string_view kToTheLast("\0", 1);  // As the end of a range in kw_range.

// [begin, end); an empty end: every key from `begin` on.
struct Span {
  std::string begin, end;
};

class KeySet {
 public:
  // `end` as in kw_range. In the order of the keys.
  void Add(std::string_view key, std::string_view end);

  // The span that has the key, or else the next one behind it, or null.
  const Span* FindFrom(std::string_view key) const;

 private:
  std::vector<Span> spans_;
};

}  // namespace keyway::auth
