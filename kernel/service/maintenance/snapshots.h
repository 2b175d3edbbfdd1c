// SPDX-License-Identifier: Apache-2.0
//
// Snapshots: for clients, all that this member has applied, as of one moment. Each is a view of the engine that is read
// in chunks on a lane, as fast as the client and the background budget allow.
// It is closed with the last reply that holds it, or when the client stops reading,
// because the engine cannot reuse the space of the data in an open view.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/store/checkpointer.h"
#include "kernel/replica/integrity/damage.h"
#include "kernel/replica/self.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/service/answer.h"
#include "kernel/service/telemetry/service_metrics.h"
#include "kernel/state/state.h"

namespace keyway::core {

inline constexpr uint64_t kClientSnapshotSpareMs = 5'000;  // Idle for so long, one makes room for another.
// A snapshot that is read more slowly on the whole is given up, too: the engine keeps all that has changed since.
inline constexpr uint64_t kClientSnapshotBytesPerSecond = 128u << 10;

class Applier;

class Snapshots {
 public:
  // What it stands on. All outlive it.
  struct Parts {
    const Self* self;
    const std::unique_ptr<raft::Raft>& raft;
    const State* state;
    Engine* engine;
    Checkpointer* checkpointer;
    const Applier* applier;
    Executor* executor;
    const ServiceMetrics* metrics;
    Damage* damage;
  };
  explicit Snapshots(const Parts& parts) : parts_(parts) {}

  void Start(Answer answer);
  // Opens those for which the engine has all by now.
  void Step();
  bool is_waiting() const { return !waiting_.empty(); }
  // Gives up those that nobody reads.
  void Tick();
  // A snapshot of another member comes instead of the state. What is open stays as it is.
  void GiveUpState();
  // This node ends. Those that are not open yet hear STOPPED: they have no time-out, and their plugin waits for them.
  void Close();

 private:
  struct Asked {
    Answer answer;
    uint64_t index = 0;  // What the engine has to have.
    uint64_t restore_count = 0;  // See Closure::start_count().
  };
  // Shared by its replies, and by the job that reads it.
  struct Source {
    Source(const StorePlugin& store, size_t chunk_bytes, SnapshotReader::Backup backup)
        : reader(std::in_place, store, chunk_bytes, backup) {}
    std::optional<SnapshotReader> reader;
  };
  struct Open {
    std::weak_ptr<Source> source;
    BackgroundPass pass;
    bool is_reading = false;  // Also while the next chunk waits for the budget.
    uint64_t begun_ms = 0, used_ms = 0;
    uint64_t late_ms = 0;  // Then it is read too slowly. Each chunk gives it more time.
    uint64_t restore_count = 0;
  };
  // The request for one chunk.
  struct Work {
    std::shared_ptr<Source> source;
    ReplyPtr reply;
    Answer answer;
    bool is_new = false, is_from_start = false;
  };
  void Hold(Answer answer);
  void DescribeHistory(Reply* reply) const;
  void Continue(Answer answer);
  void Read(uint64_t id, std::shared_ptr<Source> source, Answer answer);
  void StartRead(uint64_t id, const std::shared_ptr<Work>& work);
  void DropClosed();
  // Ends the one that nobody has gone on with for longest. False: all are being read.
  bool MakeRoom();
  std::map<uint64_t, Open>::iterator GiveUp(std::map<uint64_t, Open>::iterator at);

  const Parts parts_;
  std::vector<Asked> waiting_;
  std::map<uint64_t, Open> open_;  // By id.
  uint64_t next_id_ = 1;
};

}  // namespace keyway::core
