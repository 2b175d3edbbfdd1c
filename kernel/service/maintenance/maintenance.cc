// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/maintenance.h"

#include <string>
#include <utility>
#include <vector>

#include "kernel/base/limits.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/maintenance/alarms.h"
#include "kernel/state/history.h"

namespace keyway::core {
namespace {

void DropLeft(std::vector<Answer>* answers) {
  for (Answer& answer : *answers) {
    if (answer && answer.IsLeft()) answer.Fail(kLeft);
  }
  std::erase_if(*answers, [](const Answer& answer) { return !answer; });
}

}  // namespace

void Maintenance::TellStatus(Answer answer) const {
  ReplyPtr reply = answer.NewReply();
  reply->status = MakeStatus(&reply->arena);
  answer.Ok(std::move(reply));
}

const kw_status* Maintenance::MakeStatus(Arena* arena) const {
  kw_status* status = arena->New<kw_status>();
  status->size = sizeof *status;
  kw_kv_stats stats;
  if (parts_.engine->Stats(&stats)) {
    status->db_bytes = stats.disk_bytes;
    status->db_bytes_in_use = stats.live_bytes;
  }
  status->db_bytes_quota = parts_.self->config.quota_bytes;
  status->downgrade = arena->CopyOf(parts_.state->upkeep.downgrade);
  if (const raft::Raft* raft = parts_.raft.get(); raft != nullptr) {
    status->leader = raft->leader();
    // As in etcd, no member reports a higher index than the leader.
    status->raft_index =
        std::max(raft->commit_index(), raft->role() == raft::Role::kLeader ? raft->ShownIndex() : 0);
    status->raft_term = raft->term();
    status->raft_applied_index = raft->applied_index();
    status->is_learner = raft->IsVoter() ? 0 : parts_.self->node.is_learner;
    status->history = arena->CopyOf(EncodeHistory(ReadHistory(*parts_.state, raft->applied_epoch())));
  }
  const std::vector<Alarm> alarms = ActiveAlarms(parts_.state->upkeep, *parts_.damage);
  kw_slice* errors = arena->NewArray<kw_slice>(alarms.size() + 5);
  status->errors = errors;
  if (status->leader == 0) errors[status->error_count++] = ToSlice("etcdserver: no leader");
  for (const Alarm& alarm : alarms) errors[status->error_count++] = arena->CopyOf(AlarmText(alarm));
  const std::string& damage = parts_.damage->what();
  if (!damage.empty()) errors[status->error_count++] = arena->CopyOf(damage);
  const uint32_t impairment = parts_.availability->reason();
  const bool is_said = impairment == KW_IMPAIRED_STARTING || (impairment == KW_IMPAIRED_NO_LEADER && status->leader == 0);
  if (impairment != KW_IMPAIRED_NONE && !is_said) {
    const bool is_fenced = impairment == KW_IMPAIRED_FENCED;
    errors[status->error_count++] = arena->CopyOf(is_fenced ? parts_.self->fence : parts_.availability->Describe());
  }
  if (!parts_.self->conflict.empty()) errors[status->error_count++] = arena->CopyOf(parts_.self->conflict);
  if (parts_.state->closure.is_closed()) errors[status->error_count++] = arena->CopyOf(parts_.state->closure.Explain());
  return status;
}

void Maintenance::MoveLeader(Answer answer) {
  raft::Raft& raft = *parts_.raft;
  if (raft.role() != raft::Role::kLeader) return answer.Fail(Failure(KW_DETAIL_NOT_LEADER));
  const uint64_t target = answer.As<kw_member_request>().id;
  const Member* member = parts_.state->members.Find(target);
  if (member == nullptr || member->is_learner || move_) {
    return answer.Fail(Failure(KW_DETAIL_BAD_LEADER_TRANSFEREE));
  }
  const CoreConfig& config = parts_.self->config;
  if (target == parts_.self->identity.member_id) return answer.Ok(answer.NewReply());
  move_ = std::move(answer);
  target_ = target;
  deadline_ms_ = parts_.self->now_ms() + 2 * config.election_ticks * config.tick_ms;
  raft.TransferLeadership(target);
}

void Maintenance::Defragment(Answer answer) {
  if ((parts_.engine->store().table->caps & KW_KV_CAP_RECLAIM) == 0) {
    return answer.Fail({KW_UNIMPLEMENTED, KW_DETAIL_NONE},
                       "this member's storage engine cannot defragment while it runs: stop the member, and run "
                       "`keywayctl defrag --config FILE`");
  }
  if (waiting_.size() >= kDefragmentsWaitingMax) return answer.Fail(Failure(KW_DETAIL_TOO_MANY_REQUESTS));
  answer.StopWaiting();
  waiting_.push_back(std::move(answer));
  MaybeBeginDefragmentation();
}

void Maintenance::MaybeBeginDefragmentation() {
  SpaceRecovery& recovery = parts_.checkpointer->space_recovery();
  if (defragmentation_.reclaimed != nullptr || (waiting_.empty() && !recovery.is_reclaim_due())) return;
  recovery.BeginReclaim();
  const uint64_t disk_bytes = DiskBytes();
  defragmentation_ = {parts_.engine->Reclaim(), std::exchange(waiting_, {}), disk_bytes, parts_.self->now_ns};
  Set(parts_.metrics->is_defragmenting, 1);
}

void Maintenance::MaybeEndDefragmentation() {
  if (defragmentation_.reclaimed == nullptr || !defragmentation_.reclaimed->is_done.load()) return;
  Defragmentation ended = std::exchange(defragmentation_, {});
  const int32_t code = ended.reclaimed->code;
  const std::string& error = ended.reclaimed->error;
  Set(parts_.metrics->is_defragmenting, 0);
  parts_.metrics->defragmentations.ObserveNs(parts_.self->now_ns - ended.since_ns);
  parts_.checkpointer->TakeStats();  // There may be room again.
  parts_.checkpointer->space_recovery().EndReclaim();
  Log(parts_.self->logger, code == KW_OK ? KW_LOG_INFO : KW_LOG_WARN, "defragmented",
      {{"disk_bytes_before", ended.disk_bytes_before}, {"disk_bytes", DiskBytes()}, {"error", error}});
  for (Answer& answer : ended.answers) {
    code == KW_OK ? answer.Ok(answer.NewReply()) : answer.Fail({code, KW_DETAIL_NONE}, error);
  }
}

uint64_t Maintenance::DiskBytes() const {
  kw_kv_stats stats;
  return parts_.engine->Stats(&stats) ? stats.disk_bytes : 0;
}

void Maintenance::Tick() {
  TickMove();
  DropLeft(&defragmentation_.answers);
  DropLeft(&waiting_);
  MaybeEndDefragmentation();
  MaybeBeginDefragmentation();
}

void Maintenance::TickMove() {
  if (!move_) return;
  const bool is_under_way = parts_.raft->transferring() || parts_.raft->leader() == 0;  // On slow disks.
  if (parts_.raft->leader() == target_) {
    move_.Ok(move_.NewReply());
  } else if (deadline_ms_ <= parts_.self->now_ms() && !is_under_way) {
    move_.Fail({KW_UNKNOWN, KW_DETAIL_NONE}, "etcdserver: request timed out, leader transfer took too long");
  }
}

}  // namespace keyway::core
