// SPDX-License-Identifier: Apache-2.0
//
// `cluster recover` checks that a majority of the voters is gone, and fails over to the survivors.
#include <algorithm>
#include <cstdio>
#include <format>
#include <functional>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_split.h"
#include "cli/password.h"
#include "keyway/restore.h"
#include "output/json.h"
#include "output/output.h"
#include "output/result.h"
#include "site/failover.h"
#include "site/member_survey.h"

namespace keyway::ctl {
namespace {

struct ClusterRecoverFlags {
  std::vector<std::string> lost;
  bool is_confirmed = false;
};

using MemberNames = std::set<std::string>;

MemberNames ParseMemberNames(const std::vector<std::string>& lists) {
  MemberNames names;
  for (const std::string& list : lists) {
    for (const auto name : absl::StrSplit(list, absl::ByAnyChar(", "), absl::SkipEmpty()))
      names.emplace(name);
  }
  return names;
}

class ClusterRecovery {
 public:
  ClusterRecovery(const Context& context, const ClusterRecoverFlags& flags)
      : context_(context),
        is_confirmed_(flags.is_confirmed),
        named_(ParseMemberNames(flags.lost)),
        survey_(context) {}

  int Run() {
    if (const int code = survey_.Start(); code != kOk) return code;
    if (ListReady().empty()) {
      return Refuse(
          "every member that answers is fenced, because the cluster continues elsewhere. Add its members to "
          "--endpoints, and run `keywayctl site rejoin`");
    }
    if (const std::string why = CheckNamesExist(); !why.empty()) return Refuse(why);
    AwaitVerdict();
    if (HasWorkingLeader()) return ReportWorkingCluster();
    if (const std::string why = CheckSurvivors(); !why.empty()) return Refuse(why);
    PrintPlan();
    if (const std::string why = Confirm(); !why.empty()) return Refuse(why);
    return Promote();
  }

 private:
  static int Refuse(const std::string& why) { return Fail(kError, why + ". Nothing was changed"); }
  void Say(const std::string& line) const {
    std::fprintf(context_.flags.is_json() ? stderr : stdout, "%s\n", EscapeControls(line).c_str());
  }

  [[nodiscard]] SurveyedMembers ListReady() const { return survey_.Select(&SurveyedMember::is_ready); }
  [[nodiscard]] SurveyedMembers ListAbsentVoters() const {
    return survey_.Select([](const SurveyedMember& one) { return one.is_voter && !one.is_ready(); });
  }
  [[nodiscard]] bool IsConnected(const SurveyedMember& member) const {
    return std::ranges::any_of(ListReady(),
                               [&](const SurveyedMember& one) { return one.Reaches(member.id); });
  }
  // A leader that has lost its quorum needs a moment to step down.
  [[nodiscard]] bool HasWorkingLeader() const {
    const SurveyedMember* const leader = survey_.FindLeader();
    const size_t voters = survey_.Select(&SurveyedMember::is_voter).size();
    return leader != nullptr && leader->ReachesQuorum() && 2 * ListAbsentVoters().size() < voters;
  }

  // The surviving voters stay. If only standbys are left, their site takes over.
  [[nodiscard]] SurveyedMembers ChooseVoters() const {
    const SurveyedMember candidate = FindMostAdvanced(ListReady());
    const bool has_voter = std::ranges::any_of(ListReady(), &SurveyedMember::is_voter);
    return survey_.Select([&](const SurveyedMember& one) {
      return one.is_ready() &&
             (one.is_voter || one.id == candidate.id || (!has_voter && one.site == candidate.site));
    });
  }

  void AwaitVerdict() {
    survey_.RepeatUntil(kOutageNoticeLimit, &SurveyedMember::is_ready, [this] {
      const auto has_noticed = [](const SurveyedMember& one) {
        return one.status.leader() == 0 && !one.ReachesQuorum();
      };
      const auto is_connected = [this](const SurveyedMember& one) { return IsConnected(one); };
      return HasWorkingLeader() || (std::ranges::all_of(ListReady(), has_noticed) &&
                                    std::ranges::none_of(ListAbsentVoters(), is_connected));
    });
  }

  [[nodiscard]] std::string CheckNamesExist() const {
    for (const std::string& name : named_) {
      if (!std::ranges::contains(survey_.members(), name, &SurveyedMember::name))
        return "the cluster has no member " + Quoted(name) + ". Its members are " +
               JoinMemberNames(survey_.members());
    }
    return "";
  }

