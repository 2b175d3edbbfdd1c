// SPDX-License-Identifier: Apache-2.0
//
// Incarnations: the data directory that each member has come with. Another one under the same id has
// forgotten votes and acknowledgements, so the first one counts: as the member has published it, or, until
// then, as this node has heard and kept it in the engine. docs/adr/0005, 0011.
#pragma once

#include <cstdint>
#include <functional>
#include <map>

#include "kernel/engine/engine.h"
#include "kernel/replica/membership/roster.h"
#include "kernel/state/state.h"

namespace keyway::core {

class Incarnations {
 public:
  // All outlive this.
  Incarnations(const Roster* roster, State* state, Engine* engine)
      : roster_(roster), state_(state), engine_(engine) {}

  // 0: the member has not come yet.
  uint64_t Of(uint64_t member) const;
  // Whether this node will still know it after a restart. What the member promises counts only then: until it
  // is published, nobody else may know that it has been there before.
  bool IsKept(uint64_t member) const;
  // Makes it durable, then calls `then`. Once at a time for each member.
  void Keep(uint64_t member, uint64_t incarnation, std::function<void()> then);
  // At the start: the engine has it.
  void Restore(uint64_t member, uint64_t incarnation) { heard_[member] = {incarnation, Place::kEngine}; }
  // The member was removed.
  void Forget(uint64_t member);

 private:
  enum class Place : uint8_t { kMemory, kOnItsWay, kEngine };
  struct Heard {
    uint64_t incarnation = 0;
    Place place = Place::kMemory;
  };

  const Roster* const roster_;
  State* const state_;
  Engine* const engine_;
  std::map<uint64_t, Heard> heard_;
};

}  // namespace keyway::core
