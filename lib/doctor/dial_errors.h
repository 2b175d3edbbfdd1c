// SPDX-License-Identifier: Apache-2.0
//
// Quotes the errors with which the members' connections to each other fail. The transports export them as a metric.
#pragma once

#include <algorithm>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "doctor/doctor.h"

namespace keyway::doctor {

// Returns a sentence for each error with which members of `from` fail to connect to `to`, such as
// `Connections from a, b to c (http://c:2380) fail with "connect: Connection refused". `.
inline std::string QuoteDialErrors(std::span<const MemberView> from, const MemberView& to) {
  std::map<std::string, std::vector<std::string>> dialers;  // By reason.
  for (const MemberView& member : from) {
    for (const keywaypb::Sample& sample : member.metrics.samples) {
      if (sample.name() != "keyway_peer_dial_failing" || sample.value() <= 0) continue;
      const auto& labels = sample.labels();
      if (!labels.contains("To") || labels.at("To") != HexId(to.member.id()) || !labels.contains("reason"))
        continue;
      std::string reason = labels.at("reason");
      // The other end writes a part of the reason, and backticks mark the command that a finding recommends.
      std::ranges::replace_if(reason, [](char byte) { return byte == '`' || byte == '"'; }, '\'');
      dialers[reason].push_back(member.name());
    }
  }
  std::string text;
  for (const auto& [reason, names] : dialers) {
    text += "Connections from " + Joined(names, ", ") + " to " + to.name() + " (" +
            Joined(to.member.peerurls()) + ") fail with \"" + reason + "\". ";
  }
  return text;
}

// The same for both directions between two members.
inline std::string QuoteDialErrorsBetween(const MemberView& a, const MemberView& b) {
  return QuoteDialErrors({&a, 1}, b) + QuoteDialErrors({&b, 1}, a);
}

}  // namespace keyway::doctor
