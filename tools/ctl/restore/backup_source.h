// SPDX-License-Identifier: Apache-2.0
//
// The backup to which a cluster returns. The class belongs to the main thread.
#pragma once

#include <cstdint>
#include <string>
#include <unordered_map>

#include "backup/read/backup_keys.h"
#include "keys/kv.h"
#include "keyway/restore.h"
#include "offline/restore.h"

namespace keyway::ctl {

class BackupSource {
 public:
  // Reads and verifies the backup that `flags` select. The process must have one thread.
  Fault Open(const Context& context, const RestoreFlags& flags);

  BackupKeys& keys() { return keys_; }
  [[nodiscard]] const BackupState& state() const { return *keys_.found().state; }
  [[nodiscard]] const restore::Target& target() const { return target_; }
  // Returns the ID of the backup's history, or 0 if that is unknown.
  [[nodiscard]] uint64_t FindHistory() const;
  [[nodiscard]] int64_t FindLeaseTtl(int64_t lease) const;
  // Two sources with the same ID have the same keys, whatever files they were read from.
  [[nodiscard]] std::string ComputeId() const;
  // Returns a command that selects this state again, at any later time and in any working directory.
  [[nodiscard]] const std::string& command() const { return command_; }
  // Chooses a revision that no client can have seen. The cluster is at `revision`, and its witnesses know of `witnessed`.
  Fault ChooseStartRevision(int64_t revision, int64_t witnessed, int64_t* start_revision) const;

 private:
  BackupKeys keys_;
  restore::Target target_;
  std::unordered_map<int64_t, int64_t> lease_ttls_s_;
  int64_t highest_revision_ = 0;  // Of all backups beside the chosen one.
  std::string command_;
};

// Returns a path as one word of a shell command that works in any directory.
std::string QuoteSource(const std::string& path);

}  // namespace keyway::ctl
