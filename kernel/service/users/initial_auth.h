// SPDX-License-Identifier: Apache-2.0
//
// [cluster] initial_auth: a cluster without a root user gets one, and authentication is enabled, before any client is
// served. The leader proposes ordinary auth changes in one log entry, so this needs no gated feature. Until a member has
// applied that entry, Self::awaits_auth makes it refuse clients.
//
// A cluster that already has a root user keeps it, and the password. If authentication is disabled there, a starting member
// refuses clients, and exits as soon as a quorum has confirmed that state.
#pragma once

#include "kernel/raft/raft.h"
#include "kernel/replica/self.h"
#include "kernel/service/write/proposals.h"
#include "kernel/state/state.h"

namespace keyway::core {

bool HasRootUser(const State& state);

// Updates Self::awaits_auth. It must be called only between two log entries.
void UpdateAwaitsAuth(const State& state, Self* self);

// Proposes the root user if this member leads and one is needed. Returns whether it has proposed.
bool ProposeInitialAuth(const raft::Raft& raft, const State& state, Self* self, Proposals* proposals);

// Stops a starting member whose confirmed state has a root user, but no authentication.
void RefuseStartWithoutAuth(Self* self);

// Call it at each tick. It logs now and then if the option is set, but authentication is not enabled.
void WarnOfMissingAuth(const raft::Raft& raft, const State& state, const Self& self);

}  // namespace keyway::core
