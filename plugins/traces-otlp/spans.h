// SPDX-License-Identifier: Apache-2.0
//
// The spans of one request, in OTLP's JSON (opentelemetry-proto 1.x, "JSON Protobuf Encoding": ids are hexadecimal, 64-bit
// numbers are strings): one of the request, and one below it for each phase that took time.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "keyway/observer.h"

namespace keyway::traces_otlp {

// W3C Trace Context, "00-TRACE-PARENT-FLAGS". The views are those of the text.
struct TraceParent {
  std::string_view trace, parent;
  bool is_sampled = false;
};
// Nothing if it is malformed: then it does not count.
std::optional<TraceParent> ParseTraceParent(std::string_view text);

// `draw` gives random numbers. `maybe_parent`: without one the trace is a new one. Objects with commas between, and one
// before the first unless *out is empty.
void AppendSpans(const kw_observed& request, const std::optional<TraceParent>& maybe_parent,
                 uint64_t (*draw)(), std::string* out);

// Returns the number of spans in the output of AppendSpans().
size_t CountSpans(std::string_view spans);

// What is posted: `spans` in their envelope.
std::string Envelope(const std::map<std::string, std::string>& resource, std::string_view spans);

}  // namespace keyway::traces_otlp
