// SPDX-License-Identifier: Apache-2.0
#include "host/policy/policy_host.h"

#include <algorithm>
#include <utility>

#include "host/policy/browse.h"
#include "host/policy/copy_guard.h"
#include "host/policy/quota_usage.h"
#include "kernel/service/admission/fair_tuning.h"

namespace keyway::core {
namespace {

// Applying a password change would end the user's tokens and streams, even with the same secret. This member's state may
// be stale, so it counts only with KW_REQ_SERIALIZABLE, which an API plugin sets after a linearizable read of the secret.
bool IsUnchangedPassword(const State& state, const Answer& answer) {
  if (answer.request().kind != KW_REQ_USER_CHANGE_PASSWORD) return false;
  const auto& change = answer.As<kw_user_request>();
  const auth::User* const user = state.users.FindUser(ToView(change.name));
  return (change.req.flags & KW_REQ_SERIALIZABLE) != 0 && user != nullptr &&
         user->secret == ToView(change.secret);
}

}  // namespace

PolicyHost::PolicyHost(Service* service, SettingsHost* maybe_settings)
    : service_(service),
      auto_compaction_({parts().self, parts().raft, parts().state, &service->proposals}),
      autopilot_({parts().self, parts().raft, parts().state, parts().damage, parts().peers, &service->changes,
                  parts().metrics, &service->availability}),
      rules_(service, maybe_settings),
      space_guard_(service) {}

bool PolicyHost::WasHeldUp() {
  const Self& self = *parts().self;
  const uint64_t before_ms = std::exchange(tick_time_ms_, self.now_ms());
  const bool is_tick_late =
      before_ms != 0 && 2 * (self.now_ms() - before_ms) >= 3 * uint64_t{self.config.tick_ms};
  // From this backlog on, the kernel throttles writes.
  const size_t backlog_bytes = std::min(kContendedUnstoredBytesMax, self.config.memory.unstored_bytes_max);
  return IsStarvedOfCpu() || is_tick_late || parts().checkpointer->unstored_bytes() >= backlog_bytes;
}

void PolicyHost::OnTick() {
  auto_compaction_.Tick();
  autopilot_.Tick(WasHeldUp());
  rules_.Tick();
  space_guard_.Tick();
}

void PolicyHost::CheckProposal(Answer* answer) {
  GuardMigrationCopy(service_->state(), answer);
  if (*answer) space_guard_.CheckWrite(answer);
  if (*answer && IsUnchangedPassword(service_->state(), *answer)) answer->Ok(answer->NewReply());
}

void PolicyHost::OnMemberChange(const ProposalSource& source, const MemberChange& change) {
  if (const uint16_t kind = autopilot_.OnApplied(source, change); kind != 0)
    OnAutopilotStep(kind, change.member.id);
}

std::shared_ptr<ReadTask> PolicyHost::BeginRead(Answer* answer) {
  switch (answer->request().kind) {
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
      return BeginBrowse(std::move(*answer), service_->state());
    case KW_REQ_QUOTA_USAGE:
      return BeginQuotaUsage(std::move(*answer), service_->state(), parts().self->config.quota_bytes);
    case KW_REQ_RULE_LIST:
      rules_.ListRules(std::move(*answer));
      return nullptr;
    default:
      return nullptr;
  }
}

void PolicyHost::RunRequest(Answer* answer) {
  switch (answer->request().kind) {
    case KW_REQ_SETTINGS_LIST:
      return rules_.ListRules(std::move(*answer));
    case KW_REQ_SETTING_SET:
    case KW_REQ_SETTING_RESET:
    case KW_REQ_RULE_SET:
    case KW_REQ_RULE_REMOVE:
      return rules_.ChangeRule(std::move(*answer));
    case KW_REQ_RELOAD:
      return rules_.Reload(std::move(*answer));
    default:
      return;
  }
}

}  // namespace keyway::core
