// SPDX-License-Identifier: Apache-2.0
#include "doctor/report_parser.h"

#include <algorithm>
#include <utility>

namespace keyway::doctor {
namespace {

// Copying a value is recursive, so deeper parts are dropped.
Json ParseShallowly(std::string_view text) {
  return Json::parse(text,
                     [](int depth, Json::parse_event_t /*event*/, Json& /*value*/) { return depth < 16; });
}

ReportParser::Configuration ReadConfiguration(const Json& fields) {
  return {ParseInventory(fields.at("inventory")), ParseOptions(fields.value("node_options", Json::array())),
          nlohmann::json(fields.value("settings", Json()))};
}

}  // namespace

Json ReportParser::Parse(uint64_t member_id, std::string_view report) {
  // A member writes these fields in a fixed order. Neither mark can occur in a JSON string, whose quotes are escaped.
  const size_t begin = report.find(R"(,"inventory":)"), end = report.find(R"(,"suspects":)", begin);
  if (end == std::string_view::npos) {  // A report leaves out the fields that would make it too large.
    Json whole = ParseShallowly(report);
    members_[member_id] = {"", ReadConfiguration(whole)};
    return whole;
  }
  const std::string_view fields = report.substr(begin + 1, end - begin - 1);
  if (Member& member = members_[member_id]; member.text != fields)
    member = {std::string(fields), ReadConfiguration(ParseShallowly("{" + std::string(fields) + "}"))};
  return ParseShallowly(std::string(report.substr(0, begin)).append(report.substr(end)));
}

void ReportParser::ForgetMembers(const std::function<bool(uint64_t member_id)>& is_gone) {
  std::erase_if(members_, [&](const auto& item) { return is_gone(item.first); });
}

}  // namespace keyway::doctor
