// SPDX-License-Identifier: Apache-2.0
//
// SnapshotInstaller: takes the state of the leader instead of the own one.
//
// Installing replaces the engine's contents. First the mark "installing" is made durable, last it goes
// in the same batch that sets the applied point; with the mark the engine is known to be partial, so a
// crash in between only means that the member asks for a snapshot again. Raft's log and hard state stay
// until the end: the member keeps its promises (votes, acknowledged entries) meanwhile.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/state/state.h"

namespace keyway::core {

class SnapshotInstaller {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    State* state;
    Engine* engine;
    LogLane* log;
    const PeerPort* port;
    Executor* executor;
  };
  struct Hooks {
    // The state goes, and what builds on it has to give up what it has. `state` is still the old one.
    std::function<void()> on_begin;
    // There is another one, of this point of the log.
    std::function<void(const Applied&)> on_end;
  };
  SnapshotInstaller(const Parts& parts, Hooks hooks) : parts_(parts), hooks_(std::move(hooks)) {}

  // A frame of a member.
  void OnChunk(const FrameHeader& header, Reader* reader);
  // Goes on with what is there. Returns whether there is more to do at once.
  bool Step();
  void Tick();
  bool is_active() const { return install_.has_value(); }

 private:
  struct Chunk {
    uint64_t term = 0, number = 0;
    bool is_last = false;
    Applied applied;
    std::string_view items;
  };
  // One that was accepted, on its way into the state.
  struct Taking {
    uint64_t number = 0;
    bool is_last = false;
    SharedBytes items;  // The engine's batch points into them.
    size_t done = 0;    // Bytes of them.
  };
  struct Install {
    uint64_t from = 0, next_chunk = 0, last_ms = 0, begun_ns = 0;
    std::deque<Taking> taking;  // At most as many as the sender has under way.
    uint64_t taken = 0;         // Chunks below are in the state,
    uint64_t written = 0;       // and in the engine.
    bool is_restoring = false;  // It is all there, and the next step ends the installation.
    Applied applied;            // What the snapshot holds.
    Membership membership;      // Taken over at the end.
    auth::Users users;          // The same.
  };

  static std::optional<Chunk> Decode(Reader* reader);
  bool IsNext(uint64_t from, const Chunk& chunk);
  void Begin(uint64_t from, const Applied& applied);
  bool TakeSome();
  bool TakeOfFirst(size_t* items_left);
  bool TakeItem(const SharedBytes& items, Reader* reader);
  void Write(bool is_last);
  bool IsSound();
  void OnWritten(uint64_t chunk, bool is_last);
  void End();
  void ForgetReset();
  void Abandon(uint64_t at);
  void Count(const Install& install, bool is_ok) const;
  void Acknowledge(uint64_t to, uint64_t index, uint64_t chunk, bool is_ok);

  const Parts parts_;
  const Hooks hooks_;
  std::optional<Install> install_;
  // No other install begins until both are over:
  bool is_log_resetting_ = false;
  size_t writes_ = 0;  // Batches on their way into the engine.
};

}  // namespace keyway::core
