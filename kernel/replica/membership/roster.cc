// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/roster.h"

#include <algorithm>
#include <utility>

namespace keyway::core {

const Member* Roster::Find(uint64_t id) const {
  if (const Member* member = applied_->Find(id); member != nullptr) return member;
  const auto at = ahead_.members.find(id);
  return at == ahead_.members.end() || applied_->IsRemoved(id) ? nullptr : &at->second;
}

std::vector<uint64_t> Roster::PeerIds() const {
  const uint64_t self = self_->identity.member_id;
  std::vector<uint64_t> ids;
  for (const auto& [id, member] : applied_->members()) {
    if (id != self) ids.push_back(id);
  }
  for (const auto& [id, member] : ahead_.members) {
    if (IsNewMember(id) && id != self) ids.push_back(id);
  }
  return ids;
}

std::vector<raft::NodeId> Roster::LatestVoters() const {
  // Without a state it may have the log of one.
  const bool knows = !applied_->members().empty() || ahead_.members.empty();
  if (knows && AppliedPosition() >= ahead_.applied) return raft_->configuration().voters;
  std::vector<raft::NodeId> voters;
  for (const auto& [id, member] : ahead_.members) {
    if (!member.is_learner) voters.push_back(id);
  }
  return voters;
}

bool Roster::IsSelfLearner() const {
  const uint64_t self = self_->identity.member_id;
  const Member* const applied = applied_->Find(self);
  const auto ahead = ahead_.members.find(self);
  if (ahead != ahead_.members.end() && (applied == nullptr || AppliedPosition() < ahead_.applied)) {
    return ahead->second.is_learner;
  }
  return applied != nullptr && applied->is_learner;
}

std::map<uint64_t, std::vector<std::string>> Roster::PeerUrls() const {
  std::map<uint64_t, std::vector<std::string>> urls;
  for (const auto& [id, member] : applied_->members()) urls[id] = member.peer_urls;
  for (const auto& [id, member] : ahead_.members) {
    if (!applied_->IsRemoved(id)) urls[id] = member.peer_urls;
  }
  return urls;
}

bool Roster::Learn(uint64_t from, Ahead ahead) {
  const uint64_t applied = applied_->members().empty() ? 0 : AppliedPosition();
  if (ahead.applied <= std::max(applied, ahead_.applied) || !ahead.members.contains(from)) return false;
  if (ahead.members == applied_->members()) return false;
  ahead_ = std::move(ahead);
  return true;
}

void Roster::ForgetOutdated() {
  if (!applied_->members().empty() && AppliedPosition() >= ahead_.applied) ahead_ = {};
}

}  // namespace keyway::core
