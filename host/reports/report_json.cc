// SPDX-License-Identifier: Apache-2.0
#include "host/reports/report_json.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdint>
#include <iterator>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "kernel/base/bytes.h"
#include "text/quote_json.h"

namespace keyway {
namespace {

constexpr uint32_t kHistogramSample = 2;

std::string FormatJsonNumber(double value) {
  char text[32];
  return {text, std::to_chars(std::begin(text), std::end(text), std::isfinite(value) ? value : 0.0).ptr};
}

std::string FormatPhases(const core::SlowRequest& request) {
  std::vector<std::string> phases;
  for (uint32_t at = 0, next = 1; next < KW_AT_END; ++next) {
    if (request.at_ns[next] == 0) continue;
    const uint64_t phase_ns = request.at_ns[next] - std::min(request.at_ns[next], request.at_ns[at]);
    phases.push_back(absl::StrCat(R"({"name":")", kw_phase_name(at), R"(","ns":)", phase_ns, "}"));
    at = next;
  }
  return JoinJsonArray(phases);
}

// Returns nothing for a counter or histogram without events.
std::string FormatSampleValue(const kw_sample& sample) {
  if (sample.kind != kHistogramSample) {
    const bool is_unused = sample.kind == KW_METRIC_COUNTER && sample.value == 0;
    return is_unused ? "" : absl::StrCat(R"("value":)", FormatJsonNumber(sample.value));
  }
  const std::span counts(sample.buckets, sample.bound_count + 1);
  if (std::ranges::all_of(counts, [](uint64_t count) { return count == 0; })) return {};
  std::vector<std::string> bounds;
  for (const double bound : std::span(sample.bounds, sample.bound_count)) {
    bounds.push_back(FormatJsonNumber(bound));
  }
  return absl::StrCat(R"("bounds":)", JoinJsonArray(bounds), R"(,"counts":[)",
                      absl::StrJoin(counts.begin(), counts.end(), ","), R"(],"sum":)",
                      FormatJsonNumber(sample.sum));
}

}  // namespace

std::string FormatTextsJson(const std::map<std::string, std::string>& texts) {
  std::vector<std::string> fields;
  for (const auto& [name, text] : texts)
    fields.push_back(absl::StrCat(QuoteJson(name), ":", QuoteJson(text)));
  return absl::StrCat("{", absl::StrJoin(fields, ","), "}");
}

std::string FormatStatusJson(const kw_status& status) {
  std::vector<std::string> errors;
  for (const kw_slice error : std::span(status.errors, status.error_count)) {
    errors.push_back(QuoteJson(ToView(error)));
  }
  return absl::StrCat(R"({"leader":)", status.leader, R"(,"raft_index":)", status.raft_index,
                      R"(,"raft_term":)", status.raft_term, R"(,"raft_applied_index":)",
                      status.raft_applied_index, R"(,"db_bytes":)", status.db_bytes, R"(,"db_bytes_in_use":)",
                      status.db_bytes_in_use, R"(,"db_bytes_quota":)", status.db_bytes_quota, R"(,"errors":)",
                      JoinJsonArray(errors), "}");
}

std::string FormatSlowRequestsJson(const std::deque<core::SlowRequest>& requests, bool is_for_admin) {
  std::vector<std::string> items;
  for (const core::SlowRequest& request : requests) {
    const char* const name = kw_observed_name(request.kind);
    std::string item =
        absl::StrCat(R"({"kind":")", name == nullptr ? "unknown" : name, R"(","code":)", request.code,
                     R"(,"time_ms":)", request.wall_ns / 1'000'000, R"(,"phases":)", FormatPhases(request));
    if (is_for_admin) {
      absl::StrAppend(&item, R"(,"user_hex":")", absl::BytesToHexString(request.user), R"(","key_hex":")",
                      absl::BytesToHexString(request.key), "\"");
    }
    items.push_back(item += '}');
  }
  return JoinJsonArray(items);
}

std::string FormatMetricsJson(std::span<const kw_sample> samples, std::string_view prefixes) {
  const std::vector<std::string> wanted = absl::StrSplit(std::string(prefixes), ' ', absl::SkipEmpty());
  std::vector<std::string> items;
  std::string_view name;
  bool is_wanted = false;
  for (const kw_sample& sample : samples) {
    if (sample.name != name.data()) {  // The samples of one metric normally share their name.
      name = sample.name;
      is_wanted =
          std::ranges::any_of(wanted, [name](const std::string& one) { return name.starts_with(one); });
    }
    if (!is_wanted) continue;
    const std::string value = FormatSampleValue(sample);
    if (value.empty()) continue;
    std::vector<std::string> labels;
    for (const kw_field& label : std::span(sample.labels, sample.label_count)) {
      labels.push_back(absl::StrCat(QuoteJson(label.key), ":", QuoteJson(ToView(label.value))));
    }
    items.push_back(absl::StrCat(R"({"name":)", QuoteJson(name), R"(,"labels":{)", absl::StrJoin(labels, ","),
                                 "},", value, "}"));
  }
  return JoinJsonArray(items);
}

}  // namespace keyway
