// SPDX-License-Identifier: Apache-2.0
#include "host/policy/policy_host.h"

#include <utility>

#include "host/policy/browse.h"
#include "host/policy/copy_guard.h"
#include "host/policy/quota_usage.h"
#include "host/policy/restore_requests.h"

namespace keyway::core {
namespace {

// Applying a password change would end the user's tokens and streams, even with the same secret. This member's state may
// be stale, so it counts only with KW_REQ_SERIALIZABLE, which an API plugin sets after a linearizable read of the secret.
bool IsUnchangedPassword(const KernelView& kernel, const Answer& answer) {
  if (answer.request().kind != KW_REQ_USER_CHANGE_PASSWORD) return false;
  const auto& change = answer.As<kw_user_request>();
  const auth::User* const user = kernel.users().FindUser(ToView(change.name));
  return (change.req.flags & KW_REQ_SERIALIZABLE) != 0 && user != nullptr &&
         user->secret == ToView(change.secret);
}

}  // namespace

PolicyHost::PolicyHost(const Kernel& kernel, SettingsHost* maybe_settings)
    : kernel_(kernel),
      witnesses_(kernel),
      auto_compaction_(kernel),
      autopilot_(kernel),
      rules_(kernel, maybe_settings),
      space_guard_(kernel),
      lock_delay_(kernel) {}

bool PolicyHost::WasHeldUp() {
  const uint64_t before_ms = std::exchange(tick_time_ms_, kernel_.now_ms());
  const bool is_tick_late =
      before_ms != 0 && 2 * (kernel_.now_ms() - before_ms) >= 3 * uint64_t{kernel_.config().tick_ms};
  return IsStarvedOfCpu() || is_tick_late || kernel_.IsStoreBacklogged();
}

void PolicyHost::OnTick() {
  auto_compaction_.Tick();
  autopilot_.Tick(WasHeldUp());
  rules_.Tick();
  space_guard_.Tick();
  witnesses_.Tick();
  lock_delay_.Tick();
}

void PolicyHost::CheckProposal(Answer* answer) {
  GuardMigrationCopy(kernel_, answer);
  if (*answer) lock_delay_.CheckWrite(answer);
  if (*answer) space_guard_.CheckWrite(answer);
  if (*answer && IsUnchangedPassword(kernel_, *answer)) answer->Ok(answer->NewReply());
}

void PolicyHost::OnMemberChange(const ProposalSource& source, const MemberChange& change) {
  if (const uint16_t kind = autopilot_.OnApplied(source, change); kind != 0)
    OnAutopilotStep(kind, change.member.id);
}

std::shared_ptr<ReadTask> PolicyHost::BeginRead(Answer* answer) {
  switch (answer->request().kind) {
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
      return BeginBrowse(std::move(*answer), kernel_);
    case KW_REQ_QUOTA_USAGE:
      return BeginQuotaUsage(std::move(*answer), kernel_);
    case KW_REQ_RESTORE:
      AnswerRestoreQuery(std::move(*answer), kernel_, &witnesses_);
      return nullptr;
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
