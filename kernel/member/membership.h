// SPDX-License-Identifier: Apache-2.0
//
// The members of the cluster, replicated: changed only by applied entries, the same on every member.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/outcome.h"
#include "kernel/base/reply.h"
#include "kernel/raft/types.h"
#include "keyway/features.h"
#include "keyway/replay_gates.h"

namespace keyway {

inline constexpr size_t kLearnersMax = 64;          // The upper bound of [cluster] learners_max.
inline constexpr size_t kMemberUrlsMax = 32;        // Of one list of one member.
inline constexpr size_t kMemberUrlBytesMax = 2048;  // Of one URL, or the name.

struct Member {
  uint64_t id = 0;
  std::string name;  // Empty until it has started, if it was added at run time.
  std::vector<std::string> peer_urls, client_urls;  // Sorted.
  bool is_learner = false;
  uint64_t incarnation = 0;  // Random number of its data directory; 0: never started.
  bool is_read_replica = false;  // A permanent learner that serves clients. The member publishes this itself.
  // The member publishes its site and its priority itself.
  std::string site;
  int32_t leader_priority = 0;
  // A learner that was demoted, or that joined outside the primary site. It is a read replica whatever it publishes.
  bool is_standby = false;
  // A learner that has not published itself yet may turn out to be a read replica.
  bool MayBePromotedAutomatically() const {
    return is_learner && incarnation != 0 && !is_read_replica && !is_standby;
  }
  friend bool operator==(const Member&, const Member&) = default;
};

enum class ChangeKind : uint8_t {
  kAdd = 1,         // id, peer_urls
  kAddLearner = 2,  // id, peer_urls
  kRemove = 3,      // id
  kPromote = 4,     // id
  kUpdateUrls = 5,  // id, peer_urls
  // id, name, client_urls, incarnation, is_read_replica, site, leader_priority: what a member says about itself.
  kPublish = 6,
  // id, name, peer_urls, incarnation, is_read_replica, site: a learner that only this data directory can be.
  kAdmit = 16,
  kDemote = 17,  // id: a voter or learner becomes a standby.
};

struct MemberChange {
  ChangeKind kind = ChangeKind::kAdd;
  Member member;  // The fields that the kind names; the others are ignored.
  // Whether Raft's configuration changes with it.
  bool Reconfigures() const { return kind != ChangeKind::kUpdateUrls && kind != ChangeKind::kPublish; }
  bool NamesPeerUrls() const { return Adds() || kind == ChangeKind::kUpdateUrls; }
  bool TakesVote() const { return kind == ChangeKind::kRemove || kind == ChangeKind::kDemote; }
  bool Adds() const {
    return kind == ChangeKind::kAdd || kind == ChangeKind::kAddLearner || kind == ChangeKind::kAdmit;
  }
};

std::string EncodeMemberChange(const MemberChange& change);
// False on malformed bytes.
[[nodiscard]] bool DecodeMemberChange(std::string_view bytes, MemberChange* change);
std::string EncodeMember(const Member& member);
[[nodiscard]] bool DecodeMember(std::string_view bytes, Member* member);

// Trims, checks and sorts peer or client URLs: at least one; http, https, unix or unixs; host:port
// without a path. Errors: MEMBER_BAD_URLS, and then `urls` is unchanged.
Outcome NormalizeUrls(std::vector<std::string>* urls);

// One member of the initial cluster, as configured.
struct InitialMember {
  std::string name;
  std::vector<std::string> peer_urls;
  uint64_t incarnation = 0;  // Known in advance only with state = "auto".
};

class Membership {
 public:
  // The first state of a new cluster: ids of members and cluster are hashes of URLs and token, the same
  // on every member that is configured the same. Errors: MEMBER_BAD_URLS, PEER_URL_EXISTS,
  // MEMBER_EXISTS (a name comes twice).
  Outcome Bootstrap(const std::vector<InitialMember>& initial, std::string_view token);
  // Another cluster with this one member. All earlier members count as removed.
  void BeginAnew(uint64_t cluster_id, Member self);
  // Drops all other members for force_new_cluster. They do not count as removed, because no quorum has removed them,
  // and a member gives up its data when its cluster says that it was removed.
  // The cluster keeps its ID and gets a new lineage, which is drawn from `random`.
  void ForgetOthers(uint64_t own_id, uint64_t random);
  // Tells apart the clusters that force_new_cluster has made from one cluster. It is 0 for the original.
  uint32_t lineage() const;
  // An id for a member to be added; never 0, never one that is known or removed.
  uint64_t NewMemberId(const std::vector<std::string>& peer_urls, uint64_t random) const;

  // Whether the change is possible now. Errors, in etcd's order: MEMBER_NOT_FOUND (also: the id was
  // removed), MEMBER_EXISTS, MEMBER_NOT_LEARNER, MEMBER_BAD_URLS, PEER_URL_EXISTS, TOO_MANY_LEARNERS,
  // NOT_ENOUGH_STARTED_MEMBERS (the last voter cannot be removed or demoted).
  Outcome Check(const MemberChange& change) const;
  // etcd's strict reconfiguration check, for the leader before it proposes: a quorum of the voters after
  // the change has started. Errors: NOT_ENOUGH_STARTED_MEMBERS. Presumes Check().
  Outcome CheckStarted(const MemberChange& change) const;
  // Checks the leader's configured limit, which is not replicated and so cannot be part of Check().
  // Standby members do not count. Errors: TOO_MANY_LEARNERS.
  Outcome CheckLearnerLimit(const MemberChange& change, size_t learners_max) const;
  // Checks again, then changes. Deterministic.
  Outcome Apply(const MemberChange& change);

  // The cluster version decides which gated features are active. It never decreases.
  uint32_t version() const { return version_; }
  void RaiseVersion(uint32_t version) { version_ = std::max(version_, version); }
  bool IsActive(const Feature& feature) const { return version_ >= feature.cluster_version; }
  bool HasPassed(ReplayGate gate) const { return keyway::HasPassed(version_, gate); }

  uint64_t cluster_id() const { return cluster_id_; }
  const Member* Find(uint64_t id) const;  // Null if unknown; valid until the next change.
  const Member* FindByName(std::string_view name) const;
  // The member that one of these (normalized) peer URLs belongs to, or null.
  const Member* FindByPeerUrls(const std::vector<std::string>& peer_urls) const;
  const std::map<uint64_t, Member>& members() const { return members_; }  // By id.
  bool IsRemoved(uint64_t id) const { return removed_.count(id) != 0; }
  bool HasRemoved() const { return !removed_.empty(); }
  raft::Configuration Configuration() const;
  // Returns the site with the most voters. A tie goes to the highest leader priority, and then to the last name.
  std::string PrimarySite() const;
  // Returns whether the member is a standby, or names a site other than the primary one.
  bool IsRemote(const Member& member) const;

  // ---- the engine's bytes: one value for each member, one for removed ids and cluster id ----
  std::string EncodeCluster() const;
  [[nodiscard]] bool RestoreCluster(std::string_view bytes);
  [[nodiscard]] bool RestoreMember(std::string_view bytes);
  void Clear();

  // Sets cluster_id, members, member_sites and member_count; strings are copied.
  void FillReply(Reply* reply) const;

 private:
  void SetSite(Member* member, const std::string& site);
  bool PeerUrlTaken(const std::vector<std::string>& urls, uint64_t except_id) const;

  uint64_t cluster_id_ = 0;
  uint32_t version_ = kClusterVersionOldest;
  std::map<uint64_t, Member> members_;
  std::set<uint64_t> removed_;
};

}  // namespace keyway
