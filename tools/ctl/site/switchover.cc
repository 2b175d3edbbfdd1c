// SPDX-License-Identifier: Apache-2.0
//
// site switchover: promotes the members of one site, and then demotes all others.
//
// Each step is an ordinary membership change, so the cluster is valid after each one and no write can be lost. The
// command keeps no state. It derives the remaining steps from the membership, so it can be run again or reversed.
// It has no lock. Instead, each step is a guarded call that checks that no other command has moved a vote the other way.
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdio>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "client/guarded_call.h"
#include "keyway/abi.h"
#include "output/result.h"
#include "output/show.h"
#include "site/site_commands.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::WhoAmIRequest, keywaypb::WhoAmIResponse> kWhoSwitches{"/keywaypb.Inspect/WhoAmI",
                                                                                 true};
// A member counts as caught up if it applies within this time what the cluster had at the start of it.
constexpr std::chrono::milliseconds kCatchUpRound{300};
constexpr int kFailedRoundsMax = 3;
constexpr std::chrono::milliseconds kSwitchoverRetryPause{100};

struct SwitchoverFlags {
  std::vector<std::string> kept_voters;
  bool is_dry_run = false;
  std::chrono::nanoseconds timeout = std::chrono::seconds(30);
};

class Switchover {
 public:
  Switchover(const Context& context, const SwitchoverFlags& flags, const std::string& site)
      : context_(context), flags_(flags), site_(site), client_(context) {}

  int Run() {
    if (const int code = ReadCluster(); code != kOk) return code;
    if (const int code = CheckKeptVoters(); code != kOk) return code;
    if (const int code = PlanSteps().empty() ? static_cast<int>(kOk) : WaitUntilReady(); code != kOk)
      return code;
    // A read replica that missed the first report is recognized only now.
    const std::vector<Step> steps = PlanSteps();
    if (steps.empty())
      return PrintResult(steps, "Site " + site_ + " is already primary. Nothing was changed.");
    WarnOfWeakResult();
    for (const keywaypb::MemberReport& member : cluster_.members()) {
      if (!member.member().islearner()) voters_.insert(member.member().id());
      if (WillVote(member)) final_voters_.insert(member.member().id());
    }
    for (const Step& step : steps) {
      if (const int code = flags_.is_dry_run ? static_cast<int>(kOk) : ApplyStep(step); code != kOk)
        return code;
      const char* const done = step.promotes ? "Promoted " : "Demoted ";
      const char* const planned = step.promotes ? "Would promote " : "Would demote ";
      if (!context_.flags.is_json()) PrintLine((flags_.is_dry_run ? planned : done) + step.name + ".");
      std::fflush(stdout);
    }
    if (flags_.is_dry_run) return PrintResult(steps, "Site " + site_ + " is ready. Nothing was changed.");
    if (const int code = ReadCluster(); code != kOk) return code;
    if (!PlanSteps().empty()) return ReportOtherChange();
    if (!context_.flags.is_json()) PrintLine(kReinstallAdvice);
    return PrintResult(steps, "Site " + site_ + " is now primary.");
  }

 private:
  struct Step {
    uint64_t id = 0;
    std::string name;
    bool promotes = false;
  };

  static int ReportOtherChange() {
    return Fail(kError,
                "the membership was changed by someone else during the switchover, so this command has "
                "stopped. Check `keywayctl site status`, and run this command again");
  }

  // The linearizable read proves that there is a quorum, and brings the answering member's list up to date.
  int ReadCluster() {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(true);
    etcdserverpb::MemberListResponse list;
    if (const int code = client_.Call(kMemberList, request, &list); code != kOk) {
      if (IsRefusedPermanently()) return client_.Report(code);
      return Fail(
          code, "a switchover needs a leader and a quorum of the voters: " + client_.error() +
                    ". Check --endpoints and `keywayctl site status`. Only if the primary site is lost, use "
                    "`keywayctl site failover`");
    }
    if (const int code = Inspect(); code != kOk) return code;
    return FindSiteOrReport(cluster_, site_) == nullptr ? kError : kOk;
  }

