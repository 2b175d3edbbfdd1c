// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "backup/continuous/catalog.h"
#include "chain_index.h"
#include "context.h"
#include "full_backup.h"
#include "hold_keeper.h"
#include "lag_meter.h"
#include "step_reader.h"
#include "upkeep.h"
#include "witness.h"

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
  explicit Uploader(const Parts& parts);

  // Does whatever is due. Call it several times a second.
  void Tick();
  // [control] Makes the next tick upload what has been applied, and waits briefly for that. Call it once, at a stop.
  void UploadLastChanges();

 private:
  struct Session {
    continuous::BaseName base;
    uint64_t history = 0;  // As in the chain's label.
    ChainTip tip;
    std::string last_file;
    uint64_t saved_index = 0;  // The chain has every change up to this log index.
    // The monotonic times of the full backup and of the last upload. No step of the wall clock changes what is due.
    int64_t base_ms = 0, saved_ms = 0;
    bool is_tentative = false;      // If the chain cannot be continued, that is not a gap.
    bool needs_full = false;        // It only lasts until the next full backup, whatever its age.
    bool needs_comparison = false;  // A schedule has resumed the chain, and has not compared its end yet.
  };
  // The search for another branch, after this member has left one.
  struct Departure {
    std::set<uint64_t> branches;
    std::string reason;
    bool needs_new_branch = false;
  };
  // Repeated failures wait for longer and longer.
  struct Backoff {
    int full_failures = 0, losses = 0, unreadable_resumes = 0;
    int64_t last_loss_ms = 0, next_full_backup_ms = 0, retry_ms = 0, failing_since_ms = 0, logged_ms = 0;
  };

  absl::Status RunIfDue();
  // Ends the work on the chain, and cancels a running full backup.
  void Resign();
  void FollowLeader();
  [[nodiscard]] bool IsDue(int64_t now_ms) const;
  [[nodiscard]] bool IsFullBackupDue() const;
  // Returns whether the chain has a later step than this member's last one.
  [[nodiscard]] bool IsOvertaken() const;
  void NoteFailure(const absl::Status& status, int64_t begun_ms);
  void HandleLoss(const Upkeep::Loss& loss);

  absl::Status Advance();
  absl::Status Resume();
  absl::Status ChooseBranch(const std::vector<ChainHead>& heads, uint64_t history);
  absl::Status ResumeChain(const continuous::Chain& chain, bool is_tentative);
  absl::Status OpenChain(const continuous::Chain& chain);
  absl::Status Upload();
  absl::Status UploadStep();
  absl::Status AdoptFullBackup();
  [[nodiscard]] absl::Status PrepareDirectories() const;

  void CompareResumedChain();
  void StartFullBackup();
  void LeaveBranch(const std::string& reason);
  void EndChain(const std::string& reason, bool is_gap);
  // Tells the other parts where the chain ends.
  void PublishTip() const;

  const Parts parts_;
  const Context& context_;
  const std::unique_ptr<BackupPlace> place_;
  Witness witness_{&context_, parts_.hold, place_.get()};
  std::optional<Session> session_;
  std::unique_ptr<FullBackup> full_backup_;
  std::set<uint64_t> ended_chains_;  // This process never continues them.
  continuous::BranchMark mark_;      // Only its history and its branch are set.
  Departure departure_;
  int64_t base_revision_max_ = 0;  // See ForkWatch.
  uint64_t term_ = 0;
  Backoff backoff_;
  // These times are monotonic.
  int64_t last_ms_ = 0, serving_since_ms_ = 0;
  int64_t first_answer_ms_ = 0;  // When this member first asked a leader what to hold.
  bool is_uploading_ = false, is_last_tick_ = false;
  std::atomic<bool> is_stopping_ = false;
  std::atomic<bool> has_no_successor_ = false;  // This member was the uploader, and knows of no later leader.
  std::promise<absl::Status> last_status_;      // The result of the last tick.
};

// The parts of a running backup. The owner calls Tick() of the last three.
struct BackupParts {
  explicit BackupParts(Context shared) : context(std::move(shared)) {}

  const Context context;
  LagMeter lag{&context.metrics};
  HoldKeeper hold{&context, &lag};
  Upkeep upkeep{&context, &hold, &lag};
  Uploader uploader{{&context, &hold, &lag, &upkeep}};
};

}  // namespace keyway::backup