  [[nodiscard]] int ReportWorkingCluster() const {
    const SurveyedMembers named_voters = survey_.Select(
        [this](const SurveyedMember& one) { return one.is_voter && named_.contains(one.name); });
    for (const SurveyedMember& voter : named_voters) {
      if (voter.is_ready())
        return Refuse(voter.name + " is not lost: it answers, and the cluster has a leader");
    }
    if (named_voters.empty()) return Finish(/*is_new=*/false);
    return Refuse(
        "the cluster has a leader without " + JoinMemberNames(named_voters) +
        ", so it needs no recovery. Replace a lost member with `keywayctl member remove` and `member add`");
  }

  [[nodiscard]] Context MakeAnonymousContext() const {
    Context anonymous = context_;
    anonymous.flags.user.clear();
    anonymous.flags.token.clear();
    return anonymous;
  }

  // A node that was emptied or replaced may answer at a lost member's URL.
  [[nodiscard]] bool IsReplaced(const SurveyedMember& member) const {
    etcdserverpb::StatusResponse status;
    return Client(MakeAnonymousContext(), {member.endpoint})
                   .Call(kStatus, etcdserverpb::StatusRequest(), &status) == kOk &&
           status.header().member_id() != member.id;
  }

  // Returns why no recovery may happen, or an empty text.
  [[nodiscard]] std::string CheckSurvivors() const {
    for (const SurveyedMember& one : survey_.members()) {
      if (one.is_ready() && named_.contains(one.name)) return one.name + " is not lost: it answers";
      if (one.is_ready() || one.status.is_fenced()) continue;
      if (one.is_slow || (one.is_running && !IsReplaced(one)))
        return one.name + " is running and may have the most data, but cannot be asked: " + one.error +
               ". Try again, or stop it";
      if (IsConnected(one))
        return one.name +
               " is not lost: it is connected to a survivor. Add its address to --endpoints, or stop it";
    }
    const SurveyedMember candidate = FindMostAdvanced(ListReady());
    if (candidate.id == 0)
      return "no survivor has intact data. Stop one, and run `keywayctl member recover` on its machine";
    const auto& listed = candidate.status.members();
    const auto voters = std::ranges::count_if(
        listed, [](const keywaypb::FailoverMember& one) { return !one.member().islearner(); });
    if (2 * std::ranges::count(ListReady(), true, &SurveyedMember::is_voter) <= voters) return "";
    return "a majority of the voters answers, so no recovery is needed. `keywayctl doctor` shows why they "
           "have no leader";
  }

  void PrintPlan() const {
    const SurveyedMember candidate = FindMostAdvanced(ListReady());
    Say("The cluster has lost its majority.");
    for (const SurveyedMember& one : survey_.members()) {
      std::string state = one.is_running && one.error.empty() ? "is fenced" : "does not answer";
      if (one.is_ready()) {
        state = one.status.has_data() ? std::format("has applied revision {}, and its log ends at entry {}",
                                                    one.revision(), one.status.last_index())
                                      : "has no intact data";
      }
      if (one.is_running && !one.error.empty()) state = "has lost its data";
      Say(std::format("  {} ({}) {}", one.name, one.is_voter ? "voter" : "learner", state));
    }
    Say("The cluster continues with the data of " + candidate.name + ". Its voters will be " +
        JoinMemberNames(ChooseVoters()) + ".");
    if (candidate.status.complete_until_us() != 0) Say("Complete up to: " + candidate.DescribeCompleteTime());
    Say("Later writes that only the lost voters have will be missing. All watches and leases end.");
    Say("If the lost voters are only cut off, they keep serving until they reach a survivor. Stop them if "
        "you can.");
  }

  // Returns why the recovery is not confirmed, or an empty text.
  std::string Confirm() {
    const SurveyedMembers absent = ListAbsentVoters();
    const bool asks_for_names = named_.empty() && !absent.empty() && !is_confirmed_;
    if (asks_for_names) {
      std::fflush(stdout);
      std::fputs("To recover, type the names of the lost voters: ", stderr);
      std::string line;
      if (ReadInputLine(&line)) named_ = ParseMemberNames({line});
      if (std::string why = CheckNamesExist(); !why.empty()) return why;
    }
    for (const SurveyedMember& voter : absent) {
      if (!named_.contains(voter.name))
        return "the voter " + voter.name +
               " does not answer. Start it, or state that it is lost by naming it in --lost";
    }
    return asks_for_names || is_confirmed_ || AskForYes("recover") ? "" : "to confirm, type yes or add --yes";
  }

