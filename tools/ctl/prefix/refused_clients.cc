// SPDX-License-Identifier: Apache-2.0
#include "prefix/refused_clients.h"

#include <vector>

#include "absl/strings/str_cat.h"
#include "output/output.h"
#include "output/quoting.h"
#include "site/sites.h"

namespace keyway::ctl {

void RefusedClients::Read(Client* client) {
  if (client->Call(kInspectSites, {}, &cluster_) != kOk) {
    gap_ = "the refused clients are unknown: " + client->error() + ".";
    return;
  }
  std::vector<std::string> silent;
  for (const keywaypb::MemberReport& report : cluster_.members()) {
    if (report.error().empty() || report.member().name().empty()) continue;
    silent.push_back(QuoteForTerminal(report.member().name()));
  }
  if (!silent.empty())
    gap_ = "refused clients may be missing, because there is no report from " + Joined(silent, ", ") + ".";
}

const keywaypb::ClosedPrefixStatus& RefusedClients::FindStatus(const std::string& prefix) const {
  for (const keywaypb::ClosedPrefixStatus& status : cluster_.closed_prefixes()) {
    if (status.prefix() == prefix) return status;
  }
  return keywaypb::ClosedPrefixStatus::default_instance();
}

std::string RefusedClients::FormatText(const std::string& prefix) const {
  const keywaypb::ClosedPrefixStatus& status = FindStatus(prefix);
  std::vector<std::string> names;
  for (const keywaypb::ClosedPrefixStatus::Client& client : status.clients()) {
    names.push_back(absl::StrCat(client.user().empty() ? "" : QuoteForTerminal(client.user()) + " at ",
                                 QuoteForTerminal(client.address()), " (", client.requests(),
                                 client.requests() == 1 ? " request " : " requests, the last ",
                                 client.seconds_ago(), " s ago)"));
  }
  if (status.has_more_clients()) names.emplace_back("and more");
  return Joined(names, "; ");
}

Json RefusedClients::FormatJson(const std::string& prefix) const {
  Json clients = Json::array();
  for (const auto& client : FindStatus(prefix).clients()) clients.push_back(ToJson(client));
  return clients;
}

}  // namespace keyway::ctl
