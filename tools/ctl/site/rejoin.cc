// SPDX-License-Identifier: Apache-2.0
//
// `site rejoin` saves the writes that only fenced members have, and then lets those members discard their data.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "cli/password.h"
#include "layout/disk_files.h"
#include "output/json.h"
#include "output/output.h"
#include "output/result.h"
#include "site/failover.h"
#include "site/member_survey.h"
#include "snapshot/snapshot_encryption.h"

namespace keyway::ctl {
namespace {

struct RejoinFlags {
  std::string output = "unreplicated-writes.jsonl";
  std::string fenced_user, fenced_password;
  bool is_confirmed = false;
  bool allows_clear_text = false;
};

// Creates `*path`, or `*path` with a number if that exists, because an earlier run's file may be the only copy.
std::FILE* CreateUnusedFile(std::string* path) {
  const std::string wanted = *path;
  for (int number = 1;; ++number) {
    const int file = ::open(path->c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (file >= 0) return ::fdopen(file, "w");
    if (errno != EEXIST) return nullptr;
    *path = wanted + "." + std::to_string(number);
  }
}

bool SyncFileAndName(std::FILE* file, const std::string& path) {
  if (std::fflush(file) != 0 || std::ferror(file) != 0 || ::fsync(::fileno(file)) != 0) return false;
  return layout::SyncPath(std::filesystem::path(path).parent_path() / ".", O_DIRECTORY) == 0;
}

class SiteRejoin {
 public:
  // An empty `site` selects the members of all sites.
  SiteRejoin(const Context& context, RejoinFlags flags, std::string site)
      : context_(context), flags_(std::move(flags)), site_(std::move(site)), survey_(context) {}

  int Run() {
    survey_.IncludeRemoved();
    int code = ReadFencedUser();
    if (code == kOk) code = survey_.Start();
    if (code == kOk) code = CheckCluster();
    if (code != kOk) return code;
    // A member that has just returned is fenced within moments, and then applies the rest of its log.
    WaitFor([this](const SurveyedMember& one) {
      return !one.is_running || one.is_denied || IsFenced(one) || IsFollowing(one);
    });
    const SurveyedMembers fenced = SelectOwn(IsFenced);
    if (fenced.empty()) return Finish(fenced);
    if (code = SaveWrites(fenced); code != kOk) return code;
    Say("These members will discard their data and copy that of the primary site: " +
        JoinMemberNames(fenced) + ".");
    if (!flags_.is_confirmed && !AskForYes("rejoin")) return Refuse("to confirm, type yes or add --yes");
    if (code = CheckPlanStillHolds(fenced); code != kOk) return code;
    for (const SurveyedMember& member : fenced) {
      if (code = Rejoin(member); code != kOk) return code;
    }
    WaitFor([&](const SurveyedMember& one) {
      return IsFollowing(one) || (one.is_removed && !IsFenced(one)) ||
             std::ranges::count(fenced, one.id, &SurveyedMember::id) == 0;
    });
    for (const SurveyedMember& member : fenced) PromoteReturnedVoter(member);
    return Finish(fenced);
  }

 private:
  using Predicate = std::function<bool(const SurveyedMember&)>;

  static int Refuse(const std::string& why) { return Fail(kError, why + ". No member was changed"); }
  void Say(const std::string& line) const {
    std::fprintf(context_.flags.is_json() ? stderr : stdout, "%s\n", EscapeControls(line).c_str());
  }

  static bool IsFenced(const SurveyedMember& one) { return one.error.empty() && one.status.is_fenced(); }
  [[nodiscard]] bool IsFollowing(const SurveyedMember& one) const {
    return one.error.empty() && !one.is_removed && !one.status.is_fenced() && one.status.has_data() &&
           one.status.epoch() == survey_.epoch();
  }

  int ReadFencedUser() {
    if (flags_.fenced_user.empty() && flags_.fenced_password.empty()) return kOk;
    std::string user = flags_.fenced_user.empty() ? context_.flags.user : flags_.fenced_user;
    std::string password = flags_.fenced_password;
    if (const size_t colon = user.find(':'); colon != std::string::npos && password.empty()) {
      password = user.substr(colon + 1);
      user.resize(colon);
    }
    if (user.empty()) return Fail(kBadArguments, "--fenced-password needs --fenced-user or --user");
    const std::string error =
        password.empty() ? AskPassword("Password of " + user + " on the fenced site: ", &password) : "";
    if (!error.empty()) return Fail(kError, "cannot read the password for --fenced-user: " + error);
    survey_.SetFallbackUser(std::move(user), std::move(password));
    return kOk;
  }

  // Returns an empty text unless a member has refused the credentials.
  [[nodiscard]] std::string ExplainDenials() const {
    const std::vector<std::string> endpoints = survey_.ListDenyingEndpoints();
    if (endpoints.empty()) return "";
    return "the credentials were refused at " + Joined(endpoints, ", ") +
           ". Fenced members have the users from before the failover. Pass the promoted site's administrator "
           "with "
           "--user, and theirs with --fenced-user";
  }

  [[nodiscard]] SurveyedMembers SelectOwn(const Predicate& is_wanted) const {
    return survey_.Select(
        [&](const SurveyedMember& one) { return (site_.empty() || one.site == site_) && is_wanted(one); });
  }
  void WaitFor(const Predicate& is_settled) {
    const auto is_unsettled = [&](const SurveyedMember& one) { return !is_settled(one); };
    const auto is_asked = [&](const SurveyedMember& one) {
      return one.is_running && (site_.empty() || one.site == site_);
    };
    survey_.RepeatUntil(context_.command_timeout, is_asked, [&] { return SelectOwn(is_unsettled).empty(); });
  }

  // Data is discarded only while a quorum of the promoted site serves, which a leader proves.
  [[nodiscard]] int CheckCluster() const {
    const bool has_fenced = !SelectOwn(IsFenced).empty();
    if (const std::string denials = ExplainDenials();
        !denials.empty() && (!has_fenced || survey_.FindLeader() == nullptr)) {
      return Refuse(denials);
    }
    if (const int code = site_.empty() ? kOk : survey_.CheckSite(site_); code != kOk) return code;
    if (survey_.epoch() == 0 && !has_fenced) {
      return Refuse("no reachable member knows of a failover, so there is nothing to rejoin");
    }
    if (survey_.FindLeader() == nullptr) {
      return Refuse(
          "the promoted site has no reachable leader. Add its members to --endpoints, or start them");
    }
    if (!site_.empty() && survey_.HasQuorumAlone(site_) && !has_fenced) {
      return Refuse("site " + site_ + " is the primary site. Name the site that it has replaced");
    }
    return kOk;
  }

  // Saving the writes and waiting for the confirmation may have taken a long time.
  int CheckPlanStillHolds(const SurveyedMembers& fenced) {
    survey_.RepeatUntil({}, &SurveyedMember::is_running, [] { return true; });
    const SurveyedMembers running = SelectOwn(&SurveyedMember::is_running);
    for (const SurveyedMember& member : fenced) {
      if (std::ranges::count(running, member.id, &SurveyedMember::id) == 0)
        return Refuse(member.name + " no longer answers. Start it, and run the command again");
    }
    return CheckCluster();
  }

  // The member itself checks that it is fenced, and that it has only the saved writes. It cannot check the promoted site.
  [[nodiscard]] int Rejoin(const SurveyedMember& member) const {
    keywaypb::FailoverResponse response;
    std::string error;
    bool is_sent = false, has_leader = true;
    const int code =
        survey_.Ask(member.endpoint, keywaypb::FailoverRequest::REJOIN, member.revision(), &response, &error,
                    [&] { return is_sent = has_leader = IsPromotedSiteLed(); });
    // A member restarts at once, which may cut off its response.
    if (code == kOk || (code != kError && is_sent)) return kOk;
    if (!has_leader) error = "the promoted site has no reachable leader";
    std::string ignored;
    // Another run may have been faster.
    if (survey_.Ask(member.endpoint, keywaypb::FailoverRequest::STATUS, 0, &response, &ignored) == kOk &&
        !response.is_fenced()) {
      return kOk;
    }
    return Fail(code, member.name + " did not rejoin: " + error + ". Run the command again");
  }

  // After `cluster recover`, a voter of the primary site gets its vote back. The leader refuses until it has caught up.
  void PromoteReturnedVoter(const SurveyedMember& fenced) {
    const bool was_voter =
        std::ranges::any_of(fenced.status.members(), [&fenced](const keywaypb::FailoverMember& one) {
          return one.member().id() == fenced.id && !one.member().islearner();
        });
    if (!was_voter || fenced.is_removed || fenced.site != survey_.primary_site()) return;
    const auto is_fenced_one = [&fenced](const SurveyedMember& one) { return one.id == fenced.id; };
    etcdserverpb::MemberPromoteRequest request;
    request.set_id(fenced.id);
    const bool is_promoted = survey_.RepeatUntil(context_.command_timeout, &SurveyedMember::is_running, [&] {
      const SurveyedMembers own = survey_.Select(is_fenced_one);
      if (own.empty() || own.front().is_voter) return !own.empty();
      const SurveyedMember* const leader = survey_.FindLeader();
      etcdserverpb::MemberPromoteResponse ignored;
      if (leader != nullptr && IsFollowing(own.front()))
        Client(context_, {leader->endpoint}).Call(kMemberPromote, request, &ignored);
      return false;
    });
    Say(is_promoted ? fenced.name + " is a voter again."
                    : "When " + fenced.name + " has caught up, run `keywayctl member promote " +
                          HexId(fenced.id) + "`.");
  }

  [[nodiscard]] bool IsPromotedSiteLed() const {
    keywaypb::FailoverResponse now;
    std::string ignored;
    return survey_.Ask(survey_.FindLeader()->endpoint, keywaypb::FailoverRequest::STATUS, 0, &now,
                       &ignored) == kOk &&
           !now.is_fenced() && now.leader() != 0 && now.epoch() == survey_.epoch();
  }

  // By Raft's election restriction, the most advanced log of a cluster's epoch has the committed writes of all others.
  int SaveWrites(const SurveyedMembers& fenced) {
    std::map<std::pair<uint64_t, uint64_t>, const SurveyedMember*> sources;
    for (const SurveyedMember& member : fenced) {
      if (!member.status.has_data()) {
        Say("Warning: the data of " + member.name + " is damaged or incomplete, and is not saved.");
      } else if (const SurveyedMember*& best =
                     sources[{member.status.header().cluster_id(), member.status.epoch()}];
                 best == nullptr || best->IsBehind(member)) {
        best = &member;
      }
    }
    for (const auto& [history, source] : sources) {
      if (const absl::Status status = CheckMayCopyWrites(*source); !status.ok())
        return Refuse(MessageOf(status));
    }
    path_ = flags_.output;
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> file(CreateUnusedFile(&path_), std::fclose);
    if (file == nullptr) return Refuse("cannot create " + path_ + ": " + std::strerror(errno));
    std::string error;
    for (const auto& [history, source] : sources) {
      if (error.empty()) error = CopyWrites(*source, file.get());
    }
    if (error.empty() && !SyncFileAndName(file.get(), path_))
      error = "cannot write " + path_ + ": " + std::strerror(errno);
    if (!error.empty()) {
      ::unlink(path_.c_str());
      return Refuse(error);
    }
    Say("Saved " + std::to_string(saved_count_) + " unreplicated " +
        (saved_count_ == 1 ? "change" : "changes") + " to " + path_ + ".");
    return kOk;
  }

  [[nodiscard]] absl::Status CheckMayCopyWrites(const SurveyedMember& source) const {
    if (flags_.allows_clear_text || source.status.fork_revision() >= source.revision())
      return absl::OkStatus();
    absl::StatusOr<bool> encrypts = QueryEncryption(context_, source.endpoint);
    // A fenced member whose port serves only gRPC may not tell, so the promoted site answers for the cluster.
    if (!encrypts.ok()) encrypts = QueryEncryption(context_, survey_.FindLeader()->endpoint);
    return CheckSourceIsClear(encrypts, source.name, "its unreplicated writes in " + flags_.output);
  }

  // Returns an error text.
  std::string CopyWrites(const SurveyedMember& source, std::FILE* file) {
    const int64_t first = source.status.fork_revision() + 1;
    if (first > source.revision()) return "";
    Say(source.name + " has revisions " + std::to_string(first) + " to " + std::to_string(source.revision()) +
        ", which the primary site lacks.");
    if (source.status.compact_revision() > first) {
      Say("Warning: it has compacted its history at revision " +
          std::to_string(source.status.compact_revision()) +
          ". Earlier deletions and overwritten values cannot be saved.");
    }
    for (int64_t next = first; next <= source.revision();) {
      keywaypb::FailoverResponse page;
      std::string error;
      if (survey_.Ask(source.endpoint, keywaypb::FailoverRequest::READ, next, &page, &error) != kOk) {
        return "cannot read the writes of " + source.name + ": " + error;
      }
      if (page.events().empty()) break;
      for (const mvccpb::Event& event : page.events()) {
        const Json line = {{"type", mvccpb::Event::EventType_Name(event.type())}, {"kv", ToJson(event.kv())}};
        std::fprintf(file, "%s\n", line.dump().c_str());
        next = event.kv().mod_revision() + 1;
        ++saved_count_;
      }
    }
    return "";
  }

  // Succeeds if every running member has rejoined or is copying the data.
  [[nodiscard]] int Finish(const SurveyedMembers& rejoined) const {
    std::string failures;
    for (const SurveyedMember& one :
         SelectOwn([this](const SurveyedMember& own) { return !IsFollowing(own); })) {
      const bool has_restarted =
          !IsFenced(one) && std::ranges::count(rejoined, one.id, &SurveyedMember::id) != 0;
      // The old site may have replaced a member that the promoted site still lists under its earlier ID.
      const bool is_replaced =
          !IsFenced(one) && std::ranges::any_of(rejoined, [&](const SurveyedMember& other) {
            return other.is_removed && other.name == one.name;
          });
      if (is_replaced) continue;
      if (has_restarted || (one.error.empty() && !IsFenced(one) && !one.status.has_data())) {
        Say(one.name + " is still copying the data. `keywayctl site status` shows when it has caught up.");
      } else if (!one.is_running) {
        Say("Warning: " + one.name + " is unreachable. Run this command again when it returns.");
      } else {
        std::string why = IsFenced(one) ? "it is still fenced" : "it has no contact with the primary site";
        if (!IsFenced(one) && one.status.leader() != 0 && one.status.epoch() < survey_.epoch())
          why += ", and its site still accepts writes";
        failures += (failures.empty() ? "" : "; ") + one.name + ": " + (one.error.empty() ? why : one.error);
      }
    }
    for (const SurveyedMember& one : rejoined) {
      if (!one.is_removed) continue;
      Say(one.name +
          " has an ID that the promoted site does not list. With state = \"auto\", it now joins as a new "
          "member, which `keywayctl site status` shows. Otherwise remove any member of that name, add it "
          "with `keywayctl member add --learner`, and empty its data directory.");
    }
    if (const std::string denials = ExplainDenials(); !denials.empty())
      failures += (failures.empty() ? "" : "; ") + denials;
    const SurveyedMembers standby =
        SelectOwn([this](const SurveyedMember& one) { return IsFollowing(one) && !one.is_voter; });
    if (!failures.empty()) return Fail(kError, "some members have not rejoined: " + failures);
    const bool all_follow =
        SelectOwn([this](const SurveyedMember& one) { return !IsFollowing(one); }).empty();
    if (rejoined.empty() && standby.empty()) {
      if (!all_follow) return Refuse("no fenced member is reachable");
      Say("No member of the cluster is fenced. Name a removed member in --endpoints.");
    }
    RecordChange(!rejoined.empty());
    if (!standby.empty())
      Say("These members follow the primary site as standbys: " + JoinMemberNames(standby) + ".");
    if (!context_.flags.is_json()) return kOk;
    Json names = Json::array();
    for (const SurveyedMember& member : rejoined) names.push_back(member.name);
    PrintJson({{"rejoined", names}, {"file", path_}, {"saved_changes", saved_count_}});
    return kOk;
  }

  const Context& context_;
  const RejoinFlags flags_;
  const std::string site_;
  MemberSurvey survey_;
  std::string path_;
  uint64_t saved_count_ = 0;
};

}  // namespace

void AddSiteRejoinCommand(Command* site, const Context* context) {
  auto flags = std::make_shared<RejoinFlags>();
  Command* const rejoin =
      site->Add("rejoin [site]", "Save the unreplicated writes of fenced members, and bring them back",
                [=](const Arguments& arguments) {
                  if (arguments.size() > 1)
                    return Fail(kBadArguments, "site rejoin command accepts at most one site name");
                  return SiteRejoin(*context, *flags, arguments.empty() ? "" : arguments[0]).Run();
                })
          ->Add(
              "output,o", &flags->output,
              "File for the unreplicated writes, one JSON object a line. If it exists, a number is appended.")
          ->Add("fenced-user", &flags->fenced_user,
                "Administrator on the fenced members, as name or name:password, if the users have changed "
                "since "
                "the failover.")
          ->Add("fenced-password", &flags->fenced_password,
                "Password on the fenced members, for --fenced-user or else for --user.")
          ->Add("yes,y", &flags->is_confirmed, "Do not ask for confirmation.");
  AddClearTextFlag(rejoin, &flags->allows_clear_text);
  rejoin->SetOutput(Command::Output::kResult);
  rejoin->Explain(
      "Without a site name, all fenced members rejoin. Name a removed one in --endpoints. They must be "
      "running, "
      "and the promoted site must have a "
      "leader. The command needs the role root. It can be interrupted and run again.");
}

}  // namespace keyway::ctl
