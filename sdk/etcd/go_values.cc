// SPDX-License-Identifier: Apache-2.0
#include "go_values.h"

#include <algorithm>
#include <charconv>
#include <utility>

namespace keyway::etcd_flags {
namespace {

constexpr uint64_t kMagnitudeMax = uint64_t{1} << 63;  // Of a negative int64_t.

// Removes a leading sign and returns whether it was a minus.
bool TakeSign(std::string_view* text) {
  const bool is_negative = text->starts_with('-');
  if (is_negative || text->starts_with('+')) text->remove_prefix(1);
  return is_negative;
}

bool ParseDigits(std::string_view digits, int base, uint64_t* number) {
  const char* const end = digits.data() + digits.size();
  const auto parsed = std::from_chars(digits.data(), end, *number, base);
  return parsed.ec == std::errc() && parsed.ptr == end;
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
  if (!whole.empty() && !ParseDigits(whole, 10, &count)) return false;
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

std::string Lowercase(std::string_view text) {
  std::string lower(text);
  for (char& c : lower) {
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  }
  return lower;
}

std::vector<std::string> Split(std::string_view text, char separator) {
  std::vector<std::string> parts;
  while (!text.empty()) {
    const std::string_view part = TrimSpace(TakePrefix(&text, text.find(separator)));
    if (!text.empty()) text.remove_prefix(1);
    if (!part.empty()) parts.emplace_back(part);
  }
  return parts;
}

std::string Join(const std::vector<std::string>& parts, char separator) {
  std::string text;
  for (const std::string& part : parts) {
    if (&part != parts.data()) text += separator;
    text += part;
  }
  return text;
}

bool ParseBool(std::string_view text, bool* value) {
  *value = text == "1" || text == "t" || text == "T" || text == "true" || text == "TRUE" || text == "True";
  return *value || text == "0" || text == "f" || text == "F" || text == "false" || text == "FALSE" ||
         text == "False";
}

bool ParseNumber(std::string_view text, int64_t* number) {
  const bool is_negative = TakeSign(&text);
  uint64_t magnitude = 0;
  return ParseDigits(text, 10, &magnitude) && ApplySign(magnitude, is_negative, number);
}

bool ParseUnsignedLiteral(std::string_view text, uint64_t* number) {
  if (text.starts_with('_') || text.ends_with('_') || text.find("__") != std::string_view::npos) return false;
  const std::string prefix = Lowercase(text.substr(0, 2));
  int base = text.starts_with('0') ? 8 : 10;
  if (prefix == "0x" || prefix == "0o" || prefix == "0b") {
    base = prefix == "0x" ? 16 : prefix == "0o" ? 8 : 2;
    text.remove_prefix(2);
  }
  std::string digits(text);
  std::erase(digits, '_');
  return ParseDigits(digits, base, number);
}

bool ParseSignedLiteral(std::string_view text, int64_t* number) {
  const bool is_negative = TakeSign(&text);
  uint64_t magnitude = 0;
  return ParseUnsignedLiteral(text, &magnitude) && ApplySign(magnitude, is_negative, number);
}

bool ParseDuration(std::string_view text, int64_t* ms) {
  constexpr int64_t kNsPerMs = 1'000'000;
  const bool is_negative = TakeSign(&text);
  if (text.empty()) return false;
  if (text == "0") text = {};
  uint64_t total_ns = 0;
  while (!text.empty()) {
    if (!TakeDurationTerm(&text, &total_ns)) return false;
  }
  int64_t ns = 0;
  if (!ApplySign(total_ns, is_negative, &ns)) return false;
  *ms = ns / kNsPerMs + (ns % kNsPerMs == 0 ? 0 : is_negative ? -1 : 1);
  return true;
}

std::string NormalizeUrl(std::string* url) {
  std::string_view rest = TrimSpace(*url);
  const std::string scheme = Lowercase(TakePrefix(&rest, rest.find(':')));
  rest = rest.substr(0, rest.find_first_of("?#"));
  if (scheme == "unix" || scheme == "unixs") {
    rest.remove_prefix(std::min<size_t>(rest.starts_with("://") ? 3 : 1, rest.size()));
    if (rest.empty()) return "the socket path is missing";
  } else if (scheme == "http" || scheme == "https" || scheme == "tcp") {
    if (!rest.starts_with("://")) return "expected the form " + scheme + "://HOST:PORT";
    rest.remove_prefix(3);
    std::string_view place = rest.substr(0, rest.find('/'));
    if (rest.size() > place.size() + 1) return "the URL must not contain a path";
    const size_t user_bytes = place.rfind('@') + 1;  // Without a user, npos + 1 is 0.
    place.remove_prefix(user_bytes);
    rest.remove_prefix(user_bytes);
    const size_t colon = place.rfind(':');
    uint64_t port = 0;
    if (colon == std::string_view::npos || !ParseDigits(place.substr(colon + 1), 10, &port) || port > 65535) {
      return "expected HOST:PORT with a port from 0 to 65535";
    }
    const std::string_view host = place.substr(0, colon);
    const bool is_ipv6 = host.starts_with('[') && host.ends_with(']');
    if (host.find_first_of(is_ipv6 ? " \t\r\n" : " \t\r\n:[]") != std::string_view::npos) {
      return "the host must be a name, an IPv4 address or an IPv6 address in brackets";
    }
  } else {
    return "the scheme must be http, https, unix or unixs";
  }
  *url = scheme + "://" + std::string(rest);
  return "";
}

}  // namespace keyway::etcd_flags
