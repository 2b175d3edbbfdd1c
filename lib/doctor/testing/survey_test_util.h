// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <string>

#include "doctor/doctor.h"

namespace keyway::doctor {

inline constexpr char kHealthyMetrics[] =
    "keyway_recent_requests{outcome=\"other\"} 100\nkeyway_read_probe_wait_seconds 0\n";

inline Metrics ParseMetrics(const std::string& page) {
  Metrics metrics;
  metrics.AddText(page);
  return metrics;
}

// Returns the healthy voters "a", "b" and "c". The first one leads.
inline Survey ThreeMembers() {
  Survey survey;
  survey.cluster_id = 7;
  for (uint64_t id = 1; id <= 3; ++id) {
    MemberView& view = survey.members.emplace_back();
    view.member.set_id(id);
    view.member.set_name(std::string(1, static_cast<char>('a' + id - 1)));
    view.status.set_leader(1);
    view.metrics = ParseMetrics(kHealthyMetrics);
    survey.clusters[7].push_back("10.0.0." + std::to_string(id) + ":2379");
  }
  return survey;
}

// Returns a line for each finding, with its subject, text and advice.
inline std::string TextOf(const Survey& survey) {
  std::string text;
  for (const keywaypb::Finding& one : Diagnose(survey).findings)
    text += one.member() + " " + one.finding() + " -> " + one.advice() + "\n";
  return text;
}

inline bool Has(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

}  // namespace keyway::doctor