  [[nodiscard]] bool IsRefusedPermanently() const {
    const auto code = client_.status().code;
    return code == KW_PERMISSION_DENIED || code == KW_UNAUTHENTICATED || code == KW_INVALID_ARGUMENT ||
           code == KW_NOT_FOUND || code == KW_UNIMPLEMENTED;
  }

  // A read replica that joined the primary site keeps its role. One that joined a standby site is a standby.
  [[nodiscard]] bool IsReadReplica(const keywaypb::MemberReport& member) const {
    return member.member().islearner() && read_replicas_.contains(member.member().id());
  }

  // The role comes from a member's report, and a busy member may miss a later one.
  int Inspect() {
    const int code = InspectSites(&client_, &cluster_);
    for (const keywaypb::MemberReport& member : cluster_.members()) {
      if (member.role() == "read replica") read_replicas_.insert(member.member().id());
    }
    return code;
  }

  [[nodiscard]] bool WillVote(const keywaypb::MemberReport& member) const {
    if (IsReadReplica(member)) return false;
    return member.site() == site_ || std::ranges::count(flags_.kept_voters, member.member().name()) != 0;
  }

  [[nodiscard]] int CheckKeptVoters() const {
    for (const std::string& name : flags_.kept_voters) {
      const bool is_voter =
          std::ranges::any_of(cluster_.members(), [&](const keywaypb::MemberReport& member) {
            return member.member().name() == name && !member.member().islearner();
          });
      if (!is_voter) return Fail(kBadArguments, "--keep-voter: no voter has the name " + Quoted(name));
    }
    return kOk;
  }

  // Unreachable voters are demoted first, because the quorum cannot rely on them. The leader comes last, so that it hands
  // over only once, and to a member of the new site.
  [[nodiscard]] std::vector<Step> PlanSteps() const {
    const auto rank = [this](const keywaypb::MemberReport& member) {
      if (WillVote(member)) return 0;
      if (!member.error().empty()) return 1;
      return member.member().id() == cluster_.leader() ? 3 : 2;
    };
    std::vector<keywaypb::MemberReport> members(cluster_.members().begin(), cluster_.members().end());
    std::ranges::sort(members, {}, [&](const keywaypb::MemberReport& member) {
      return std::pair(rank(member), member.member().name());
    });
    std::vector<Step> steps;
    for (const keywaypb::MemberReport& report : members) {
      const etcdserverpb::Member& member = report.member();
      // A learner that has never started decides its role by the site that it publishes.
      const bool is_done = WillVote(report)
                               ? !member.islearner()
                               : report.is_standby() || (member.islearner() && member.name().empty());
      if (is_done || IsReadReplica(report)) continue;
      steps.push_back(
          {member.id(), member.name().empty() ? HexId(member.id()) : member.name(), WillVote(report)});
    }
    return steps;
  }

  // Returns why this future voter is not ready, or nothing.
  [[nodiscard]] std::string FindProblem(const keywaypb::MemberReport& member, uint64_t needed_index) const {
    if (!member.error().empty()) return "is unreachable";
    if (member.role() == "fenced") return "is fenced, and needs `keywayctl site rejoin`";
    if (member.status().leader() == 0) return "has no contact with the leader";
    // The status lists each alarm as an error. Any further error is the member's own.
    if (member.status().errors_size() > cluster_.alarms_size()) {
      return "reports an error: " + *member.status().errors().rbegin();
    }
    for (const keywaypb::MemberReport& other : cluster_.members()) {
      const bool is_cut_off = std::ranges::count(member.disconnected_peers(), other.member().id()) != 0;
      if (is_cut_off && WillVote(other) && other.error().empty())
        return "cannot connect to " + other.member().name();
    }
    const uint64_t applied = member.status().raftappliedindex();
    return applied >= needed_index ? ""
                                   : "is " + std::to_string(needed_index - applied) + " log entries behind";
  }

