// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/alarms.h"

#include <algorithm>
#include <string>
#include <utility>

namespace keyway::core {
namespace {

constexpr uint64_t kRaiseAgainMs = 1000;

}  // namespace

// ---- for clients -----------------------------------------------------------------------------------------

std::string_view AlarmName(uint32_t kind) {
  switch (kind) {
    case KW_ALARM_NO_SPACE:
      return "NOSPACE";
    case KW_ALARM_CORRUPT:
      return "CORRUPT";
    default:
      return "UNKNOWN";
  }
}

std::string AlarmText(const Alarm& alarm) {
  const bool has_name = alarm.kind == KW_ALARM_NO_SPACE || alarm.kind == KW_ALARM_CORRUPT;
  const std::string kind =
      has_name ? std::string(AlarmName(alarm.kind)) : std::to_string(static_cast<int32_t>(alarm.kind));
  return (alarm.member == 0 ? "" : "memberID:" + std::to_string(alarm.member) + " ") + "alarm:" + kind;
}

std::vector<Alarm> ActiveAlarms(const Upkeep& upkeep, const Damage& damage) {
  std::vector<Alarm> alarms(upkeep.alarms.begin(), upkeep.alarms.end());
  for (uint64_t member : damage.Members()) {
    const Alarm alarm = {KW_ALARM_CORRUPT, member};
    if (!upkeep.alarms.contains(alarm)) alarms.push_back(alarm);
  }
  return alarms;
}

void PutAlarms(const std::vector<Alarm>& alarms, Reply* reply) {
  kw_alarm* out = reply->arena.NewArray<kw_alarm>(alarms.size());
  reply->alarms = out;
  reply->alarm_count = alarms.size();
  for (const Alarm& alarm : alarms) *out++ = {.member_id = alarm.member, .kind = alarm.kind};
}

// ---- NOSPACE ---------------------------------------------------------------------------------------------

bool SpaceAlarm::IsOn() const {
  return parts_.state->upkeep.alarms.contains({KW_ALARM_NO_SPACE, parts_.self->identity.member_id});
}

void SpaceAlarm::Refuse(Answer answer) {
  if (IsOn()) return answer.Fail(Failure(KW_DETAIL_NO_SPACE));
  refused_.push_back(std::move(answer));
  Raise();
}

void SpaceAlarm::Raise() {
  const uint64_t now_ms = std::max<uint64_t>(parts_.self->now_ms(), 1);
  if (parts_.raft->leader() == 0 || (raised_ms_ != 0 && now_ms < raised_ms_ + kRaiseAgainMs)) return;
  raised_ms_ = now_ms;
  const uint64_t self = parts_.self->identity.member_id;
  std::string command;
  EncodeAlarmProposal({.origin = self}, KW_ALARM_ACTIVATE, {.member_id = self, .kind = KW_ALARM_NO_SPACE},
                      &command);
  parts_.proposals->AddOwn(command);
}

void SpaceAlarm::Tick() {
  std::erase_if(refused_, [](const Answer& answer) { return !answer; });  // They have waited for too long.
  OnApplied();                                                            // A snapshot may have brought it.
  const bool is_over = parts_.admission->IsOverQuota();
  const bool is_known = parts_.state->upkeep.HasAlarm(KW_ALARM_NO_SPACE);
  if (!refused_.empty() || (is_over && !was_over_ && !is_known)) Raise();
  // Said once, be it by another: who disarms the alarm is not overruled at once.
  was_over_ = is_over && (was_over_ || is_known);
}

void SpaceAlarm::OnApplied() {
  if ((raised_ms_ == 0 && refused_.empty()) || !IsOn()) return;
  raised_ms_ = 0;
  for (Answer& answer : std::exchange(refused_, {})) alarmed_.push_back(std::move(answer));
}

void SpaceAlarm::Step() {
  for (size_t left = parts_.self->config.steps.requests_per_turn(); left != 0 && !alarmed_.empty(); --left) {
    if (alarmed_.back()) alarmed_.back().Fail(Failure(KW_DETAIL_NO_SPACE));
    alarmed_.pop_back();
  }
}

}  // namespace keyway::core
