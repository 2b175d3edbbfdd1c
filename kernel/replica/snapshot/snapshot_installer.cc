// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/snapshot_installer.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/base/mutant.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

constexpr size_t kItemsPerTurn = 1000;           // Some 2 us each.
constexpr size_t kInstallBatchBytes = 8u << 20;  // The engine expects no more in one call.

}  // namespace

std::optional<SnapshotInstaller::Chunk> SnapshotInstaller::Decode(Reader* reader) {
  Chunk chunk;
  chunk.term = reader->Fixed64();
  chunk.number = reader->Fixed64();
  chunk.is_last = reader->Byte() != 0;
  const std::optional<Applied> applied = DecodeApplied(reader->Bytes());
  const uint32_t crc = reader->Fixed32();
  chunk.items = reader->Raw(reader->remaining());
  if (!reader->ok() || !applied.has_value()) return std::nullopt;
  if (kw_crc32c(0, chunk.items.data(), chunk.items.size()) != crc) return std::nullopt;
  chunk.applied = *applied;
  return chunk;
}

void SnapshotInstaller::OnChunk(const FrameHeader& header, Reader* reader) {
  const std::optional<Chunk> chunk = Decode(reader);
  if (!chunk.has_value() || chunk->applied.term > chunk->term) return;
  if (!parts_.raft->OnSnapshotChunk(header.from, chunk->term)) return;
  if (Self& self = *parts_.self; chunk->applied.cluster_version > self.supported_version) {
    const std::string subject = "the snapshot from member " + HexId(header.from);
    return self.Fail(ExplainTooNew(subject, chunk->applied.cluster_version, self.supported_version),
                     FailureReason::kFormatTooNew);
  }
  // After a crash the engine would be of a term that the log does not know, and the log look like an older
  // copy.
  if (chunk->is_last && !parts_.raft->IsTermDurable()) return;  // The chunk is sent again.
  if (!IsNext(header.from, *chunk)) return;
  if (!install_.has_value()) Begin(header.from, chunk->applied);
  ++install_->next_chunk;
  install_->last_ms = parts_.self->now_ms();
  install_->taking.push_back({chunk->number, chunk->is_last, SharedBytes::Copy(chunk->items)});
}

// Whether it is the chunk that is to come now. If not, the sender is told what it has to know.
bool SnapshotInstaller::IsNext(uint64_t from, const Chunk& chunk) {
  const State& state = *parts_.state;
  const Applied& applied = chunk.applied;
  const uint64_t applied_index = parts_.raft->applied_index();
  // Or is about to have it: a refusal may have come late, and who gives up its state for a snapshot cannot lead until
  // that is there. Told is what is on disk, since the leader will rely on it.
  const bool has_it = applied.index <= applied_index || parts_.raft->TermAt(applied.index) == applied.term;
  if (!state.is_partial && has_it) {
    const uint64_t matches = std::max(applied_index, applied.index);
    Acknowledge(from, std::min(matches, parts_.raft->durable_index()), kSnapshotInstalled, true);
    return false;
  }
  // A new leader's engine may lag behind what this node had applied before an earlier transfer took its
  // state: Raft cannot go back. The leader's next snapshot will be newer.
  if (applied.index < applied_index) {
    Acknowledge(from, applied.index, chunk.number, false);
    return false;
  }
  const bool is_known = install_.has_value() && install_->from == from &&
                        install_->applied.index == applied.index &&
                        install_->applied.digest == applied.digest;
  // Until the log is reset, only the engine proves what was acknowledged since the last snapshot. And an engine that
  // hangs would gather the chunks of one transfer after the other.
  if (!is_known && (is_log_resetting_ || writes_ != 0)) {
    Acknowledge(from, applied.index, kSnapshotWriting, true);
    return false;
  }
  if (!is_known && chunk.number != 0) {
    Acknowledge(from, applied.index, chunk.number, false);
    return false;
  }
  if (!is_known && install_.has_value()) {  // Another snapshot begins.
    Count(*install_, false);
    install_.reset();
  }
  // On a slow link the next chunk may be far behind what was sent again.
  if (is_known) install_->last_ms = parts_.self->now_ms();
  if (!is_known || chunk.number == install_->next_chunk) return true;
  if (chunk.number > install_->next_chunk) return false;  // One before it was lost and will be sent again.
  // The last one is acknowledged by the end of all: that may be lost, so the sender has to go on asking.
  const bool is_written = chunk.number < install_->written && !install_->is_restoring;
  Acknowledge(from, applied.index, is_written ? install_->written - 1 : kSnapshotWriting, true);
  return false;
}

