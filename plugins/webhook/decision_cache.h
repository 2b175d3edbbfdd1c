// SPDX-License-Identifier: Apache-2.0
//
// The service's recent decisions. A decision answers the identical question of the same caller. It may also carry
// grants, which answer all of that caller's questions about the keys under a prefix.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "keyway/admission.h"

namespace keyway::webhook {

// Everything that the service learns about a request. The views are borrowed.
struct Question {
  const std::string& caller;   // The result of EncodeCaller(), or the address that has sent a token.
  std::string_view operation;  // For a token, its digest.
  std::span<const kw_key_access> accesses;
};

// Returns a text that differs whenever the service could tell two callers apart.
std::string EncodeCaller(const kw_policy_query& query);

struct Grant {
  std::string prefix;
  uint32_t verbs = 0;  // One bit for each KW_VERB_.
};

// The service's statement about a token.
struct TokenOwner {
  bool is_unknown = false;
  std::string name;
  std::vector<std::string> groups;
  uint64_t expires_ns = UINT64_MAX;  // Of the token.
};

struct Decision {
  bool is_allowed = false;
  std::string reason;
  uint64_t expires_ns = 0;
  std::shared_ptr<const TokenOwner> maybe_owner;  // Every decision about a token has one.
};

// The class has no lock of its own.
class DecisionCache {
 public:
  static constexpr size_t kGrantsMax = 256;  // For each caller.

  explicit DecisionCache(size_t bytes_max) : bytes_max_(bytes_max) {}

  // Sets `*needs_refresh` once for each grant that is used in the last quarter of its life.
  std::optional<Decision> Find(const Question& question, uint64_t now_ns, bool* needs_refresh);
  // The grants expire with the decision.
  void Add(const Question& question, const Decision& decision, std::span<const Grant> grants,
           uint64_t now_ns);
  void Clear();

  [[nodiscard]] size_t bytes() const { return young_.bytes + old_.bytes; }

 private:
  struct TimedGrant {
    Grant grant;
    uint64_t refresh_ns, expires_ns;
  };
  // Under a caller's key it has the grants, and under a question's key the decision.
  struct Entry {
    Decision decision;
    std::vector<TimedGrant> grants;
    size_t bytes = 0;
  };
  struct Generation {
    std::unordered_map<std::string, Entry> entries;
    size_t bytes = 0;
  };

  std::optional<Decision> FindGranted(const Question& question, uint64_t now_ns, bool* needs_refresh);
  Entry* FindEntry(const std::string& key);
  void StoreEntry(const std::string& key, Entry entry);

  const size_t bytes_max_;
  // New entries go to `young_`. When that has half of the memory, it replaces `old_`.
  Generation young_, old_;
};

}  // namespace keyway::webhook
