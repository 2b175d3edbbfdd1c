// SPDX-License-Identifier: Apache-2.0
//
// MemberSurvey asks each member directly for its part in a failover. It needs no quorum, not even for a login.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "client/client.h"
#include "etcd/failover.pb.h"

namespace keyway::ctl {

struct SurveyedMember {
  [[nodiscard]] int64_t revision() const { return status.header().revision(); }
  // Returns whether this member's log is older than the other's, by Raft's election restriction.
  [[nodiscard]] bool IsBehind(const SurveyedMember& other) const;
  [[nodiscard]] bool is_ready() const { return error.empty() && !status.is_fenced(); }
  // Returns whether it is connected to a majority of the voters. It refuses a failover while that holds, and may notice the loss
  // of the other voters after that of the leader.
  [[nodiscard]] bool ReachesQuorum() const;
  [[nodiscard]] bool Reaches(uint64_t member) const;
  // Returns the time up to which it has all writes, and how long ago that was, or "unknown".
  [[nodiscard]] std::string DescribeCompleteTime() const;

  uint64_t id = 0;
  std::string name, site, endpoint;
  bool is_voter = false;
  bool is_removed = false;  // Only fenced members list it. See MemberSurvey::IncludeRemoved().
  bool is_busy = false;     // It has asked for a later attempt.
  bool is_denied = false;   // It has refused the credentials.
  bool is_running = false;  // It has responded, perhaps with an error.
  bool is_slow = false;     // It has accepted the connection, but not responded in time.
  std::string error;        // If it is empty, `status` is valid.
  keywaypb::FailoverResponse status;
};
using SurveyedMembers = std::vector<SurveyedMember>;

class MemberSurvey {
 public:
  explicit MemberSurvey(const Context& context) : context_(context) {}

  // These two precede Start(). The first adds the fenced members that the cluster has removed to members().
  void IncludeRemoved() { includes_removed_ = true; }
  // A fenced member has the users from before the failover. These credentials are for members that refuse the others.
  void SetFallbackUser(std::string user, std::string password) {
    fallback_ = {std::move(user), std::move(password)};
  }

  // Asks the endpoints, and then all other members. Returns an exit code, and prints an error if no endpoint answers.
  int Start();
  // Asks again those members for which `is_wanted` holds, until `is_done` holds or `limit` has passed.
  bool RepeatUntil(std::chrono::nanoseconds limit,
                   const std::function<bool(const SurveyedMember&)>& is_wanted,
                   const std::function<bool()>& is_done);
  // Returns an exit code, and sets `error` unless that is kOk. With `may_send`, the request is a guarded call.
  int Ask(const std::string& endpoint, keywaypb::FailoverRequest::Action action, int64_t revision,
          keywaypb::FailoverResponse* response, std::string* error,
          const std::function<bool()>& may_send = {}) const;
  // Lets `candidate` stand for election, unless its epoch has changed or it lacks `revision`. With `voters`, this is a
  // recovery, and otherwise the failover of its site. `*is_sent` tells whether the request may have had an effect.
  int Promote(const SurveyedMember& candidate, int64_t revision, const std::vector<uint64_t>& voters,
              std::string* error, bool* is_sent) const;

  // Returns the members that have started, according to the most advanced member that has answered.
  [[nodiscard]] const SurveyedMembers& members() const { return members_; }
  [[nodiscard]] SurveyedMembers Select(const std::function<bool(const SurveyedMember&)>& is_wanted) const;
  [[nodiscard]] uint64_t epoch() const { return view_.epoch(); }
  // Returns the voter that leads the newest epoch by its own account, or null.
  [[nodiscard]] const SurveyedMember* FindLeader() const;
  // Returns the site with the most voters. It is empty if the members run a release that does not report it.
  [[nodiscard]] const std::string& primary_site() const { return view_.primary_site(); }
  // Returns whether the site's members are a majority of the voters. Such a site is also the primary one.
  [[nodiscard]] bool HasQuorumAlone(const std::string& site) const;
  // Returns the endpoints that have refused the credentials.
  [[nodiscard]] std::vector<std::string> ListDenyingEndpoints() const;
  // Returns an exit code, and prints an error unless the site has members.
  [[nodiscard]] int CheckSite(const std::string& site) const;

 private:
  struct Credentials {
    std::string user, password;
  };
  struct Reply {
    int code = kOk;
    bool is_running = false, is_slow = false, is_denied = false, uses_fallback = false;
    std::string error;
    keywaypb::FailoverResponse status;
  };

  [[nodiscard]] Reply Call(const std::string& endpoint, keywaypb::FailoverRequest request, bool uses_fallback,
                           const std::function<bool()>& may_send) const;
  [[nodiscard]] Reply CallWithAnyUser(const std::string& endpoint, const keywaypb::FailoverRequest& request,
                                      const std::function<bool()>& may_send = {}) const;
  void AddMember(const keywaypb::FailoverMember& listed, bool is_removed);
  [[nodiscard]] std::vector<std::string> ListUnaskedUrls() const;
  void AskEndpoints(const std::vector<std::string>& endpoints);
  void ListMembers();

  Context context_;  // It has no user, so that Client does not log in.
  Credentials credentials_, fallback_;
  bool includes_removed_ = false;
  std::map<uint64_t, keywaypb::FailoverMember>
      fenced_lists_;                      // All members that a fenced member has listed, by ID.
  std::map<std::string, Reply> replies_;  // By endpoint.
  keywaypb::FailoverResponse view_;
  SurveyedMembers members_;
};

// Members need a few election timeouts to notice that silent peers are gone.
inline constexpr std::chrono::seconds kOutageNoticeLimit{4};

// Returns the most advanced member with intact data. Its ID is 0 if there is none.
SurveyedMember FindMostAdvanced(const SurveyedMembers& members);
std::string JoinMemberNames(const SurveyedMembers& members);
// Asks on the terminal, and returns whether the answer is "yes".
bool AskForYes(const std::string& question);

}  // namespace keyway::ctl
