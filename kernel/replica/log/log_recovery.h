// SPDX-License-Identifier: Apache-2.0
//
// LogRecovery: the log at the start, before the lanes run. [control]
//
// A log with a damaged record (see salvage in keyway/log_store.h): entries that the engine has applied are
// not needed, so it is built anew behind them. Where it then ends before the entry that was the last one,
// this node has acknowledged what it does not have. It notes that entry in the engine first, as its promise,
// and follows, votes by the promise and does not campaign until a leader has sent the rest
// (raft::Raft::IsBehindPromise). A crash anywhere between finds the damage or the promise again.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "kernel/engine/engine.h"
#include "kernel/raft/types.h"
#include "kernel/replica/log/log_lane.h"
#include "kernel/replica/store/meta_table.h"
#include "kernel/replica/self.h"

namespace keyway::core {

class LogRecovery {
 public:
  // All outlive this.
  LogRecovery(const Self* self, Engine* engine, const LogPlugin& log)
      : self_(self), engine_(engine), log_(log) {}

  // ---- each false with a reason ----
  // Opens the log, and mends it or drops it if it is to be. `meta`: as read, and what has changed of it.
  [[nodiscard]] bool Open(MetaTable* meta, std::string* error);
  // What is left of one that nothing depends on any more. Adds to `notes` what is lost.
  [[nodiscard]] bool OpenRest(const Applied& applied, std::vector<std::string>* notes, std::string* error);
  // The entries, and what lies before them. Of those before `needed`, which the engine has, only the last
  // kLogBytesKept: the log may be gigabytes long. Of the entries before those, only the terms are determined.
  [[nodiscard]] bool Read(uint64_t needed, raft::InitialState* log, std::string* error) const;
  // Empties it, behind this entry.
  [[nodiscard]] bool Reset(uint64_t index, uint64_t term, std::string* error);
  [[nodiscard]] bool Append(const std::vector<raft::Entry>& entries, const raft::HardState& state,
                            std::string* error);

  // The reason for which the log plugin failed in Open(), Reset() or Append().
  FailureReason failure_reason() const { return failure_reason_; }
  // By OpenRest(): it was damaged, and has lost its end.
  bool is_salvaged() const { return is_salvaged_; }
  // The last entry of such a log, as far as it is known.
  uint64_t last_before_damage() const { return last_before_damage_; }
  // Returns whether the log holds at most the first entry of a cluster, and the member has seen no election.
  bool IsUnused() const { return bounds_.first == 1 && bounds_.last <= 1 && hard_state_.term <= 1; }
  bool IsNew() const { return IsUnused() && bounds_.last == 0; }
  raft::HardState hard_state() const { return {hard_state_.term, hard_state_.vote, hard_state_.commit}; }
  uint64_t first() const { return bounds_.first; }
  uint64_t last() const { return bounds_.last; }
  uint64_t base_term() const { return bounds_.base_term; }  // Of the entry before the first.

 private:
  std::optional<uint64_t> ReadTerm(uint64_t index) const;
  void SkipRetained(uint64_t needed, raft::InitialState* log) const;
  std::vector<raft::TermRun> FindStoredTerms(uint64_t end_index, uint64_t end_term) const;
  bool Salvage(MetaTable* meta, const std::string& damage, std::string* error);
  bool KeepPromise(const Promise& promise, MetaTable* meta, std::string* error);
  bool DropOld(MetaTable* meta, int32_t code, kw_error* failure, std::string* error);
  int32_t SalvageRest(const Applied& applied, kw_error* failure);

  const Self* const self_;
  Engine* const engine_;
  const LogPlugin log_;
  kw_hard_state hard_state_{};
  kw_log_bounds bounds_{};
  bool is_salvaged_ = false;
  FailureReason failure_reason_ = FailureReason::kOther;
  uint64_t last_before_damage_ = 0;
};

}  // namespace keyway::core
