// SPDX-License-Identifier: Apache-2.0
#include "flag_values.h"

#include <algorithm>
#include <charconv>
#include <cmath>

#include "context.h"
#include "etcd_names.h"
#include "keyway/option.h"

namespace keyway::ctl {
namespace {

// Reads the durations that Go refuses and keywayctl accepts: seconds without a unit, and a number with an exponent.
bool ParseLenientDuration(std::string_view text, int64_t* ns) {
  std::string spelled(text);
  if (spelled.find_last_of("0123456789.") == spelled.size() - 1) spelled += 's';
  if (go_syntax::ParseDurationNs(spelled, ns)) return true;
  double count = 0;
  const auto parsed = std::from_chars(spelled.c_str(), spelled.c_str() + spelled.size(), count);
  const std::string unit = parsed.ptr;
  int64_t unit_ns = 0;
  if (parsed.ec != std::errc() || unit.find_first_of("0123456789.") != std::string::npos ||
      !go_syntax::ParseDurationNs("1" + unit, &unit_ns)) {
    return false;
  }
  const double total_ns = count * static_cast<double>(unit_ns);
  if (std::isnan(total_ns) || std::abs(total_ns) >= 0x1p63) return false;
  *ns = std::llround(total_ns);
  return true;
}

}  // namespace

bool ParseDuration(std::string_view text, std::chrono::nanoseconds* out) {
  int64_t ns = 0;
  if (!go_syntax::ParseDurationNs(text, &ns) && (RunsAsEtcdTool() || !ParseLenientDuration(text, &ns))) {
    return false;
  }
  *out = std::clamp(std::chrono::nanoseconds(ns), -kNoTimeLimit, kNoTimeLimit);
  return true;
}

std::string ParseIntegerLiteral(const std::string& text, int64_t* out) {
  std::errc error = go_syntax::ParseInt(text, 0, out);
  // Go refuses "09". Earlier versions of keywayctl read it as decimal, so it stays valid there.
  if (error == std::errc::invalid_argument && !RunsAsEtcdTool()) error = go_syntax::ParseInt(text, 10, out);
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
  static constexpr kw_option_unit kDecimalUnits[] = {
      {"kB", 1'000}, {"KB", 1'000}, {"MB", 1'000'000}, {"GB", 1'000'000'000}, {"TB", 1'000'000'000'000},
      {nullptr, 0}};
  if (kw_parse_bytes(kw_text(text.c_str()), bytes) != 0) return true;
  std::string compact = text;
  if (const size_t size = text.size(); size > 3 && text[size - 3] == ' ') compact.erase(size - 3, 1);
  kw_slice rest = kw_text(compact.c_str());
  return kw_take_quantity(&rest, kDecimalUnits, bytes) != 0 && rest.len == 0;
}

}  // namespace keyway::ctl
