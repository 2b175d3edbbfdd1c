// SPDX-License-Identifier: Apache-2.0
#include "spans.h"

#include <algorithm>
#include <cstddef>
#include <nlohmann/json.hpp>

#include "keyway/slice.hpp"

namespace keyway::traces_otlp {
namespace {

constexpr int kSpanKindInternal = 1, kSpanKindServer = 2, kStatusError = 2;

void AppendHex(uint64_t number, std::string* out) {
  for (int shift = 60; shift >= 0; shift -= 4) out->push_back("0123456789abcdef"[number >> shift & 15]);
}

// Bytes that are not valid UTF-8 become U+FFFD, because a collector rejects the whole batch for them.
void AppendText(std::string_view text, std::string* out) {
  out->append(nlohmann::json(text).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
}

void AppendAttribute(std::string_view key, std::string_view value, std::string* out) {
  if (value.empty()) return;
  if (out->back() == '}') out->push_back(',');
  out->append("{\"key\":");
  AppendText(key, out);
  out->append(",\"value\":{\"stringValue\":");
  AppendText(value, out);
  out->append("}}");
}

struct Span {
  std::string_view trace, id, parent, name;
  int kind;
  uint64_t begin_ns, end_ns;
};

// All but its end.
void OpenSpan(const Span& span, std::string* out) {
  if (!out->empty()) out->push_back(',');
  out->append("{\"traceId\":\"").append(span.trace).append("\",\"spanId\":\"").append(span.id);
  if (!span.parent.empty()) out->append("\",\"parentSpanId\":\"").append(span.parent);
  out->append("\",\"name\":\"").append(span.name).append("\",\"kind\":").append(std::to_string(span.kind));
  out->append(",\"startTimeUnixNano\":\"").append(std::to_string(span.begin_ns));
  out->append("\",\"endTimeUnixNano\":\"").append(std::to_string(span.end_ns)).append("\"");
}

bool HasLogTimes(const kw_observed& request) { return request.log_end_ns > request.log_begin_ns; }

std::string NewId(uint64_t (*draw)()) {
  std::string id;
  AppendHex(std::max<uint64_t>(draw(), 1), &id);  // All zeros would be none.
  return id;
}

}  // namespace

std::optional<TraceParent> ParseTraceParent(std::string_view text) {
  constexpr size_t kBytes = 55;  // Of version 00; later ones may have more behind a dash.
  const bool is_whole =
      text.size() == kBytes || (text.size() > kBytes && text[kBytes] == '-' && !text.starts_with("00"));
  if (!is_whole || text.starts_with("ff") || text[2] != '-' || text[35] != '-' || text[52] != '-') return {};
  const auto is_hex = [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); };
  const auto is_id = [&](std::string_view id) {
    return std::all_of(id.begin(), id.end(), is_hex) && id.find_first_not_of('0') != std::string_view::npos;
  };
  const TraceParent parent = {text.substr(3, 32), text.substr(36, 16), false};
  if (!is_id(parent.trace) || !is_id(parent.parent) || !is_hex(text[0]) || !is_hex(text[1]) ||
      !is_hex(text[53]) || !is_hex(text[54])) {
    return {};
  }
  const int low = text[54] <= '9' ? text[54] - '0' : text[54] - 'a' + 10;
  return TraceParent{parent.trace, parent.parent, (low & 1) != 0};
}

void AppendSpans(const kw_observed& request, const std::optional<TraceParent>& maybe_parent,
                 uint64_t (*draw)(), std::string* out) {
  const std::string new_trace = maybe_parent ? std::string() : NewId(draw) + NewId(draw);
  const std::string_view trace = maybe_parent ? maybe_parent->trace : std::string_view(new_trace);
  const std::string id = NewId(draw);
  const char* const name = kw_observed_name(request.kind);
  const uint64_t* const at_ns = request.at_ns;
  const uint64_t wall_ns = request.wall_ns - at_ns[KW_AT_ANSWER];
  OpenSpan(
      {trace, id, maybe_parent ? maybe_parent->parent : std::string_view(),
       name == nullptr ? "unknown" : name, kSpanKindServer, wall_ns + at_ns[KW_AT_SUBMIT], request.wall_ns},
      out);
  out->append(",\"attributes\":[");
  AppendAttribute("client.address", View(request.caller.address), out);
  AppendAttribute("enduser.id", View(request.caller.name), out);
  AppendAttribute("rpc.grpc.status_code", std::to_string(request.code), out);
  if (request.revision != 0) AppendAttribute("keyway.revision", std::to_string(request.revision), out);
  out->append("]");
  if (request.code != KW_OK) out->append(",\"status\":{\"code\":" + std::to_string(kStatusError) + "}");
  out->append("}");
  for (int at = 0, next = 1; next < KW_AT_END; ++next) {
    if (at_ns[next] == 0) continue;
    if (at_ns[next] > at_ns[at]) {
      const std::string phase = NewId(draw);
      OpenSpan({trace, phase, id, kw_phase_name(static_cast<uint32_t>(at)), kSpanKindInternal,
                wall_ns + at_ns[at], wall_ns + at_ns[next]},
               out);
      out->append("}");
      if (at == KW_AT_PROPOSE && HasLogTimes(request)) {
        OpenSpan({trace, NewId(draw), phase, "log", kSpanKindInternal, wall_ns + request.log_begin_ns,
                  wall_ns + request.log_end_ns},
                 out);
        out->append("}");
      }
    }
    at = next;
  }
}

size_t CountSpans(std::string_view spans) {
  constexpr std::string_view kStart = "{\"traceId\":";  // Within a string, its quotes would be escaped.
  size_t count = 0;
  for (size_t at = spans.find(kStart); at != std::string_view::npos; at = spans.find(kStart, at + 1)) ++count;
  return count;
}

std::string Envelope(const std::map<std::string, std::string>& resource, std::string_view spans) {
  std::string out = R"({"resourceSpans":[{"resource":{"attributes":[)";
  for (const auto& [key, value] : resource) AppendAttribute(key, value, &out);
  out.append(R"(]},"scopeSpans":[{"scope":{"name":"keyway"},"spans":[)").append(spans).append("]}]}]}");
  return out;
}

}  // namespace keyway::traces_otlp
