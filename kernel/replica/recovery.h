// SPDX-License-Identifier: Apache-2.0
//
// Recovery: the start of a member. What the engine and the log hold, whether they fit together, and who this
// node is. [control]
//
//   engine   log     what it is
//   empty    empty   a new data directory: bootstrap, or wait to be named by a running cluster
//   there    there   a restart; the log covers the engine's applied point, or is reset to it (a crash
//                    between the last step of a snapshot and the reset)
//   there    empty   only right after the identity was written; with anything applied: the log was lost,
//                    and with it votes and acknowledged entries: refused
//   empty    there   the store was lost: refused
//
// An engine that keeps nothing over a restart has its meta table all the same (kernel/engine/kept_meta.h). It is filled
// again from the log, which is never truncated then; or by a snapshot, if the log began with one. docs/adr/0021.
#pragma once

#include <string>

#include "kernel/engine/engine.h"
#include "kernel/raft/raft.h"
#include "kernel/replica/store/index_checkpoint_reader.h"
#include "kernel/replica/log/log_recovery.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/replica/self.h"
#include "kernel/state/state.h"

namespace keyway::core {

// Of the entry that every first member writes by itself: who the first members are.
inline constexpr uint64_t kBootstrapIndex = 1;
// The applied index of a member that was just restored from a backup.
inline constexpr uint64_t kRestoreIndex = 2;

// Returns the log of a new cluster with these members.
raft::InitialState MakeBootstrapLog(const Membership& members);

// What a start begins with. The rest is in `self` and `state`.
struct Recovered {
  MetaTable meta;
  bool is_waiting = false;  // A running cluster is to name this node. The rest does not count then.
  Applied stored;           // The engine holds this.
  FoundIndexCheckpoint index_checkpoint;
  raft::InitialState log;
  std::string damage;          // Why the state is not to be trusted,
  bool is_incomplete = false;  // and whether something may be missing of which nothing is known.
};

class Recovery {
 public:
  // All outlive this.
  Recovery(Self* self, State* state, Engine* engine, const LogPlugin& log)
      : self_(self), state_(state), engine_(engine), log_plugin_(log), log_(self, engine, log) {}

  // False with a reason that says what to do.
  [[nodiscard]] bool Run(Recovered* out, std::string* error);
  FailureReason log_failure_reason() const { return log_.failure_reason(); }

 private:
  bool ReadMeta(std::string* error);
  bool BeginNew(std::string* error);
  bool IsBootstrapObsolete() const;
  bool DiscardFencedHistory(std::string* error);
  bool DiscardBootstrap(std::string* error);
  bool RestartUnnamed(std::string* error);
  bool Bootstrap(std::string* error);
  bool WriteIdentity(std::string* error);
  bool WriteWithMarks(StoreBatch batch, std::string* error);
  bool MigrateStore(std::string* error);
  bool Restart(std::string* error);
  bool RestartWithoutState(std::string* error);
  bool RestoreState(bool* is_ahead, std::string* error);
  bool ReadIndexCheckpoint(std::string* error);
  bool DropUnusedCheckpoint(std::string* error);
  bool JudgeState(const std::string& damage, std::string* error);
  bool FitLog(std::string* error);
  const char* ApartHint() const;
  bool FitTerm(std::string* error);
  bool ForgetLogReset(std::string* error);

  Self* const self_;
  State* const state_;
  Engine* const engine_;
  const LogPlugin log_plugin_;
  LogRecovery log_;
  Recovered out_;
};

}  // namespace keyway::core
