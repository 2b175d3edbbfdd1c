// SPDX-License-Identifier: Apache-2.0
//
// Tells the log and the service manager when the node serves clients, and which members it waits for.
#pragma once

#include <cstdint>
#include <string>

#include "host/start/silent_members.h"
#include "kernel/api/member_handle.h"
#include "kernel/base/clock.h"
#include "kernel/base/log.h"
#include "kernel/config/config.h"
#include "kernel/plugin/tables.h"

namespace keyway {

// It belongs to the control thread.
class Readiness {
 public:
  // All arguments outlive this object, and this object outlives the node.
  Readiness(const Config& config, const Role<kw_transport>& transport, Clock* clock, Logger* logger);

  // Looks at the node, and reports any change.
  void Poll(core::MemberHandle* node);
  // Returns whether the node has served clients.
  bool is_ready() const { return is_ready_; }
  // Returns whether the service manager has been told that the start is complete.
  bool has_notified() const { return has_notified_; }

 private:
  void ReportSilentMembers(const SilentMembers::Names& names);

  const std::string name_;
  Clock* const clock_;
  Logger* const logger_;
  SilentMembers silent_;
  uint64_t notify_at_ns_ = 0;  // The first Poll() sets it.
  bool is_ready_ = false;
  bool has_notified_ = false;
};

}  // namespace keyway
