// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <memory>
#include <string>
#include <string_view>

#include "backup/place.h"
#include "backup/status.h"
#include "keyway/ask.hpp"
#include "keyway/kernel.h"
#include "keyway/keys.h"
#include "keyway/live.hpp"
#include "keyway/log.hpp"
#include "keyway/metrics.hpp"
#include "keyway/plugin.hpp"

namespace keyway::backup {

// The options, in the same terms for a schedule and for a continuous backup. A schedule differs in that it holds back no
// compaction, merges no files, counts its full backups, and takes them even if nothing has changed.
struct Options {
  bool is_continuous = false, is_on_all = false;
  int64_t upload_every_ms = 0;
  int64_t period_ms = 0;     // The larger of `every` and `full_every`.
  int64_t retention_ms = 0;  // It is 0 unless the option is set.
  int64_t keep = 1;
  int64_t hold_ms_max = 0;
  uint64_t hold_bytes_max = 0;

  [[nodiscard]] int64_t ComputeFullEveryMs() const;
  // Returns how long a chain stays after another has replaced it. A chain keeps the period in its label, so lowering
  // `every` shortens nothing that was promised.
  [[nodiscard]] int64_t ComputeRetentionMs(int64_t chain_period_s) const;
};

struct Metrics {
  // [control]
  Metrics(const kw_host* host, bool is_continuous);

  Gauge last_success, last_failure, last_gap, last_verified, last_bytes, saved_revision;
  Gauge full_failures, chain_unusable, unattended, destination_differs, undeletable_chains;
  Gauge other_histories, began_empty, listing_failed;
  Gauge destination_errno, work_dir_errno;
  Gauge uploader, unsaved_seconds, unsaved_revisions, saved_index,
      held_from;  // A schedule does not publish these.
};

// What the threads of the plugin share. It does not change, so any thread may use it.
struct Context {
  const kw_host* host = nullptr;
  const kw_node_state* node = nullptr;
  const kw_keys* maybe_keys = nullptr;
  const LiveValue<Options>* live_options = nullptr;
  std::string to;
  std::string work_dir;  // A local directory.
  // The argument is a descriptor that cancels the destination's calls.
  std::function<std::unique_ptr<BackupPlace>(int)> open_destination;
  int stop = -1;  // It becomes readable when the plugin stops.
  std::launch full_backup_launch = std::launch::async;
  Logger log;
  Clock clock;
  Metrics metrics;

  [[nodiscard]] Options options() const { return *live_options->Get(); }
  [[nodiscard]] int64_t WallMs() const { return static_cast<int64_t>(clock.WallNs() / 1'000'000); }
  [[nodiscard]] int64_t MonoMs() const { return static_cast<int64_t>(clock.MonoNs() / 1'000'000); }
  // Returns the time by the clocks of the majority, or by this member's if they do not answer.
  [[nodiscard]] int64_t AskClusterTimeMs() const;
  void SetToNow(const Gauge& gauge) const { gauge.Set(static_cast<uint64_t>(WallMs() / 1000)); }
  // Returns false, at once, if the plugin is stopping.
  [[nodiscard]] bool Wait(int wait_ms) const;

  // Returns whether the cluster is being restored, or is new and not known to be the first. Nothing is then uploaded or deleted.
  [[nodiscard]] bool AreKeysHidden() const;
  // Returns whether this member should upload now.
  [[nodiscard]] bool IsUploader() const;
  // Returns whether this member continues and deletes the chains that `member` has begun.
  [[nodiscard]] bool SharesChainsWith(uint64_t member) const;
  [[nodiscard]] bool is_directory() const { return !ParseS3Url(to); }
  // Returns the path at which this member assembles one kind of file, after deleting what a crash has left there. A full
  // backup has the empty kind, and is assembled in a destination that is a directory. A clone has the same IDs, but another branch.
  [[nodiscard]] std::string ClearPartPath(std::string_view kind, uint64_t branch = 0) const;
  // Fails unless this member has applied every write that was acknowledged before the call.
  [[nodiscard]] absl::Status ConfirmCurrent() const;
  // Waits briefly until this member has applied the Raft index of its status. On the leader, that index covers the writes
  // that followers have acknowledged. Unlike ConfirmCurrent(), it needs no further message from the other members than
  // the acknowledgements that are already under way.
  [[nodiscard]] absl::Status AwaitAcknowledgedWrites() const;

  template <typename Request>
  Answer Ask(uint16_t kind, Request request) const {
    return Asker(host, {.kind = KW_CALLER_INTERNAL}).Ask(kind, &request);
  }
  [[nodiscard]] Answer AskSnapshot(uint64_t id, uint64_t flags) const;
};

// Reads a field of kw_node_state, which the kernel keeps current.
template <typename Number>
Number Load(const Number& cell) {
  return __atomic_load_n(&cell, __ATOMIC_RELAXED);
}

// Returns the status of `work`, or INTERNAL after an exception.
absl::Status CatchErrors(const std::function<absl::Status()>& work);

}  // namespace keyway::backup
