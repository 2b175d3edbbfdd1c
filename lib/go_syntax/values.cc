// SPDX-License-Identifier: Apache-2.0
#include "go_syntax/values.h"

#include <algorithm>
#include <cctype>
#include <charconv>
#include <string>
#include <utility>

namespace keyway::go_syntax {
namespace {

constexpr uint64_t kMagnitudeMax = uint64_t{1} << 63;  // Of a negative int64_t.

// Removes a leading sign and returns whether it was a minus.
bool TakeSign(std::string_view* text) {
  const bool is_negative = text->starts_with('-');
  if (is_negative || text->starts_with('+')) text->remove_prefix(1);
  return is_negative;
}

// Removes a base prefix and returns the base.
int TakeBase(std::string_view* text) {
  if (!text->starts_with('0')) return 10;
  const int letter = text->size() < 2 ? 0 : std::tolower(static_cast<unsigned char>((*text)[1]));
  if (letter != 'x' && letter != 'o' && letter != 'b') return 8;
  text->remove_prefix(2);
  return letter == 'x' ? 16 : letter == 'o' ? 8 : 2;
}

bool ApplySign(uint64_t magnitude, bool is_negative, int64_t* number) {
  if (magnitude > kMagnitudeMax - (is_negative ? 0 : 1)) return false;
  *number = static_cast<int64_t>(is_negative ? 0 - magnitude : magnitude);
  return true;
}

// Removes and returns the prefix of `text` that ends at `end`, which may be npos.
std::string_view TakePrefix(std::string_view* text, size_t end) {
  const std::string_view prefix = text->substr(0, end);
  text->remove_prefix(prefix.size());
  return prefix;
}

// Removes one number with its unit, such as "1.5h", and adds it to `total_ns`.
bool TakeDurationTerm(std::string_view* text, uint64_t* total_ns) {
  constexpr std::pair<std::string_view, uint64_t> kUnits[] = {
      {"ns", 1},         {"us", 1000},         {"\u00b5s", 1000},     {"\u03bcs", 1000},
      {"ms", 1'000'000}, {"s", 1'000'000'000}, {"m", 60'000'000'000}, {"h", 3'600'000'000'000}};
  constexpr std::string_view kDigits = "0123456789";
  const std::string_view whole = TakePrefix(text, text->find_first_not_of(kDigits));
  std::string_view fraction;
  if (text->starts_with('.')) {
    text->remove_prefix(1);
    fraction = TakePrefix(text, text->find_first_not_of(kDigits));
  }
  const std::string_view name = TakePrefix(text, text->find_first_of("0123456789."));
  const auto* const unit =
      std::find_if(std::begin(kUnits), std::end(kUnits), [&](const auto& one) { return one.first == name; });
  if (unit == std::end(kUnits) || (whole.empty() && fraction.empty())) return false;
  uint64_t count = 0;
  if (!whole.empty() && ParseUint(whole, 10, &count) != std::errc()) return false;
  if (count > kMagnitudeMax / unit->second) return false;
  uint64_t fraction_ns = 0;
  for (size_t i = fraction.size(); i > 0; --i) {
    fraction_ns = (fraction_ns + static_cast<uint64_t>(fraction[i - 1] - '0') * unit->second) / 10;
  }
  const uint64_t term_ns = count * unit->second + fraction_ns;
  if (term_ns > kMagnitudeMax - *total_ns) return false;
  *total_ns += term_ns;
  return true;
}

}  // namespace

std::string_view TrimSpace(std::string_view text) {
  // Go's unicode.IsSpace also includes U+0085 and the no-break space, which text copied from web pages contains.
  constexpr std::string_view kSpaces[] = {" ", "\t", "\n", "\v", "\f", "\r", "\xc2\x85", "\xc2\xa0"};
  for (size_t before = 0; before != text.size();) {
    before = text.size();
    for (const std::string_view space : kSpaces) {
      if (text.starts_with(space)) text.remove_prefix(space.size());
      if (text.ends_with(space)) text.remove_suffix(space.size());
    }
  }
  return text;
}

bool ParseBool(std::string_view text, bool* value) {
  *value = text == "1" || text == "t" || text == "T" || text == "true" || text == "TRUE" || text == "True";
  return *value || text == "0" || text == "f" || text == "F" || text == "false" || text == "FALSE" ||
         text == "False";
}

std::errc ParseUint(std::string_view text, int base, uint64_t* number) {
  std::string digits(text);
  if (base == 0) {
    if (text.starts_with('_') || text.ends_with('_') || text.find("__") != std::string_view::npos) {
      return std::errc::invalid_argument;
    }
    base = TakeBase(&text);
    digits = text;
    std::erase(digits, '_');
  }
  const char* const end = digits.data() + digits.size();
  const auto parsed = std::from_chars(digits.data(), end, *number, base);
  return parsed.ptr == end ? parsed.ec : std::errc::invalid_argument;
}

std::errc ParseInt(std::string_view text, int base, int64_t* number) {
  const bool is_negative = TakeSign(&text);
  uint64_t magnitude = 0;
  if (const std::errc error = ParseUint(text, base, &magnitude); error != std::errc()) return error;
  return ApplySign(magnitude, is_negative, number) ? std::errc() : std::errc::result_out_of_range;
}

bool ParseDurationNs(std::string_view text, int64_t* ns) {
  const bool is_negative = TakeSign(&text);
  if (text.empty()) return false;
  if (text == "0") text = {};
  uint64_t total_ns = 0;
  while (!text.empty()) {
    if (!TakeDurationTerm(&text, &total_ns)) return false;
  }
  return ApplySign(total_ns, is_negative, ns);
}

}  // namespace keyway::go_syntax
