// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/integrity/scrub_turns.h"

#include <algorithm>
#include <utility>

namespace keyway::core {
namespace {

// These times are in election timeouts.
constexpr uint64_t kConnectTimeouts = 3;  // After a start, the connections to the others need time.
constexpr uint64_t kExpiryTimeouts = 3;   // A ticket that is not repeated for this long is void.
constexpr uint64_t kWaitTimeouts =
    21'600;  // Six hours by default. No member's scrub delays another for longer.

}  // namespace

void ScrubTurns::Request(uint64_t ticket, uint64_t tick) {
  if (ticket_ != kNone) return;
  ticket_ = ticket;
  requested_tick_ = tick;
}

void ScrubTurns::OnTicket(uint64_t from, uint64_t ticket, uint64_t tick) {
  if (ticket == kNone) {
    heard_.erase(from);
  } else {
    heard_[from] = {ticket, tick};
  }
}

bool ScrubTurns::IsTurn(uint64_t own_id, const std::vector<uint64_t>& others, uint64_t tick) const {
  if (ticket_ == kNone) return false;
  if (others.empty() || tick >= requested_tick_ + (kWaitTimeouts * election_ticks_)) return true;
  if (tick < kConnectTimeouts * election_ticks_ || tick < requested_tick_ + election_ticks_) return false;
  return std::ranges::none_of(others, [&](uint64_t id) {
    const auto at = heard_.find(id);
    if (at == heard_.end() || tick >= at->second.tick + (kExpiryTimeouts * election_ticks_)) return false;
    return std::pair(at->second.ticket, id) < std::pair(ticket_, own_id);
  });
}

}  // namespace keyway::core
