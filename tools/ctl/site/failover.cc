// SPDX-License-Identifier: Apache-2.0
//
// `site failover` checks that the primary site is gone, and lets the standby site's most advanced member stand for election.
#include "site/failover.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "output/json.h"
#include "output/output.h"
#include "output/result.h"
#include "site/member_survey.h"
#include "site/sites.h"

namespace keyway::ctl {
namespace {

// After a longer question or stall, the command looks for the primary site again, which can take a timeout.
constexpr std::chrono::seconds kOutageEvidenceAgeMax{5};

struct FailoverFlags {
  bool is_confirmed = false, is_forced = false;
};

class SiteFailover {
 public:
  SiteFailover(const Context& context, const FailoverFlags& flags, std::string site)
      : context_(context), flags_(flags), site_(std::move(site)), survey_(context) {}

  int Run() {
    int code = survey_.Start();
    if (code == kOk) code = survey_.CheckSite(site_);
    if (code != kOk) return code;
    if (!SelectOwn([](const SurveyedMember& one) { return one.status.is_fenced(); }).empty() &&
        ListReady().empty()) {
      return Refuse("site " + site_ +
                    " is fenced, because the cluster has failed over to another site. Run "
                    "`keywayctl site rejoin " +
                    site_ + "`");
    }
    if (survey_.HasQuorumAlone(site_))
      return survey_.epoch() == 0 ? RefusePrimary() : Finish(/*is_new=*/false);
    if (code = CheckPrimaryIsGone(); code != kOk) return code;
    outage_seen_ = std::chrono::steady_clock::now();
    // A member that is installing a complete snapshot will have the most data.
    WaitUntil(context_.command_timeout, [this] { return SelectOwn(&IsBusy).empty(); });
    if (code = CheckMembers(); code != kOk) return code;
    PrintPlan();
    if (!flags_.is_confirmed && !AskForYes("fail over")) return Refuse("to confirm, type yes or add --yes");
    return Promote();
  }

 private:
  static int Refuse(const std::string& why) { return Fail(kError, why + ". Nothing was changed"); }
  [[nodiscard]] int RefusePrimary() const {
    return Refuse("site " + site_ + " is the primary site. Name the standby site that is to replace it");
  }
  void Say(const std::string& line) const {
    std::fprintf(context_.flags.is_json() ? stderr : stdout, "%s\n", EscapeControls(line).c_str());
  }

  template <typename Predicate>
  [[nodiscard]] SurveyedMembers SelectOwn(Predicate is_wanted) const {
    return survey_.Select([&](const SurveyedMember& one) { return one.site == site_ && is_wanted(one); });
  }
  static bool IsReady(const SurveyedMember& one) { return one.is_ready(); }
  static bool IsBusy(const SurveyedMember& one) { return one.is_busy; }
  [[nodiscard]] SurveyedMembers ListReady() const { return SelectOwn(IsReady); }
  bool WaitUntil(std::chrono::nanoseconds limit, const std::function<bool()>& is_done) {
    const auto is_own = [this](const SurveyedMember& one) { return one.site == site_ && one.is_running; };
    return survey_.RepeatUntil(limit, is_own, is_done);
  }

  // Returns the other site with the most voters. A small third site that only votes may well be reachable.
  [[nodiscard]] std::string FindOldSite() const {
    std::map<std::string, size_t> voters;
    for (const SurveyedMember& one : survey_.members())
      voters[one.site] += one.is_voter && one.site != site_ ? 1 : 0;
    return std::ranges::max_element(voters, {}, [](const auto& item) { return item.second; })->first;
  }

  [[nodiscard]] bool IsConnectedToSite(const SurveyedMember& member) const {
    return std::ranges::any_of(ListReady(),
                               [&](const SurveyedMember& own) { return own.Reaches(member.id); });
  }

