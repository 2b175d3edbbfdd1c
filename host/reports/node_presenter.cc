// SPDX-License-Identifier: Apache-2.0
#include "host/reports/node_presenter.h"

#include <cstddef>
#include <span>

#include "absl/strings/str_cat.h"
#include "host/reports/report_json.h"
#include "text/quote_json.h"

namespace keyway {
namespace {

// Returns whether `addition` leaves room for the shortest ending of a report.
bool FitsInReport(const std::string& report, std::string_view addition) {
  constexpr std::string_view kEnding = R"(,"metrics":[]})";
  return report.size() + addition.size() + kEnding.size() <= kReportBytesMax;
}

}  // namespace

ReportWriter NodePresenter::BeginReport(const ReportFacts& facts) const {
  std::string report =
      absl::StrCat(R"({"product":)", QuoteJson(product_), R"(,"time_ms":)", facts.time_ms, R"(,"revision":)",
                   facts.revision, R"(,"is_for_admin":)", facts.is_for_admin ? "true" : "false",
                   R"(,"status":)", FormatStatusJson(*facts.status), R"(,"slow_requests":)",
                   FormatSlowRequestsJson(*facts.slow_requests, facts.is_for_admin));
  if (!facts.top_json.empty()) {
    const std::string field = R"(,"top":)" + std::string(facts.top_json);
    if (FitsInReport(report, field)) report += field;
  }
  for (const auto& [name, write] : fields_) {
    const std::string field = absl::StrCat(",", QuoteJson(name), ":", write(facts.is_for_admin));
    if (FitsInReport(report, field)) report += field;
  }
  if (FitsInReport(report, facts.closed_prefix_fields)) report += facts.closed_prefix_fields;
  return [report = std::move(report),
          prefixes = std::string(facts.metric_prefixes)](std::span<const kw_sample> samples) {
    const std::string metrics = FormatMetricsJson(samples, prefixes);
    return absl::StrCat(report, R"(,"metrics":)", FitsInReport(report, metrics) ? metrics.c_str() : "[]",
                        "}");
  };
}

}  // namespace keyway
