// SPDX-License-Identifier: Apache-2.0
#include "go_values.h"

#include <algorithm>
#include <cctype>
#include <charconv>
#include <cmath>
#include <limits>
#include <utility>

#include "context.h"

namespace keyway::ctl {
namespace {

// Returns the length of a duration unit in nanoseconds, or 0 if the unit is unknown.
double NanosecondsPerUnit(std::string_view unit) {
  // Go accepts both the micro sign and the Greek letter mu.
  static constexpr std::pair<std::string_view, double> kUnits[] = {
      {"ns", 1},  {"us", 1e3}, {"\u00b5s", 1e3}, {"\u03bcs", 1e3}, {"ms", 1e6},
      {"s", 1e9}, {"", 1e9},   {"m", 60e9},      {"h", 3600e9}};
  for (const auto& [name, nanoseconds] : kUnits) {
    if (name == unit) return nanoseconds;
  }
  return 0;
}

// Removes a leading sign from `text`, and returns whether it was a minus.
bool ConsumeSign(std::string_view* text) {
  const bool is_negative = text->starts_with('-');
  if (is_negative || text->starts_with('+')) text->remove_prefix(1);
  return is_negative;
}

// Removes a base prefix from `digits`, and returns the base.
int ConsumeBase(std::string_view* digits) {
  if (digits->size() < 2 || digits->front() != '0') return 10;
  const int letter = std::tolower(static_cast<unsigned char>((*digits)[1]));
  const int base = letter == 'x' ? 16 : letter == 'o' ? 8 : letter == 'b' ? 2 : 0;
  // Go refuses "09". Earlier versions of keywayctl read it as decimal, so it stays valid.
  if (base == 0) return digits->find_first_of("89") == std::string_view::npos ? 8 : 10;
  digits->remove_prefix(2);
  if (digits->starts_with('_')) digits->remove_prefix(1);
  return base;
}

}  // namespace

bool ParseDuration(std::string_view text, std::chrono::nanoseconds* out) {
  const bool is_negative = ConsumeSign(&text);
  if (text.empty()) return false;
  double total_ns = 0;
  while (!text.empty()) {
    double number = 0;
    const auto parsed = std::from_chars(text.data(), text.data() + text.size(), number);
    if (parsed.ec != std::errc() || std::signbit(number) || !std::isfinite(number)) return false;
    text.remove_prefix(static_cast<size_t>(parsed.ptr - text.data()));
    const std::string_view unit = text.substr(0, text.find_first_of("0123456789."));
    const double unit_ns = NanosecondsPerUnit(unit);
    if (unit_ns == 0 || (unit.empty() && !text.empty())) return false;
    total_ns += number * unit_ns;
    text.remove_prefix(unit.size());
  }
  if (total_ns > static_cast<double>(std::numeric_limits<int64_t>::max())) return false;
  const int64_t capped_ns = std::llround(std::min(total_ns, static_cast<double>(kNoTimeLimit.count())));
  *out = std::chrono::nanoseconds(is_negative ? -capped_ns : capped_ns);
  return true;
}

std::string ParseIntegerLiteral(const std::string& text, int64_t* out) {
  std::string_view digits = text;
  const bool is_negative = ConsumeSign(&digits);
  const int base = ConsumeBase(&digits);
  const std::string context = "strconv.ParseInt: parsing \"" + text + "\": ";
  // An underscore must stand between two digits.
  if (digits.empty() || std::isxdigit(static_cast<unsigned char>(digits.front())) == 0 ||
      digits.ends_with('_') || digits.find("__") != std::string_view::npos) {
    return context + "invalid syntax";
  }
  std::string plain = is_negative ? "-" : "";
  plain += digits;
  std::erase(plain, '_');
  const auto parsed = std::from_chars(plain.data(), plain.data() + plain.size(), *out, base);
  if (parsed.ptr != plain.data() + plain.size()) return context + "invalid syntax";
  return parsed.ec == std::errc() ? "" : context + "value out of range";
}

std::string ParseBool(const std::string& text, bool* out) {
  static constexpr std::pair<std::string_view, std::string_view> kSpellings[] = {
      {"1", "0"}, {"t", "f"}, {"T", "F"}, {"true", "false"}, {"TRUE", "FALSE"}, {"True", "False"}};
  for (const auto& [yes, no] : kSpellings) {
    if (text != yes && text != no) continue;
    *out = text == yes;
    return "";
  }
  return "strconv.ParseBool: parsing \"" + text + "\": invalid syntax";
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

std::string_view TrimSpace(std::string_view text) {
  constexpr std::string_view kWhitespace = " \t\n\v\f\r";
  const size_t begin = text.find_first_not_of(kWhitespace);
  if (begin == std::string_view::npos) return {};
  return text.substr(begin, text.find_last_not_of(kWhitespace) + 1 - begin);
}

}  // namespace keyway::ctl
