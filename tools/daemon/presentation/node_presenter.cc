// SPDX-License-Identifier: Apache-2.0
#include "tools/daemon/presentation/node_presenter.h"

#include <cstddef>
#include <span>

#include "absl/strings/str_cat.h"
#include "kernel/base/limits.h"
#include "text/quote_json.h"
#include "tools/daemon/presentation/key_search.h"
#include "tools/daemon/presentation/report_json.h"

namespace keyway {
namespace {

// Returns whether `addition` leaves room for the shortest ending of a report.
bool FitsInReport(const std::string& report, const std::string& addition) {
  constexpr std::string_view kEnding = R"(,"metrics":[]})";
  return report.size() + addition.size() + kEnding.size() <= kReportBytesMax;
}

}  // namespace

core::KeyMatcher NodePresenter::MakeKeyMatcher(const kw_browse_request& request, std::string* error) const {
  return MakeTextMatcher(request, error);
}

core::ReportWriter NodePresenter::BeginReport(const core::ReportFacts& facts) const {
  std::string report =
      absl::StrCat(R"({"product":)", QuoteJson(product_), R"(,"time_ms":)", facts.time_ms, R"(,"revision":)",
                   facts.revision, R"(,"is_for_admin":)", facts.is_for_admin ? "true" : "false",
                   R"(,"status":)", FormatStatusJson(*facts.status), R"(,"slow_requests":)",
                   FormatSlowRequestsJson(*facts.slow_requests, facts.is_for_admin));
  for (const auto& [name, write] : requested_fields_) {
    if (!facts.is_for_admin || !facts.metric_prefixes.starts_with(name + ":")) continue;
    const std::string field =
        absl::StrCat(",", QuoteJson(name), ":", write(facts.metric_prefixes.substr(name.size() + 1)));
    if (FitsInReport(report, field)) report += field;
  }
  for (const auto& [name, write] : fields_) {
    const std::string field = absl::StrCat(",", QuoteJson(name), ":", write(facts.is_for_admin));
    if (FitsInReport(report, field)) report += field;
  }
  return [report = std::move(report),
          prefixes = std::string(facts.metric_prefixes)](std::span<const kw_sample> samples) {
    const std::string metrics = FormatMetricsJson(samples, prefixes);
    return absl::StrCat(report, R"(,"metrics":)", FitsInReport(report, metrics) ? metrics.c_str() : "[]",
                        "}");
  };
}

}  // namespace keyway
