// SPDX-License-Identifier: Apache-2.0
#include "cli/flag_values.h"

#include <algorithm>

#include "cli/context.h"
#include "cli/etcd_names.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"
#include "text/ambiguous_value.h"

namespace keyway::ctl {
namespace {

// A flag's duration may also be negative, and a last number without a unit counts seconds.
bool ParseFlagDuration(std::string_view text, int64_t* ns) {
  text = TrimSpace(text);
  const bool is_negative = text.starts_with('-');
  std::string spelled(text.substr(is_negative ? 1 : 0));
  if (is_negative && spelled.starts_with('+')) return false;
  if (spelled.find_last_of("0123456789.") == spelled.size() - 1) spelled += 's';
  if (FindAmbiguousDuration(text) || kw_parse_duration_scaled(Slice(spelled), 0, ns) == 0) return false;
  if (is_negative) *ns = -*ns;
  return true;
}

}  // namespace

bool ParseDuration(std::string_view text, std::chrono::nanoseconds* out) {
  int64_t ns = 0;
  if (!go_syntax::ParseDurationNs(text, &ns) && (RunsAsEtcdTool() || !ParseFlagDuration(text, &ns)))
    return false;
  *out = std::clamp(std::chrono::nanoseconds(ns), -kNoTimeLimit, kNoTimeLimit);
  return true;
}

std::string ParseIntegerLiteral(const std::string& text, int64_t* out) {
  const std::errc error = go_syntax::ParseInt(text, 0, out);
  if (error == std::errc()) return "";
  return "strconv.ParseInt: parsing \"" + text +
         "\": " + (error == std::errc::invalid_argument ? "invalid syntax" : "value out of range");
}

std::string ParseBool(const std::string& text, bool* out) {
  return go_syntax::ParseBool(text, out) ? "" : "strconv.ParseBool: parsing \"" + text + "\": invalid syntax";
}

std::vector<std::string> SplitList(std::string_view text) {
  std::vector<std::string> items;
  for (const std::string& part : SplitCommas(text)) {
    std::string_view item = TrimSpace(part);
    if (item.size() >= 2 && item.front() == '"' && item.back() == '"') {
      item = TrimSpace(item.substr(1, item.size() - 2));
    }
    if (!item.empty()) items.emplace_back(item);
  }
  return items;
}

bool ParseByteSize(const std::string& text, int64_t* bytes) {
  return kw_parse_bytes(Slice(text), bytes) != 0;
}

bool ParseWithUnit(std::string_view text, NumberUnit unit, int64_t* out) {
  if (unit == NumberUnit::kNone || RunsAsEtcdTool()) return false;
  if (unit == NumberUnit::kBytes) return kw_parse_bytes(Slice(text), out) != 0;
  return !FindAmbiguousDuration(text) && kw_parse_duration_scaled(Slice(text), 9, out) != 0;
}

std::string ExplainBadDuration(std::string_view text, const std::string& etcd_text) {
  return RunsAsEtcdTool() ? etcd_text : FindAmbiguousDuration(text).value_or(etcd_text);
}

}  // namespace keyway::ctl
