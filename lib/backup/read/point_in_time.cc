// SPDX-License-Identifier: Apache-2.0
#include "backup/read/point_in_time.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <optional>

#include "go_syntax/values.h"
#include "keyway/option.h"
#include "keyway/slice.hpp"
#include "text/ambiguous_value.h"
#include "text/calendar_time.h"

namespace keyway {
namespace {

// Consumes the parts of a timestamp from the front of a text.
class TimeScanner {
 public:
  explicit TimeScanner(std::string_view text) : rest_(text) {}

  bool at_end() const { return rest_.empty(); }
  size_t CountDigits() const { return std::min(rest_.find_first_not_of("0123456789"), rest_.size()); }

  bool Skip(std::string_view word) {
    if (!rest_.starts_with(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }
  template <typename Number>
  bool ReadNumber(size_t digits, Number* out) {
    if (digits == 0 || CountDigits() < digits) return false;
    *out = 0;
    for (const char digit : rest_.substr(0, digits)) *out = (*out * 10) + (digit - '0');
    rest_.remove_prefix(digits);
    return true;
  }
  // Reads an optional fraction of a second. It rounds down, so that the result is never after the given time.
  int64_t ReadFractionMs() {
    if (!Skip(".") && !Skip(",")) return 0;
    int64_t ms = 0;
    for (int64_t digit = 0, weight = 100; ReadNumber(1, &digit); weight /= 10) ms += digit * weight;
    return ms;
  }

 private:
  std::string_view rest_;
};

bool ReadCalendarDate(TimeScanner* scanner, std::tm* fields) {
  if (!scanner->ReadNumber(4, &fields->tm_year)) return false;
  const bool has_dashes = scanner->Skip("-");
  if (!scanner->ReadNumber(2, &fields->tm_mon) || scanner->Skip("-") != has_dashes ||
      !scanner->ReadNumber(2, &fields->tm_mday) || (!has_dashes && scanner->at_end())) {
    return false;
  }
  const std::chrono::year_month_day date(std::chrono::year(fields->tm_year),
                                         std::chrono::month(static_cast<unsigned>(fields->tm_mon)),
                                         std::chrono::day(static_cast<unsigned>(fields->tm_mday)));
  fields->tm_year -= 1900;
  fields->tm_mon -= 1;
  return date.ok();
}

bool ReadTimeOfDay(TimeScanner* scanner, std::tm* fields, int64_t* fraction_ms) {
  if (!scanner->ReadNumber(2, &fields->tm_hour)) return false;
  const bool has_colons = scanner->Skip(":");
  if (!scanner->ReadNumber(2, &fields->tm_min)) return false;
  if (has_colons ? scanner->Skip(":") : scanner->CountDigits() != 0) {
    if (!scanner->ReadNumber(2, &fields->tm_sec)) return false;
    *fraction_ms = scanner->ReadFractionMs();
  }
  return fields->tm_hour < 24 && fields->tm_min < 60 && fields->tm_sec <= 60;
}

// Reads "Z", "UTC", "+01:00", "+0100" or "+01" up to the end of the text, and returns the offset in seconds.
std::optional<int64_t> ReadZoneOffsetS(TimeScanner* scanner) {
  scanner->Skip(" ");
  int64_t sign = 0;
  int64_t hours = 0;
  int64_t minutes = 0;
  if (!scanner->Skip("Z") && !scanner->Skip("z") && !scanner->Skip("UTC")) {
    sign = scanner->Skip("-") ? -1 : 1;
    if ((sign > 0 && !scanner->Skip("+")) || !scanner->ReadNumber(2, &hours)) return std::nullopt;
    scanner->Skip(":");
    if (!scanner->at_end() && !scanner->ReadNumber(2, &minutes)) return std::nullopt;
  }
  if (!scanner->at_end() || hours > 23 || minutes > 59) return std::nullopt;
  return sign * ((hours * 3600) + (minutes * 60));
}

// Returns the value of TZ if it names a zone that this machine lacks. The C library would silently use UTC.
std::string FindUnknownZone() {
  const char* const variable = std::getenv("TZ");
  std::string zone = variable == nullptr ? "" : variable;
  if (zone.starts_with(':')) zone.erase(0, 1);
  const bool is_rule = zone.find_first_of("0123456789") < zone.find('/');  // An example is CET-1.
  if (zone.empty() || is_rule || zone == "UTC" || zone == "Etc/UTC" || zone == "GMT") return "";
  const char* const directory = std::getenv("TZDIR");
  const std::filesystem::path zones =
      directory == nullptr || *directory == '\0' ? "/usr/share/zoneinfo" : directory;
  std::error_code ignored;
  return std::filesystem::is_regular_file(zones / zone, ignored) ? "" : zone;
}

// Returns the UTC offset of a local time, which is given as if it were UTC. Sets `fault` unless there is exactly one.
int64_t FindLocalOffsetS(int64_t local_s, std::string* fault) {
  constexpr int64_t kDayS = 86'400;
  ::tzset();
  const auto offset_at = [](std::time_t time_s) -> int64_t {
    std::tm fields = {};
    ::localtime_r(&time_s, &fields);
    return fields.tm_gmtoff;
  };
  const int64_t before_s = offset_at(local_s - kDayS);
  const int64_t after_s = offset_at(local_s + kDayS);
  const bool fits_before = offset_at(local_s - before_s) == before_s;
  const bool fits_after = offset_at(local_s - after_s) == after_s;
  if (const std::string zone = FindUnknownZone(); !zone.empty()) {
    *fault = "a local time, but this machine has no data for the zone TZ=" + zone +
             ". Add an offset such as +01:00, or Z for UTC";
  } else if (before_s != after_s && fits_before == fits_after) {
    *fault = std::string(fits_before ? "ambiguous, because the local clocks show it twice"
                                     : "not a local time, because the clocks skip it") +
             " when they change. Use " + FormatPointInTime((local_s - before_s) * 1000) + " or " +
             FormatPointInTime((local_s - after_s) * 1000);
  }
  return fits_before ? before_s : after_s;
}

// `fault` is set if the text is well-formed, but does not name exactly one time.
std::optional<int64_t> ParseTimestampMs(std::string_view text, std::string* fault) {
  TimeScanner scanner(text);
  if (scanner.Skip("@")) {
    int64_t seconds = 0;
    if (scanner.CountDigits() > 11 || !scanner.ReadNumber(scanner.CountDigits(), &seconds))
      return std::nullopt;
    const int64_t ms = (seconds * 1000) + scanner.ReadFractionMs();
    return scanner.at_end() ? std::optional(ms) : std::nullopt;
  }
  std::tm fields = {};
  int64_t fraction_ms = 0;
  if (!ReadCalendarDate(&scanner, &fields)) return std::nullopt;
  const bool has_time = scanner.Skip("T") || scanner.Skip("t") || scanner.Skip(" ");
  if (has_time && !ReadTimeOfDay(&scanner, &fields, &fraction_ms)) return std::nullopt;
  if (!has_time && !scanner.at_end()) return std::nullopt;
  const int64_t local_s = ::timegm(&fields);
  const std::optional<int64_t> offset_s =
      scanner.at_end() ? FindLocalOffsetS(local_s, fault) : ReadZoneOffsetS(&scanner);
  if (!offset_s) return std::nullopt;
  return ((local_s - *offset_s) * 1000) + fraction_ms;
}

std::optional<int64_t> ParseAgeMs(std::string_view text) {
  if (text.ends_with(" ago")) {
    text.remove_suffix(4);
  } else if (text.starts_with('-')) {
    text.remove_prefix(1);
  }
  int64_t ms = 0;
  // A sign or a number without a unit could mean several things.
  if (text == "0" || text.starts_with('+') || kw_parse_duration(Slice(text), &ms) == 0) return std::nullopt;
  return ms;
}

}  // namespace

int64_t ReadWallClockMs() {
  const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::milliseconds>(since_1970).count();
}

std::string ParsePointInTime(std::string_view text, int64_t now_ms, int64_t* time_ms) {
  const std::string_view trimmed = go_syntax::TrimSpace(text);
  const std::optional<int64_t> age_ms = ParseAgeMs(trimmed);
  if (const auto reason = age_ms ? FindAmbiguousDuration(trimmed) : std::nullopt) return "--time: " + *reason;
  std::string fault;
  const std::optional<int64_t> parsed =
      age_ms ? std::optional(now_ms - *age_ms) : ParseTimestampMs(trimmed, &fault);
  const std::string given = "--time: \"" + std::string(text) + "\" is ";
  if (!parsed) return given + "not a valid time. " + std::string(kTimeHelp.substr(0, kTimeHelp.find(". ")));
  if (!fault.empty()) return given + fault;
  if (*parsed <= 0) return given + "not after the start of 1970";
  *time_ms = *parsed;
  return "";
}

bool IsAge(std::string_view text) { return ParseAgeMs(go_syntax::TrimSpace(text)).has_value(); }

std::string CheckTimeIsWhole(const std::string& text, const std::vector<std::string>& arguments) {
  if (arguments.size() < 2) return "";
  const auto rest = std::ranges::find_if(arguments, [&text](const std::string& argument) {
    // "z" and "2000" could continue a time, but are more likely the end of a key range.
    const bool is_likely_key = argument.size() < 2 || TimeScanner(argument).CountDigits() == argument.size();
    const std::string joined = text + " " + argument;
    std::string ignored;
    return !is_likely_key && (IsAge(joined) || ParseTimestampMs(joined, &ignored));
  });
  if (rest == arguments.end()) return "";
  return "--time: put a time that has a space in quotes: --time \"" + text + " " + *rest + "\"";
}

std::string FormatPointInTime(int64_t time_ms) {
  return FormatCalendarTime("%Y-%m-%dT%H:%M:%S", time_ms / 1000) + FormatMillisecondPart(time_ms) + "Z";
}

}  // namespace keyway
