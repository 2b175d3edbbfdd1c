// SPDX-License-Identifier: Apache-2.0
//
// The output that `diff` and `history` share: the versions of keys as JSON, and the differences of their values as text.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cli/command.h"
#include "client/client.h"
#include "output/json.h"

namespace keyway::ctl {

struct ValueFlags {
  bool shows_values = false, reveals_secrets = false;
  std::vector<std::string> secret_prefixes;

  void AddTo(Command* command);
  [[nodiscard]] bool needs_values() const { return shows_values || reveals_secrets; }
  // Adds the prefixes that the cluster's console masks, if they matter. The client must have made a call.
  void AddClusterPrefixes(Client* client);
  [[nodiscard]] bool IsMasked(const mvccpb::KeyValue& version) const;
};

// Returns a bounded number of lines that are safe on a terminal. A value is absent if the key did not exist. With `is_hex`,
// all values count as binary.
std::vector<std::string> FormatValueDifference(std::optional<std::string_view> before,
                                               std::optional<std::string_view> after, bool is_hex);

// Prints those lines if the flags ask for values, unless one of the two is secret. A version without a key does not exist.
void PrintValueDifference(const ValueFlags& flags, bool is_hex, const mvccpb::KeyValue& before,
                          const mvccpb::KeyValue& after);

Json FormatKeyJson(const std::string& key);
// The result is null for a version without a key. It has the value if the flags ask for that, unless the value is secret.
Json FormatVersionJson(const ValueFlags& flags, const mvccpb::KeyValue& version, uint64_t value_bytes);

// Prints one JSON object whose last field is a list, without holding the list in memory.
class JsonListPrinter {
 public:
  JsonListPrinter(Json fields, const std::string& list_name);

  void Add(const Json& item);
  // Without this call, the output is not valid JSON, so no script takes a failed list for a whole one.
  void Finish() const;

 private:
  bool is_empty_ = true;
};

}  // namespace keyway::ctl