void SnapshotInstaller::Begin(uint64_t from, const Applied& applied) {
  Log(parts_.self->logger, KW_LOG_INFO, "snapshot_install_started",
      {{"from", HexId(from)}, {"index", applied.index}, {"revision", applied.revision}});
  State& state = *parts_.state;
  install_ = Install();  // Not emplace(): clang takes Install for not constructible there.
  install_->from = from;
  install_->begun_ns = parts_.self->now_ns;
  parts_.self->rare_metrics.OnSnapshotBegun(RareMetrics::Way::kReceive, from);
  install_->applied = applied;
  state.is_partial = true;
  parts_.raft->SetNeedsSnapshot(true);
  ++state.epoch;
  hooks_.on_begin();
  parts_.executor->Run(Lane::kScan, [old = state.ClearKeys()]() mutable { old.reset(); }, [] {});
  if (!mutant::Is(mutant::kSnapshotUnmarked)) {
    state.changes.Put(kTableMeta, kMetaInstalling, SharedBytes::Copy("1"));
    state.changes.Delete(kTableMeta, kMetaApplied);
  }
  for (Table table : kReplicatedTables) state.changes.Clear(table);
}

// Of the chunks that wait, so much as fits a turn. False: it is not what was stored.
bool SnapshotInstaller::TakeSome() {
  size_t items_left = kItemsPerTurn;
  while (items_left != 0 && !install_->taking.empty()) {
    if (!TakeOfFirst(&items_left)) return false;
  }
  return true;
}

bool SnapshotInstaller::TakeOfFirst(size_t* items_left) {
  Taking& chunk = install_->taking.front();
  Reader rest(chunk.items.view().substr(chunk.done));
  for (; *items_left != 0 && !rest.empty(); --*items_left) {
    if (!TakeItem(chunk.items, &rest)) return false;
  }
  chunk.done = chunk.items.size() - rest.remaining();
  if (!rest.empty()) return true;
  if (chunk.is_last && !IsSound()) return false;
  install_->taken = chunk.number + 1;
  // What comes during a write shares the next one: with a flush for each chunk a slow disk never caught up with the log.
  const StoreBatch& batch = parts_.state->changes;
  const bool is_full = batch.bytes() >= kInstallBatchBytes || batch.size() >= kStoreCallOps / 2;
  if (writes_ == 0 || is_full || chunk.is_last) Write(chunk.is_last);
  install_->taking.pop_front();
  return true;
}

bool SnapshotInstaller::TakeItem(const SharedBytes& items, Reader* reader) {
  const uint32_t table = reader->Byte();
  const std::string_view key = reader->Bytes();
  const std::string_view value = reader->Bytes();
  if (!reader->ok() || key.empty() || key.size() > 16 || table == kTableMeta || table >= kTableEnd ||
      !parts_.state->Restore(table, key, value, &install_->membership, &install_->users)) {
    return false;
  }
  parts_.state->changes.PutPart(table, key, items, value);
  return true;
}

void SnapshotInstaller::Write(bool is_last) {
  StoreBatch batch = std::exchange(parts_.state->changes, {});
  if (is_last) {
    PutApplied(install_->applied, &batch);
    batch.Delete(kTableMeta, kMetaInstalling);
    if (!mutant::Is(mutant::kLogResetUnmarked)) batch.Put(kTableMeta, kMetaLogReset, SharedBytes::Copy("1"));
  }
  ++writes_;
  parts_.engine->Write(std::move(batch),
                       [this, number = install_->taken - 1, is_last, epoch = parts_.state->epoch] {
                         --writes_;
                         if (!parts_.self->failed() && install_.has_value() && epoch == parts_.state->epoch)
                           OnWritten(number, is_last);
                       });
}

