// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_report.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "backup/read/point_in_time.h"
#include "cli/etcd_names.h"
#include "offline/backup_contents.h"
#include "output/json.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

// Adds the backup that was chosen from a folder.
void AddRestoreSource(const FoundBackup& found, Json* json) {
  if (found.maybe_chain == nullptr) return;
  (*json)["time"] = FormatPointInTime(found.state->point().time_ms);
  (*json)["kind"] = GetKindName(found.maybe_chain->kind);
  (*json)["full_backup"] = found.state->first_path();
  if (found.GetCluster() == 0) return;
  (*json)["source_cluster_id"] = HexId(found.GetCluster());
  (*json)["source_history_id"] = HexId(found.GetHistory());
}

// Returns the lines that name the backup that was chosen from a folder.
std::string DescribeRestoreSource(const FoundBackup& found) {
  if (found.maybe_chain == nullptr) return "";
  std::string text = "\nTime: " + FormatPointInTime(found.state->point().time_ms) +
                     "\nSource: " + GetKindName(found.maybe_chain->kind) + " backup";
  if (found.GetCluster() != 0)
    text += " of cluster " + HexId(found.GetCluster()) + ", history " + HexId(found.GetHistory());
  return text + "\nFull backup: " + found.state->first_path();
}

size_t CountBucketItems(const BackupState& state, std::string_view bucket) {
  size_t items = 0;
  state.Visit(bucket, [&items](std::string_view, std::string_view) { ++items; });
  return items;
}

// Returns 0 if no lease is restored.
uint64_t FindLongestLeaseTtl(const BackupState& state, const PrefixCopy* maybe_copy) {
  uint64_t longest_s = 0;
  for (const protocol::Lease& lease : ListRestoredLeases(state, maybe_copy))
    longest_s = std::max(longest_s, lease.ttl_s);
  return longest_s;
}

bool HasAuthentication(const BackupState& state) {
  bool has_auth = false;
  state.Visit("auth", [&](std::string_view key, std::string_view value) {
    has_auth |= key == "auth_enabled" && value == "\1";
  });
  return has_auth;
}

// Returns a text such as `setting "backup.every"` for each rule that is kept, or for each that is dropped.
std::vector<std::string> ListCopyRules(const PrefixCopy& copy, bool is_kept) {
  std::vector<std::string> texts;
  for (const PrefixCopy::Rule& rule : copy.rules) {
    const char* const kind = rule.kind == KW_RULE_SETTING         ? "setting "
                             : rule.kind == KW_RULE_QUOTA         ? "quota "
                             : rule.kind == KW_RULE_LIMIT         ? "rate limit "
                             : rule.kind == KW_RULE_CLOSED_PREFIX ? "closed prefix "
                                                                  : "rule ";
    if (rule.is_kept == is_kept) texts.push_back(kind + Quoted(rule.name));
  }
  return texts;
}

// Returns each text after a comma, and the number of those that do not fit.
std::string ContinueRuleList(const std::vector<std::string>& texts) {
  constexpr size_t kShownMax = 20;
  std::string list;
  for (size_t i = 0; i < texts.size() && i < kShownMax; ++i) list += ", " + texts[i];
  return texts.size() <= kShownMax
             ? list
             : list + " and " + std::to_string(texts.size() - kShownMax) + " more rules";
}

void AddPrefixCopy(const PrefixCopy* maybe_copy, const BackupState& state, Json* json) {
  if (maybe_copy == nullptr) return;
  (*json)["keys"] = maybe_copy->checksum.count();
  (*json)["checksum"] = maybe_copy->checksum.FormatHex();
  (*json)["source_revision"] = state.revision();
  (*json)["leases"] = maybe_copy->leases.size();
  (*json)["proven_complete"] = maybe_copy->unproven_prefixes.empty();
  (*json)["kept_rules"] = ListCopyRules(*maybe_copy, true);
  (*json)["dropped_rules"] = ListCopyRules(*maybe_copy, false);
}

// Returns lines that each start with a newline.
std::string DescribePrefixCopy(const PrefixCopy& copy, const BackupState& state) {
  std::string text = "\n" + copy.checksum.FormatLine(state.revision()) +
                     "\nCompare that line with the source's: keywayctl prefix checksum";
  for (const std::string& prefix : copy.prefixes) text += " " + QuoteForShell(prefix);
  text += " --rev " + std::to_string(state.revision());
  for (const auto& [prefix, revision] : copy.closed_at)
    text += "\nComplete: " + Quoted(prefix) + " was closed at revision " + std::to_string(revision) + ".";
  for (const std::string& prefix : copy.unproven_prefixes) {
    text += "\nNot verified: " + Quoted(prefix) +
            " is complete only if its writers had stopped, as --writers-stopped states.";
  }
  return text + "\nKept: leases of these keys (" + std::to_string(copy.leases.size()) + "), users (" +
         std::to_string(CountBucketItems(state, "authUsers")) + ") and roles, authentication (" +
         (HasAuthentication(state) ? "on" : "off") + ")" + ContinueRuleList(ListCopyRules(copy, true)) +
         "\nDropped: other keys and leases, earlier revisions, members, alarms" +
         ContinueRuleList(ListCopyRules(copy, false));
}

}  // namespace

