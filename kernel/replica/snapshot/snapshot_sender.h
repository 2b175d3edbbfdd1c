// SPDX-License-Identifier: Apache-2.0
//
// SnapshotSender: sends the state to members that are behind the log. It also decides which members may discard their data
// because their disk cannot hold a snapshot beside it: one of a site at a time, and never the site's last copy. [core]
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "kernel/base/limits.h"
#include "kernel/engine/engine.h"
#include "kernel/mvcc/version_lists.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/state/state.h"

namespace keyway::core {

class SnapshotSender {
 public:
  // All outlive this. There is a `raft` before anything is sent.
  SnapshotSender(const Self* self, const std::unique_ptr<raft::Raft>& raft, Engine* engine,
                 const PeerPort* port, const State* state)
      : self_(self), raft_(raft), engine_(engine), port_(port), state_(state) {}

  // Begins a transfer, unless one is under way. Raft is told how it ends.
  enum class Kind : uint8_t {
    kWhole,
    kIncremental,  // It becomes a whole one if the receiver has no base.
    kReplacing,    // A whole one with kChunkMayDiscard.
  };
  void Start(uint64_t peer, Kind kind = Kind::kWhole);
  void OnBase(const FrameHeader& header, Reader* reader);
  // Lists old versions for incremental snapshots. `is_compaction_stored` means that the engine has exactly the old versions
  // that the index has, and `is_compaction_held` that a backup delays that. Returns whether there is more to do at once.
  bool Step(bool is_compaction_stored, bool is_compaction_held);
  // Returns whether a transfer waits for the compaction.
  [[nodiscard]] bool awaits_compaction() const { return HasPhase(Phase::kWaiting); }
  // While this is true the index must not be compacted, so that a list and its view of the engine agree.
  [[nodiscard]] bool needs_versions() const { return HasPhase(Phase::kListing) || HasPhase(Phase::kOpening); }
  // Returns whether the receiver refuses what was sent, since it is not what its own digest says.
  [[nodiscard]] bool OnAck(const FrameHeader& header, Reader* reader);
  // The peer is connected again. The transfer goes on where the receiver stands; one that has started anew
  // refuses, and gets a new one.
  void Resend(uint64_t peer);
  void Tick();
  void EndAll();
  // Ends the transfers that are still being read, of a state after which the log does not go on any more: their receivers
  // would need another one. The engine keeps all that was replaced since one began, and the disk would fill.
  void EndOutrun(uint64_t first_in_log);
  // The first entry of the log that a receiver will need; UINT64_MAX: there is none.
  uint64_t FirstNeeded() const;

 private:
  enum class Phase : uint8_t { kAsking, kWaiting, kListing, kOpening, kSending };
  struct Increment {
    int64_t base_revision = 0;  // It is 0 in a whole snapshot.
    std::optional<mvcc::VersionLister> lister;
    std::deque<std::string> unsent_parts;
    uint64_t listed_count = 0;  // The snapshot leaves out the records of these versions.
  };
  struct Chunk {
    std::string head, items;
  };
  struct Transfer {
    uint64_t index() const { return applied.index; }
    bool IsStalled(uint64_t now_ms) const { return !is_reading && now_ms > progress_ms + kSnapshotStallMs; }
    bool IsResendDue(uint64_t now_ms) const {
      return !unacknowledged.empty() && now_ms > std::max(progress_ms, resent_ms) + patience_ms;
    }
    // A chunk was acknowledged. Where each takes long the link is slow, and nothing was lost.
    void NoteProgress(uint64_t now_ms) {
      patience_ms = std::clamp(4 * (now_ms - progress_ms), kSnapshotResendMinMs, kSnapshotResendMaxMs);
      progress_ms = now_ms;
    }
    // The window holds twice what the receiver has acknowledged within the last second. It doubles with each round trip until
    // the disk or the link is the limit, and a slow link never has to carry much again.
    size_t window() const {
      return std::clamp(2 * recent_acks_ms.size(), kSnapshotChunksInflight, kSnapshotChunksInflightMax);
    }

    // A chunk with a large record exceeds the chunk size, so the window is also limited in bytes.
    bool IsWindowFull() const {
      size_t bytes = 0;
      for (const Chunk& chunk : unacknowledged) bytes += chunk.items.size();
      return next_chunk - acknowledged >= window() || bytes >= 2 * window() * kSnapshotChunkBytes;
    }

    uint64_t begun_ns = 0;
    uint64_t term = 0;  // Of this leadership: a later one is not ours to claim.
    uint64_t id = 0;    // Tells a late job of an earlier transfer to the same peer.
    Phase phase = Phase::kSending;
    Increment increment;
    std::shared_ptr<SnapshotReader> reader;
    BackgroundPass pass;
    Applied applied;                            // index 0: not open yet.
    uint64_t estimated_bytes = 0;
    bool is_reading = false;                    // A job has the reader, or waits for the budget.
    bool may_discard = false;                   // See kChunkMayDiscard.
    bool is_done = false;                       // The last chunk was sent.
    uint64_t next_chunk = 0, acknowledged = 0;  // Chunks below are acknowledged.
    std::deque<Chunk> unacknowledged;           // From chunk `acknowledged` on; at most a window.
    size_t sent = 0;                            // So many of them were taken by the transport.
    std::deque<uint64_t> recent_acks_ms;        // When the last chunks were acknowledged.
    uint64_t progress_ms = 0, resent_ms = 0, patience_ms = kSnapshotResendMaxMs;
  };
  struct ReadChunk {
    std::string items;
    uint32_t crc32c = 0;
  };
  struct Work {  // Of one job.
    std::vector<ReadChunk> chunks;
    bool is_last = false, is_ok = false;
  };

  [[nodiscard]] bool HasPhase(Phase phase) const {
    return std::ranges::any_of(transfers_, [phase](const auto& item) { return item.second.phase == phase; });
  }
  void AskForBase(uint64_t peer, const Transfer& transfer) const;
  void BeginReading(uint64_t peer, Transfer* transfer, int64_t base_revision);
  void AddChunk(uint64_t peer, Transfer* transfer, ReadChunk chunk, uint8_t flags) const;
  // Reads the next chunks, if the receiver is to have more.
  void Pump(uint64_t peer, Transfer* transfer);
  void Read(uint64_t peer, uint64_t id);
  void OnRead(uint64_t peer, Transfer* transfer, Work* work);
  void SendChunks(uint64_t peer, Transfer* transfer);
  [[nodiscard]] uint64_t EstimateBytes(const Transfer& transfer) const;
  void SendSize(uint64_t peer, const Transfer& transfer) const;
  void End(uint64_t peer, uint64_t index);
  void RemoveTransfer(uint64_t peer, uint64_t index);
  void OnNoSpace(uint64_t peer, uint64_t index);
  void EndWait(uint64_t peer);
  [[nodiscard]] bool MayDiscard(uint64_t peer) const;

  const Self* const self_;
  const std::unique_ptr<raft::Raft>& raft_;
  Engine* const engine_;
  const PeerPort* const port_;
  const State* const state_;
  std::map<uint64_t, Transfer> transfers_;  // By peer.
  // The peers that lack space, and when each last said so. Raft takes their transfers to be under way.
  std::map<uint64_t, uint64_t> waiting_ms_;
  uint64_t next_id_ = 1;
};

}  // namespace keyway::core
