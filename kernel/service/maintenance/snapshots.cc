// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/maintenance/snapshots.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/service/cluster/restore_verbs.h"
#include "kernel/service/write/applier.h"
#include "kernel/service/maintenance/snapshot_chunk.h"
#include "kernel/service/admission/touches.h"
#include "kernel/state/history.h"

namespace keyway::core {
namespace {

bool IsSince(const kw_snapshot_request& request) { return (request.snapshot_flags & KW_SNAPSHOT_SINCE) != 0; }
bool IsChangesOnly(const kw_snapshot_request& request) {
  return (request.snapshot_flags & KW_SNAPSHOT_CHANGES_ONLY) != 0;
}
bool IsSized(const kw_snapshot_request& request) { return (request.snapshot_flags & KW_SNAPSHOT_SIZED) != 0; }
bool IsNew(const kw_snapshot_request& request) { return request.id == 0 || IsSince(request) || IsSized(request); }

constexpr const char* kDamagedText =
    "the store of this member is damaged. Take the snapshot from another member, or run `keywayctl doctor`.";

constexpr const char* kRestoredText = "the snapshot was aborted, because a restore has begun. Repeat it after the restore.";

struct Chunk {
  Outcome outcome;
  std::string error;
};

// The next chunk into `reply`. [read]
void ReadChunk(SnapshotReader* reader, bool is_new, bool is_from_start, uint64_t id, Reply* reply,
               Chunk* chunk) {
  std::string items;
  bool is_last = false;
  if (is_from_start) reader->Rewind();
  if ((is_new && !reader->Open()) || !reader->Next(&items, &is_last)) {
    chunk->outcome = {reader->code(), 0};
    chunk->error = reader->error();
    return;
  }
  if (!FillChunk(items, reader->applied(), id, is_last, reply)) {
    chunk->outcome = {KW_DATA_LOSS, 0};
    chunk->error = "an item is damaged";
  } else if (const std::optional<mvcc::RecordTotals>& bound = reader->bound(); bound.has_value()) {
    auto* const snapshot = const_cast<kw_snapshot*>(reply->snapshot);  // It is in the reply's arena.
    snapshot->record_count_max = bound->count;
    snapshot->record_bytes_max = bound->bytes;
  }
}

}  // namespace

void Snapshots::Start(Answer answer) {
  answer.StopWaiting();
  const auto& request = answer.As<kw_snapshot_request>();
  const bool is_hold = (request.snapshot_flags & KW_SNAPSHOT_HOLD) != 0;
  if ((is_hold || IsChangesOnly(request)) && request.req.caller.kind != KW_CALLER_INTERNAL) {
    return answer.Fail(Failure(KW_DETAIL_PERMISSION_DENIED));
  }
  if (is_hold) return Hold(std::move(answer));
  if (!IsNew(request)) return Continue(std::move(answer));
  DropClosed();
  if (!IsChangesOnly(request) && open_.size() + waiting_.size() >= kClientSnapshotsMax && !MakeRoom()) {
    return answer.Fail(
        {KW_RESOURCE_EXHAUSTED, 0},
        "too many snapshots are being read from this member. Try again later, or use another member.");
  }
  if (parts_.state->closure.hides_keys()) return answer.Fail(kClusterClosed, parts_.state->closure.Explain());
  // With the entry that is under way, of which some is answered already.
  const uint64_t under_way = parts_.applier->is_within_entry() ? 1 : 0;
  waiting_.push_back({std::move(answer), parts_.raft->applied_index() + under_way, parts_.state->closure.start_count()});
  Step();
}

void Snapshots::Hold(Answer answer) {
  parts_.checkpointer->hold().Renew(static_cast<int64_t>(answer.As<kw_snapshot_request>().id));
  ReplyPtr reply = answer.NewReply();
  const Applied applied = {.index = parts_.raft->applied_index(),
                           .revision = parts_.state->mvcc->revision(),
                           .compact_revision = parts_.state->mvcc->compact_revision()};
  KW_CHECK(FillChunk("", applied, 0, /*is_last=*/true, reply.get()));
  DescribeHistory(reply.get());
  answer.Ok(std::move(reply));
}

// The values are newer than the snapshot's view, which can only make a backup plugin more cautious.
void Snapshots::DescribeHistory(Reply* reply) const {
  const Membership& members = parts_.state->members;
  auto* const snapshot = const_cast<kw_snapshot*>(reply->snapshot);  // It is in the reply's arena.
  auto* const incarnations = reply->arena.NewArray<uint64_t>(members.members().size() + 1);
  snapshot->complete_revision = parts_.checkpointer->hold().complete_revision();
  snapshot->history = reply->arena.CopyOf(EncodeHistory(ReadHistory(*parts_.state, parts_.raft->applied_epoch())));
  snapshot->lineage = members.lineage();
  snapshot->incarnations = incarnations;
  const Identity& own = parts_.self->identity;
  incarnations[snapshot->incarnation_count++] = own.incarnation;
  for (const auto& [id, member] : members.members()) {
    if (id != own.member_id && member.incarnation != 0) incarnations[snapshot->incarnation_count++] = member.incarnation;
  }
}

void Snapshots::Close() {
  for (Asked& asked : std::exchange(waiting_, {})) {
    if (asked.answer) asked.answer.Fail(Failure(KW_DETAIL_STOPPED));
  }
}

void Snapshots::Step() {
  if (parts_.self->failed()) return;
  const uint64_t stored = parts_.checkpointer->stored().index;
  for (Asked& asked : std::exchange(waiting_, {})) {
    if (!asked.answer) continue;
    if (asked.answer.IsLeft()) {
      asked.answer.Fail(kLeft);
      continue;
    }
    if (parts_.state->is_partial || stored == 0 || stored < asked.index) {
      waiting_.push_back(std::move(asked));
      continue;
    }
    // Users may have come with a state that was installed since.
    const Outcome permission = Permission(*parts_.state, asked.answer.request());
    if (!permission.ok()) {
      asked.answer.Fail(permission);
      continue;
    }
    if (parts_.state->closure.hides_keys() || asked.restore_count != parts_.state->closure.start_count()) {
      asked.answer.Fail({KW_ABORTED, 0}, kRestoredText);
      continue;
    }
    const auto& request = asked.answer.As<kw_snapshot_request>();
    const auto revision = static_cast<int64_t>(request.id);
    const SnapshotReader::Backup backup{.from_revision = IsSince(request) ? revision : 0,
                                        .skips_left_out = IsChangesOnly(request),
                                        .bounded_from = IsSized(request) ? std::optional(revision) : std::nullopt};
    auto source =
        std::make_shared<Source>(parts_.engine->store(), parts_.self->config.steps.snapshot_chunk_bytes, backup);
    Read(next_id_++, std::move(source), std::move(asked.answer));
  }
}

void Snapshots::Continue(Answer answer) {
  const uint64_t id = answer.As<kw_snapshot_request>().id;
  const auto at = open_.find(id);
  std::shared_ptr<Source> source = at == open_.end() ? nullptr : at->second.source.lock();
  if (source == nullptr) {
    return answer.Fail({KW_ABORTED, 0},
                       "the snapshot was aborted: it was read too slowly, or was idle while other snapshots "
                       "waited. Restart the download. If the link is slow, save the file on the member's machine.");
  }
  if (at->second.is_reading) {
    return answer.Fail(
        {KW_INVALID_ARGUMENT, 0},
        "the previous chunk of the snapshot is still being read. Wait for it before requesting the next.");
  }
  Read(id, std::move(source), std::move(answer));
}

void Snapshots::Read(uint64_t id, std::shared_ptr<Source> source, Answer answer) {
  const auto& asked = answer.As<kw_snapshot_request>();
  Open& open = open_[id];
  open.source = source;
  open.is_reading = true;
  const bool is_from_start = (asked.snapshot_flags & KW_SNAPSHOT_FROM_START) != 0;
  const uint64_t late_ms = parts_.self->now_ms() + kClientSnapshotIdleMs;
  if (open.late_ms == 0) {
    open.begun_ms = parts_.self->now_ms();
    open.restore_count = parts_.state->closure.start_count();
    open.late_ms = late_ms;
    open.pass = parts_.self->background->BeginPass(WorkKind::kBackup);
    // A continuous backup reads only what was written, and holds back compactions until it has.
    open.pass.is_urgent = IsChangesOnly(asked);
  }
  // The hold of a continuous backup is released if the store grows too much, and its full backup is then useless.
  if (asked.req.caller.kind == KW_CALLER_INTERNAL && parts_.checkpointer->hold().IsStalled()) {
    open.pass.is_urgent = true;
  }
  // What was read before gives no time for this.
  if (is_from_start) open.late_ms = std::min(open.late_ms, late_ms);
  open.late_ms += parts_.self->config.steps.snapshot_chunk_bytes * 1000 / kClientSnapshotBytesPerSecond;
  const auto work = std::make_shared<Work>();
  work->source = std::move(source);
  work->reply = answer.NewReply();
  work->is_new = IsNew(asked);
  work->is_from_start = is_from_start;
  work->answer = std::move(answer);
  parts_.self->background->Schedule(open.pass, [this, id, work] { StartRead(id, work); });
}

void Snapshots::StartRead(uint64_t id, const std::shared_ptr<Work>& work) {
  parts_.engine->Read<Chunk>(
      Lane::kScan,
      [=](Chunk* chunk) {
        ReadChunk(&*work->source->reader, work->is_new, work->is_from_start, id, work->reply.get(), chunk);
      },
      [this, id, work, started_ns = parts_.self->now_ns](Chunk* chunk) {
        Open& open = open_[id];
        parts_.self->background->FinishSlice(&open.pass, started_ns, work->source->reader->TakeReadBytes());
        open.is_reading = false;
        open.used_ms = parts_.self->now_ms();
        const bool is_damaged = chunk->outcome.code == KW_DATA_LOSS;
        if (is_damaged) parts_.damage->OnReadError(KW_DATA_LOSS, chunk->error);
        if (!work->answer) return;
        if (!chunk->outcome.ok()) {
          Log(parts_.self->logger, KW_LOG_WARN, "client_snapshot_failed", {{"reason", chunk->error}});
          return work->answer.Fail(chunk->outcome, is_damaged ? kDamagedText : chunk->error);
        }
        if (open.restore_count != parts_.state->closure.start_count()) return work->answer.Fail({KW_ABORTED, 0}, kRestoredText);
        DescribeHistory(work->reply.get());
        // Nothing of it is left here: whoever releases the reply closes the view, not [core].
        work->reply->companion = std::move(work->source);
        work->answer.Ok(std::move(work->reply));
      });
}

void Snapshots::DropClosed() {
  std::erase_if(open_, [this](const auto& item) {
    const Open& open = item.second;
    if (open.is_reading || !open.source.expired()) return false;
    parts_.metrics->snapshots.ObserveNs((open.used_ms - open.begun_ms) * 1'000'000);
    return true;
  });
}

void Snapshots::Tick() {
  Step();
  DropClosed();
  const uint64_t now_ms = parts_.self->now_ms();
  for (auto at = open_.begin(); at != open_.end();) {
    const Open& open = at->second;
    if (open.is_reading || now_ms < std::min(open.used_ms + kClientSnapshotIdleMs, open.late_ms)) {
      ++at;
      continue;
    }
    at = GiveUp(at);
  }
}

std::map<uint64_t, Snapshots::Open>::iterator Snapshots::GiveUp(std::map<uint64_t, Open>::iterator at) {
  const uint64_t idle_ms = parts_.self->now_ms() - at->second.used_ms;
  Log(parts_.self->logger, KW_LOG_WARN, "client_snapshot_given_up", {{"idle_ms", idle_ms}});
  parts_.executor->Run(
      Lane::kScan,
      [source = at->second.source.lock()] {
        if (source != nullptr) source->reader.reset();
      },
      [] {});
  return open_.erase(at);
}

bool Snapshots::MakeRoom() {
  auto oldest = open_.end();
  for (auto at = open_.begin(); at != open_.end(); ++at) {
    const bool is_older = oldest == open_.end() || at->second.used_ms < oldest->second.used_ms;
    if (!at->second.is_reading && is_older) oldest = at;
  }
  const uint64_t now_ms = parts_.self->now_ms();
  if (oldest == open_.end() || now_ms < oldest->second.used_ms + kClientSnapshotSpareMs) return false;
  GiveUp(oldest);
  return true;
}

void Snapshots::GiveUpState() {
  for (Asked& asked : std::exchange(waiting_, {})) {
    if (asked.answer) asked.answer.Fail(Failure(KW_DETAIL_TIMEOUT));
  }
}

}  // namespace keyway::core
