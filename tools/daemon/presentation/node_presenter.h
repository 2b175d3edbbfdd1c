// SPDX-License-Identifier: Apache-2.0
//
// NodePresenter is keywayd's Presenter: it matches text, and writes a member's report as one JSON object.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/base/presenter.h"

namespace keyway {

// Add all fields before the node starts. Afterwards the object belongs to the core thread.
class NodePresenter final : public core::Presenter {
 public:
  // Returns one JSON value. It runs on the core thread for each report, so it must not block.
  using FieldWriter = std::function<std::string(bool is_for_admin)>;

  explicit NodePresenter(std::string_view product) : product_(product) {}

  // A field that would make the report too large is left out. Fields that were added earlier have priority.
  void AddReportField(std::string name, FieldWriter writer) {
    fields_.emplace_back(std::move(name), std::move(writer));
  }

  // Adds a field that only administrators get, and only if they request it with "NAME:ARGUMENT" as the metric prefixes.
  using RequestedFieldWriter = std::function<std::string(std::string_view argument)>;
  void AddRequestedField(std::string name, RequestedFieldWriter writer) {
    requested_fields_.emplace_back(std::move(name), std::move(writer));
  }

  core::KeyMatcher MakeKeyMatcher(const kw_browse_request& request, std::string* error) const override;
  [[nodiscard]] core::ReportWriter BeginReport(const core::ReportFacts& facts) const override;

 private:
  const std::string product_;
  std::vector<std::pair<std::string, FieldWriter>> fields_;
  std::vector<std::pair<std::string, RequestedFieldWriter>> requested_fields_;
};

}  // namespace keyway