  // A leader within the site belongs to an interrupted failover that is still under way.
  [[nodiscard]] SurveyedMembers ListReachablePrimaries() const {
    const std::string old_site = FindOldSite();
    return survey_.Select([&](const SurveyedMember& one) {
      const auto follows = [&](const SurveyedMember& own) { return own.status.leader() == one.id; };
      if (one.site != site_ && std::ranges::any_of(ListReady(), follows)) return true;
      return !flags_.is_forced && one.is_voter && one.site == old_site && !one.status.is_fenced() &&
             (one.is_running || IsConnectedToSite(one));
    });
  }

  int CheckPrimaryIsGone() {
    if (flags_.is_forced || std::ranges::none_of(ListReachablePrimaries(), &SurveyedMember::is_running)) {
      WaitUntil(kOutageNoticeLimit,
                [this] { return ListReachablePrimaries().empty() && !FindCandidate().ReachesQuorum(); });
    }
    const SurveyedMembers reachable = ListReachablePrimaries();
    if (reachable.empty()) return kOk;
    const std::string names = JoinMemberNames(reachable);
    const std::string other = survey_.primary_site() == site_ ? "site " + FindOldSite() : "the primary site";
    const auto has_leader = [](const SurveyedMember& one) { return one.status.leader() != 0; };
    if (std::ranges::none_of(survey_.members(), has_leader)) {
      return Refuse(other + " is reachable (" + names +
                    "), but no member reports a leader. Start a majority of the voters with their data. If "
                    "that data is "
                    "lost, stop " +
                    names + ", and run this command again");
    }
    return Refuse(other + " is reachable (" + names + "). Use `keywayctl site switchover " + site_ +
                  "`, which loses no writes. If that site cannot be repaired, stop its members first");
  }

  [[nodiscard]] int CheckMembers() const {
    size_t present = ListReady().size();
    std::string errors;
    for (const SurveyedMember& absent :
         SelectOwn([](const SurveyedMember& one) { return !one.error.empty(); })) {
      errors += "; " + absent.name + ": " + absent.error;
      if (!IsConnectedToSite(absent)) continue;
      ++present;
      if (flags_.is_forced) continue;
      return Refuse("member " + absent.name +
                    " is running and may have the most data, but cannot be asked: " + absent.error +
                    (absent.is_busy ? ". Try again later" : ". Add its address to --endpoints") +
                    ", or add --force");
    }
    const size_t count = SelectOwn([](const SurveyedMember&) { return true; }).size();
    if (2 * present <= count) {
      return Refuse("a failover needs a majority of the " + std::to_string(count) + " members of site " +
                    site_ + ", and only " + std::to_string(present) + " can take part" + errors +
                    ". Start the others. If they are lost, use `keywayctl cluster recover`");
    }
    return FindCandidate().id != 0 ? kOk : Refuse("no member of site " + site_ + " has intact data");
  }

  [[nodiscard]] SurveyedMember FindCandidate() const { return FindMostAdvanced(ListReady()); }

  void PrintPlan() const {
    const SurveyedMember candidate = FindCandidate();
    const std::string outage =
        survey_.primary_site() == site_
            ? "Site " + site_ + " is primary, but has no quorum without site " + FindOldSite()
            : "The primary site is unreachable";
    Say(outage + ". The most advanced member of site " + site_ + " is " + candidate.name + ".");
    Say("Last replicated revision: " + std::to_string(candidate.revision()));
    Say("Last replicated time:     " + candidate.DescribeCompleteTime());
    Say("Later writes of the primary site will be missing, and all clients must list their keys again.");
    Say("If the primary site is only cut off, it keeps serving until it reaches this site. Stop it if you "
        "can.");
    for (const SurveyedMember& one :
         SelectOwn([](const SurveyedMember& own) { return !own.error.empty(); })) {
      Say("Warning: " + one.name +
          " does not answer. If it has more data, it will be fenced when it returns.");
    }
  }

