// SPDX-License-Identifier: Apache-2.0
//
// SignedTokens: the plain kind. Every member knows a token by the cluster's token key; it ends when it was
// not used for a while.
//
//   base64url(body) "." base64url(HMAC-SHA256(token key, "keyway token 1" body))
//   body: issue time in ms since 1970 (8 bytes, big endian), revision of the users (8), name
//
// Of its use each member knows what it has seen itself. For one that it has not seen, or that had to make
// room for others, the signed issue time counts as the last use.
#pragma once

#include <list>
#include <mutex>
#include <string>
#include <string_view>
#include <unordered_map>

#include "token.h"

namespace keyway::auth_password {

class SignedTokens {
 public:
  // `idle_ns`: without use until a token ends.
  explicit SignedTokens(uint64_t idle_ns) : idle_ns_(idle_ns) {}

  static std::string Issue(std::string_view name, uint64_t revision, std::string_view key, const Now& now);
  // Why `token` is refused, or an empty text.
  // Unless `is_use`, the token's idle time goes on.
  std::string Judge(std::string_view token, std::string_view key, const Now& now, bool is_use, TokenUser* out);

 private:
  static constexpr size_t kUsesMax = 1 << 16;
  struct Use {
    std::string signature;
    uint64_t at_ns = 0;
  };

  uint64_t HoldsNs() const;
  // Returns how long the token stays valid without another use, or 0 if it has expired.
  uint64_t MeasureTimeLeft(const std::string& signature, uint64_t age_ns, uint64_t now_ns);
  void NoteUse(const std::string& signature, uint64_t now_ns);
  // While an answer holds, uses are not told.
  uint64_t IdleNsMax() const { return idle_ns_ + HoldsNs(); }

  const uint64_t idle_ns_;
  std::mutex mutex_;
  // Guarded by it: the last uses, the oldest first, and where each is.
  std::list<Use> uses_;
  std::unordered_map<std::string_view, std::list<Use>::iterator> by_signature_;
};

}  // namespace keyway::auth_password