// Whether all that has come is what the sender has.
bool SnapshotInstaller::IsSound() {
  const uint64_t digest = parts_.state->DigestWith(install_->membership);
  const Applied& applied = install_->applied;
  if (digest == applied.digest) return true;
  if (mutant::Is(mutant::kSnapshotUnchecked) || mutant::Is(mutant::kSnapshotTorn)) return true;
  Log(parts_.self->logger, KW_LOG_ERROR, "snapshot_digest_differs",
      {{"from", HexId(install_->from)},
       {"index", applied.index},
       {"digest", HexId(digest)},
       {"expected", HexId(applied.digest)}});
  return false;
}

void SnapshotInstaller::OnWritten(uint64_t chunk, bool is_last) {
  install_->written = chunk + 1;
  install_->last_ms = parts_.self->now_ms();
  const Applied& applied = install_->applied;
  if (writes_ == 0 && install_->taken > install_->written) Write(/*is_last=*/false);
  if (!is_last) return Acknowledge(install_->from, applied.index, chunk, true);
  install_->is_restoring = true;
  parts_.state->mvcc->FinishRestore(applied.revision, applied.compact_revision, applied.compacted);
}

bool SnapshotInstaller::Step() {
  if (!install_.has_value()) return false;
  if (!install_->taking.empty()) {
    install_->last_ms = parts_.self->now_ms();
    if (!TakeSome()) Abandon(kSnapshotDamaged);
    return true;
  }
  if (!install_->is_restoring) return false;
  End();
  return true;
}

void SnapshotInstaller::End() {
  Install install = std::move(*install_);
  install_.reset();
  const Applied& applied = install.applied;
  State& state = *parts_.state;
  state.mvcc->OnStored(applied.revision);
  state.members = std::move(install.membership);
  state.users = std::move(install.users);
  state.is_partial = false;
  ++state.epoch;
  if (parts_.raft->InstallSnapshot(applied.index, applied.term, state.members.Configuration())) {
    is_log_resetting_ = true;
    parts_.log->Reset(applied.index, applied.term, [this] {
      is_log_resetting_ = false;
      ForgetReset();
    });
  } else {
    ForgetReset();
  }
  parts_.raft->SetNeedsSnapshot(false);
  Log(parts_.self->logger, KW_LOG_INFO, "applied snapshot",
      {{"index", applied.index}, {"term", applied.term}, {"revision", applied.revision}});
  Count(install, true);
  hooks_.on_end(applied);
  Acknowledge(install.from, applied.index, kSnapshotInstalled, true);
}

void SnapshotInstaller::ForgetReset() { parts_.state->changes.Delete(kTableMeta, kMetaLogReset); }

void SnapshotInstaller::Tick() {
  const bool is_waiting = install_.has_value() && install_->written == install_->next_chunk;  // Not for us.
  if (is_waiting && parts_.self->now_ms() - install_->last_ms > kSnapshotStallMs)
    Abandon(install_->next_chunk);
}

// The transfer ended early, `at` that chunk or for that reason. The state is partial until the next one.
void SnapshotInstaller::Abandon(uint64_t at) {
  Log(parts_.self->logger, KW_LOG_WARN, "snapshot_install_abandoned",
      {{"from", HexId(install_->from)}, {"chunks", install_->next_chunk}});
  Acknowledge(install_->from, install_->applied.index, at, false);
  Count(*install_, false);
  install_.reset();
  ++parts_.state->epoch;
}

void SnapshotInstaller::Count(const Install& install, bool is_ok) const {
  parts_.self->rare_metrics.OnSnapshotEnded(RareMetrics::Way::kReceive, install.from, is_ok,
                                            parts_.self->now_ns - install.begun_ns);
}

void SnapshotInstaller::Acknowledge(uint64_t to, uint64_t index, uint64_t chunk, bool is_ok) {
  std::string head = parts_.port->Frame(FrameKind::kSnapshotAck, to);
  PutFixed64(&head, index);
  PutFixed64(&head, chunk);
  head.push_back(is_ok ? 1 : 0);
  parts_.port->Send(to, KW_LANE_CONTROL, head);
}

}  // namespace keyway::core
