// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/closed_prefix_clients.h"

#include <algorithm>
#include <iterator>

#include "keyway/admission.hpp"

namespace keyway {

void ClosedPrefixClients::RecordRefusal(std::string_view prefix, const kw_caller& caller, uint64_t now_ns) {
  if (prefix.empty() || caller.kind == KW_CALLER_INTERNAL) return;
  auto found = uses_.find(prefix);
  if (found == uses_.end()) {
    if (uses_.size() == kClientsMax) return;
    found = uses_.emplace(prefix, Use()).first;
  }
  Use& use = found->second;
  std::pair<std::string, std::string> name(ExtractUserName(caller).substr(0, kUserBytesMax),
                                           ExtractHost(caller));
  if (!use.clients.contains(name)) {
    if (use.clients.size() == kClientsPerPrefixMax || listed_count_ == kClientsMax) {
      use.unlisted_ns = now_ns;
      return;
    }
    ++listed_count_;
  }
  Client& client = use.clients[std::move(name)];
  client = {client.requests + 1, now_ns};
}

void ClosedPrefixClients::ForgetOld(const Rules& rules, uint64_t now_ns) {
  for (auto at = uses_.begin(); at != uses_.end();) {
    const bool is_reopened = !rules.contains(at->first);
    const auto is_old = [&](uint64_t last_ns) { return is_reopened || now_ns >= last_ns + kQuietNs; };
    Use& use = at->second;
    listed_count_ -=
        std::erase_if(use.clients, [&](const auto& item) { return is_old(item.second.last_ns); });
    if (is_old(use.unlisted_ns)) use.unlisted_ns = 0;
    at = use.clients.empty() && use.unlisted_ns == 0 ? uses_.erase(at) : std::next(at);
  }
}

size_t ClosedPrefixClients::CountClients() const {
  const auto has_unlisted = [](const auto& item) { return item.second.unlisted_ns != 0; };
  return listed_count_ + static_cast<size_t>(std::ranges::count_if(uses_, has_unlisted));
}

}  // namespace keyway
