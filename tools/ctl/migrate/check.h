// SPDX-License-Identifier: Apache-2.0
//
// Finds what would not carry over from one cluster to another.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "migrate/cluster.h"

namespace keyway::ctl::migrate {

struct CheckFacts {
  ServerInfo source;
  std::vector<std::string> source_alarms;
  int64_t key_count = 0;
  int64_t lease_count = 0;
  int64_t user_count = 0;
  bool has_authentication = false;
  std::string largest_key;
  int64_t largest_record_bytes = 0;
  std::vector<std::string>
      keyway_rules;  // The source's settings, quotas and rate limits, which are never replicated.

  ServerInfo target;
  int64_t target_request_bytes_max = 0;  // 0 if it is unknown, as for etcd.
  bool source_allows_larger_requests = false;
  bool source_allows_more_operations = false;
  bool target_lacks_password_plugin = false;
  std::optional<int64_t> target_free_bytes;  // On the disk that the initial copy goes to.
};

struct CheckFinding {
  enum class Level : uint8_t { kProblem, kWarning, kNote };
  Level level;
  std::string text;
};

// Returns the worst findings first. It does no I/O.
std::vector<CheckFinding> AssessMigration(const CheckFacts& facts);
// Returns an empty text unless the copy is near its quota.
std::string WarnOfFullCopy(const ServerInfo& copy, const std::string& name);

// Returns the lines of a check that does not read the keys.
std::vector<std::string> ListCutoverWarnings(Cluster* source, Cluster* target);
// Returns a line for each cluster setting that differs. Settings are not copied, because they may differ on purpose.
std::vector<std::string> CompareSettings(Clusters* clusters);

}  // namespace keyway::ctl::migrate
