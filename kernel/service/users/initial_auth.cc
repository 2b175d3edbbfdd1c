// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/users/initial_auth.h"

#include <string>

#include "kernel/auth/coding.h"
#include "kernel/service/users/user_requests.h"
#include "kernel/state/proposal.h"

namespace keyway::core {

bool HasRootUser(const State& state) { return state.users.FindUser(auth::kRoot) != nullptr; }

void UpdateAwaitsAuth(const State& state, Self* self) {
  if (!self->config.policy.start.root_secret.has_value()) return;
  // On a member that serves, `auth disable` takes effect, because replacing the token key needs it.
  self->awaits_auth = !HasRootUser(state) || (self->node.serving == 0 && !state.users.is_enabled());
}

bool ProposeInitialAuth(const raft::Raft& raft, const State& state, Self* self, Proposals* proposals) {
  if (!self->awaits_auth || HasRootUser(state) || state.is_partial) return false;
  if (raft.role() != raft::Role::kLeader || raft.transferring()) return false;
  // An entry of an earlier leader may still create the user.
  if (raft.TermAt(raft.applied_index()) != raft.term()) return false;
  auth::Change change;
  change.user = change.role = auth::kRoot;
  change.secret = *self->config.policy.start.root_secret;
  change.no_password = change.secret.empty();
  change.token_key = DrawTokenKey(self);
  std::string commands;
  for (const auth::ChangeKind kind : {auth::ChangeKind::kAddUser, auth::ChangeKind::kAddRole,
                                      auth::ChangeKind::kGrantRole, auth::ChangeKind::kEnable}) {
    change.kind = kind;
    EncodeAuthProposal({}, auth::Encode(change), &commands);
    change.secret.clear();
    change.token_key.clear();
  }
  proposals->ProposeAlone(commands);
  Log(self->logger, KW_LOG_INFO, "initial_auth_proposed", {{"has_password", !change.no_password}});
  return true;
}

void RefuseStartWithoutAuth(Self* self) {
  self->Fail(
      "[cluster] initial_auth or initial_root_password_file is set, but the cluster has a root user and "
      "authentication is disabled, so this member would serve every client. Run `keywayctl auth enable` on a "
      "running member. If none runs, start one without the option first. To keep authentication disabled, "
      "remove the option");
}

void WarnOfMissingAuth(const raft::Raft& raft, const State& state, const Self& self) {
  constexpr uint64_t kFirstTick = 100, kEveryTicks = 6000;
  if (!self.config.policy.start.root_secret.has_value() || self.ticks % kEveryTicks != kFirstTick) return;
  if (state.users.is_enabled() || state.is_partial || raft.leader() == 0) return;
  Log(self.logger, KW_LOG_WARN, "initial_auth_not_applied",
      {{"reason",
        !HasRootUser(state)
            ? "the leader has not created the root user, so this member refuses clients. Set "
              "the option on all members"
            : "authentication is disabled, so this member would refuse to start again. Run `keywayctl "
              "auth enable`, or remove the option"}});
}

}  // namespace keyway::core
