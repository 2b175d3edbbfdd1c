// SPDX-License-Identifier: Apache-2.0
//
// The rules for the quorum, and for each member's ability to serve.
#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <initializer_list>
#include <set>
#include <string>
#include <vector>

#include "doctor/dial_errors.h"
#include "doctor/rules.h"
#include "doctor/setup.h"
#include "doctor/sites.h"
#include "keyway/features.h"
#include "keyway/migration.h"

namespace keyway::doctor {
namespace {

constexpr uint64_t kLagEntriesMax = 1000;
constexpr double kFsyncAgeSecondsMax = 5, kProbeAgeSecondsMax = 15;
constexpr double kConnectSecondsMax = 10;  // A member has this long after its start to connect to all others.
constexpr char kReplaceAdvice[] = "Replace the member: see /usr/share/doc/keyway/operate/members.md";
constexpr char kTroubleshootingPage[] = "/usr/share/doc/keyway/operate/troubleshooting.md";

// These promises need the metrics of every member.
constexpr std::initializer_list<Promise> kMeasuredPromises = {
    Promise::kHistory,  Promise::kReads,  Promise::kRedundancy, Promise::kRequests,
    Promise::kCapacity, Promise::kBackup, Promise::kSecurity,   Promise::kConfiguration};

std::string ShowSeconds(double seconds) { return std::to_string(std::llround(seconds)) + " s"; }

// Returns how far the member has come with a snapshot, or an empty string if it has none or does not report that.
std::string DescribeSnapshot(const MemberView& member) {
  const double phase = member.Count("keyway_snapshot_phase");
  if (phase <= 0) return "";
  const double done = member.Count("keyway_snapshot_done_bytes");
  const double total = member.Count("keyway_snapshot_expected_bytes");
  const double remaining = member.Count("keyway_snapshot_remaining_seconds");
  std::string text = (phase > 1 ? "unpacked " : "received ") + ByteSize(static_cast<uint64_t>(done));
  if (total <= 0) return text;
  text += " of " + ByteSize(static_cast<uint64_t>(total)) + " (" +
          std::to_string(static_cast<int>(done * 100 / total)) + "%)";
  return remaining > 0 ? text + ", about " + ShowSeconds(remaining) + " left" : text;
}

// Returns whether the member is installing a snapshot, and reports that.
bool CheckSnapshot(const MemberView& member, Diagnosis* diagnosis) {
  const std::string progress = DescribeSnapshot(member);
  const bool is_partial = member.Count("etcd_server_snapshot_apply_in_progress_total") > 0;
  if (!is_partial && progress.empty()) return false;
  const std::string state = is_partial
                                ? "has a partial store, and no usable data until it has installed a snapshot"
                                : "is catching up from a snapshot";
  diagnosis->Add(Cause::kMemberLagging, member.name(), progress.empty() ? state : state + ": " + progress,
                 progress.empty()
                     ? "Wait. If this persists, look for snapshot_send_failed in the leader's log"
                     : "Wait. A restart of this member or of the leader would restart the snapshot");
  return true;
}

// Returns 1 if `from` has a peer connection to `to`, 0 if it has none, and nothing if that is unknown.
std::optional<double> CountPeerConnections(const MemberView& from, const MemberView& to) {
  return from.metrics.Sum("etcd_network_active_peers", {"Remote", HexId(to.member.id())});
}

// A member surveys the others over its peer connections, so a broken link also costs it a report. The silent member
// still runs if the leader is connected to it.
bool IsSilencedByLink(const Survey& survey, const MemberView& silent, const MemberView& peer) {
  if (silent.answers() || !silent.endpoint.empty()) return false;
  if (!HasLeader(peer) || CountPeerConnections(peer, silent) != 0) return false;
  return std::ranges::any_of(survey.members, [&](const MemberView& leader) {
    return leader.member.id() == peer.status.leader() && CountPeerConnections(leader, silent) > 0;
  });
}

// A member that is cut off from the leader gets no report from it. The leader still runs if a follower is connected to it.
bool IsLeaderBehindCut(const Survey& survey, const MemberView& silent) {
  const auto is_cut_off = [](const MemberView& member) {
    return member.answers() && !member.IsFenced() && !HasLeader(member);
  };
  const auto follows = [&](const MemberView& member) {
    return HasLeader(member) && member.status.leader() == silent.member.id() &&
           CountPeerConnections(member, silent) > 0;
  };
  return silent.endpoint.empty() && std::ranges::any_of(survey.members, is_cut_off) &&
         std::ranges::any_of(survey.members, follows);
}

// A snapshot can fill a slow link, so that the reports of its sender and its receiver arrive late. Returns whether that
// explains the silent member, and reports a receiver.
bool CheckSilencedBySnapshot(const Survey& survey, const MemberView& silent, Diagnosis* diagnosis) {
  if (!silent.endpoint.empty() || silent.answers_peers) return false;
  const std::string id = HexId(silent.member.id());
  for (const MemberView& peer : survey.members) {
    if (CountPeerConnections(peer, silent).value_or(0) <= 0) continue;
    if (peer.Count("etcd_network_snapshot_receive_inflights_total", {"From", id}) > 0) return true;
    if (peer.Count("etcd_network_snapshot_send_inflights_total", {"To", id}) <= 0) continue;
    diagnosis->Add(Cause::kMemberLagging, silent.name(),
                   "is catching up from a snapshot of " + peer.name() + ", which delays its report",
                   "Wait. Its log shows the progress as snapshot_install_progress");
    return true;
  }
  return false;
}

std::string AdviseOnLostMember(const MemberSetup& setup, const MemberView& member) {
  if (setup.manager == MemberSetup::Manager::kHelm)
    return "If its volume is permanently lost, delete its claim and its pod. The new pod replaces the member";
  return "If it is permanently lost, run `keywayctl member remove " + HexId(member.member.id()) +
         "` and add a new member";
}

void ReportSilentMember(const Survey& survey, const MemberView& member, bool can_be_removed,
                        Diagnosis* diagnosis) {
  const etcdserverpb::ResponseHeader& header = member.status.header();
  if (header.member_id() != 0) {
    return diagnosis->Add(
        Cause::kMemberUnreachable, member.name(), "cannot be reached: " + member.error,
        "Set [[api]] listen and [node] advertise_client_urls in its configuration to a URL that "
        "other machines can reach, and restart it");
  }
  if (member.has_tls_failure) {
    return diagnosis->Add(
        Cause::kMemberUnreachable, member.name(),
        "is running, but TLS to its client port fails: " + member.error,
        std::string(
            "Check its cert_file and ca_file, and the --cacert, --cert and --key of this command. See ") +
            kTlsPage);
  }
  if (member.status.has_header()) {
    return diagnosis->Add(
        Cause::kNotJoined, member.name(), "is not serving: " + member.error,
        std::string("Its log shows why the other members do not accept it. Check its peer URL, "
                    "[cluster] token and peer certificate. See ") +
            kTlsPage);
  }
  if (member.answers_peers && member.endpoint.empty()) {
    if (CheckSnapshot(member, diagnosis)) return;
    return diagnosis->Add(Cause::kMemberLagging, member.name(), "is still joining, and has no client URL yet",
                          "Wait. If this persists, look for snapshot_send_failed in the leader's log");
  }
  if (member.answers_peers) {
    return diagnosis->Add(
        Cause::kMemberUnreachable, member.name(),
        "is running, but this command cannot reach its client port: " + member.error,
        "The cause is unknown. Look for plugin_call_slow in its log, which names a hung plugin. "
        "If clients can reach it, add their URL to --endpoints. Otherwise compare [node] "
        "advertise_client_urls with its address, and check its limits of connections and open files");
  }
  const MemberSetup setup = FindSetup(survey, member.name());
  std::string advice = AdviseToStart(setup, member.name());
  const std::string errors = QuoteDialErrors(survey.members, member);
  if (!member.member.clienturls().empty()) {
    advice += ". If it is already running, look for plugin_call_slow in its log";
    advice += errors.empty() ? ", and check its machine and the network to it"
                             : ". " + errors + "Correct that if it is running";
  } else if (errors.empty()) {
    advice.insert(
        0,
        "If it is running, check its peer URL, [cluster] token and peer certificate, and read its log. "
        "Otherwise: ");
  } else {
    advice.insert(0, errors + "If it is running, correct that, and read its log. Otherwise: ");
  }
  advice += can_be_removed ? ". " + AdviseOnLostMember(setup, member)
                           : ". Do not remove it: the healthy members are not a majority";
  diagnosis->Add(Cause::kMemberDown, member.name(), "does not answer: " + member.error, advice);
}

void ReportNoLeader(const Survey& survey, size_t answering, size_t voters, Diagnosis* diagnosis) {
  std::vector<std::string> urls;
  std::string errors;
  for (const MemberView& each : survey.members) {
    urls.push_back(each.name() + ": " + Joined(each.member.peerurls()));
    // The finding about a silent member quotes the errors for that member.
    if (each.answers() || each.answers_peers) errors += QuoteDialErrors(survey.members, each);
  }
  std::string advice = errors +
                       "Start members until a majority runs. If they are permanently lost, run `keywayctl "
                       "cluster recover`. See ";
  if (2 * answering > voters) {
    advice = errors.empty()
                 ? "If this persists, the members cannot reach each other. Check that each listens at "
                   "its peer URL (" +
                       Joined(urls, "; ") + ") and that no firewall blocks it. "
                 : errors + "Correct that, and the members elect a leader. ";
    advice += "To correct a URL without a quorum, see ";
  }
  diagnosis->Add(
      Cause::kNoQuorum, "cluster",
      "has no leader: " + std::to_string(answering) + " of " + std::to_string(voters) + " voters answer",
      advice + kRecoveryPage);
}

// A learner that is joining, as during a replacement, makes the number of voters odd by itself.
std::string AdviseOnEvenVoters(const Survey& survey) {
  for (const MemberView& each : survey.members) {
    const bool is_replica = each.is_standby || each.Count("keyway_is_read_replica") > 0;
    if (!each.member.islearner() || is_replica) continue;
    return "Change no member yet: the number becomes odd when the learner " + each.name() +
           " is promoted. If it is not meant to vote, add or remove a voter";
  }
  return "Add or remove a member to get an odd number of voters";
}

void CheckQuorum(const Survey& survey, Diagnosis* diagnosis) {
  size_t voters = 0, healthy = 0, answering = 0;
  for (const MemberView& each : survey.members) {
    if (each.member.islearner()) continue;
    ++voters;
    const bool is_running = each.answers() || each.answers_peers;
    answering += is_running ? 1 : 0;
    healthy += is_running && each.Damage().empty() ? 1 : 0;
  }
  // Without a healthy majority, the others could not commit a removal.
  for (const MemberView& each : survey.members) {
    if (each.answers()) continue;
    diagnosis->Skip(kMeasuredPromises, each.name() + " does not answer");
    if (survey.adoptions.contains(each.endpoint)) continue;
    if (CheckSilencedBySnapshot(survey, each, diagnosis) || IsLeaderBehindCut(survey, each)) continue;
    const auto has_broken_link = [&](const MemberView& peer) { return IsSilencedByLink(survey, each, peer); };
    if (std::ranges::none_of(survey.members, has_broken_link))
      ReportSilentMember(survey, each, 2 * healthy > voters, diagnosis);
  }
  if (std::ranges::any_of(survey.members, &MemberView::IsFenced) &&
      std::ranges::none_of(survey.members, HasLeader)) {
    diagnosis->Skip({Promise::kQuorum}, "a fenced member does not know the cluster's present members");
  } else if (std::ranges::none_of(survey.members, HasLeader)) {
    ReportNoLeader(survey, answering, voters, diagnosis);
  }
  if (voters % 2 == 0 && voters != 0) {
    diagnosis->Add(Cause::kEvenVoters, "cluster",
                   "has " + std::to_string(voters) + " voters, which tolerate no more failures than " +
                       std::to_string(voters - 1),
                   AdviseOnEvenVoters(survey));
  }
}

// Every member lists the alarms of all members.
void CheckDamage(const Survey& survey, Diagnosis* diagnosis) {
  std::set<uint64_t> alarmed;
  for (const MemberView& member : survey.members) {
    for (const std::string& error : member.status.errors()) {
      if (IsAlarm(error, "CORRUPT"))
        alarmed.insert(std::strtoull(error.c_str() + error.find(':') + 1, nullptr, 10));
    }
  }
  // Disarming all alarms would also lift a migration's fence, and both clusters would then take writes.
  const bool is_fenced = alarmed.erase(migration::kFenceMemberId) != 0;
  if (is_fenced) {
    diagnosis->Add(
        Cause::kMigrationFence, "cluster", "refuses writes, because they are fenced by a migration",
        "Run `keywayctl migrate status --from ETCD`, and send the clients to the cluster that takes writes");
  }
  size_t voters = 0, undamaged = 0;
  for (const MemberView& member : survey.members) {
    if (member.member.islearner()) continue;
    ++voters;
    if (member.Damage().empty() && !alarmed.contains(member.member.id())) ++undamaged;
  }
  std::string advice = kReplaceAdvice;
  if (2 * undamaged <= voters) {
    advice = std::string(
                 "Keep its data directory: the undamaged voters are no majority, so it cannot be replaced. "
                 "Recover a member or restore a backup, as described in ") +
             kRecoveryPage;
  } else if (!std::ranges::all_of(survey.members, &MemberView::answers)) {
    advice.insert(0, "First start the members that do not answer. ");
  }
  for (const MemberView& member : survey.members) {
    const bool has_alarm = alarmed.erase(member.member.id()) != 0;
    if (!has_alarm && member.Damage().empty()) continue;
    diagnosis->Add(
        Cause::kMemberDamaged, member.name(),
        "is damaged: " + (member.Damage().empty() ? "it has the alarm CORRUPT" : member.Damage()),
        advice +
            (has_alarm && !is_fenced ? ". If the alarm then remains, run `keywayctl alarm disarm`" : ""));
  }
  if (alarmed.empty() || is_fenced) return;
  diagnosis->Add(Cause::kMemberDamaged, "cluster", "has the alarm CORRUPT, which names none of these members",
                 std::string("If the damaged member has been replaced, run `keywayctl alarm disarm`. See ") +
                     kTroubleshootingPage);
}

void CheckPages(const MemberView& member, Diagnosis* diagnosis) {
  const std::string advice =
      "Check that this machine can make HTTP requests to the member's client port, with a client certificate "
      "if the "
      "port requires one";
  if (member.metrics.empty()) {
    diagnosis->AddUnchecked(kMeasuredPromises, member.name(),
                            "provides no metrics, so its disk, certificates and clock were not checked" +
                                (member.metrics_error.empty() ? "" : ": " + member.metrics_error),
                            "Add a section [[metrics]] with plugin = \"metrics-prometheus\" to its "
                            "configuration if there is none. " +
                                advice);
  } else if (!member.plugins_error.empty()) {
    diagnosis->AddUnchecked({Promise::kBackup, Promise::kSecurity, Promise::kConfiguration}, member.name(),
                            "provides no list of its plugins: " + member.plugins_error, advice);
  }
  // The metrics of a fence and of a second cluster tell what those alarms mean.
  const bool is_explained = member.IsFenced() || member.Count("keyway_cluster_conflict") > 0;
  for (const std::string& error : member.status.errors()) {
    if (is_explained || !IsAlarm(error, "") || IsAlarm(error, "NOSPACE") || IsAlarm(error, "CORRUPT"))
      continue;
    diagnosis->AddUnchecked({Promise::kHistory}, member.name(), "reports an error: " + error,
                            std::string("See ") + kTroubleshootingPage);
  }
}

void CheckDiskProbes(const MemberView& member, Diagnosis* diagnosis) {
  if (const std::string name = "keyway_disk_unusable"; member.HasMetric(name)) {
    diagnosis->Add(
        Cause::kDiskUnusable, member.name(),
        "cannot use the directory of [" + Joined(member.metrics.ListLabels(name, "section"), "] and [") +
            "]: " + Joined(member.metrics.ListLabels(name, "reason"), "; "),
        "If its files are gone, a restart loses its data: run `keywayctl snapshot save FILE` now. Then "
        "replace "
        "the member, or restore that file if no majority of the voters has its data. "
        "Otherwise check the mount, the permissions, the free space and inodes, and the limit of open files");
  }
  for (const std::string section : {"storage", "log"}) {
    const double age = member.Count("keyway_disk_probe_age_seconds", {"section", section});
    if (age < kProbeAgeSecondsMax) continue;
    return diagnosis->Add(Cause::kDiskStalled, member.name(),
                          "has not been able to write a test file for " + ShowSeconds(age),
                          "Check the disk of [" + section + "] dir, and run `dmesg` on its machine");
  }
}

void CheckDiskStall(const MemberView& member, Diagnosis* diagnosis) {
  const double age = member.Count("keyway_log_fsync_age_seconds");
  const bool is_store = member.IsImpaired("apply_stalled");
  const bool is_impaired = is_store || member.IsImpaired("log_stalled");
  if (!is_impaired && age < kFsyncAgeSecondsMax) return CheckDiskProbes(member, diagnosis);
  const std::string text = is_impaired ? member.DescribeImpairment() : "";
  const std::string wait = "has waited " + ShowSeconds(age) + " for an fsync of its log";
  diagnosis->Add(
      Cause::kDiskStalled, member.name(), text.empty() ? (is_store ? "has a stalled store" : wait) : text,
      std::string("Check the disk of ") + (is_store ? "[storage]" : "[log]") +
          " dir, and run `dmesg` on its machine. A restart does not repair a disk. The member resumes by "
          "itself when the disk does");
  // A voter that cannot write does not count toward a majority.
  if (!member.member.islearner()) diagnosis->Blame(Cause::kDiskStalled, Promise::kRedundancy);
}

// Returns why the member has answered no linearizable read in time. That is empty after a success, and absent if unknown.
std::optional<std::string> FindReadError(const MemberView& member) {
  if (member.read_error.has_value()) return member.read_error;
  const std::optional<double> wait = member.metrics.Sum("keyway_read_probe_wait_seconds");
  if (!wait.has_value()) return std::nullopt;
  return *wait <= static_cast<double>(kReadTimeout.count())
             ? ""
             : "its probe has waited for " + ShowSeconds(*wait);
}

void CheckProgress(const Survey& survey, const MemberView& member, Diagnosis* diagnosis) {
  const auto lags = [&](const std::string& text, const char* advice) {
    diagnosis->Add(Cause::kMemberLagging, member.name(), text, advice);
  };
  if (CheckSnapshot(member, diagnosis)) return;
  if (member.Count("keyway_snapshot_awaits_space") > 0) {
    return lags(
        "does not catch up, because its disk cannot hold a snapshot beside its data",
        "Free disk space, or wait until another member of its site has caught up. If it has the site's last "
        "copy, `keywayctl site catch-up SITE` lets it discard that");
  }
  if (member.IsImpaired("starting") && FindReadError(member) == "" &&
      member.HasMetric("keyway_cluster_version") &&
      member.Count("keyway_cluster_version") < kClusterVersionFloor) {
    return lags("serves no clients until the cluster has finalized the previous upgrade",
                "Start or remove the members that are down, or upgrade all voters");
  }
  // A busy member is always some entries behind. A read proves that it reaches the commits in time.
  const std::optional<std::string> error = FindReadError(member);
  if (error == "" && !member.IsImpaired("catching_up")) return;
  uint64_t newest = 0;
  for (const MemberView& each : survey.members) newest = std::max(newest, each.status.raftappliedindex());
  const uint64_t lag = newest - member.status.raftappliedindex();
  constexpr char kAdvice[] = "Wait if it has just started. Otherwise check its disk, CPU and network";
  if (lag > kLagEntriesMax && !member.is_standby) {
    lags("is " + std::to_string(lag) + " log entries behind", kAdvice);
  } else if (member.IsImpaired("starting") || member.IsImpaired("catching_up")) {
    lags("is still catching up with the leader", kAdvice);
  } else if (error.has_value()) {
    diagnosis->Add(
        Cause::kReadsFailing, member.name(), "answers no linearizable read: " + *error,
        "Compare the members with `keywayctl endpoint status --cluster`. Check this member's disk and CPU, "
        "and its network to the leader");
  } else if (!member.member.islearner()) {  // The learners of etcd serve no linearizable reads.
    diagnosis->AddUnchecked({Promise::kReads}, member.name(),
                            "has not reported the result of a linearizable read",
                            "Run `keywayctl doctor`, which reads through the client port");
  }
}

// Names the link that has cut a member off, or returns an empty string if the member reaches no other peer either.
std::string DescribeLeaderLink(const Survey& survey, const MemberView& member, uint64_t leader_id) {
  const MemberView* maybe_leader = nullptr;
  std::vector<std::string> reached;
  for (const MemberView& peer : survey.members) {
    if (peer.member.id() == leader_id) {
      maybe_leader = &peer;
    } else if (CountPeerConnections(member, peer) > 0) {
      reached.push_back(peer.name());
    }
  }
  if (maybe_leader == nullptr || reached.empty()) return "";
  const std::string text = "has no contact with the leader " + maybe_leader->name();
  if (CountPeerConnections(member, *maybe_leader) > 0)
    return text + ", although they are connected: the link may drop large packets";
  return text + ", although it is connected to " + Joined(reached, ", ") +
         ": the link to the leader is broken";
}

void CheckRole(const Survey& survey, const MemberView& member, Diagnosis* diagnosis) {
  // Only the metrics tell a learner that is to be promoted from a standby or a read replica.
  // Those of a member that has missed a failover describe its former role.
  const bool is_current = GetEpoch(member.status.raftterm()) == FindNewestEpoch(survey);
  if (member.member.islearner() && is_current && !member.metrics.empty() &&
      member.Count("keyway_is_read_replica") <= 0) {
    diagnosis->Add(Cause::kLearnerNotPromoted, member.name(), "is a learner and does not vote",
                   "Run `keywayctl member promote " + HexId(member.member.id()) + "` when it has caught up");
  }
  const auto led = std::ranges::find_if(survey.members, HasLeader);
  if (HasLeader(member) || led == survey.members.end()) return;
  std::string text = DescribeLeaderLink(survey, member, led->status.leader());
  if (text.empty()) text = member.DescribeImpairment();
  std::string advice = QuoteDialErrors(survey.members, member);
  for (const MemberView& peer : survey.members) advice += QuoteDialErrors({&member, 1}, peer);
  if (advice.empty()) {
    advice = "Check the network between its peer URL (" + Joined(member.member.peerurls()) +
             ") and the other members. If a ping passes, check the firewalls and the MTU. ";
  }
  diagnosis->Add(
      Cause::kMemberCutOff, member.name(), text.empty() ? "has no contact with the leader" : text,
      advice + "It sends its clients to the others, and resumes by itself. See " + kTroubleshootingPage);
}

// Two followers need their connection only after the leader has failed.
void CheckPeerLinks(const Survey& survey, Diagnosis* diagnosis) {
  const auto misses = [](const MemberView& from, const MemberView& to) {
    return HasLeader(from) && from.Count("keyway_uptime_seconds") > kConnectSecondsMax &&
           CountPeerConnections(from, to) == 0;
  };
  for (auto member = survey.members.begin(); member != survey.members.end(); ++member) {
    std::vector<std::string> peers;
    std::string advice;
    for (auto peer = member + 1; peer != survey.members.end(); ++peer) {
      if ((misses(*member, *peer) && misses(*peer, *member)) || IsSilencedByLink(survey, *member, *peer) ||
          IsSilencedByLink(survey, *peer, *member)) {
        peers.push_back(peer->name());
        advice += QuoteDialErrorsBetween(*member, *peer);
      }
    }
    if (peers.empty()) continue;
    if (advice.empty())
      advice = "Check the firewalls and the peer URLs, which `keywayctl member list` shows. ";
    diagnosis->Add(Cause::kPeerLinkDown, member->name(), "has no peer connection to " + Joined(peers, ", "),
                   advice + "These members run, but they cannot vote for each other if the leader fails");
  }
}

}  // namespace

bool HasLeader(const MemberView& member) {
  if (!member.answers() || member.IsFenced()) return false;
  // Raft remembers a leader for a while after its last message.
  return member.read_error == "" ||
         (member.status.leader() != 0 && !member.IsImpaired("no_leader") && !member.IsImpaired("cut_off"));
}

void CheckAvailability(const Survey& survey, Diagnosis* diagnosis) {
  if (survey.members.empty()) {
    diagnosis->Skip(kMeasuredPromises, "no endpoint lists the members");
    return diagnosis->Skip({Promise::kQuorum}, "no endpoint lists the members");
  }
  CheckQuorum(survey, diagnosis);
  CheckDamage(survey, diagnosis);
  CheckPeerLinks(survey, diagnosis);
  for (const MemberView& member : survey.members) {
    if (!member.answers()) continue;
    CheckPages(member, diagnosis);
    if (member.IsFenced()) {
      diagnosis->Skip({Promise::kReads}, member.name() + " is fenced");
      diagnosis->Add(Cause::kSiteFenced, member.name(),
                     "is fenced, because another history has replaced its own",
                     "Run `keywayctl site rejoin " + (member.site.empty() ? "SITE" : member.site) +
                         "` to save its unreplicated writes and make it a standby");
      continue;
    }
    CheckDiskStall(member, diagnosis);
    CheckRole(survey, member, diagnosis);
    CheckProgress(survey, member, diagnosis);
  }
  if (std::ranges::none_of(survey.members, HasLeader)) {
    diagnosis->Skip({Promise::kHistory, Promise::kReads, Promise::kRequests}, "no member has a leader");
  }
}

}  // namespace keyway::doctor
