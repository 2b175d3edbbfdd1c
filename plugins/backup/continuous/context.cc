// SPDX-License-Identifier: Apache-2.0
#include "context.h"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <optional>

#include "backup/name.h"
#include "destination.h"
#include "keyway/error.hpp"

namespace keyway::backup {
namespace {

Gauge MakeErrnoGauge(const kw_host* host, std::string_view option) {
  return Gauge(host, "keyway_backup_last_failure_errno",
               "Why the directory of this option was not writable at the last failed backup, as an errno. "
               "Otherwise 0.",
               {{"option", option}});
}

}  // namespace

int64_t Options::ComputeFullEveryMs() const {
  return is_continuous && retention_ms != 0 ? std::min(period_ms, retention_ms) : period_ms;
}

int64_t Options::ComputeRetentionMs(int64_t chain_period_s) const {
  constexpr int64_t kDefaultKeep = 28;
  constexpr int64_t kWeekMs = 604'800'000;
  const int64_t longest_ms = std::max(chain_period_s * 1000, is_continuous ? period_ms : 0);
  if (retention_ms != 0 || longest_ms == 0) return retention_ms;
  return std::max(keep * longest_ms, keep >= kDefaultKeep ? kWeekMs : 0);
}

Metrics::Metrics(const kw_host* host, bool is_continuous)
    : last_success(Gauge(host, "keyway_backup_last_success_timestamp_seconds",
                         "Start time of the newest backup that this member knows of.")),
      last_failure(Gauge(host, "keyway_backup_last_failure_timestamp_seconds",
                         "Time of this member's last failed backup.")),
      last_gap(Gauge(host, "keyway_backup_last_gap_timestamp_seconds",
                     "Time at which this member last found a gap or a damaged file in the backup.")),
      last_verified(Gauge(host, "keyway_backup_last_verified_timestamp_seconds",
                          "Time at which this member last finished reading the newest chain back.")),
      last_bytes(Gauge(host, "keyway_backup_bytes", "Size of this member's last backup.")),
      saved_revision(Gauge(host, "keyway_backup_saved_revision",
                           "Newest revision that this member knows to be restorable.")),
      full_failures(Gauge(host, "keyway_backup_full_failures",
                          "Full backups that have failed in a row on this member.")),
      chain_unusable(Gauge(host, "keyway_backup_chain_unusable",
                           "1 while the newest chain cannot be restored, and no new chain has replaced it.")),
      unattended(Gauge(host, "keyway_backup_unattended",
                       "1 if this member waits for a leader that takes no backups.")),
      destination_differs(Gauge(host, "keyway_backup_destination_differs",
                                "1 if this member's destination lacks what the leader has saved.")),
      undeletable_chains(Gauge(host, "keyway_backup_undeletable_chains",
                               "Expired chains that the destination refused to delete.")),
      other_histories(
          Gauge(host, "keyway_backup_other_histories",
                "Other histories in the destination, because of which a restore needs --history.")),
      began_empty(
          Gauge(host, "keyway_backup_cluster_began_empty",
                "1 if this cluster began empty, and the destination has the data of an earlier one.")),
      listing_failed(Gauge(host, "keyway_backup_listing_failed",
                           "1 while the uploader cannot list the destination to check its newest chain.")),
      destination_errno(MakeErrnoGauge(host, "to")),
      work_dir_errno(MakeErrnoGauge(host, "dir")) {
  if (!is_continuous) return;
  uploader = Gauge(host, "keyway_backup_uploader", "1 if this member uploads the continuous backup.");
  unsaved_seconds =
      Gauge(host, "keyway_backup_unsaved_seconds",
            "Age of the oldest change that the continuous backup lacks. 0 on the followers of an uploader.");
  unsaved_revisions = Gauge(host, "keyway_backup_unsaved_revisions",
                            "Revisions that the continuous backup lacks. 0 on the followers of an uploader.");
  saved_index = Gauge(
      host, "keyway_backup_saved_index",
      "Raft index up to which this member has uploaded all changes, including those of users and settings.");
  held_from = Gauge(host, "keyway_backup_held_from_revision",
                    "Oldest revision whose records the continuous backup still needs. 0 if it needs none.");
}

bool Context::Wait(int wait_ms) const {
  pollfd readable = {stop, POLLIN, 0};
  return ::poll(&readable, 1, wait_ms) <= 0;
}

bool Context::AreKeysHidden() const {
  const uint64_t reason = Load(node->closed);
  return reason != KW_CLOSED_NONE && reason != KW_CLOSED_FROZEN;
}

bool Context::IsUploader() const {
  if (Load(node->serving) == 0 || AreKeysHidden()) return false;
  if (!options().is_on_all) return Load(node->leader_id) == Load(node->member_id);
  return Load(node->is_learner) == 0 ||
         Load(node->is_read_replica) != 0;  // Other learners cannot confirm a read.
}

bool Context::SharesChainsWith(uint64_t member) const {
  return !options().is_on_all || member == Load(node->member_id);
}

std::string Context::ClearPartPath(std::string_view kind, uint64_t branch) const {
  const BackupName name = {.cluster = Load(node->cluster_id), .member = Load(node->member_id) ^ branch};
  const bool is_in_destination = kind.empty() && is_directory();
  std::string path = (is_in_destination ? to : work_dir) + "/" + name.ToText() + std::string(kind) + ".part";
  if (is_in_destination) {
    RemoveFile(path, stop);
  } else {
    ::unlink(path.c_str());
  }
  return path;
}

int64_t Context::AskClusterTimeMs() const {
  constexpr uint64_t kWaitNs = 2'000'000'000;
  const int64_t asked_ms = MonoMs(), own_ms = WallMs();
  const Answer answer =
      Ask(KW_REQ_REVISION_TIMES,
          kw_times_request{.req = {.deadline_ns = clock.MonoNs() + kWaitNs}, .after_revision = INT64_MAX});
  if (!answer.ok() || answer->times->now_us == 0) return own_ms;
  // This member's reading is the more precise one if the majority agrees with it.
  const int64_t majority_ms = static_cast<int64_t>(answer->times->now_us / 1000) - (MonoMs() - asked_ms);
  return std::abs(majority_ms - own_ms) <= 1000 ? own_ms : majority_ms;
}

absl::Status Context::ConfirmCurrent() const {
  constexpr uint64_t kWaitNs = 2'000'000'000;
  if (!Wait(0)) return absl::CancelledError("the member is shutting down");
  if (Load(node->leader_id) == 0) return absl::UnavailableError("the cluster has no leader");
  const Answer answer = Ask(KW_REQ_MEMBER_LIST, kw_request{.deadline_ns = clock.MonoNs() + kWaitNs});
  if (answer.ok()) return absl::OkStatus();
  return absl::UnavailableError(std::string("cannot confirm that this member is current: ") + answer.text());
}

absl::Status Context::AwaitAcknowledgedWrites() const {
  constexpr int64_t kWaitMs = 1'500;
  constexpr int kPollMs = 5;
  const int64_t end_ms = MonoMs() + kWaitMs;
  std::optional<uint64_t> index;
  do {
    const Answer answer = Ask(KW_REQ_STATUS, kw_request{});
    if (!answer.ok())
      return absl::UnavailableError(std::string("cannot read this member's status: ") + answer.text());
    if (!index.has_value()) index = answer->status->raft_index;
    if (answer->status->raft_applied_index >= *index) return absl::OkStatus();
  } while (MonoMs() < end_ms && Wait(kPollMs));
  return absl::UnavailableError("this member has not applied the log up to entry " + std::to_string(*index) +
                                ", so the backup may lack writes that another member has acknowledged");
}

Answer Context::AskSnapshot(uint64_t id, uint64_t flags) const {
  return Ask(KW_REQ_SNAPSHOT,
             kw_snapshot_request{.req = {.flags = KW_REQ_SERIALIZABLE}, .id = id, .snapshot_flags = flags});
}

absl::Status CatchErrors(const std::function<absl::Status()>& work) {
  absl::Status status;
  kw_error thrown = NoError();
  const int32_t code = Guard(&thrown, [&] {
    status = work();
    return int32_t{KW_OK};
  });
  return code == KW_OK ? status : absl::InternalError(thrown.text);
}

}  // namespace keyway::backup
