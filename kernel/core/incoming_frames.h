// SPDX-License-Identifier: Apache-2.0
//
// Frames of other members, on their way into the core. A turn takes so much of the bulk lane, however much has come;
// the rest waits here, in order. To the core that is a slower network, where the control lane passes, too.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "kernel/base/limits.h"
#include "keyway/transport.h"

namespace keyway::core {

// All [core].
class IncomingFrames {
 public:
  struct Frame {
    uint64_t peer;
    uint32_t lane;  // KW_LANE_
    std::string bytes;
    // KW_PEER_, instead of bytes. It keeps its place behind the bulk: an append of a leader that is down would revive it.
    std::optional<uint32_t> peer_state;
  };
  explicit IncomingFrames(std::function<void(const Frame&)> deliver) : deliver_(std::move(deliver)) {}

  void BeginTurn() { bytes_left_ = kBulkBytesPerTurn; }
  void Add(Frame frame) {
    if (frame.lane == KW_LANE_CONTROL) return deliver_(frame);
    if (waiting_.empty() && bytes_left_ != 0) return Deliver(frame);
    waiting_.push_back(std::move(frame));
  }
  void AddPeerState(uint64_t peer, uint32_t state) { Add({peer, KW_LANE_BULK, {}, state}); }
  bool is_waiting() const { return !waiting_.empty(); }
  // Of those that wait, what this turn has room for: one at least, if it is the first call.
  void DeliverWaiting() {
    for (; !waiting_.empty() && bytes_left_ != 0; waiting_.pop_front()) Deliver(waiting_.front());
  }

 private:
  void Deliver(const Frame& frame) {
    bytes_left_ -= std::min(bytes_left_, frame.bytes.size());
    deliver_(frame);
  }

  const std::function<void(const Frame&)> deliver_;
  std::deque<Frame> waiting_;
  size_t bytes_left_ = kBulkBytesPerTurn;
};

}  // namespace keyway::core
