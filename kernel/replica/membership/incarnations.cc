// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/incarnations.h"

#include <string>
#include <utility>

#include "kernel/base/coding.h"

namespace keyway::core {

uint64_t Incarnations::Of(uint64_t member) const {
  const Member* known = roster_->Find(member);
  if (known != nullptr && known->incarnation != 0) return known->incarnation;
  const auto at = heard_.find(member);
  return at == heard_.end() ? 0 : at->second.incarnation;
}

bool Incarnations::IsKept(uint64_t member) const {
  const auto at = heard_.find(member);
  return at != heard_.end() && at->second.place == Place::kEngine;
}

void Incarnations::Keep(uint64_t member, uint64_t incarnation, std::function<void()> then) {
  Heard& heard = heard_[member];
  heard.incarnation = incarnation;
  if (heard.place != Place::kMemory) return;
  heard.place = Place::kOnItsWay;
  std::string value;
  PutFixed64(&value, incarnation);
  engine_->WriteMeta(MetaPeerKey(member), value, [this, member, then = std::move(then)] {
    heard_[member].place = Place::kEngine;
    then();
  });
}

void Incarnations::Forget(uint64_t member) {
  state_->changes.Delete(kTableMeta, MetaPeerKey(member));
  const auto at = heard_.find(member);
  if (at != heard_.end() && at->second.place == Place::kEngine) at->second.place = Place::kMemory;
}

}  // namespace keyway::core
