// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/checkpointer.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/replica/snapshot/snapshot.h"
#include "kernel/replica/store/record_sizes.h"

namespace keyway::core {
namespace {

constexpr uint64_t kWriteAfterMs = 1000;  // At the latest, when there is anything.
// A compaction must end before the next one arrives, which would void the members' consistency check.
constexpr uint64_t kCompactionOverdueNs = 20'000'000'000;
constexpr uint64_t kCompactedKeyNs = 500;  // An estimate, because a turn has no clock.

}  // namespace

Applied Checkpointer::Current() const {
  const State& state = *parts_.state;
  Applied applied;
  applied.index = parts_.raft->applied_index();
  applied.term = *parts_.raft->TermAt(applied.index);
  applied.revision = state.mvcc->revision();
  applied.compact_revision = state.mvcc->compact_revision();
  applied.compacted = parts_.compaction->IsDone();
  applied.digest = state.digest();
  applied.members = State::DigestOfMembers(state.members);
  applied.cluster_version = state.members.version();
  return applied;
}

void Checkpointer::OnInstall() {
  kept_.Clear();
  index_.Reset();
  sweep_.Cancel();
  space_recovery_.CancelCompaction();
  if (sealed_.has_value()) writing_bytes_ = 0;
  sealed_.reset();
  has_written_ahead_ = false;
}

bool Checkpointer::IsCompactionOverdue() const {
  if (compacting_since_ns_ == 0) return false;
  const uint64_t quota = parts_.self->config.quota_bytes;
  return parts_.self->now_ns >= compacting_since_ns_ + kCompactionOverdueNs ||
         (quota != 0 && live_bytes_ >= quota / 4 * 3);
}

bool Checkpointer::StepCompaction(bool is_overdue) {
  Compaction& compaction = *parts_.compaction;
  if (!parts_.state->mvcc->compacting()) return false;
  if (!is_overdue && !parts_.self->background->Admit(WorkKind::kCompaction)) return false;
  const uint64_t steps = compaction.index_step_count();
  const bool has_more = compaction.Step();
  const uint64_t keys = (compaction.index_step_count() - steps) * parts_.self->config.steps.compact_keys_per_turn;
  if (has_more) parts_.self->background->ChargeTurn(WorkKind::kCompaction, keys * kCompactedKeyNs, 0);
  return has_more;
}

void Checkpointer::BeginCompaction() {
  if (compacting_since_ns_ == 0) compacting_since_ns_ = parts_.self->now_ns;
  begun_compaction_ = parts_.state->mvcc->compact_revision();
  if (space_recovery_.is_compacting()) return;
  const uint64_t quota = parts_.self->config.quota_bytes;
  // The alarm may be that of another member, whose store is a little larger.
  const uint64_t full_bytes = parts_.state->upkeep.HasAlarm(KW_ALARM_NO_SPACE) ? quota / 4 * 3 : quota;
  const bool can_reclaim = (parts_.engine->store().table->caps & KW_KV_CAP_RECLAIM) != 0;
  if (quota != 0 && can_reclaim && live_bytes_ + unstored_bytes() >= full_bytes) {
    space_recovery_.BeginCompaction(MeasureSizes());
  }
}

SpaceRecovery::Sizes Checkpointer::MeasureSizes() const {
  const std::optional<mvcc::RecordTotals> records = parts_.state->mvcc->BoundRecords();
  return {live_bytes_ + unstored_bytes(), records.has_value() ? std::optional(records->bytes) : std::nullopt};
}

// One batch at a time: the next forms meanwhile.
void Checkpointer::MaybeWrite(bool is_wanted) {
  // The store may have become full since the start of a compaction that is still running.
  const bool is_new = compacting_since_ns_ == 0 || begun_compaction_ != parts_.state->mvcc->compact_revision();
  if (is_new && !IsCompactionStored()) BeginCompaction();
  parts_.self->background->SetCompacting(compacting_since_ns_ != 0);
  hold_.Update();
  if (is_writing_ || parts_.self->failed()) return;
  const uint64_t durable = parts_.raft->durable_index();
  if (!sealed_.has_value()) {
    // After a snapshot the log is reset, which takes a mark off the engine. The first batch beyond the snapshot must
    // have that change in it, and does once the log has flushed anything beyond.
    const bool is_log_beyond = durable >= std::min(stored_.index + 1, parts_.raft->applied_index());
    if (!is_log_beyond || !IsDue(is_wanted)) return;
    Seal();
  }
  // Entries are committed by the others' copies, too: the engine never gets ahead of our own log. It is the batch
  // that waits, since a log that is slower than the others' is behind apply for as long as clients write.
  if (durable >= sealed_->applied.index) Write();
}

// A record takes about 250 bytes of memory on its way to the engine, and two batches are under way at a time.
bool Checkpointer::HasTooManyRecords() const {
  constexpr size_t kBytesPerRecord = 512;
  const StoreBatch& changes = parts_.state->changes;
  const size_t bytes_max = parts_.self->config.memory.unstored_bytes_max;
  return changes.record_count() > bytes_max / kBytesPerRecord || changes.record_bytes() > bytes_max;
}

void Checkpointer::MaybeWriteAhead() {
  if (is_writing_ || parts_.self->failed() || !HasTooManyRecords()) return;
  const uint64_t durable = parts_.raft->durable_index();
  if (sealed_.has_value()) {
    if (durable >= sealed_->applied.index) Write();
    return;
  }
  if (durable <= parts_.raft->applied_index()) return;  // The log must have the entry first.
  StoreBatch records = parts_.state->changes.TakeRecords();
  const mvcc::Revision last = records.last_record();
  writing_bytes_ = records.bytes();
  is_writing_ = has_written_ahead_ = true;
  parts_.self->background->NoteStored(writing_bytes_);
  parts_.engine->Write(std::move(records), [this, last, epoch = parts_.state->epoch] {
    is_writing_ = false;
    writing_bytes_ = 0;
    if (epoch == parts_.state->epoch) parts_.state->mvcc->OnWrittenAhead(last);
  });
}

bool Checkpointer::IsDue(bool is_wanted) {
  const auto& [self, raft, state, engine, compaction, log] = parts_;
  const bool has_deletes = compaction->HasDeletes();
  const bool is_dirty = has_deletes || !state->changes.empty() || raft->applied_index() > stored_.index ||
                        (!IsCompactionStored() && compaction->IsDone());
  if (!is_dirty) return false;
  const uint64_t now_ms = self->now_ms();
  if (unwritten_since_ms_ == 0) unwritten_since_ms_ = std::max<uint64_t>(1, now_ms);
  const bool has_waited = now_ms >= unwritten_since_ms_ + kWriteAfterMs;
  const size_t batch_bytes = std::min(kStoreBatchBytes, self->config.memory.unstored_bytes_max / 2);
  const bool is_large = state->changes.bytes() >= batch_bytes || state->changes.size() >= kStoreBatchOps;
  // Every batch takes deletes along, so they keep up with the writes. The budget pays for additional batches.
  if (is_wanted || has_waited || is_large || has_written_ahead_) return true;
  return has_deletes && (IsCompactionOverdue() || self->background->Admit(WorkKind::kCompaction));
}

void Checkpointer::Seal() {
  Compaction& compaction = *parts_.compaction;
  const bool has_deletes = compaction.HasDeletes();
  if (has_deletes) Add(parts_.self->metrics.compacted_versions, compaction.TakeDeletes());
  sealed_ = Batch{std::exchange(parts_.state->changes, {}), Current(), parts_.state->mvcc->key_count(), has_deletes};
  index_.Seal(sealed_->applied, &sealed_->changes);
  if (!parts_.engine->is_volatile()) hold_.Save(sealed_->applied, &sealed_->changes);
  PutRecordSizes(sealed_->applied, parts_.state->mvcc.get(), &sealed_->changes);
  unwritten_since_ms_ = 0;
  has_written_ahead_ = false;
  writing_bytes_ = sealed_->changes.bytes();
}

void Checkpointer::Write() {
  Batch batch = *std::exchange(sealed_, std::nullopt);
  if (promised_.has_value() && !parts_.raft->IsBehindPromise()) {
    Log(parts_.self->logger, KW_LOG_INFO, "log_repaired",
        {{"index", parts_.raft->durable_index()}, {"promised", promised_->index}});
    batch.changes.Delete(kTableMeta, kMetaLogPromise);
    promised_.reset();
  }
  if (!parts_.engine->is_volatile()) {
    const KeyCount count{batch.applied.index, batch.keys};
    batch.changes.Put(kTableMeta, kMetaKeyCount, SharedBytes::Copy(EncodeKeyCount(count)));
  }
  PutApplied(batch.applied, &batch.changes);
  parts_.engine->journal().Record(batch.applied, batch.changes.deleted_records());
  writing_bytes_ = batch.changes.bytes();
  is_writing_ = true;
  parts_.self->background->NoteStored(writing_bytes_);
  parts_.engine->Write(std::move(batch.changes),
                       [this, applied = batch.applied, epoch = parts_.state->epoch,
                        has_deletes = batch.has_deletes, started_ns = parts_.self->now_ns] {
                         if (has_deletes) {
                           parts_.self->background->Charge(WorkKind::kCompaction, parts_.self->now_ns - started_ns, 0);
                         }
                         is_writing_ = false;
                         writing_bytes_ = 0;
                         if (epoch == parts_.state->epoch) OnWritten(applied);
                       });
}

void Checkpointer::OnWritten(const Applied& applied) {
  const bool was_compacted = IsCompactionStored();
  stored_ = applied;
  TakeStats();
  parts_.state->mvcc->OnStored(applied.revision);
  if (!was_compacted && IsCompactionStored()) {
    Log(parts_.self->logger, KW_LOG_INFO, "finished scheduled compaction",
        {{"compact_revision", applied.compact_revision}});
    const uint64_t took_ns = parts_.self->now_ns - std::exchange(compacting_since_ns_, 0);
    parts_.self->metrics.compactions.ObserveNs(took_ns * 1000);  // Its unit is the millisecond.
    if (space_recovery_.is_compacting()) space_recovery_.EndCompaction(MeasureSizes());
  }
  on_written_();
}

void Checkpointer::TakeStats() {
  kw_kv_stats stats;
  if (!parts_.engine->Stats(&stats)) return;
  live_bytes_ = stats.live_bytes - std::min(stats.live_bytes, index_.bytes());
  Set(parts_.self->metrics.db.bytes, static_cast<int64_t>(stats.disk_bytes));
  Set(parts_.self->metrics.db.bytes_in_use, static_cast<int64_t>(stats.live_bytes));
}

// ---- log truncation --------------------------------------------------------------------------------

// The first entry that a member which is there still needs. Without it a snapshot has to be sent, which takes
// so long that the next one is needed when it is installed.
uint64_t Checkpointer::FirstNeededByOthers(uint64_t needed) const {
  for (const raft::PeerProgress& peer : parts_.raft->progress()) {
    if (peer.recently_active && peer.match_index != 0) needed = std::min(needed, peer.match_index + 1);
  }
  return needed;
}

void Checkpointer::MaybeTruncateLog(uint64_t needed) {
  const CoreConfig& config = parts_.self->config;
  uint64_t first_kept = kept_.Trim({.entries = config.log_entries_kept,
                                    .bytes = kLogBytesKept,
                                    .needed = FirstNeededByOthers(needed),
                                    .snapshot_bytes = live_bytes_},
                                   stored_.index + 1);
  if (parts_.engine->is_volatile()) return;  // The next start has nothing but the log.
  first_kept = std::min(first_kept, stored_.index + 1);
  if (needed >= kept_.given_up()) first_kept = std::min(first_kept, needed);
  const uint64_t first = parts_.raft->first_index();
  uint64_t retained = parts_.raft->needed_index();
  if (needed != UINT64_MAX && (retained == 0 || needed < retained)) retained = std::max(needed, first);
  // A snapshot that is under way needs the log that follows it, however long the transfer takes.
  const bool has_increments = parts_.state->members.version() >= kIncrementalSnapshotsSince;
  const uint64_t useful_bytes = has_increments && needed == UINT64_MAX ? EstimateUsefulLogBytes(live_bytes_) : UINT64_MAX;
  first_kept = retention_.ChooseFirstKept(first_kept, retained, useful_bytes);
  if (first_kept < first + (retention_.is_exhausted() ? 1 : config.steps.log_entries_per_truncation)) return;
  parts_.raft->TruncatePrefix(first_kept - 1);
  parts_.log->TruncatePrefix(first_kept);
}

}  // namespace keyway::core
