// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "backup/continuous/catalog.h"
#include "context.h"
#include "full_backup.h"
#include "hold_keeper.h"
#include "lag_meter.h"
#include "step_reader.h"
#include "upkeep.h"

namespace keyway::backup {

// Extends a chain by one step at a time, and starts a new chain when it must. The destination is its only durable state.
// On a member that does not upload, it follows the leader's progress. It belongs to one thread.
class Uploader {
 public:
  // The dependencies are not owned, and must outlive this object.
  struct Parts {
    const Context* context;
    HoldKeeper* hold;
    LagMeter* lag;
    Upkeep* upkeep;
  };
  // [control]
  explicit Uploader(const Parts& parts);

  // Does whatever is due. Call it several times a second.
  void Tick();
  // [control] Makes the next tick upload what has been applied, and waits briefly for that. Call it once, at a stop.
  void UploadLastChanges();

 private:
  struct Session {
    continuous::BaseName base;
    ChainTip tip;
    std::string last_file;
    uint64_t saved_index = 0;   // The chain has every change up to this log index.
    bool is_tentative = false;  // If the chain cannot be continued, that is not a gap.
  };

  // Returns the error text of an upload that failed.
  std::string RunIfDue();
  // Ends the work on the chain, and cancels a running full backup.
  void Resign();
  void FollowLeader();
  [[nodiscard]] bool IsDue(int64_t now_ms) const;
  void NoteFailure(const std::string& error, int64_t begun_ms);

  // Each returns an error text.
  std::string Advance();
  std::string Resume();
  std::string ResumeChain(const continuous::Chain& chain, bool is_tentative);
  std::string Upload();
  std::string AdoptFullBackup();
  std::string OpenWorkDirectory() const;

  void StartFullBackupIfDue();
  void EndChain(const std::string& reason, bool is_gap);
  void UpdateHold() const;

  const Parts parts_;
  const Context& context_;
  const Gauge last_gap_;
  const std::unique_ptr<BackupPlace> place_;
  std::optional<Session> session_;
  std::unique_ptr<FullBackup> full_backup_;
  int64_t full_backup_revision_ = 0;  // The running full backup has at least this revision.
  std::set<uint64_t> ended_chains_;   // This process never continues them.
  int64_t newest_time_ms_ = 0;        // Of the cluster's files. A new chain must be dated later.
  uint64_t term_ = 0;
  // These times are monotonic.
  int64_t last_ms_ = 0, retry_ms_ = 0, next_full_backup_ms_ = 0, failing_since_ms_ = 0, logged_ms_ = 0;
  int full_backup_failures_ = 0;
  int64_t first_answer_ms_ = 0;  // When this member first asked a leader what to hold.
  bool is_uploading_ = false, has_cleared_parts_ = false, is_last_tick_ = false;
  std::atomic<bool> is_stopping_ = false;
  std::promise<std::string> last_error_;  // The result of the last tick.
};

}  // namespace keyway::backup
