// SPDX-License-Identifier: Apache-2.0
#include "kernel/auth/key_set.h"

#include <algorithm>
#include <utility>

#include "kernel/base/check.h"

namespace keyway::auth {

void KeySet::Add(std::string_view key, std::string_view end) {
  Span span{std::string(key), std::string(end)};
  if (end.empty()) {
    span.end = std::string(key) + '\0';  // The key alone.
  } else if (end == kToTheLast) {
    span.end.clear();
  }
  if (spans_.empty() || (!spans_.back().end.empty() && spans_.back().end < span.begin)) {
    spans_.push_back(std::move(span));
    return;
  }
  KW_CHECK(spans_.back().begin <= span.begin);
  std::string& last = spans_.back().end;
  if (!last.empty() && (span.end.empty() || last < span.end)) last = std::move(span.end);
}

const Span* KeySet::FindFrom(std::string_view key) const {
  const auto is_before = [key](const Span& span) { return !span.end.empty() && span.end <= key; };
  const auto at = std::partition_point(spans_.begin(), spans_.end(), is_before);
  return at == spans_.end() ? nullptr : &*at;
}

}  // namespace keyway::auth
