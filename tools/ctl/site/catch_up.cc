// SPDX-License-Identifier: Apache-2.0
//
// `site catch-up` lets a member discard its site's last copy, because its disk cannot hold a snapshot beside it.
#include <cstdio>
#include <memory>
#include <string>

#include "output/json.h"
#include "output/output.h"
#include "output/result.h"
#include "site/failover.h"
#include "site/member_survey.h"

namespace keyway::ctl {
namespace {

int RefuseCatchUp(const std::string& why) { return Fail(kError, why + ". Nothing was changed"); }

int ReportNoCatchUp(const std::string& why) {
  PrintLine(why + " Nothing was changed.");
  RecordChange(false);
  return kOk;
}

int RunSiteCatchUp(const Context& context, const std::string& site, bool is_confirmed) {
  MemberSurvey survey(context);
  int code = survey.Start();
  if (code == kOk) code = survey.CheckSite(site);
  if (code != kOk) return code;
  const auto select = [&](const auto& is_wanted) {
    return survey.Select([&](const SurveyedMember& one) { return one.site == site && is_wanted(one); });
  };
  const SurveyedMembers waiting = select([](const SurveyedMember& one) { return one.status.awaits_space(); });
  if (waiting.empty()) {
    std::string errors;
    for (const SurveyedMember& one : select([](const SurveyedMember& own) { return !own.error.empty(); })) {
      errors += "; " + one.name + " cannot be asked: " + one.error;
    }
    if (!errors.empty())
      return RefuseCatchUp("no member of site " + site + " is waiting for disk space" + errors);
    return ReportNoCatchUp("No member of site " + site + " is waiting for disk space.");
  }
  const SurveyedMembers partial = select([](const SurveyedMember& one) {
    return one.error.empty() && !one.status.has_data() && !one.status.is_fenced();
  });
  if (!partial.empty()) {
    return ReportNoCatchUp("Site " + site + " catches up one member at a time, and it is the turn of " +
                           JoinMemberNames(partial) + ". The others follow by themselves.");
  }
  const SurveyedMember& member = waiting.front();
  std::FILE* const out = context.flags.is_json() ? stderr : stdout;
  std::fprintf(
      out,
      "%s will discard its data, which is at revision %s, and receive a snapshot.\n"
      "If the primary site is lost before that is complete, site %s may have no data to fail over with.\n",
      member.name.c_str(), std::to_string(member.revision()).c_str(), site.c_str());
  if (!is_confirmed && !AskForYes("discard the data"))
    return RefuseCatchUp("to confirm, type yes or add --yes");
  keywaypb::FailoverResponse response;
  std::string error;
  code = survey.Ask(member.endpoint, keywaypb::FailoverRequest::DISCARD, 0, &response, &error);
  if (code != kOk) {
    return Fail(code, member.name + " did not confirm the request: " + error +
                          ". If no response arrived, the outcome is unknown. Check `keywayctl site status`");
  }
  RecordChange(true);
  std::fprintf(out, "%s may now catch up. `keywayctl site status` shows when it has finished.\n",
               member.name.c_str());
  if (context.flags.is_json()) PrintJson({{"site", site}, {"member", member.name}});
  return kOk;
}

}  // namespace

void AddSiteCatchUpCommand(Command* site, const Context* context) {
  auto is_confirmed = std::make_shared<bool>(false);
  site->Add("catch-up <site>", "Let a site discard its last copy, so that a snapshot fits on its disk",
            [=](const Arguments& arguments) {
              if (arguments.size() != 1)
                return Fail(kBadArguments, "site catch-up command needs one site name");
              return RunSiteCatchUp(*context, arguments[0], *is_confirmed);
            })
      ->SetOutput(Command::Output::kResult)
      ->Add("yes,y", is_confirmed.get(), "Do not ask for confirmation.")
      ->Explain(
          "Sites normally catch up by themselves. This command is needed only if `site status` shows that a "
          "member "
          "awaits disk space, and you cannot free any. The site has no usable data until the snapshot is "
          "complete. The "
          "command needs the role root.");
}

}  // namespace keyway::ctl
