// SPDX-License-Identifier: Apache-2.0
//
// ClusterUpgrade raises the replicated cluster version, which activates gated features (keyway/features.h).
//
// Each member reports in its hellos the newest cluster version that it supports. The upgrade to a version is due when
// every member, learners included, supports it, and one of these holds:
//   - all members have supported it for the longest [cluster] finalize_after among them, and none has set that to 0;
//   - a client has asked for it;
//   - every member bootstrapped the cluster with a release that supports it, so there is no release to go back to.
//
// A report may come from a process that has since been replaced by an older release. So the leader does not act on
// reports that it already has. It sends a random challenge, and proposes the new version only if every member has
// returned the challenge within one election timeout and is still connected. Appending that proposal is the point of no
// return. It is a configuration entry, so no member can be added between the confirmation and the entry.
//
// Data below the floor (kClusterVersionFloor) cannot be raised locally, because the members stop at different entries
// and the version decides how an entry is applied. Until the floor is reached, Availability holds the clients' requests:
//   - A leader proposes the floor at once. It waits for no absent member, because a quorum that supports the floor has
//     elected it: Peers hears no member that does not.
//   - A follower asks a leader of the previous release to finalize, which can reach no other version than the floor.
//   - A member that is in contact with a release below the floor does neither, and stops itself.
//
// The class belongs to the core thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/peers/peers.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/state/state.h"
#include "keyway/features.h"

namespace keyway::core {

class ClusterUpgrade {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    Peers* peers;
  };
  ClusterUpgrade(const Parts& parts, MetricsRegistry* metrics);

  // Answers KW_REQ_CLUSTER_VERSION.
  void AnswerVersions(Answer answer) const;
  // Answers KW_REQ_FINALIZE_UPGRADE once this member has applied the new version.
  void Finalize(Answer answer);

  // Returns whether a new cluster is being raised to its members' version. The leader may fail to do that, so this is
  // true for at most two election timeouts after a leader is known.
  [[nodiscard]] bool IsFinalizingNewCluster() const {
    return is_new_cluster_ && version() < common_version_ && parts_.self->now_ms() < finalizing_until_ms_;
  }
  // Keeps a request while IsFinalizingNewCluster(), so that it does not find the cluster's features inactive.
  void Hold(Answer answer) { held_.push_back(std::move(answer)); }
  // Returns whether the held requests may start again.
  [[nodiscard]] bool is_due() const { return !held_.empty() && !IsFinalizingNewCluster(); }
  std::vector<Answer> TakeHeld() { return std::exchange(held_, {}); }

  // Runs in every turn that may have changed the reports, the membership or the time.
  void Step();
  // `is_caught_up` says that this member has applied everything that was committed before its start.
  void Tick(bool is_caught_up);
  // This process is stopping, perhaps for a rollback. It confirms and proposes nothing from now on.
  void Close();

 private:
  // What the reports of all members, this one included, allow.
  struct Survey {
    uint32_t common = 0;  // The newest version that all support. It is 0 if a member has not reported.
    uint32_t newest = 0;  // The newest version that any member supports.
    const Member* absent = nullptr;  // A member without a current report.
    const Member* oldest = nullptr;  // A member that supports nothing above `common`.
    bool is_new_cluster = false;
    bool is_manual = false;
    uint64_t delay_ms = 0;
  };
  struct Waiter {
    Answer answer;
    uint32_t version = 0;
  };

  uint32_t version() const { return parts_.state->members.version(); }
  uint32_t floor_version() const { return parts_.self->config.policy.release.floor_version; }
  uint64_t election_ms() const;
  Peers::Versions VersionsOf(uint64_t member) const;
  [[nodiscard]] bool IsLeftOut(const Member& member) const;
  Survey SurveyMembers() const;
  uint32_t StateOf(const Survey& survey) const;  // Returns a KW_UPGRADE_ constant.
  uint64_t MsUntilDue(const Survey& survey) const;
  std::string ExplainBlock(const Survey& survey) const;
  void NoteCommonVersion(const Survey& survey);
  void AnswerWaiters();
  void StepAsLeader(const Survey& survey, bool is_requested);
  bool HaveAllConfirmed() const;
  bool ProposeVersion(uint32_t version);
  void StopIfMemberIsBelowFloor(bool is_caught_up);
  void AskLeaderForFloor(bool is_caught_up);

  const Parts parts_;
  uint64_t* const version_gauge_;
  std::vector<Waiter> waiters_;
  uint32_t common_version_ = 0;
  uint64_t common_since_ms_ = 0;
  bool is_new_cluster_ = false;
  uint64_t finalizing_until_ms_ = UINT64_MAX;  // It is set once, when a new cluster has a leader.
  std::vector<Answer> held_;
  uint64_t challenge_ = 0;  // It is 0 while no confirmation round is under way.
  uint64_t challenge_term_ = 0;
  uint64_t next_round_ms_ = 0;     // The current round ends then, and the next one may begin.
  uint64_t old_member_ticks_ = 0;  // For how long a member below the floor has kept this one from serving.
  uint64_t floor_requests_ = 0;    // Sent to a leader of the previous release.
  bool is_closed_ = false;
};

}  // namespace keyway::core
