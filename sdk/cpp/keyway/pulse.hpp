// SPDX-License-Identifier: Apache-2.0
//
// Pulse: whether a peer is alive, for the I/O thread of a transport. The connections of a process that is frozen,
// and of a host that is gone, stay open for long; only nothing comes over them any more. A peer whose core is
// busy still answers pings, since its I/O thread does that.
//
//   pulse.Heard(now);                              // Whatever comes from the peer, over any connection.
//   const Pulse::Beat beat = pulse.OnTime(now, round_trip, interval, is_link_busy);
//   if (beat.must_ask) SendPing();
//   if (beat.is_silent) Report(KW_PEER_SILENT);    // Once, until the peer is heard again.
//   CallAgainAt(beat.next_ns);
//
// Times are those of one monotonic clock, in nanoseconds.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

namespace keyway {

class Pulse {
 public:
  static constexpr uint64_t kQuietNs = 120'000'000;    // A leader's heartbeats come a little more often.
  static constexpr uint64_t kYieldNs = 20'000'000;
  static constexpr uint64_t kAskAgainNs = 50'000'000;  // While it is quiet.
  static constexpr uint64_t kSilentNs = 250'000'000;   // At the earliest.
  static constexpr uint64_t kBusySilentNs = 1'000'000'000;
  static constexpr int kAskedMin = 3;  // A thread of ours that was late asks first, and waits for the answer.

  struct Beat {
    bool must_ask = false, is_silent = false;
    uint64_t next_ns = 0;
  };

  // Of two peers that send each other nothing, one should yield. It then waits a little longer and only answers the other's
  // pings, so the two do not ping at the same time.
  void SetYielding(bool yields) { quiet_ns_min_ = yields ? kQuietNs + kYieldNs : kQuietNs; }

  void Heard(uint64_t now_ns) {
    heard_ns_ = now_ns;
    asked_ = 0;
    is_silent_ = false;
  }

  // `interval_ns`: between two pings to a peer that is heard anyway. `is_link_busy`: with large messages that are on their
  // way. A slow link loses packets of them, and all that comes behind one waits until TCP has sent it again.
  Beat OnTime(uint64_t now_ns, uint64_t round_trip_ns, uint64_t interval_ns, bool is_link_busy = false) {
    Beat beat;
    const uint64_t quiet_ns = now_ns - std::min(now_ns, heard_ns_);
    const bool was_silent = is_silent_;
    const uint64_t silent_ns = std::max(is_link_busy ? kBusySilentNs : kSilentNs, 3 * FilterRoundTrip(round_trip_ns));
    is_silent_ = is_silent_ || (asked_ >= kAskedMin && quiet_ns >= silent_ns);
    beat.is_silent = is_silent_ && !was_silent;
    const uint64_t wait_ns = quiet_ns < quiet_ns_min_ ? interval_ns : kAskAgainNs;
    beat.must_ask = now_ns >= asked_ns_ + wait_ns;
    if (beat.must_ask) {
      asked_ns_ = now_ns;
      ++asked_;
    }
    beat.next_ns = asked_ns_ + wait_ns;
    if (quiet_ns < quiet_ns_min_) beat.next_ns = std::min(beat.next_ns, heard_ns_ + quiet_ns_min_);
    if (quiet_ns < silent_ns) beat.next_ns = std::min(beat.next_ns, heard_ns_ + silent_ns);
    return beat;
  }

 private:
  // Returns the lowest of the last few measurements, so that one late ping does not delay a failover.
  uint64_t FilterRoundTrip(uint64_t latest_ns) {
    if (round_trips_ns_[0] == 0) round_trips_ns_.fill(latest_ns);
    if (latest_ns != round_trips_ns_[0]) round_trips_ns_ = {latest_ns, round_trips_ns_[0], round_trips_ns_[1]};
    return *std::min_element(round_trips_ns_.begin(), round_trips_ns_.end());
  }

  std::array<uint64_t, 3> round_trips_ns_ = {};  // The latest is first.
  uint64_t heard_ns_ = 0, asked_ns_ = 0, quiet_ns_min_ = kQuietNs;
  int asked_ = 0;  // Since it was heard.
  bool is_silent_ = false;
};

}  // namespace keyway