  int Promote() {
    const SurveyedMember planned = FindMostAdvanced(ListReady());
    const std::string planned_voters = JoinMemberNames(ChooseVoters());
    // The question may have been open for a long time. Without one, asking silent members again would only cost a timeout.
    const auto is_asked = [this](const SurveyedMember& one) { return !is_confirmed_ || one.is_ready(); };
    survey_.RepeatUntil({}, is_asked, [] { return true; });
    if (HasWorkingLeader()) return ReportWorkingCluster();
    if (const std::string why = CheckSurvivors(); !why.empty()) return Refuse(why);
    const SurveyedMember candidate = FindMostAdvanced(ListReady());
    if (candidate.IsBehind(planned) || JoinMemberNames(ChooseVoters()) != planned_voters)
      return Refuse("the survivors have changed since the plan was shown. Run the command again");
    std::vector<uint64_t> voters;
    for (const SurveyedMember& one : ChooseVoters()) voters.push_back(one.id);
    std::string error;
    bool is_sent = false;
    const int code = survey_.Promote(candidate, planned.revision(), voters, &error, &is_sent);
    const auto has_recovered = [&] {
      return survey_.epoch() > candidate.status.epoch() && HasWorkingLeader();
    };
    // Another run may have finished first, or only the response was lost.
    if (survey_.RepeatUntil(code == kOk ? context_.command_timeout : std::chrono::nanoseconds(),
                            &SurveyedMember::is_ready, has_recovered))
      return Finish(/*is_new=*/is_sent);
    return Fail(code == kOk ? kError : code, "the recovery did not complete on " + candidate.name + ": " +
                                                 (code == kOk ? "the survivors have no leader" : error) +
                                                 (is_sent ? ". Its outcome is unknown" : "") +
                                                 ". It is safe to run the command again");
  }

  // Returns why the cluster refuses clients although it has a leader, or an empty text.
  [[nodiscard]] std::string ExplainClosure(const SurveyedMember& leader) const {
    etcdserverpb::RangeRequest request;
    request.set_key("health");
    request.set_serializable(true);
    etcdserverpb::RangeResponse response;
    Client client(MakeAnonymousContext(), {leader.endpoint});
    if (client.Call(kRange, request, &response) == kOk) return "";
    const std::string& text = client.status().text;
    return text.starts_with(restore::kRefusalPrefix) ? text.substr(restore::kRefusalPrefix.size()) : "";
  }

  [[nodiscard]] int Finish(bool is_new) const {
    const SurveyedMember& leader = *survey_.FindLeader();
    const std::string voters = JoinMemberNames(survey_.Select(&SurveyedMember::is_voter));
    const std::string closure = ExplainClosure(leader);
    RecordChange(is_new);
    if (context_.flags.is_json()) {
      PrintJson({{"closed", !closure.empty()},
                 {"leader", leader.name},
                 {"fork_revision", leader.status.fork_revision()},
                 {"revision", leader.revision()}});
    } else if (is_new) {
      Say((closure.empty() ? "The cluster serves again." : "The cluster has a leader again.") +
          (" Its voters are " + voters + "."));
      Say(std::format("The revision jumped from {} to {}.", leader.status.fork_revision(),
                      leader.status.compact_revision()));
      Say("If [cluster] state is \"auto\", start the lost members with empty data directories, and they "
          "become voters "
          "again. Otherwise replace each with `keywayctl member remove` and `member add`.");
      Say("If one returns with its data, run `keywayctl site rejoin`.");
    } else {
      Say("The cluster has a leader. Its voters are " + voters + ". Nothing was changed.");
    }
    if (!closure.empty()) Say("It still refuses clients: " + closure + ".");
    return kOk;
  }

  const Context& context_;
  const bool is_confirmed_;
  MemberNames named_;  // The voters that the operator calls lost.
  MemberSurvey survey_;
};

}  // namespace

void AddClusterRecoverCommand(Command* cluster, const Context* context) {
  auto flags = std::make_shared<ClusterRecoverFlags>();
  cluster
      ->Add("recover", "Make the surviving members a working cluster after the loss of a majority",
            [=](const Arguments& arguments) {
              if (!arguments.empty())
                return Fail(kBadArguments,
                            "cluster recover accepts no arguments. Name the lost voters with --lost");
              return ClusterRecovery(*context, *flags).Run();
            })
      ->SetOutput(Command::Output::kResult)
      ->Add("lost", &flags->lost,
            "The names of all voters that are lost, separated by commas. Without it, the command asks for "
            "them.")
      ->Add("yes,y", &flags->is_confirmed, "Do not ask for confirmation. It needs --lost.")
      ->Explain(
          "It shows what each survivor has, and refuses if a lost voter answers. Writes that no survivor has "
          "received are\n"
          "lost. A lost member that returns is fenced and keeps its data. The command needs the role root. "
          "It can be\n"
          "interrupted and run again. For members that cannot run, see `member recover`.");
}

}  // namespace keyway::ctl
