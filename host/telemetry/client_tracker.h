// SPDX-License-Identifier: Apache-2.0
//
// ClientTracker tells the ranking who holds watches and leases, and tells the recorder about the ranking and about the
// administration that no log line describes. It belongs to the core thread.
#pragma once

#include <cstdint>
#include <string>

#include "host/admission/gate.h"
#include "host/plugins/recorder_slot.h"
#include "kernel/api/view.h"
#include "kernel/base/outcome.h"
#include "keyway/kernel.h"

namespace keyway::core {

// Returns the selector in the words of a limit's name, such as "user=ci address=10.0.0.7".
std::string DescribeClosedClient(const kw_close_request& request);

class ClientTracker {
 public:
  // Both must outlive this object. `gate` is first used when the node runs.
  ClientTracker(admission::Gate* gate, const RecorderSlot* recorder) : gate_(gate), recorder_(recorder) {}

  void OnTick(const KernelView& kernel);
  void OnRequestSucceeded(const kw_request& request, const kw_reply& reply);
  void OnWatchOpened(uint64_t id, const kw_caller& caller) {
    gate_->ranking().holders().AddWatch(id, caller);
  }
  void OnWatchEnded(uint64_t id) { gate_->ranking().holders().RemoveWatch(id); }

 private:
  void NoteRuleChange(const kw_rule_request& request) const;

  admission::Gate* const gate_;
  const RecorderSlot* const recorder_;
};

}  // namespace keyway::core
