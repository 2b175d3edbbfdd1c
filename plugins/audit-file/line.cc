// SPDX-License-Identifier: Apache-2.0
#include "line.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <iterator>

#include "keyway/slice.hpp"

namespace keyway::audit_file {
namespace {

constexpr std::string_view kCodes[] = {
    "OK",        "CANCELLED",      "UNKNOWN",           "INVALID_ARGUMENT",   "DEADLINE_EXCEEDED",
    "NOT_FOUND", "ALREADY_EXISTS", "PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION",
    "ABORTED",   "OUT_OF_RANGE",   "UNIMPLEMENTED",     "INTERNAL",           "UNAVAILABLE",
    "DATA_LOSS", "UNAUTHENTICATED"};

// Whether it stands as it is within quotes. In a table: a line is mostly such text.
constexpr auto kIsPlain = [] {
  std::array<bool, 256> is_plain{};
  for (size_t c = 0x20; c < 0x7f; ++c) is_plain[c] = c != '"' && c != '\\';
  return is_plain;
}();

// How much of a request a line may show.
struct Limits {
  size_t name_bytes = SIZE_MAX, key_bytes = SIZE_MAX;  // After escaping.
  size_t keys = SIZE_MAX;                              // For reads, and again for writes.
};

// Returns the longest prefix of `text` that takes at most `bytes_max` bytes after escaping.
std::string_view CutText(std::string_view text, size_t bytes_max) {
  if (bytes_max == SIZE_MAX) return text;
  for (size_t at = 0, bytes = 0; at < text.size(); ++at) {
    bytes += kIsPlain[static_cast<uint8_t>(text[at])] ? 1 : text[at] == '"' ? 2 : 5;
    if (bytes > bytes_max) return text.substr(0, at);
  }
  return text;
}

void AppendText(std::string_view whole, size_t bytes_max, std::string* out) {
  constexpr char kDigits[] = "0123456789abcdef";
  const std::string_view text = CutText(whole, bytes_max);
  out->push_back('"');
  for (size_t begin = 0, at = 0; at <= text.size(); ++at) {
    const uint8_t byte = at == text.size() ? 0 : static_cast<uint8_t>(text[at]);
    if (kIsPlain[byte]) continue;
    out->append(text.data() + begin, at - begin);
    begin = at + 1;
    if (at == text.size()) break;
    if (byte == '"') {
      out->append("\\\"");
    } else {
      out->append({'\\', '\\', 'x', kDigits[byte >> 4], kDigits[byte & 15]});
    }
  }
  // A backslash of the text itself is written as \x5c, so this mark is unambiguous.
  if (text.size() != whole.size()) out->append("\\\\...");
  out->push_back('"');
}

void AppendDigits(int64_t number, std::string* out) {
  char text[20];
  char* const end = std::to_chars(text, std::end(text), number).ptr;
  out->append(text, static_cast<size_t>(end - text));
}

// `name` comes with its comma, quotes and colon.
void AppendField(std::string_view name, std::string_view text, const Limits& limits, std::string* out) {
  if (text.empty()) return;
  out->append(name);
  AppendText(text, limits.name_bytes, out);
}

void AppendNumber(std::string_view name, int64_t number, std::string* out) {
  if (number == 0) return;
  out->append(name);
  AppendDigits(number, out);
}

void PutDigits(char* at, int count, uint64_t number) {
  for (; count > 0; number /= 10) at[--count] = static_cast<char>('0' + number % 10);
}

// In a tenth of the time that strftime() takes, which was more than that of all the rest of a line.
void AppendTime(uint64_t wall_ns, std::string* out) {
  using std::chrono::days, std::chrono::microseconds;
  const std::chrono::sys_time<microseconds> at{microseconds(wall_ns / 1000)};
  const auto day = std::chrono::floor<days>(at);
  const std::chrono::year_month_day date(day);
  const std::chrono::hh_mm_ss time(at - day);
  char text[] = "0000-00-00T00:00:00.000000Z";
  PutDigits(text, 4, static_cast<uint64_t>(static_cast<int>(date.year())));
  PutDigits(text + 5, 2, static_cast<unsigned>(date.month()));
  PutDigits(text + 8, 2, static_cast<unsigned>(date.day()));
  PutDigits(text + 11, 2, static_cast<uint64_t>(time.hours().count()));
  PutDigits(text + 14, 2, static_cast<uint64_t>(time.minutes().count()));
  PutDigits(text + 17, 2, static_cast<uint64_t>(time.seconds().count()));
  PutDigits(text + 20, 6, static_cast<uint64_t>(time.subseconds().count()));
  out->append(text, sizeof text - 1);
}

// Returns the number of keys that were left out.
size_t AppendKeys(std::string_view name, uint32_t kind, const kw_observed& request, const Limits& limits,
                  std::string* out) {
  bool is_first = true;
  size_t count = 0;
  for (size_t i = 0; i < request.touch_count; ++i) {
    const kw_touch& touch = request.touches[i];
    if (touch.kind != kind || ++count > limits.keys) continue;
    out->append(is_first ? name : ",");
    is_first = false;
    if (touch.end.len != 0) out->push_back('[');
    AppendText(View(touch.key), limits.key_bytes, out);
    if (touch.end.len == 0) continue;
    out->push_back(',');
    AppendText(View(touch.end), limits.key_bytes, out);
    out->push_back(']');
  }
  if (!is_first) out->push_back(']');
  return count - std::min(count, limits.keys);
}

uint32_t GroupOf(const kw_observed& request) {
  if (request.kind == KW_REQ_TXN && (request.flags & KW_OBSERVED_WRITES) == 0) return kReads;
  switch (request.kind) {
#define KW_REQUEST_GROUP_(constant, number, name, group) \
  case constant:                                         \
    static_assert(GroupNamed(group) != 0, name);         \
    return GroupNamed(group);
    KW_REQUEST_KINDS(KW_REQUEST_GROUP_)
#undef KW_REQUEST_GROUP_
    case KW_OBSERVED_PUT:
    case KW_OBSERVED_DELETE:
      return kWrites;
    case KW_OBSERVED_WATCH_CREATE:
    case KW_OBSERVED_WATCH_CANCEL:
      return kWatches;
    case KW_OBSERVED_LOGIN:
      return kAuth;
    case KW_OBSERVED_REFUSED:
      return 0;
    default:
      return kAdmin;  // Of a newer node.
  }
}

bool IsDenied(const kw_observed& request) {
  return request.kind == KW_OBSERVED_REFUSED || request.code == KW_PERMISSION_DENIED ||
         request.code == KW_UNAUTHENTICATED || request.detail == KW_DETAIL_USER_EMPTY ||
         request.detail == KW_DETAIL_USER_NOT_FOUND || request.detail == KW_DETAIL_PERMISSION_DENIED ||
         request.detail == KW_DETAIL_INVALID_AUTH_TOKEN ||
         (request.kind == KW_OBSERVED_LOGIN && request.code != KW_OK);
}

void AppendLimitedLine(const kw_observed& request, const Limits& limits, std::string* out) {
  const kw_caller& caller = request.caller;
  const char* const kind = kw_observed_name(request.kind);
  out->append("{\"time\":\"");
  AppendTime(request.wall_ns, out);
  out->append("\",\"kind\":\"").append(kind == nullptr ? std::to_string(request.kind) : kind);
  const bool is_code = request.code >= 0 && request.code < static_cast<int32_t>(std::size(kCodes));
  out->append("\",\"code\":\"").append(is_code ? kCodes[request.code] : "UNKNOWN").append("\"");
  AppendNumber(",\"detail\":", request.detail, out);
  AppendField(",\"user\":", View(caller.name), limits, out);
  if ((request.flags & KW_OBSERVED_EXTERNAL) != 0) out->append(",\"external\":true");
  AppendField(",\"address\":", View(caller.address), limits, out);
  AppendField(",\"traceparent\":", View({caller.address.ptr + caller.address.len, caller.trace_bytes}),
              limits, out);
  const bool is_setting = request.kind == KW_REQ_SETTING_SET || request.kind == KW_REQ_SETTING_RESET;
  // Any client can send a failing login, so its names must not rotate the earlier records away.
  constexpr size_t kFailedNameBytesMax = 512;
  Limits names = limits;
  if (request.code != KW_OK) names.name_bytes = std::min(limits.name_bytes, kFailedNameBytesMax);
  AppendField(is_setting ? ",\"setting\":" : ",\"subject\":", View(request.subject), names, out);
  if ((request.kind == KW_REQ_SETTING_SET || request.kind == KW_REQ_RULE_SET) && request.code == KW_OK) {
    out->append(",\"value\":");
    AppendText(View(request.setting_value), limits.key_bytes, out);
  }
  AppendField(",\"role\":", View(request.role), names, out);
  AppendNumber(",\"id\":", request.id, out);
  uint64_t left_out = request.touches_left_out;
  left_out += AppendKeys(",\"reads\":[", KW_TOUCH_READ, request, limits, out);
  left_out += AppendKeys(",\"writes\":[", KW_TOUCH_WRITE, request, limits, out);
  if (limits.key_bytes != SIZE_MAX) out->append(",\"truncated\":true");
  AppendNumber(",\"keys_left_out\":", static_cast<int64_t>(left_out), out);
  AppendNumber(",\"revision\":", request.revision, out);
  const uint64_t took_ns = request.at_ns[KW_AT_ANSWER] - request.at_ns[KW_AT_SUBMIT];
  out->append(",\"took_us\":");
  AppendDigits(static_cast<int64_t>(took_ns / 1000), out);
  out->append("}\n");
}

void AppendGroups(uint32_t groups, std::string* out) {
  out->push_back('[');
  for (const std::string_view name : kGroupNames) {
    if ((groups & GroupNamed(name)) == 0) continue;
    if (out->back() != '[') out->push_back(',');
    AppendText(name, SIZE_MAX, out);
  }
  out->push_back(']');
}

}  // namespace

uint32_t GroupsOf(const kw_observed& request) {
  const bool is_change = request.kind == KW_REQ_SETTING_SET || request.kind == KW_REQ_SETTING_RESET ||
                         request.kind == KW_REQ_RELOAD || request.kind == KW_REQ_RULE_SET ||
                         request.kind == KW_REQ_RULE_REMOVE;
  return GroupOf(request) | (IsDenied(request) ? uint32_t{kDenied} : 0) | (is_change ? kAlways : 0);
}

std::string FormatFilterChange(uint64_t wall_ns, uint32_t old_groups, uint32_t new_groups) {
  std::string line = R"({"time":")";
  AppendTime(wall_ns, &line);
  line.append(R"(","kind":"audit_filter_changed","code":"OK","old":)");
  AppendGroups(old_groups, &line);
  line.append(R"(,"new":)");
  AppendGroups(new_groups, &line);
  line.append("}\n");
  return line;
}

void AppendLine(const kw_observed& request, std::string* out) { AppendLimitedLine(request, {}, out); }

void AppendShortLine(const kw_observed& request, std::string* out) {
  // Keys are shortened before any is left out. The last step fits whatever the request holds.
  constexpr Limits kSteps[] = {
      {}, {512, 2048, SIZE_MAX}, {512, 256, SIZE_MAX}, {512, 48, SIZE_MAX}, {512, 48, 64}, {512, 48, 16}};
  const size_t begin = out->size();
  for (const Limits& limits : kSteps) {
    out->resize(begin);
    AppendLimitedLine(request, limits, out);
    if (out->size() - begin <= kShortLineBytesMax) return;
  }
}

}  // namespace keyway::audit_file
