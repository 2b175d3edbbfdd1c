// SPDX-License-Identifier: Apache-2.0
//
// The rules that find a split cluster, and endpoints that do not belong to the cluster.
#include "keyway/history.h"

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "doctor/rules.h"
#include "doctor/setup.h"
#include "doctor/sites.h"

namespace keyway::doctor {
namespace {

// Each of these returns whether it found a split.

// A member was recovered or restored by itself, or has another token.
bool CheckClusterIds(const Survey& survey, Diagnosis* diagnosis) {
  std::vector<std::string> clusters;
  for (const auto& [id, endpoints] : survey.clusters) {
    if (id != 0) clusters.push_back(HexId(id) + ": " + Joined(endpoints));
  }
  if (clusters.size() < 2) return false;
  diagnosis->Add(Cause::kClusterSplit, "cluster",
                 "is split: the endpoints belong to " + std::to_string(clusters.size()) + " clusters (" +
                     Joined(clusters, "; ") + "), and writes to one do not reach the others",
                 "Compare them with `keywayctl cluster history`. Choose the cluster to keep. Save the data "
                 "of the others "
                 "with `keywayctl export`, and then replace the members of those clusters. "
                 "The remaining findings are about cluster " +
                     HexId(survey.cluster_id));
  return true;
}

// Each node was started alone before its configuration named the others, or has a copy of another one's data.
bool CheckSharedIds(const Survey& survey, Diagnosis* diagnosis) {
  std::vector<std::string> members;
  for (const auto& [id, endpoints] : survey.shared_ids)
    members.push_back(HexId(id) + " (" + Joined(endpoints) + ")");
  if (members.empty()) return false;
  diagnosis->Add(Cause::kClusterSplit, "cluster",
                 "is split: several nodes answer as member " + Joined(members, " and ") +
                     ", and writes to one do not reach the others",
                 "Stop these nodes and choose the one whose data you keep. Save the data of the others with "
                 "`keywayctl export --data-dir`. Then add them as new members "
                 "with empty data directories: see /usr/share/doc/keyway/operate/members.md. The remaining "
                 "findings are about one of these nodes");
  return true;
}

// The old site has not learned of a failover. The promoted site need not have a leader.
bool CheckEpochs(const Survey& survey, Diagnosis* diagnosis) {
  const uint64_t newest = FindNewestEpoch(survey);
  std::vector<std::string> earlier;
  for (const auto& [endpoint, status] : survey.led_endpoints) {
    if (GetEpoch(status.raftterm()) < newest) earlier.push_back(endpoint);
  }
  if (earlier.empty()) return false;
  diagnosis->Add(Cause::kClusterSplit, "cluster",
                 "is split: the old site has not learned of a failover. It still accepts writes at " +
                     Joined(earlier) + ", which the promoted site will not have",
                 AdviseOnEarlierEpoch(earlier.size() < survey.led_endpoints.size()));
  return true;
}

// force_new_cluster keeps the cluster ID, so only the leaders and the histories show such a split.
bool CheckLeaders(const Survey& survey, Diagnosis* diagnosis) {
  std::map<uint64_t, std::vector<std::string>> by_leader;
  std::map<uint64_t, std::string> origins;
  for (const auto& [endpoint, status] : survey.led_endpoints) {
    by_leader[status.leader()].push_back(endpoint);
    const HistoryRecord history = DecodeHistory(status.history());
    if (history.empty() || history.back().is_provisional()) continue;
    origins[status.leader()] =
        " in history " + HexId(history.back().id) + " (" + std::string(NameFork(history.back())) + ")";
  }
  if (by_leader.size() < 2) return false;
  std::vector<std::string> sides;
  for (const auto& [leader, endpoints] : by_leader)
    sides.push_back(Joined(endpoints) + ": leader " + HexId(leader) + origins[leader]);
  diagnosis->Add(
      Cause::kClusterSplit, "cluster",
      "is split: the endpoints follow different leaders (" + Joined(sides, "; ") +
          "), and writes to one may not reach the others",
      std::string("Compare the output of `keywayctl cluster history`. If the histories differ, stop the "
                  "members of the one that you give up, and keep their data directories. See ") +
          kRecoveryPage);
  return true;
}

// A member notices the other side at a peer URL, even if no endpoint leads there.
bool CheckConflicts(const Survey& survey, Diagnosis* diagnosis) {
  const auto member = std::ranges::find_if(
      survey.members, [](const MemberView& one) { return one.Count("keyway_cluster_conflict") > 0; });
  if (member == survey.members.end()) return false;
  diagnosis->Add(
      Cause::kClusterSplit, "cluster",
      "is split, and writes to one side do not reach the other. " + member->name() +
          " reports: " + Joined(member->status.errors(), "; "),
      std::string("Run `keywayctl cluster history` with endpoints of both sides. Stop the members of the "
                  "side that you give up, and keep their data directories. See ") +
          kRecoveryPage);
  return true;
}

void CheckEndpoints(const Survey& survey, Diagnosis* diagnosis) {
  if (const auto unjoined = survey.clusters.find(0); unjoined != survey.clusters.end()) {
    diagnosis->Add(Cause::kNotJoined, Joined(unjoined->second),
                   "has not joined a cluster: no existing member has accepted it",
                   "Look for waiting_for_cluster or name_refused in its log. See "
                   "/usr/share/doc/keyway/operate/troubleshooting.md");
  }
  for (const auto& [endpoint, activity] : survey.adoptions) {
    diagnosis->Add(
        Cause::kAdoptionPending, endpoint, "is adopting etcd's data, and is " + activity,
        "It serves when every voter runs Keyway and the data is converted. Replace etcd on the remaining "
        "voters, or wait. See /usr/share/doc/keyway/start/migrate-from-etcd.md");
  }
  for (const auto& [endpoint, error] : survey.strangers) {
    if (survey.adoptions.contains(endpoint)) continue;
    diagnosis->Add(Cause::kEndpointUnknown, endpoint,
                   "does not answer, and is not the client URL of any member: " + error,
                   std::string("Correct --endpoints, unless a node should run there. ")
                       .append(AdviseToStart(FindSetup(survey, endpoint), "")));
  }
  for (const MemberView& node : survey.outsiders) {
    diagnosis->Add(node.IsFenced() ? Cause::kSiteFenced : Cause::kEndpointUnknown, node.endpoint,
                   "is running, but is not the client URL of any member. It reports: " +
                       Joined(node.status.errors(), "; "),
                   "Follow that advice with this URL in --endpoints. Keep its data directory until its "
                   "writes are saved");
  }
}

// Only an administrator's survey has the suspects.
void CheckClosure(const Survey& survey, Diagnosis* diagnosis) {
  const auto find_closed = [&survey](const char* reason) {
    // A member that lags may still show a closure that has ended.
    return std::ranges::find_if(survey.members, [reason](const MemberView& one) {
      return one.Count("keyway_cluster_closed", {"reason", reason}) > 0 &&
             one.status.leader() == one.member.id();
    });
  };
  const auto find_suspect = [](const MemberView& member, const char* key, const char* fallback) {
    const std::string text = member.FindSuspect(key);
    return text.empty() ? fallback : text;
  };
  const auto restoring = find_closed("restore");
  const auto waiting = find_closed("waiting");
  for (const auto& member : {restoring, waiting}) {
    if (member == survey.members.end() ||
        (member == waiting && member->FindSuspect("resume_command").empty()))
      continue;
    diagnosis->Add(Cause::kRestoreUnfinished, "cluster",
                   "refuses clients, because a restore has not finished",
                   "Unless that command is still running, finish the restore with `" +
                       find_suspect(*member, "resume_command", "keywayctl restore SOURCE") +
                       "`, or return to the state before it with `keywayctl restore --abort`");
  }
  if (waiting == survey.members.end()) return;
  diagnosis->Add(
      Cause::kNewClusterWaiting, "cluster",
      "is new, and refuses clients because earlier data may exist: " +
          find_suspect(*waiting, "witness_objection", "see new_cluster_waiting in the members' logs"),
      std::string(
          "To bring the data back, run `keywayctl restore SOURCE`. To begin without it, run `keywayctl "
          "restore --start-empty`. See ") +
          kRecoveryPage);
}

}  // namespace

void CheckHistory(const Survey& survey, Diagnosis* diagnosis) {
  // One split shows in several ways, and the first is the most precise.
  for (const auto check : {CheckClusterIds, CheckSharedIds, CheckEpochs, CheckLeaders, CheckConflicts}) {
    if (check(survey, diagnosis)) break;
  }
  CheckClosure(survey, diagnosis);
  CheckEndpoints(survey, diagnosis);
}

}  // namespace keyway::doctor
