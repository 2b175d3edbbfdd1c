// SPDX-License-Identifier: Apache-2.0
//
// The rules of `migrate check`.
#include <algorithm>

#include "migrate/check.h"
#include "output/quoting.h"

namespace keyway::ctl::migrate {
namespace {

using Level = CheckFinding::Level;

std::string FormatSize(int64_t bytes) { return ByteSize(static_cast<uint64_t>(bytes)); }

bool IsNearQuota(int64_t size_bytes, int64_t quota_bytes) {
  return quota_bytes != 0 && size_bytes > quota_bytes / 5 * 4;
}

void AssessSizes(const CheckFacts& facts, std::vector<CheckFinding>* out) {
  const auto name_option = [&](const char* keyway, const char* etcd) {
    return absl::StrCat(". Raise ", facts.target.is_keyway ? keyway : etcd, " there.");
  };
  const std::string raise_quota = name_option("[limits] quota_bytes", "--quota-backend-bytes");
  const std::string raise_request = name_option("[limits] request_bytes_max", "--max-request-bytes");
  const int64_t size = facts.source.size_bytes;
  const int64_t quota = facts.target.quota_bytes;
  if (IsNearQuota(size, quota)) {
    out->push_back({size >= quota ? Level::kProblem : Level::kWarning,
                    absl::StrCat("The source holds ", FormatSize(size), ", and the destination's quota is ",
                                 FormatSize(quota), raise_quota)});
  } else if (quota != 0 && (facts.source.quota_bytes > quota ||
                            (facts.source.is_keyway && facts.source.quota_bytes == 0))) {
    out->push_back({Level::kWarning, absl::StrCat("The source may grow beyond the destination's quota of ",
                                                  FormatSize(quota), raise_quota)});
  }
  if (facts.target_free_bytes && *facts.target_free_bytes < 2 * size) {
    out->push_back({Level::kProblem,
                    absl::StrCat("The copy temporarily needs ", FormatSize(2 * size), ", but its disk has ",
                                 FormatSize(*facts.target_free_bytes), " free.")});
  }
  const int64_t limit = facts.target_request_bytes_max;
  if (limit != 0 && facts.largest_record_bytes > limit) {
    out->push_back(
        {Level::kProblem, absl::StrCat("The key ", QuoteForTerminal(facts.largest_key), " holds ",
                                       FormatSize(facts.largest_record_bytes),
                                       ", so its next update would exceed the destination's limit of ",
                                       FormatSize(limit), raise_request)});
  } else if (facts.source_allows_larger_requests) {
    out->push_back(
        {Level::kWarning, "The source accepts larger requests than the destination" + raise_request});
  }
  if (facts.source_allows_more_operations) {
    out->push_back(
        {Level::kWarning, "The source accepts more operations in a transaction than the destination" +
                              name_option("[limits] txn_ops_max", "--max-txn-ops")});
  }
}

void AssessUsers(const CheckFacts& facts, std::vector<CheckFinding>* out) {
  if (facts.user_count != 0 && facts.target_lacks_password_plugin) {
    out->push_back({facts.has_authentication ? Level::kProblem : Level::kWarning,
                    "The source has users, but the destination has no [[auth]] section with the plugin "
                    "auth-password, so no password would work."});
  }
  for (const ServerInfo* const server : {&facts.source, &facts.target}) {
    if (server->AcceptsPasswordHashes()) continue;
    out->push_back(
        {facts.user_count != 0 ? Level::kWarning : Level::kNote,
         absl::StrCat("etcd ", server->version,
                      " cannot take a password's hash, so passwords that are set on Keyway cannot be "
                      "copied back. etcd 3.5 can.")});
  }
  if (facts.has_authentication) {
    out->push_back({Level::kNote, "Tokens do not carry over, so clients log in again after a switch."});
  }
}

}  // namespace

std::vector<CheckFinding> AssessMigration(const CheckFacts& facts) {
  std::vector<CheckFinding> findings;
  for (const std::string& alarm : facts.source_alarms) {
    findings.push_back({Level::kProblem, "The source has the alarm " + alarm + ". Resolve it first."});
  }
  AssessSizes(facts, &findings);
  AssessUsers(facts, &findings);
  for (const std::string& rule : facts.keyway_rules) {
    findings.push_back(
        {Level::kWarning, absl::StrCat("The source has ", rule, ", which ",
                                       facts.target.is_keyway ? "only the initial copy carries over."
                                                              : "has no counterpart in etcd.")});
  }
  if (facts.source.is_keyway && !facts.target.is_keyway) {
    findings.push_back({Level::kNote,
                        "Single sign-on, encryption at rest, the audit log and scheduled backups have no "
                        "counterpart in etcd."});
  }
  findings.push_back({Level::kNote,
                      "The cluster ID, the member IDs and the Raft term change, and each lease gets "
                      "its full TTL again."});
  findings.push_back({Level::kNote,
                      "Equal data does not test your clients' transactions and watches. See "
                      "/usr/share/doc/keyway/compatibility.md."});
  std::ranges::stable_sort(findings, {}, &CheckFinding::level);
  return findings;
}

std::string WarnOfFullCopy(const ServerInfo& copy, const std::string& name) {
  if (!IsNearQuota(copy.size_bytes, copy.quota_bytes)) return "";
  return absl::StrCat("More than 80% of the quota of ", name, " is used. Replication stops at ",
                      FormatSize(copy.quota_bytes), ", so raise that quota or defragment");
}

}  // namespace keyway::ctl::migrate