  [[nodiscard]] uint64_t FindCommittedIndex() const {
    uint64_t index = 0;
    for (const keywaypb::MemberReport& member : cluster_.members())
      index = std::max(index, member.status().raftindex());
    return index;
  }

  // Only lag is worth waiting for. Other problems are checked a few times, because a busy member may miss a report.
  int WaitUntilReady() {
    keywaypb::WhoAmIResponse caller;
    if (const int code = client_.Call(kWhoSwitches, keywaypb::WhoAmIRequest(), &caller); code != kOk) {
      return client_.Report(code);
    }
    if (!caller.is_admin()) return Fail(kError, "permission denied: a switchover needs the role root");
    const Deadline deadline = std::chrono::steady_clock::now() + flags_.timeout;
    int failed_rounds = 0;
    for (uint64_t needed_index = FindCommittedIndex();;) {
      std::vector<std::string> problems;
      bool is_only_lag = true;
      for (const etcdserverpb::AlarmMember& alarm : cluster_.alarms()) {
        if (alarm.alarm() != etcdserverpb::CORRUPT) continue;
        problems.push_back("member " + HexId(alarm.memberid()) + " has a CORRUPT alarm");
        is_only_lag = false;
      }
      for (const keywaypb::MemberReport& member : cluster_.members()) {
        const std::string problem = WillVote(member) ? FindProblem(member, needed_index) : "";
        if (problem.empty()) continue;
        problems.push_back(member.member().name() + " " + problem);
        is_only_lag = is_only_lag && FindProblem(member, 0).empty();
      }
      if (problems.empty()) return kOk;
      failed_rounds += is_only_lag ? 0 : 1;
      if (failed_rounds == kFailedRoundsMax || std::chrono::steady_clock::now() >= deadline) {
        return Fail(kError, "site " + site_ +
                                " is not ready, and nothing was changed: " + Joined(problems, "; ") +
                                ". Repair or remove these members, and run this command again");
      }
      needed_index = FindCommittedIndex();
      std::this_thread::sleep_for(kCatchUpRound);
      if (const int code = Inspect(); code != kOk) return code;
    }
  }

  void WarnOfWeakResult() const {
    const auto voters =
        std::ranges::count_if(cluster_.members(), [this](const auto& one) { return WillVote(one); });
    if (voters >= 3) return;
    const std::string text = "Warning: with " + std::to_string(voters) +
                             (voters == 1 ? " voter" : " voters") +
                             ", the cluster will tolerate no failure. --keep-voter keeps a tiebreaker.\n";
    std::fputs(EscapeControls(text).c_str(), stderr);
  }

  std::optional<std::set<uint64_t>> ReadVoters() {
    etcdserverpb::MemberListRequest request;
    request.set_linearizable(true);
    etcdserverpb::MemberListResponse list;
    if (client_.Call(kMemberList, request, &list) != kOk) return std::nullopt;
    std::set<uint64_t> voters;
    for (const etcdserverpb::Member& member : list.members()) {
      if (!member.islearner()) voters.insert(member.id());
    }
    return voters;
  }

  // Returns whether every member has the role in which this command has left it, or its final one. Otherwise the rest
  // of the plan could leave too few voters. Another run for the same site may be ahead.
  [[nodiscard]] bool IsOnPlan(const std::set<uint64_t>& voters) const {
    const auto is_expected = [this](uint64_t id) {
      return voters_.contains(id) || final_voters_.contains(id);
    };
    const auto is_lost = [&](uint64_t id) { return final_voters_.contains(id) && !voters.contains(id); };
    return std::ranges::all_of(voters, is_expected) && std::ranges::none_of(voters_, is_lost);
  }

