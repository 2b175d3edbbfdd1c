// SPDX-License-Identifier: Apache-2.0
//
// Self: what every part of a member stands on: who it is, what it was told at its start, the time of this
// turn, where it says what happens, and how it ends for good. [core]
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <random>
#include <string>

#include "kernel/base/failure.h"
#include "kernel/base/host.h"
#include "kernel/replica/background_budget.h"
#include "kernel/replica/core_config.h"
#include "kernel/replica/core_metrics.h"
#include "kernel/replica/rare_metrics.h"
#include "kernel/state/store_format.h"
#include "keyway/kernel.h"

namespace keyway::core {

class Self {
  CoreConfig config_;  // It is first, because other members are initialized from it.

 public:
  // `logger` and `registry` outlive this.
  Self(CoreConfig told, Logger* logger, MetricsRegistry* registry);
  Self(const Self&) = delete;
  Self& operator=(const Self&) = delete;

  // Its LiveOptions change while the member runs, so read them on [core] and do not keep copies.
  const CoreConfig& config = config_;
  void SetLiveOptions(const LiveOptions& options);

  Logger* const logger;
  const CoreMetrics metrics;
  const RareMetrics rare_metrics;
  Host* host = NoHost();  // It is never null.

  std::mt19937_64 random;         // Draws what only members may know.
  std::mt19937_64 public_random;  // Draws ids that clients are told: enough of them give away its state.
  const uint64_t start;           // Random, of this process: see peer_wire.h.

  bool has_volatile_store = false;  // It keeps nothing over a restart: docs/adr/0021.

  const uint32_t supported_version = config.policy.release.supported_version;  // The newest cluster version.
  // Returns whether the cluster version must rise before this member serves clients. See service/cluster/cluster_upgrade.h.
  bool IsBelowFloor(const Membership& members) const { return members.version() < config.policy.release.floor_version; }
  // The supported version of the release that bootstrapped the cluster in this data directory, or restored it there.
  // It is 0 if the member joined a running cluster, or if release 0.1 created the directory.
  uint32_t bootstrapped_with = 0;
  // This member is new, and may lack data that was written before it started. It serves no local reads meanwhile.
  bool awaits_data = false;
  // The host sets this. It differs between members, so it may decide a response, but never a change.
  struct {
    bool is_short = false;
    uint64_t large_item_bytes_max = UINT64_MAX;  // The share of the current limit for one response or revision.
  } memory;
  // Returns how much of such a bound previous values and responses may use now.
  uint64_t ScaleToFreeMemory(uint64_t bytes_max) const {
    return std::min(bytes_max, memory.large_item_bytes_max) / (memory.is_short ? 4 : 1);
  }
  // [cluster] initial_auth has not been applied yet, so no client is served. See service/initial_auth.h.
  bool awaits_auth = config.policy.start.root_secret.has_value();

  // The text of the alarm while this member is in contact with a second cluster. See cluster_probe.h.
  std::string conflict;
  // Why this member serves no clients after a failover, or empty. See membership/fence.h.
  std::string fence;

  Identity identity;  // member_id 0: not named yet,
  Identity tried;     // and then the name that it tries, if it was told one.
  // What others are to know it by.
  const Identity& name() const { return identity.member_id != 0 ? identity : tried; }

  // What plugins read: core/published_state.h. Its revision is never behind an answer that somebody has.
  kw_node_state node{.size = sizeof(kw_node_state)};
  void PublishRevision(int64_t revision) {
    if (revision != node.revision) host->OnRevision(revision);
    std::atomic_ref<int64_t>(node.revision).store(revision, std::memory_order_relaxed);
  }

  uint64_t now_ns = 0;  // When this turn began.
  uint64_t ticks = 0;   // Since the start.
  uint64_t now_ms() const { return now_ns / 1'000'000; }

  const std::unique_ptr<BackgroundBudget> background;  // It is never null.

  // This member cannot go on: it acts on nothing any more, and the node ends. The first reason counts.
  void Fail(std::string message, FailureReason reason = FailureReason::kOther);
  // Stops the member like Fail(), but logs no error, because the daemon has work to do and then starts it again.
  void Suspend(std::string message, FailureReason reason);
  // Records the reason for a failed start, whose message is returned to the caller.
  void SetFailureReason(FailureReason reason) { failure_reason_ = reason; }
  // It ends in order. Jobs that complete from now on find it failed as well.
  void End();
  bool failed() const { return !failure_.empty(); }
  const std::string& failure() const { return failure_; }
  FailureReason failure_reason() const { return failure_reason_; }

 private:
  std::string failure_;
  FailureReason failure_reason_ = FailureReason::kOther;
};

// Returns the message for `subject`, such as "the store", which has a newer cluster version than is `supported`.
std::string ExplainTooNew(std::string_view subject, uint64_t cluster_version, uint32_t supported);

}  // namespace keyway::core
