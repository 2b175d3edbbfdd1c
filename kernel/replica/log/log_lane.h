// SPDX-License-Identifier: Apache-2.0
//
// LogLane: the log plugin, seen from [core]. It does what Raft asks of it, and tells Raft when it is done.
// What cannot be written ends the member: what the disk holds then is unknown (fsyncgate), and only a start,
// which reads it back, can tell.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "kernel/raft/raft.h"
#include "kernel/replica/log/log_writer.h"
#include "kernel/replica/self.h"

namespace keyway::core {

// The log plugin. Both outlive whoever is given this.
struct LogPlugin {
  kw_plugin* plugin = nullptr;
  const kw_log_store* table = nullptr;
};

// Appends to `entries` those of [begin, end): some at least, and about `bytes_max`. Else a code with `error`:
// DATA_LOSS if one is not what was written. Not on [core].
int32_t ReadEntries(const LogPlugin& log, uint64_t begin, uint64_t end, size_t bytes_max,
                    std::vector<raft::Entry>* entries, std::string* error);

// Calls the plugin's usage(). Returns false if the plugin lacks that function, or if it fails. Not on [core].
bool ReadLogUsage(const LogPlugin& log, uint64_t bytes_max, kw_log_usage* usage);

class LogLane {
 public:
  // All outlive this. There is a `raft` before anything is asked for.
  LogLane(Self* self, const std::unique_ptr<raft::Raft>& raft, const LogPlugin& log, Executor* executor)
      : self_(self), raft_(raft), log_(log), executor_(executor) {}

  const LogPlugin& log() const { return log_; }
  Executor* executor() const { return executor_; }

  void Append(raft::Append append);
  // Writes the first entry of a new cluster, before there is a Raft instance, and then calls `then`.
  void WriteBootstrap(const raft::InitialState& log, std::function<void()> then);
  void Read(const raft::LogRead& read);
  // Gives up all below.
  void TruncatePrefix(uint64_t first_kept);
  // Empties the log, behind this entry, then calls `then`.
  void Reset(uint64_t index, uint64_t term, std::function<void()> then);

 private:
  bool IsWritten(const LogJob& job);

  Self* const self_;
  const std::unique_ptr<raft::Raft>& raft_;
  const LogPlugin log_;
  Executor* const executor_;
};

}  // namespace keyway::core