  int SendStep(const Step& step, const std::function<bool()>& may_send) {
    if (step.promotes) {
      etcdserverpb::MemberPromoteRequest request;
      request.set_id(step.id);
      etcdserverpb::MemberPromoteResponse response;
      return CallGuarded(&client_, kMemberPromote, request, &response, context_.command_timeout, may_send);
    }
    keywaypb::DemoteMemberRequest request;
    request.set_id(step.id);
    keywaypb::DemoteMemberResponse response;
    return CallGuarded(&client_, kDemoteMember, request, &response, context_.command_timeout, may_send);
  }

  int ApplyStep(const Step& step) {
    if (const int code = RetryStep(step); code != kOk) return code;
    if (step.promotes) voters_.insert(step.id);
    if (!step.promotes) voters_.erase(step.id);
    return kOk;
  }

  // A leader refuses a change while it has not heard from enough members, as it may right after an election.
  int RetryStep(const Step& step) {
    const Deadline deadline = std::chrono::steady_clock::now() + flags_.timeout;
    for (;; std::this_thread::sleep_for(kSwitchoverRetryPause)) {
      std::string error;
      const int code = SendStep(step, [&] {
        const std::optional<std::set<uint64_t>> voters = ReadVoters();
        if (!voters) error = client_.error();
        return voters && IsOnPlan(*voters);
      });
      if (code == kOk) return kOk;
      if (error.empty()) error = client_.error();
      const bool gives_up = IsRefusedPermanently() || std::chrono::steady_clock::now() >= deadline;
      const std::optional<std::set<uint64_t>> voters = ReadVoters();
      if (voters && !IsOnPlan(*voters)) return ReportOtherChange();
      // A failed promotion may have been applied nevertheless.
      if (voters && step.promotes && voters->contains(step.id)) return kOk;
      if (!gives_up) continue;
      return Fail(
          code, std::string("cannot ") + (step.promotes ? "promote " : "demote ") + step.name + ": " + error +
                    ". No write was lost. Run `keywayctl doctor`. Then run this command again to finish, or "
                    "switch over to the previous site to go back");
    }
  }

  [[nodiscard]] int PrintResult(const std::vector<Step>& steps, const std::string& text) const {
    RecordChange(!steps.empty() && !flags_.is_dry_run);
    if (!context_.flags.is_json()) {
      PrintLine(text);
      return kOk;
    }
    Json result = {{"site", site_},
                   {"dry_run", flags_.is_dry_run},
                   {"promoted", Json::array()},
                   {"demoted", Json::array()}};
    for (const Step& step : steps) result[step.promotes ? "promoted" : "demoted"].push_back(step.name);
    PrintJson(result);
    return kOk;
  }

  const Context& context_;
  const SwitchoverFlags& flags_;
  const std::string& site_;
  Client client_;
  keywaypb::InspectClusterResponse cluster_;
  std::set<uint64_t> read_replicas_;
  std::set<uint64_t> voters_;  // As the steps so far have left them.
  std::set<uint64_t> final_voters_;
};

}  // namespace

void AddSiteSwitchoverCommand(Command* site, const Context* context) {
  const auto flags = std::make_shared<SwitchoverFlags>();
  site->Add("switchover <site>", "Make a standby site primary, without losing a write",
            [=](const Arguments& arguments) {
              if (arguments.size() != 1) {
                return Fail(kBadArguments,
                            "site switchover needs one argument: the site that becomes primary");
              }
              return Switchover(*context, *flags, arguments[0]).Run();
            })
      ->SetOutput(Command::Output::kResult)
      ->Add("dry-run", &flags->is_dry_run, "Check the preconditions and print the steps, but change nothing.")
      ->Add("keep-voter", &flags->kept_voters,
            "Name of a voter outside the site that keeps its vote, such as a tiebreaker. May be repeated.")
      ->Add("timeout", &flags->timeout, "How long to wait for the site to catch up, and to retry each step.")
      ->Explain(
          "The site's members become the voters, and all other members become standby replicas. Read "
          "replicas keep\n"
          "their role. Both sites must be running. If the command is interrupted, run it again. See "
          "/usr/share/doc/keyway/operate/standby-site.md.");
}

}  // namespace keyway::ctl