void ReportRestore(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                   const FoundBackup& found, const protocol::Restored& restored) {
  const int64_t revision = found.state->revision();
  const std::string cluster = HexId(restored.cluster_id);
  const uint64_t ttl_s = FindLongestLeaseTtl(*found.state, maybe_copy);
  if (context.flags.is_json()) {
    Json json = {{"revision", revision + flags.bump},
                 {"source_revision", revision},
                 {"cluster_id", cluster},
                 {"voters", restored.voters}};
    json["longest_lease_ttl_s"] = ttl_s;
    AddRestoreSource(found, &json);
    AddPrefixCopy(maybe_copy, *found.state, &json);
    return PrintJson(json);
  }
  const std::string voters = Joined(restored.voters, ", ");
  std::string text = "Restored up to revision " + std::to_string(revision);
  if (flags.bump != 0) {
    text += flags.is_bump_default ? ". The default bump raised it to " : ", and bumped it to ";
    text += std::to_string(revision + flags.bump);
  }
  // An age means another time on the next member.
  std::string same =
      flags.target.time_ms ? "with --time " + FormatPointInTime(*flags.target.time_ms) : "the same files";
  // The source keeps adding to its folder.
  if (maybe_copy != nullptr && found.is_folder && !flags.target.time_ms && flags.target.revision == 0)
    same = "with --time " + FormatPointInTime(found.state->point().time_ms);
  if (maybe_copy != nullptr) same += " and the same prefixes";
  text += "." + DescribeRestoreSource(found);
  if (maybe_copy != nullptr) text += DescribePrefixCopy(*maybe_copy, *found.state);
  if (ttl_s != 0) text += "\n" + DescribeRestoredLeases(ttl_s, !flags.ends_sessions);
  text +=
      "\nCluster ID: " + cluster + "\nVoters: " + voters + "\nRestore " + same +
      " on every voter before you start any of them, and check that all print this cluster ID. Set [cluster] "
      "state = \"existing\" on every member, unless it is \"auto\": with \"new\", members that were not "
      "restored would serve an empty store. With etcd's flags, that is --initial-cluster-state.";
  if (flags.is_bump_default && IsRestoredByEachMember(flags) && !found.is_folder) {
    text +=
        "\nA file cannot show an earlier restore. If a cluster has already served from this file, restore "
        "every "
        "voter again with --replace --bump-revision=" +
        std::to_string(10 * flags.bump) + ".";
  }
  if (!flags.log_directory.empty()) {
    text += "\nThe log is not in the data directory: write [log] dir = " + Json(flags.log_directory).dump() +
            " into the configuration, too.";
  }
  PrintExtraLine(text);
}

void ReportDryRun(const Context& context, const RestoreFlags& flags, const PrefixCopy* maybe_copy,
                  FoundBackup* found) {
  BackupState& state = *found->state;
  const auto count = [&state](std::string_view bucket) { return CountBucketItems(state, bucket); };
  const bool has_auth = HasAuthentication(state);
  const uint64_t ttl_s = FindLongestLeaseTtl(state, maybe_copy);
  if (context.flags.is_json()) {
    // Scripts read from this how far a backup reaches, so it includes only a bump that a flag has asked for.
    Json json = {{"dry_run", true},
                 {"revision", state.revision() + (flags.is_bump_default ? 0 : flags.bump)},
                 {"keys", maybe_copy == nullptr ? state.GetKeys().size() : 0},
                 {"leases", count("lease")},
                 {"users", count("authUsers")},
                 {"auth_enabled", has_auth}};
    json["longest_lease_ttl_s"] = ttl_s;
    AddRestoreSource(*found, &json);
    AddPrefixCopy(maybe_copy, state, &json);
    return PrintJson(json);
  }
  std::string text = "Would restore up to revision " + std::to_string(state.revision());
  if (flags.bump != 0) {
    text += flags.is_bump_default ? ". The default bump would raise it to at least " : ", and bump it to ";
    text += std::to_string(state.revision() + flags.bump);
  }
  text += "." + DescribeRestoreSource(*found);
  if (maybe_copy != nullptr) {
    text += DescribePrefixCopy(*maybe_copy, state);
  } else {
    text += "\nKeys: " + std::to_string(state.GetKeys().size()) +
            ", leases: " + std::to_string(count("lease")) + ", users: " + std::to_string(count("authUsers")) +
            ", authentication: " + (has_auth ? "on" : "off");
  }
  if (ttl_s != 0) text += "\n" + DescribeRestoredLeases(ttl_s, !flags.ends_sessions);
  PrintLine(text + "\nThis was a dry run. Nothing was written.");
}

}  // namespace keyway::ctl
