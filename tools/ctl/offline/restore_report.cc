// SPDX-License-Identifier: Apache-2.0
#include "offline/restore_report.h"

#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>

#include "backup/read/point_in_time.h"
#include "cli/etcd_names.h"
#include "output/json.h"
#include "output/output.h"

namespace keyway::ctl {
namespace {

// Adds the backup that was chosen from a folder.
void AddRestoreSource(const FoundBackup& found, Json* json) {
  if (found.maybe_chain == nullptr) return;
  (*json)["time"] = FormatPointInTime(found.state->point().time_ms);
  (*json)["kind"] = GetKindName(found.maybe_chain->kind);
  (*json)["fullBackup"] = found.state->first_path();
  if (found.GetCluster() == 0) return;
  (*json)["sourceClusterId"] = HexId(found.GetCluster());
  (*json)["sourceHistoryId"] = HexId(found.GetHistory());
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

}  // namespace

void ReportRestore(const Context& context, const RestoreFlags& flags, const FoundBackup& found,
                   Keywayd::Said said) {
  const int64_t revision = found.state->revision();
  const std::string cluster = said["cluster"].empty() ? "" : said["cluster"].front();
  // With restore_from, only one member restores.
  const bool is_automatic = std::getenv("KEYWAY_INTERNAL_RESTORE_INCARNATIONS") != nullptr;
  if (flags.is_time_an_age && flags.target.time_ms && said["voter"].size() > 1 && !is_automatic) {
    std::fprintf(
        stderr,
        "Warning: do not repeat this age on the other members. It would mean a later time there, and "
        "create separate clusters. Use --time %s.\n",
        FormatPointInTime(*flags.target.time_ms).c_str());
  }
  if (context.flags.is_json()) {
    Json json = {{"revision", revision + flags.bump}, {"clusterId", cluster}, {"voters", said["voter"]}};
    AddRestoreSource(found, &json);
    return PrintJson(json);
  }
  const std::string voters = Joined(said["voter"], ", ");
  std::string text = "Restored up to revision " + std::to_string(revision);
  if (flags.bump != 0) text += ", and bumped it to " + std::to_string(revision + flags.bump);
  // An age means another time on the next member.
  const std::string same =
      flags.target.time_ms ? "with --time " + FormatPointInTime(*flags.target.time_ms) : "the same files";
  text +=
      "." + DescribeRestoreSource(found) + "\nCluster ID: " + cluster + "\nVoters: " + voters + "\nRestore " +
      same +
      " on every voter before you start any of them, and check that all print this cluster ID. Set [cluster] "
      "state = \"existing\" on every member, unless it is \"auto\": with \"new\", members that were not "
      "restored would serve an empty store. With etcd's flags, that is --initial-cluster-state.";
  if (!flags.log_directory.empty()) {
    text += "\nThe log is not in the data directory: write [log] dir = " + Json(flags.log_directory).dump() +
            " into the configuration, too.";
  }
  PrintExtraLine(text);
}

void ReportDryRun(const Context& context, const RestoreFlags& flags, FoundBackup* found) {
  BackupState& state = *found->state;
  const auto count = [&state](std::string_view bucket) {
    size_t items = 0;
    state.Visit(bucket, [&items](std::string_view, std::string_view) { ++items; });
    return items;
  };
  bool has_auth = false;
  state.Visit("auth", [&](std::string_view key, std::string_view value) {
    has_auth |= key == "authEnabled" && value == "\1";
  });
  if (context.flags.is_json()) {
    Json json = {{"dryRun", true},
                 {"revision", state.revision() + flags.bump},
                 {"keys", state.GetKeys().size()},
                 {"leases", count("lease")},
                 {"users", count("authUsers")},
                 {"authEnabled", has_auth}};
    AddRestoreSource(*found, &json);
    return PrintJson(json);
  }
  std::string text = "Would restore up to revision " + std::to_string(state.revision());
  if (flags.bump != 0) text += ", and bump it to " + std::to_string(state.revision() + flags.bump);
  PrintLine(text + "." + DescribeRestoreSource(*found) + "\nKeys: " + std::to_string(state.GetKeys().size()) +
            ", leases: " + std::to_string(count("lease")) + ", users: " + std::to_string(count("authUsers")) +
            ", authentication: " + (has_auth ? "on" : "off") + "\nThis was a dry run. Nothing was written.");
}

}  // namespace keyway::ctl
