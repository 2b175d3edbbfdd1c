// SPDX-License-Identifier: Apache-2.0
//
// PeerPort: the transport plugin, seen from [core]: frames to other members, and where these are.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "kernel/base/outcome.h"
#include "kernel/raft/types.h"
#include "kernel/replica/peers/peer_wire.h"
#include "kernel/replica/self.h"

namespace keyway::core {

class PeerPort {
 public:
  // All outlive this.
  PeerPort(const Self* self, kw_plugin* plugin, const kw_transport* transport)
      : self_(self), plugin_(plugin), transport_(transport) {}

  // The begin of a frame: the header, to which the caller appends the body.
  std::string Frame(FrameKind kind, uint64_t to) const;
  // `lane` is one of KW_LANE_. Frames may be lost: whoever needs an answer sends again. The bytes are taken
  // or copied before this returns. Returns false if the transport's buffer is full.
  bool Send(uint64_t to, uint32_t lane, std::string_view head, std::string_view body = {}) const;
  // A window that opens has room for megabytes, which are copied twice here. So appends wait, in order, once this turn
  // has sent its share. To Raft that is a slower network; they are as many as its windows hold.
  void Send(raft::Message message);
  // Sends appends that have waited: one at least. `bytes`: the share, of their entries.
  void BeginTurn(size_t bytes);
  bool has_waiting() const { return !waiting_.empty(); }

  // Connects to these by id, and to those that are only known to be at one of `unnamed`; to nobody else.
  void SetPeers(const std::map<uint64_t, std::vector<std::string>>& urls,
                const std::vector<std::string>& unnamed) const;
  // Whether the transport can use them: a member at another URL could be added, and never be reached.
  Outcome CheckUrls(const std::vector<std::string>& urls) const;
  // Not at each: clients can ask as often as they like.
  void NoteUrlRefused(std::string_view reason) const;

 private:
  void SendNow(const raft::Message& message);

  const Self* const self_;
  kw_plugin* const plugin_;
  const kw_transport* const transport_;
  std::deque<raft::Message> waiting_;
  size_t bytes_left_ = SIZE_MAX;
  mutable uint64_t url_refused_ms_ = 0;  // When one was logged last.
};

}  // namespace keyway::core
