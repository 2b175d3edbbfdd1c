// SPDX-License-Identifier: Apache-2.0
//
// NodePresenter writes a member's report as one JSON object.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "host/telemetry/slow_requests.h"
#include "keyway/kernel.h"

namespace keyway {

inline constexpr size_t kReportBytesMax = 1u << 20;

// The input to a member's report. It is valid only during the call that receives it.
struct ReportFacts {
  bool is_for_admin = false;
  std::string_view metric_prefixes;
  uint64_t time_ms = 0;
  int64_t revision = 0;
  const kw_status* status = nullptr;
  const std::deque<core::SlowRequest>* slow_requests = nullptr;  // The newest comes first.
  std::string_view top_json;                                     // The field "top", unless it is empty.
  std::string_view closed_prefix_fields;                         // See closed_prefixes_json.h.
};

// Returns a whole report, which peers drop if it exceeds kReportBytesMax. It runs once, on a worker thread.
using ReportWriter = std::function<std::string(std::span<const kw_sample> metrics)>;

// Add all fields before the node starts. Afterwards the object belongs to the core thread.
class NodePresenter {
 public:
  // Returns one JSON value. It runs on the core thread for each report, so it must not block.
  using FieldWriter = std::function<std::string(bool is_for_admin)>;

  explicit NodePresenter(std::string_view product) : product_(product) {}

  // A field that would make the report too large is left out. Fields that were added earlier have priority.
  void AddReportField(std::string name, FieldWriter writer) {
    fields_.emplace_back(std::move(name), std::move(writer));
  }

  [[nodiscard]] ReportWriter BeginReport(const ReportFacts& facts) const;

 private:
  const std::string product_;
  std::vector<std::pair<std::string, FieldWriter>> fields_;
};

}  // namespace keyway
