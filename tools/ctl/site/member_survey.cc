// SPDX-License-Identifier: Apache-2.0
#include "site/member_survey.h"

#include <algorithm>
#include <cstdio>
#include <future>
#include <iterator>
#include <set>
#include <thread>
#include <tuple>
#include <utility>

#include "backup/read/point_in_time.h"
#include "cli/password.h"
#include "client/guarded_call.h"
#include "keyway/text_file.hpp"
#include "output/output.h"

namespace keyway::ctl {
namespace {

constexpr Method<keywaypb::FailoverRequest, keywaypb::FailoverResponse> kFailoverCall{
    "/keywaypb.Failover/Failover"};
constexpr std::chrono::milliseconds kSurveyPause{100};

}  // namespace

bool SurveyedMember::IsBehind(const SurveyedMember& other) const {
  return std::tuple(status.last_term(), status.last_index(), revision()) <
         std::tuple(other.status.last_term(), other.status.last_index(), other.revision());
}

bool SurveyedMember::ReachesQuorum() const {
  size_t voters = 0;
  size_t reached = 0;
  for (const keywaypb::FailoverMember& peer : status.members()) {
    if (peer.member().islearner()) continue;
    ++voters;
    if (peer.is_reachable() || peer.member().id() == id) ++reached;
  }
  return 2 * reached > voters;
}

bool SurveyedMember::Reaches(uint64_t member) const {
  return std::ranges::any_of(status.members(), [member](const keywaypb::FailoverMember& peer) {
    return peer.is_reachable() && peer.member().id() == member;
  });
}

std::string SurveyedMember::DescribeCompleteTime() const {
  const auto time_ms = static_cast<int64_t>(status.complete_until_us() / 1000);
  const std::chrono::seconds age((std::max<int64_t>(ReadWallClockMs() - time_ms, 0) / 1000) + 1);
  return time_ms == 0 ? "unknown" : FormatPointInTime(time_ms) + " (" + Duration(age) + " ago)";
}

SurveyedMember FindMostAdvanced(const SurveyedMembers& members) {
  SurveyedMember best;
  for (const SurveyedMember& one : members) {
    if (one.status.has_data() && (best.id == 0 || best.IsBehind(one))) best = one;
  }
  return best;
}

MemberSurvey::Reply MemberSurvey::Call(const std::string& endpoint, keywaypb::FailoverRequest request,
                                       bool uses_fallback, const std::function<bool()>& may_send) const {
  const Credentials& credentials = uses_fallback ? fallback_ : credentials_;
  request.set_name(credentials.user);
  request.set_password(credentials.password);
  Context context = context_;
  if (uses_fallback) context.flags.token.clear();
  Client client(context, {endpoint});
  Reply reply;
  reply.uses_fallback = uses_fallback;
  const auto send = [&] {
    return may_send ? CallGuarded(&client, kFailoverCall, request, &reply.status, context.command_timeout,
                                  may_send)
                    : client.Call(kFailoverCall, request, &reply.status);
  };
  reply.code = send();
  // A password from a file may have a byte order mark, as in Client::LogIn().
  if (client.status().detail() == KW_DETAIL_AUTH_FAILED &&
      NormalizeText(request.mutable_password()).empty() && request.password() != credentials.password) {
    reply.code = send();
  }
  const RpcStatus& status = client.status();
  reply.is_running =
      status.origin != RpcStatus::Origin::kNoEndpoint && status.code != RpcStatus::kDeadlineExceeded;
  reply.is_slow = status.origin != RpcStatus::Origin::kNoEndpoint && !reply.is_running;
  if (reply.code == kOk) return reply;
  reply.is_denied = status.code == RpcStatus::kUnauthenticated ||
                    status.code == RpcStatus::kPermissionDenied || status.detail() == KW_DETAIL_AUTH_FAILED ||
                    status.detail() == KW_DETAIL_USER_EMPTY;
  reply.error = status.code == RpcStatus::kFailedPrecondition ? status.text : client.error();
  return reply;
}

// The credentials that worked last time come first, because members throttle failed logins.
MemberSurvey::Reply MemberSurvey::CallWithAnyUser(const std::string& endpoint,
                                                  const keywaypb::FailoverRequest& request,
                                                  const std::function<bool()>& may_send) const {
  const auto last = replies_.find(endpoint);
  const bool uses_fallback = last != replies_.end() && last->second.uses_fallback;
  const Reply reply = Call(endpoint, request, uses_fallback, may_send);
  return reply.is_denied && !fallback_.user.empty() ? Call(endpoint, request, !uses_fallback, may_send)
                                                    : reply;
}

int MemberSurvey::Ask(const std::string& endpoint, keywaypb::FailoverRequest::Action action, int64_t revision,
                      keywaypb::FailoverResponse* response, std::string* error,
                      const std::function<bool()>& may_send) const {
  keywaypb::FailoverRequest request;
  request.set_action(action);
  request.set_revision(revision);
  Reply reply = CallWithAnyUser(endpoint, request, may_send);
  *response = std::move(reply.status);
  *error = std::move(reply.error);
  return reply.code;
}

// The member itself refuses while it reaches a quorum. It cannot tell a later outage from the confirmed one.
int MemberSurvey::Promote(const SurveyedMember& candidate, int64_t revision,
                          const std::vector<uint64_t>& voters, std::string* error, bool* is_sent) const {
  keywaypb::FailoverRequest request;
  request.set_action(voters.empty() ? keywaypb::FailoverRequest::PROMOTE
                                    : keywaypb::FailoverRequest::RECOVER);
  request.mutable_voters()->Add(voters.begin(), voters.end());
  Reply reply = CallWithAnyUser(candidate.endpoint, request, [&] {
    const Reply now = CallWithAnyUser(candidate.endpoint, {});
    return *is_sent = now.code == kOk && now.status.epoch() == candidate.status.epoch() &&
                      now.status.header().revision() >= revision;
  });
  *error = std::move(reply.error);
  return reply.code;
}

void MemberSurvey::AskEndpoints(const std::vector<std::string>& endpoints) {
  std::vector<std::future<Reply>> asked;
  asked.reserve(endpoints.size());
  for (const std::string& endpoint : endpoints) {
    asked.push_back(
        std::async(std::launch::async, [this, endpoint] { return CallWithAnyUser(endpoint, {}); }));
  }
  for (const std::future<Reply>& one : asked) one.wait();  // They read `replies_`.
  for (size_t i = 0; i < endpoints.size(); ++i) replies_[endpoints[i]] = asked[i].get();
  const auto rank = [](const keywaypb::FailoverResponse& one) {
    return std::tuple(!one.members().empty(), !one.is_fenced(), one.epoch(), one.last_term(),
                      one.last_index());
  };
  for (const std::string& endpoint : endpoints) {
    Reply& reply = replies_[endpoint];
    if (reply.code != kOk) continue;
    const keywaypb::FailoverResponse& status = reply.status;
    if (includes_removed_ && status.is_fenced()) {
      for (const keywaypb::FailoverMember& listed : status.members())
        fenced_lists_[listed.member().id()] = listed;
    }
    // A recovery of the promoted site gives it another cluster ID than the fenced members have.
    const bool may_differ =
        !view_.has_header() || (includes_removed_ && (status.is_fenced() || view_.is_fenced()));
    if (!may_differ && status.header().cluster_id() != view_.header().cluster_id()) {
      reply = {};
      reply.code = kError;
      reply.error = endpoint + " belongs to another cluster";
    } else if (!view_.has_header() || rank(status) >= rank(view_)) {
      view_ = status;
    }
  }
  ListMembers();
}

void MemberSurvey::AddMember(const keywaypb::FailoverMember& listed, bool is_removed) {
  const etcdserverpb::Member& from = listed.member();
  if (from.name().empty()) return;
  SurveyedMember member;
  member.id = from.id();
  member.name = from.name();
  member.site = listed.site();
  member.is_voter = !from.islearner() && !is_removed;
  member.is_removed = is_removed;
  member.error = "it answers at none of its client URLs";
  for (const auto& [endpoint, reply] : replies_) {
    const bool is_own = reply.code == kOk ? reply.status.header().member_id() == from.id()
                                          : std::ranges::count(from.clienturls(), endpoint) != 0;
    if (!is_own || member.error.empty() || (member.is_running && !reply.is_running)) continue;
    member.endpoint = endpoint;
    member.is_running = reply.is_running;
    member.is_busy = reply.is_running && reply.code == kBadConnection;
    member.is_slow = reply.is_slow;
    member.is_denied = reply.is_denied;
    member.error = reply.error;
    member.status = reply.status;
  }
  // A removed member that is gone, or that has joined again under a new ID, is of no concern.
  const bool has_successor = std::ranges::count(members_, member.name, &SurveyedMember::name) != 0;
  if (is_removed && (!member.is_running || (has_successor && !member.error.empty()))) return;
  members_.push_back(std::move(member));
}

void MemberSurvey::ListMembers() {
  members_.clear();
  for (const keywaypb::FailoverMember& listed : view_.members()) AddMember(listed, /*is_removed=*/false);
  for (const auto& [id, listed] : fenced_lists_) {
    if (std::ranges::count(members_, id, &SurveyedMember::id) == 0) AddMember(listed, /*is_removed=*/true);
  }
  std::ranges::sort(members_, {}, &SurveyedMember::name);
}

std::vector<std::string> MemberSurvey::ListUnaskedUrls() const {
  std::set<std::string> urls;
  const auto add = [&](const keywaypb::FailoverMember& listed) {
    const auto known = std::ranges::find(members_, listed.member().id(), &SurveyedMember::id);
    if (known != members_.end() && known->error.empty()) return;
    std::ranges::copy_if(listed.member().clienturls(), std::inserter(urls, urls.end()),
                         [this](const std::string& url) { return !replies_.contains(url); });
  };
  for (const keywaypb::FailoverMember& listed : view_.members()) add(listed);
  for (const auto& [id, listed] : fenced_lists_) add(listed);
  return {urls.begin(), urls.end()};
}

std::vector<std::string> MemberSurvey::ListDenyingEndpoints() const {
  std::vector<std::string> endpoints;
  for (const auto& [endpoint, reply] : replies_) {
    if (reply.is_denied) endpoints.push_back(endpoint);
  }
  return endpoints;
}

int MemberSurvey::Start() {
  Flags& flags = context_.flags;
  if (flags.token.empty() && !flags.user.empty()) {
    const std::string error = PasswordOf(flags, &credentials_.password);
    if (!error.empty()) return Fail(kError, error);
    credentials_.user = std::exchange(flags.user, {});
  }
  // A member answers only after it has applied its log when it is fenced, or has installed a snapshot that it has.
  const auto is_busy = [](const auto& item) {
    return item.second.is_running && item.second.code == kBadConnection;
  };
  const auto deadline = std::chrono::steady_clock::now() + context_.command_timeout;
  AskEndpoints(flags.endpoints);
  while ((!view_.has_header() || includes_removed_) && std::ranges::any_of(replies_, is_busy) &&
         std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(kSurveyPause);
    AskEndpoints(flags.endpoints);
  }
  if (!view_.has_header()) {
    if (replies_.empty()) return Fail(kBadArguments, "no endpoints were given: set --endpoints");
    const Reply& reply = std::ranges::max_element(replies_, {}, [](const auto& item) {
                           return item.second.is_running;
                         })->second;
    return Fail(reply.code, reply.error);
  }
  // A more advanced member may know further members.
  for (auto urls = ListUnaskedUrls(); !urls.empty(); urls = ListUnaskedUrls()) AskEndpoints(urls);
  return kOk;
}

bool MemberSurvey::RepeatUntil(std::chrono::nanoseconds limit,
                               const std::function<bool(const SurveyedMember&)>& is_wanted,
                               const std::function<bool()>& is_done) {
  std::set<uint64_t> wanted;
  for (const SurveyedMember& member : Select(is_wanted)) wanted.insert(member.id);
  std::vector<std::string> endpoints;
  for (const auto& [endpoint, reply] : replies_) {
    const auto is_at = [&, &url = endpoint](const SurveyedMember& one) {
      return wanted.contains(one.id) && one.endpoint == url;
    };
    const bool is_alias = reply.code == kOk && wanted.contains(reply.status.header().member_id());
    if (is_alias || std::ranges::any_of(members_, is_at)) endpoints.push_back(endpoint);
  }
  const auto deadline = std::chrono::steady_clock::now() + limit;
  while (true) {
    AskEndpoints(endpoints);
    // A member that has been fenced since Start() may list members that the promoted site has never known.
    const std::vector<std::string> added = includes_removed_ ? ListUnaskedUrls() : std::vector<std::string>();
    endpoints.insert(endpoints.end(), added.begin(), added.end());
    if (!added.empty()) continue;
    if (is_done()) return true;
    if (std::chrono::steady_clock::now() >= deadline) return false;
    std::this_thread::sleep_for(kSurveyPause);
  }
}

SurveyedMembers MemberSurvey::Select(const std::function<bool(const SurveyedMember&)>& is_wanted) const {
  SurveyedMembers selected;
  std::ranges::copy_if(members_, std::back_inserter(selected), is_wanted);
  return selected;
}

const SurveyedMember* MemberSurvey::FindLeader() const {
  const auto found = std::ranges::find_if(members_, [this](const SurveyedMember& member) {
    return member.error.empty() && member.status.leader() == member.id && member.status.epoch() == epoch();
  });
  return found == members_.end() ? nullptr : &*found;
}

bool MemberSurvey::HasQuorumAlone(const std::string& site) const {
  const SurveyedMembers voters = Select(&SurveyedMember::is_voter);
  return 2 * static_cast<size_t>(std::ranges::count(voters, site, &SurveyedMember::site)) > voters.size();
}

int MemberSurvey::CheckSite(const std::string& site) const {
  std::set<std::string> sites;
  for (const SurveyedMember& member : members_) sites.insert(member.site);
  sites.erase("");
  if (sites.contains(site)) return kOk;
  if (sites.empty())
    return Fail(kError, "the cluster has no sites. To recover it, use `keywayctl cluster recover`");
  const std::string names = Joined(sites, ", ");
  return Fail(kError, "the cluster has no site " + Quoted(site) + ". Its sites are: " + names);
}

std::string JoinMemberNames(const SurveyedMembers& members) {
  std::string names;
  for (const SurveyedMember& member : members) names += (names.empty() ? "" : ", ") + member.name;
  return names;
}

bool AskForYes(const std::string& question) {
  std::fflush(stdout);
  std::fprintf(stderr, "Type yes to %s: ", question.c_str());
  std::string answer;
  return ReadInputLine(&answer) && answer == "yes";
}

}  // namespace keyway::ctl
