// SPDX-License-Identifier: Apache-2.0
//
// FairQueue: what waits for a place of which there are few. Clients take turns, and what one has asked for stays in order:
// so a request waits for one of each other client, not for all that a greedy one has sent.
// Source: Nagle, "On packet switches with infinite storage" (RFC 970). [core]
#pragma once

#include <algorithm>
#include <deque>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "kernel/base/bytes.h"
#include "kernel/base/check.h"
#include "keyway/kernel.h"

namespace keyway::core {

template <typename T>
class FairQueue {
 public:
  FairQueue() = default;
  FairQueue(const FairQueue&) = delete;
  FairQueue& operator=(const FairQueue&) = delete;

  // Clients are told apart by their address, which is copied. All without one are one client.
  void Push(const kw_caller& caller, T item) {
    const std::string_view address = ToView(caller.address);
    auto client = clients_.find(address);
    if (client == clients_.end()) {
      client = clients_.try_emplace(std::string(address)).first;
      turns_.push_back(client);
    }
    client->second.push_back(std::move(item));
  }

  bool empty() const { return turns_.empty(); }
  // What Pop() gives, whatever is pushed until then. Neither may be called if it is empty.
  const T& front() const { return turns_.front()->second.front(); }
  T Pop() {
    KW_CHECK(!empty());
    const auto client = turns_.front();
    turns_.pop_front();
    T item = std::move(client->second.front());
    client->second.pop_front();
    if (client->second.empty()) {
      clients_.erase(client);
    } else {
      turns_.push_back(client);
    }
    return item;
  }

  template <typename Predicate>
  bool AnyOf(const Predicate& holds) const {
    return std::ranges::any_of(turns_,
                               [&](auto client) { return std::ranges::any_of(client->second, holds); });
  }

 private:
  using Clients = std::map<std::string, std::deque<T>, std::less<>>;

  Clients clients_;                               // Those of which something waits.
  std::deque<typename Clients::iterator> turns_;  // Each of them once, the next first.
};

}  // namespace keyway::core