  int Promote() {
    const SurveyedMember planned = FindCandidate();
    const uint64_t planned_epoch = survey_.epoch();
    WaitUntil({}, [] { return true; });  // The question may have been open for a long time.
    if (survey_.HasQuorumAlone(site_)) return Finish(/*is_new=*/false);
    if (survey_.epoch() != planned_epoch)
      return Refuse("another failover has happened meanwhile. Check `keywayctl site status`");
    if (std::chrono::steady_clock::now() >= outage_seen_ + kOutageEvidenceAgeMax) {
      survey_.RepeatUntil({}, [](const SurveyedMember&) { return true; }, [] { return true; });
      if (const int code = CheckPrimaryIsGone(); code != kOk) return code;
    }
    if (const int code = CheckMembers(); code != kOk) return code;
    const SurveyedMember candidate = FindCandidate();
    if (candidate.IsBehind(planned)) {
      return Refuse(planned.name +
                    " is no longer available with the data shown above, so more writes would be lost. " +
                    "Start it, or run the command again to see the new revision and time");
    }
    std::string error;
    bool is_sent = false;
    const int code = survey_.Promote(candidate, planned.revision(), {}, &error, &is_sent);
    if (code == kOk) return Finish(/*is_new=*/true);
    WaitUntil({}, [] { return true; });
    // Another run may have finished first, or only the response was lost.
    if (survey_.HasQuorumAlone(site_)) return Finish(/*is_new=*/is_sent);
    return Fail(code, "the failover did not complete on " + candidate.name + ": " + error +
                          (is_sent ? ". Its outcome is unknown" : "") +
                          ". It is safe to run the command again");
  }

  int Finish(bool is_new) {
    WaitUntil(context_.command_timeout, [this] {
      return survey_.FindLeader() != nullptr &&
             std::ranges::all_of(ListReady(), [this](const SurveyedMember& one) {
               return one.status.epoch() == survey_.epoch() && one.status.leader() != 0;
             });
    });
    const SurveyedMember* const leader = survey_.FindLeader();
    if (leader == nullptr) {
      return Fail(kError,
                  "site " + site_ + " is primary, but has no leader. Start a majority of its members");
    }
    const std::string voters = JoinMemberNames(survey_.Select(&SurveyedMember::is_voter));
    RecordChange(is_new);
    if (context_.flags.is_json()) {
      PrintJson({{"site", site_},
                 {"leader", leader->name},
                 {"fork_revision", leader->status.fork_revision()},
                 {"revision", leader->revision()}});
    } else if (is_new) {
      Say("Site " + site_ + " is primary. Its voters are " + voters + ".");
      Say("The revision jumped from " + std::to_string(leader->status.fork_revision()) + " to " +
          std::to_string(leader->status.compact_revision()) + ".");
      Say("Point the clients at this site. When the old site returns, run `keywayctl site rejoin`.");
      Say(kReinstallAdvice);
    } else {
      Say("Site " + site_ + " is already primary. Its voters are " + voters + ". Nothing was changed.");
    }
    return kOk;
  }

  const Context& context_;
  const FailoverFlags flags_;
  const std::string site_;
  MemberSurvey survey_;
  Deadline outage_seen_;
};

}  // namespace

void AddSiteFailoverCommand(Command* site, const Context* context) {
  auto flags = std::make_shared<FailoverFlags>();
  site->Add("failover <site>", "Make a standby site primary after the loss of the primary site",
            [=](const Arguments& arguments) {
              if (arguments.size() != 1)
                return Fail(kBadArguments, "site failover command needs one site name");
              return SiteFailover(*context, *flags, arguments[0]).Run();
            })
      ->SetOutput(Command::Output::kResult)
      ->Add("yes,y", &flags->is_confirmed, "Do not ask for confirmation.")
      ->Add("force", &flags->is_forced,
            "Fail over although a voter of the primary site answers, or a running standby member cannot be "
            "asked. The "
            "standby members still refuse while they reach a leader or a quorum.")
      ->Explain(
          "Writes that the standby site has not received are lost. The command needs a majority of that "
          "site's members, "
          "and the role root. It can be interrupted and run again.");
}

}  // namespace keyway::ctl
