// SPDX-License-Identifier: Apache-2.0
//
// ReportParser parses the members' reports. Most of a report is the member's configuration, which rarely changes, so the
// parser keeps that part of each member's latest report. An instance belongs to one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "doctor/inputs.h"

namespace keyway::doctor {

class ReportParser {
 public:
  struct Configuration {
    Plugins plugins;
    Options node_options;
    nlohmann::json settings;  // It is null if the report has none.
  };

  // Returns the report without its configuration. Throws Json::exception if the report is malformed.
  Json Parse(uint64_t member_id, std::string_view report);
  // The result is that of the member's last Parse(), which must have succeeded. It is valid until the next change.
  [[nodiscard]] const Configuration& GetConfiguration(uint64_t member_id) const {
    return members_.at(member_id).configuration;
  }
  void ForgetMembers(const std::function<bool(uint64_t member_id)>& is_gone);

 private:
  struct Member {
    std::string text;
    Configuration configuration;
  };

  std::map<uint64_t, Member> members_;
};

}  // namespace keyway::doctor
