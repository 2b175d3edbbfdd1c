// SPDX-License-Identifier: Apache-2.0
#include "cluster/affected_clients.h"

#include <cmath>
#include <cstdint>
#include <cstdio>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "client/own_calls.h"
#include "cluster/rate_limits.h"
#include "limits/rule.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

constexpr uint32_t kAffectedRowsMax = 50;  // The server returns no more.

std::string FormatAffectedRow(const char* kind, const keywaypb::Consumer& consumer) {
  std::string row = absl::StrCat("  ", kind, " ", QuoteForTerminal(consumer.name()), ": ");
  const auto add = [&row](uint64_t count, const char* singular, const char* plural) {
    if (count != 0) absl::StrAppend(&row, count, " ", count == 1 ? singular : plural, ", ");
  };
  add(consumer.holdings().connections(), "connection", "connections");
  add(consumer.holdings().watches(), "watch", "watches");
  add(consumer.holdings().leases(), "lease", "leases");
  return absl::StrCat(row, std::llround(std::ceil(consumer.load().requests())), " requests/s\n");
}

bool IsAddressInNetwork(const std::string& address, const std::string& network_text) {
  const std::optional<limits::Network> host = limits::ParseNetwork(address);
  const std::optional<limits::Network> network = limits::ParseNetwork(network_text);
  return host.has_value() && network.has_value() && host->family == network->family &&
         host->Widen(network->bits) == *network;
}

std::string FormatAffectedRows(const keywaypb::TopResponse& top, const keywaypb::LimitSelector& selector) {
  const bool selects_all = selector.user().empty() && selector.address().empty();
  std::string rows;
  for (const keywaypb::Consumer& user : top.users()) {
    if (!user.name().empty() && (selects_all || user.name() == selector.user()))
      rows += FormatAffectedRow("user", user);
  }
  for (const keywaypb::Consumer& address : top.addresses()) {
    if (!address.name().empty() && (selects_all || IsAddressInNetwork(address.name(), selector.address())))
      rows += FormatAffectedRow("address", address);
  }
  return rows;
}

}  // namespace

void ShowAffectedClients(const Context& context, const keywaypb::LimitSelector& selector) {
  keywaypb::TopRequest request;
  request.set_limit(kAffectedRowsMax);
  request.set_order(selector.prefix().empty() ? keywaypb::TopRequest::CONNECTIONS
                                              : keywaypb::TopRequest::REQUESTS);
  request.set_key_prefix(selector.prefix());
  keywaypb::TopResponse top;
  Client client(LimitQuorumWait(context));
  const std::string under = selector.prefix().empty() ? "" : " under " + QuoteForTerminal(selector.prefix());
  std::string text;
  if (client.Call(kTop, request, &top) != kOk) {
    text = absl::StrCat("The affected clients are unknown: ", EscapeControls(client.error()), ".\n");
  } else if (const std::string rows = FormatAffectedRows(top, selector); rows.empty()) {
    text = "None of the busiest clients is affected now" + under + ".\n";
  } else {
    text = "Of the busiest clients, these are affected" + under + ":\n" + rows;
  }
  for (const keywaypb::MemberLoad& member : top.members()) {
    if (!member.error().empty())
      absl::StrAppend(&text, "The clients of member ", FormatMemberName(member), " are unknown.\n");
  }
  std::fflush(stdout);
  std::fputs(text.c_str(), stderr);
}

}  // namespace keyway::ctl
