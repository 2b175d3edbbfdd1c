// SPDX-License-Identifier: Apache-2.0
//
// SnapshotInstaller: takes the state of the leader instead of the own one.
//
// A member with usable data first stages the snapshot beside that data (staged_snapshot.h), and stays an ordinary lagging
// member meanwhile. It gives up its state only when the snapshot is complete and verified, and then unpacks the chunks.
//
// Such a member usually receives an incremental snapshot (snapshot.h). It holds back its own writes to the store meanwhile,
// and abandons the snapshot if its log advances. It keeps its index, from which it removes the obsolete versions, and to which
// it adds the new records.
//
// A member without data installs the chunks as they arrive. So does one whose disk cannot hold both, once the leader or an
// operator has allowed it. After a crash, such a member asks for a snapshot again.
//
// Installing replaces the engine's contents. First the mark "installing" is made durable, last it goes
// in the same batch that sets the applied point; with the mark the engine is known to be partial. Raft's log and hard
// state stay until the end: the member keeps its promises (votes, acknowledged entries) meanwhile.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/mvcc/version_lists.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/peers/peer_port.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/replica/snapshot/snapshot_progress.h"
#include "kernel/replica/snapshot/staged_snapshot.h"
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
    std::function<uint64_t()> measure_space;  // See CoreDeps::measure_store_space.
    // Returns whether the engine has exactly this member's state, with no compaction left to do.
    std::function<bool()> is_stored;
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
  void OnSize(const FrameHeader& header, Reader* reader);
  // The data of a damaged member is no base.
  void OnBaseQuery(const FrameHeader& header, Reader* reader, bool is_damaged);
  // Goes on with what is there. Returns whether there is more to do at once.
  bool Step();
  void Tick();
  bool is_active() const { return install_.has_value(); }
  // Returns whether the last installed snapshot has kept old records, which it has not verified.
  [[nodiscard]] bool has_kept_records() const { return has_kept_records_; }
  // Returns whether an incremental snapshot waits until Parts::is_stored() is true.
  [[nodiscard]] bool wants_store() const { return install_.has_value() && install_->phase == Phase::kSettling; }
  // While this is true, no change of the state may be written to the engine, which has records above its applied revision.
  [[nodiscard]] bool holds_store() const {
    return install_.has_value() && install_->increment.base_index != 0 && !is_unpacking();
  }
  // Returns whether this member has a whole snapshot, and will have its state again without any help.
  [[nodiscard]] bool is_unpacking() const { return install_.has_value() && install_->phase == Phase::kUnpacking; }
  // Returns whether this member needs a snapshot that its disk cannot hold beside its data.
  [[nodiscard]] bool awaits_space() const { return wait_.has_value(); }
  // Lets a member that awaits space discard its data, even if that is its site's last copy.
  void AllowDiscard();

 private:
  enum class Phase : uint8_t {
    kSettling,   // An incremental snapshot waits for the store.
    kStaging,    // Chunks go into the store, beside the old data.
    kStaged,     // All of them are there, and verified.
    kUnpacking,  // The old state is gone, and the chunks come from the store.
    kDirect,     // The old state is gone, and the chunks come from the leader.
  };
  struct Chunk {
    uint64_t term = 0, number = 0;
    bool is_last = false, may_discard = false, lists_versions = false;
    int64_t base_revision = 0;
    Applied applied;
    std::string_view items;  // With their checksum in front.
  };
  enum class Content : uint8_t {
    kItems,
    kVersionList,
    kDeletes,        // This member has made it from the version list, so it is not acknowledged.
    kStoredRecords,  // The engine has them already, and only the index needs them.
  };
  // One that was accepted, on its way into the state.
  struct Taking {
    uint64_t number = 0;
    bool is_last = false;
    SharedBytes items;  // The engine's batch points into them.
    Content content = Content::kItems;
    size_t done = kChunkCrcBytes;  // Bytes of them.
  };
  // The next chunks to be staged, and what the store lane has found out about them.
  struct Inspection {
    std::vector<Taking> chunks;
    CutItems cut;  // Its digest includes all earlier chunks.
    uint64_t bytes = 0;
    bool is_well_formed = true, fits = true;
  };
  struct SpaceWait {
    uint64_t from = 0, term = 0, index = 0, told_ms = 0;
  };
  struct Increment {
    int64_t base_revision = 0;  // It is 0 in a whole snapshot.
    uint64_t base_index = 0;    // It is set once the engine has exactly this entry's state.
    mvcc::VersionMatcher matcher;
    StateDigest kept_digest;
    uint64_t obsolete_bytes = 0;  // An estimate.
    mvcc::Revision next_record;   // The first new record that the index lacks.
    bool is_indexed = false;
  };
  struct Install {
    Phase phase = Phase::kStaging;
    Increment increment;
    uint64_t id = 0, term = 0;  // The ID tells a late job of an earlier installation.
    uint64_t staged_bytes = 0, staged_count = 0;  // While it unpacks, `taken` and `written` count staged chunks.
    StateDigest staged_digest;
    bool is_reading = false;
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
  [[nodiscard]] bool HasEntry(const Applied& applied) const;
  [[nodiscard]] bool IsCurrent(uint64_t id) const;
  void Begin(uint64_t from, const Chunk& chunk);
  void DiscardState(Phase phase, std::string_view mark);
  bool StepStaging();
  bool Settle();
  bool MatchVersions();
  void SortObsolete();
  void FallBack(std::string_view reason);
  void Switch();
  void InspectChunks();
  void StageChunks(Inspection* inspection);
  void ReadChunks();
  void OnChunksRead(StagedChunks* read, bool is_records);
  [[nodiscard]] bool HasSpace(uint64_t batch_bytes, uint64_t total_bytes) const;
  [[nodiscard]] uint64_t EstimateSnapshotBytes() const;
  void OnNoSpace(uint64_t received_bytes);
  void TickWait();
  void EndWait();
  void ReclaimStagingSpace();
  bool TakeSome();
  bool TakeOfFirst(size_t* items_left);
  bool TakeItem(const Taking& chunk, Reader* reader, size_t* items_left);
  void Write(bool is_last);
  [[nodiscard]] bool IsSound(uint64_t digest) const;
  void OnWritten(uint64_t chunk, bool is_last);
  void End();
  void ForgetReset();
  void Abandon(uint64_t at);
  void Drop();
  void Count(const Install& install, bool is_ok) const;
  void Acknowledge(uint64_t to, uint64_t index, uint64_t chunk, bool is_ok);

  const Parts parts_;
  const Hooks hooks_;
  std::optional<Install> install_;
  SnapshotProgress progress_{parts_.self};
  // No other install begins until both are over:
  bool is_log_resetting_ = false;
  size_t writes_ = 0;  // Batches on their way into the engine.
  uint64_t last_id_ = 0;
  std::optional<SpaceWait> wait_;
  uint64_t outgrown_bytes_ = 0;      // The last snapshot that did not fit was larger than this.
  uint64_t may_discard_until_ms_ = 0;  // An operator's permission covers only the transfer that it causes.
  std::shared_ptr<const Reclaimed> maybe_reclaimed_;
  bool wants_whole_ = false;    // An incremental snapshot has failed, and would fail again.
  bool has_kept_records_ = false;
  bool skips_reclaim_ = false;  // The last snapshot was small beside the store.
};

}  // namespace keyway::core
