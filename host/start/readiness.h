// SPDX-License-Identifier: Apache-2.0
//
// Tells the log and the service manager when the node serves clients, and which members it waits for.
//
// force_new_cluster acts only once, because a forgotten option cannot be told from a new recovery. A member that has ignored
// the option and finds no quorum ends its start, so that a cluster manager does not wait for a recovery that never comes.
#pragma once

#include <cstdint>
#include <string>

#include "host/config/config.h"
#include "host/start/silent_members.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/plugin/tables.h"

namespace keyway {

// It belongs to the control thread.
class Readiness {
 public:
  // All arguments outlive this object, and this object outlives the node. `is_first_start`: the node had no data.
  Readiness(const Config& config, const Role<kw_transport>& transport, bool is_first_start, Clock* clock,
            Logger* logger);

  // Looks at the node, and reports any change.
  void Poll(core::MemberHandle* node);
  // Returns whether the node has served clients.
  bool is_ready() const { return is_ready_; }
  // Returns whether the service manager has been told that the start is complete.
  bool has_notified() const { return has_notified_; }
  // Returns why the node must exit, or an empty string.
  const std::string& failure() const { return failure_; }

 private:
  void ReportSilentMembers(const SilentMembers::Names& names);
  // Keeps the service manager waiting, beyond its own timeout.
  void ExtendStart(uint64_t now_ns);
  // Returns whether the start may still fail for lack of a quorum.
  bool CheckForcedStart(const core::MemberHandle& node);

  const std::string name_;
  Clock* const clock_;
  Logger* const logger_;
  SilentMembers silent_;
  uint64_t notify_at_ns_ = 0;  // The first Poll() sets it, and a start that can complete puts it off.
  uint64_t extend_at_ns_ = 0;
  bool is_ready_ = false;
  bool has_notified_ = false;
  const uint64_t forced_wait_ns_;
  bool needs_leader_;             // force_new_cluster is set, and this start has not seen a leader yet.
  uint64_t silent_since_ns_ = 0;  // It is 0 unless the start waits for silent members.
  std::string failure_;
};

}  // namespace keyway
