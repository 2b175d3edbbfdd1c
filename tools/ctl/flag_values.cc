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

// Reads whole days, optionally followed by a duration of Go, as in "7d" or "1d12h".
bool ParseDays(std::string_view text, int64_t* ns) {
  constexpr int64_t kDayNs = 86'400'000'000'000;
  uint32_t days = 0;
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), days);
  text.remove_prefix(static_cast<size_t>(parsed.ptr - text.data()));
  if (parsed.ec != std::errc() || !text.starts_with('d') ||
      text.find_first_of("+-") != std::string_view::npos)
    return false;
  int64_t rest_ns = 0;
  if (text.size() > 1 && !go_syntax::ParseDurationNs(text.substr(1), &rest_ns)) return false;
  return !__builtin_mul_overflow(int64_t{days}, kDayNs, ns) && !__builtin_add_overflow(*ns, rest_ns, ns);
}

}  // namespace

bool ParseDuration(std::string_view text, std::chrono::nanoseconds* out) {
  int64_t ns = 0;
  if (!go_syntax::ParseDurationNs(text, &ns) &&
      (RunsAsEtcdTool() || !(ParseDays(text, &ns) || ParseLenientDuration(text, &ns)))) {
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
  // The first match counts, so the single letters come last.
  static constexpr kw_option_unit kOtherUnits[] = {{"kB", 1'000},
                                                   {"KB", 1'000},
                                                   {"MB", 1'000'000},
                                                   {"GB", 1'000'000'000},
                                                   {"TB", 1'000'000'000'000},
                                                   {"Ki", 1 << 10},
                                                   {"Mi", 1 << 20},
                                                   {"Gi", 1 << 30},
                                                   {"Ti", int64_t{1} << 40},
                                                   {"k", 1'000},
                                                   {"M", 1'000'000},
                                                   {"G", 1'000'000'000},
                                                   {"T", 1'000'000'000'000},
                                                   {nullptr, 0}};
  if (kw_parse_bytes(kw_text(text.c_str()), bytes) != 0) return true;
  std::string compact = text;
  if (const size_t size = text.size(); size > 3 && text[size - 3] == ' ') compact.erase(size - 3, 1);
  kw_slice rest = kw_text(compact.c_str());
  return kw_take_quantity(&rest, kOtherUnits, bytes) != 0 && rest.len == 0;
}

}  // namespace keyway::ctl
