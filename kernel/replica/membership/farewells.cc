// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/farewells.h"

#include <utility>

namespace keyway::core {
namespace {

// How long a removed member that is silent stays a peer, so that it can be told.
constexpr uint64_t kFarewellMs = 60'000;

}  // namespace

void Farewells::Bid(const Member& member) {
  state_->changes.Put(kTableMeta, MetaRemovedKey(member.id), SharedBytes::Copy(EncodeMember(member)));
  Restore(member);
}

void Farewells::Restore(Member member) {
  const uint64_t id = member.id;
  farewells_[id] = {std::move(member), 0};
}

bool Farewells::Tick() {
  const uint64_t now_ms = self_->now_ms();
  for (auto& [id, farewell] : farewells_) {
    if (farewell.until_ms == 0) farewell.until_ms = now_ms + kFarewellMs;
  }
  const auto is_over = [&](const auto& item) {
    if (item.second.until_ms > now_ms) return false;
    state_->changes.Delete(kTableMeta, MetaRemovedKey(item.first));
    return true;
  };
  return std::erase_if(farewells_, is_over) != 0;
}

bool Farewells::MayLeave(uint64_t member) {
  const auto at = farewells_.find(member);
  if (at != farewells_.end()) at->second.until_ms = 0;
  return raft_->removals_settled();
}

void Farewells::AddUrls(std::map<uint64_t, std::vector<std::string>>* urls) const {
  for (const auto& [id, farewell] : farewells_) (*urls)[id] = farewell.member.peer_urls;
}

}  // namespace keyway::core
