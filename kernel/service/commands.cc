// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/commands.h"

#include <algorithm>
#include <array>
#include <cstddef>

#include "kernel/service/write/applier.h"
#include "kernel/service/write/forwarded.h"
#include "kernel/service/admission/touches.h"

namespace keyway::core {
namespace {

using auth::Right;

bool Puts(const Proposal& command) { return HasPut(command.txn); }
bool Always(const Proposal&) { return true; }

Outcome TouchesOfTxn(const Proposal& command, auth::Ask ask) { return auth::TouchesOf(command.txn, ask); }
Outcome TouchesOfRevoke(const Proposal& command, auth::Ask ask) {
  return TouchesOfLease(command.lease, Right::kWriteLease, ask);
}
Outcome TouchesOfAlarm(const Proposal& command, auth::Ask ask) {
  return TouchesOfAlarmBy(command.action, ask);
}

Outcome AskedByNobody(const Proposal&, auth::Ask) { return {}; }

constexpr CommandRow kRows[] = {
    {.kind = ProposalKind::kTxn,
     .writes = true,
     .takes_space = Puts,
     .touches = TouchesOfTxn,
     .check = &Forwarded::CheckTxn,
     .apply = &Applier::ApplyKeys},
    {.kind = ProposalKind::kCompact,
     .writes = true,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::TakeAll,
     .apply = &Applier::ApplyCompact},
    {.kind = ProposalKind::kLeaseGrant,
     .writes = true,
     .takes_space = Always,
     .touches = Needs<Right::kSomebody>,
     .check = &Forwarded::CheckGrant,
     .apply = &Applier::ApplyGrant},
    {.kind = ProposalKind::kLeaseRevoke,
     .writes = true,
     .touches = TouchesOfRevoke,
     .check = &Forwarded::TakeAll,
     .apply = &Applier::ApplyKeys},
    {.kind = ProposalKind::kLeaseExpire,
     .writes = true,
     .touches = AskedByNobody,
     .apply = &Applier::ApplyExpire},
    {.kind = ProposalKind::kMemberChange,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::CheckPublished,
     .apply = &Applier::ApplyMemberChange},
    {.kind = ProposalKind::kBootstrap, .touches = AskedByNobody, .apply = &Applier::ApplyBootstrap},
    {.kind = ProposalKind::kDigestMark, .touches = AskedByNobody, .apply = &Applier::ApplyDigestMark},
    {.kind = ProposalKind::kDigestVerdict, .touches = AskedByNobody, .apply = &Applier::ApplyDigestVerdict},
    {.kind = ProposalKind::kAuthChange,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::CheckAuthChange,
     .apply = &Applier::ApplyAuthChange},
    {.kind = ProposalKind::kAlarm,
     .touches = TouchesOfAlarm,
     .check = &Forwarded::TakeAll,
     .apply = &Applier::ApplyAlarm},
    {.kind = ProposalKind::kDowngrade,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::TakeAll,
     .apply = &Applier::ApplyDowngrade},
    {.kind = ProposalKind::kLeaseCheckpoint,
     .touches = AskedByNobody,
     .check = &Forwarded::CheckLeaseCheckpoint,
     .apply = &Applier::ApplyLeaseCheckpoint},
    {.kind = ProposalKind::kFailover, .touches = AskedByNobody, .apply = &Applier::ApplyFailover},
    {.kind = ProposalKind::kClusterVersion, .touches = AskedByNobody, .apply = &Applier::ApplyClusterVersion},
    {.kind = ProposalKind::kRuleChange,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::TakeAll,
     .apply = &Applier::ApplyRuleChange},
    {.kind = ProposalKind::kRestore,
     .touches = Needs<Right::kRoot>,
     .check = &Forwarded::CheckRestore,
     .apply = &Applier::ApplyRestore},
};

constexpr size_t kKindsEnd = static_cast<size_t>(ProposalKind::kEnd);
constexpr size_t kUnusedKinds = 1 + 9;  // 0, and 11 to 19.

constexpr auto kCommands = [] {
  std::array<CommandRow, kKindsEnd> by_kind{};
  for (const CommandRow& row : kRows) by_kind[static_cast<size_t>(row.kind)] = row;
  return by_kind;
}();
constexpr auto kWithoutRow =
    std::ranges::count_if(kCommands, [](const CommandRow& row) { return row.apply == nullptr; });
constexpr bool SaysWhoMayAsk(const CommandRow& row) {
  return row.touches != nullptr && (row.check != nullptr || row.touches == AskedByNobody);
}
static_assert(kWithoutRow == kUnusedKinds,
              "a kind of command has no row, or its row does not say what it does");
static_assert(std::ranges::all_of(kRows, SaysWhoMayAsk),
              "a row does not say who may ask, or whether members forward what they are asked");

}  // namespace

const CommandRow& CommandOf(ProposalKind kind) { return kCommands[static_cast<size_t>(kind)]; }

Outcome CheckAlarms(const Upkeep& upkeep, const Proposal& command) {
  if (upkeep.alarms.empty()) return {};
  const CommandRow& row = CommandOf(command.kind);
  if (row.writes && upkeep.HasAlarm(KW_ALARM_CORRUPT)) return Failure(KW_DETAIL_CORRUPT);
  const bool takes_space = row.takes_space != nullptr && row.takes_space(command);
  return takes_space && upkeep.HasAlarm(KW_ALARM_NO_SPACE) ? Failure(KW_DETAIL_NO_SPACE) : Outcome{};
}

}  // namespace keyway::core
