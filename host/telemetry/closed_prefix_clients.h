// SPDX-License-Identifier: Apache-2.0
//
// ClosedPrefixClients is the part of Vitals that remembers whom each closed prefix has recently refused. It belongs to the
// core thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

#include "keyway/kernel.h"

namespace keyway {

class ClosedPrefixClients {
 public:
  using Rules = std::map<std::string, std::string>;

  static constexpr uint64_t kQuietNs =
      60'000'000'000;  // A client is forgotten after this time without a refusal.
  static constexpr size_t kClientsPerPrefixMax = 32, kClientsMax = 512, kUserBytesMax = 128;

  struct Client {
    uint64_t requests = 0, last_ns = 0;
  };
  struct Use {
    std::map<std::pair<std::string, std::string>, Client> clients;  // By user and host.
    uint64_t unlisted_ns = 0;  // The last refusal of a client for which there was no room, or 0.
  };
  using UsesByPrefix = std::map<std::string, Use, std::less<>>;

  void RecordRefusal(std::string_view prefix, const kw_caller& caller, uint64_t now_ns);
  // Forgets the quiet clients, and those of prefixes that `rules` no longer closes.
  void ForgetOld(const Rules& rules, uint64_t now_ns);

  [[nodiscard]] const UsesByPrefix& uses() const { return uses_; }
  // A client counts once for each prefix. The unlisted clients of a prefix count as one.
  [[nodiscard]] size_t CountClients() const;

 private:
  UsesByPrefix uses_;
  size_t listed_count_ = 0;
};

}  // namespace keyway
