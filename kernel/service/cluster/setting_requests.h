// SPDX-License-Identifier: Apache-2.0
//
// SettingRequests serves the requests for cluster settings and for a reload, and puts the replicated settings into
// force. The SettingsHost decides what a setting means. [core]
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "kernel/base/inbox.h"
#include "kernel/base/settings_host.h"
#include "kernel/replica/self.h"
#include "kernel/service/answer.h"
#include "kernel/service/cluster/cluster_upgrade.h"
#include "kernel/service/verbs.h"
#include "kernel/service/write/proposals.h"
#include "kernel/state/proposal.h"
#include "kernel/state/state.h"

namespace keyway::core {

// Encodes a KW_REQ_SETTING_SET or KW_REQ_SETTING_RESET as a command.
void EncodeSettingChange(const ProposalSource& source, const kw_request& request, const Chosen& chosen,
                         std::string* out);

class SettingRequests {
 public:
  // Dependencies, not owned. They must outlive this object.
  struct Parts {
    Self* self;
    const State* state;
    Proposals* proposals;
    const ClusterUpgrade* upgrade;
    SettingsHost* maybe_host;
    Inbox* inbox;  // The host's results return through it.
  };
  explicit SettingRequests(const Parts& parts) : parts_(parts) {}

  void ListSettings(Answer answer) const;
  // Proposes a set or a reset once the host has validated it.
  void ChangeSetting(Answer answer);
  void Reload(Answer answer);

  // Passes the replicated settings to the host, and puts the options that it returns into force. It also calls
  // ApplyRules() for every other kind.
  void ApplySettings();
  // Passes the rules of one kind to the host.
  void ApplyRules(uint32_t kind) const;
  // Forgets requests that timed out while they waited for the host.
  void Tick();

 private:
  // Keeps `answer` until the returned function is called on any thread, and then calls `finish` on the core thread.
  template <typename Result>
  std::function<void(Result)> AwaitHost(Answer answer,
                                        void (SettingRequests::*finish)(Answer, const Result&));
  void FinishChange(Answer answer, const std::string& error);
  void FinishReload(Answer answer, const ReloadResult& result);

  const Parts parts_;
  ClusterSettings settings_;  // A copy that remains valid while a snapshot replaces the state.
  std::map<uint64_t, Answer> waiting_;
  uint64_t last_id_ = 0;
};

}  // namespace keyway::core
