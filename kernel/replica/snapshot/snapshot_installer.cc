// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/snapshot_installer.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"

namespace keyway::core {
namespace {

constexpr size_t kItemsPerTurn = 1000;           // Some 2 us each.
constexpr size_t kInstallBatchBytes = 8u << 20;  // The engine expects no more in one call.

}  // namespace

std::optional<SnapshotInstaller::Chunk> SnapshotInstaller::Decode(Reader* reader) {
  Chunk chunk;
  chunk.term = reader->Fixed64();
  chunk.number = reader->Fixed64();
  const uint8_t flags = reader->Byte();
  chunk.is_last = (flags & kChunkIsLast) != 0;
  chunk.may_discard = (flags & kChunkMayDiscard) != 0;
  chunk.lists_versions = (flags & kChunkListsVersions) != 0;
  const std::optional<Applied> applied = DecodeApplied(reader->Bytes());
  if ((flags & kChunkIsIncremental) != 0) chunk.base_revision = static_cast<int64_t>(reader->Fixed64());
  if (chunk.lists_versions && chunk.base_revision == 0) return std::nullopt;
  chunk.items = reader->Raw(reader->remaining());
  if (!reader->ok() || !applied.has_value() || !IsChunkIntact(chunk.items)) return std::nullopt;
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
  if (!install_.has_value()) Begin(header.from, *chunk);
  ++install_->next_chunk;
  install_->last_ms = parts_.self->now_ms();
  install_->taking.push_back({chunk->number, chunk->is_last, SharedBytes::Copy(chunk->items),
                              chunk->lists_versions ? Content::kVersionList : Content::kItems});
  progress_.Add(chunk->items.size());
}

void SnapshotInstaller::OnSize(const FrameHeader& header, Reader* reader) {
  const uint64_t index = reader->Fixed64();
  const uint64_t bytes = reader->Fixed64();
  const bool is_current = install_.has_value() && install_->from == header.from && install_->applied.index == index;
  if (reader->ok() && is_current) progress_.SetEstimate(bytes);
}

// Returns whether this member has applied the snapshot's last entry, or has it in its log. A refusal may have reached the
// leader late, and a member that gives up its state for a snapshot cannot lead until that is installed.
bool SnapshotInstaller::HasEntry(const Applied& applied) const {
  const raft::Raft& raft = *parts_.raft;
  return !parts_.state->is_partial &&
         (applied.index <= raft.applied_index() || raft.TermAt(applied.index) == applied.term);
}

bool SnapshotInstaller::IsCurrent(uint64_t id) const {
  return !parts_.self->failed() && install_.has_value() && install_->id == id;
}

// Whether it is the chunk that is to come now. If not, the sender is told what it has to know.
bool SnapshotInstaller::IsNext(uint64_t from, const Chunk& chunk) {
  const Applied& applied = chunk.applied;
  const uint64_t applied_index = parts_.raft->applied_index();
  if (HasEntry(applied)) {
    EndWait();
    // The leader relies on the acknowledgement, so it covers only what is on disk.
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
  if (wait_.has_value() && !chunk.may_discard) {
    *wait_ = {from, chunk.term, applied.index, parts_.self->now_ms()};
    Acknowledge(from, applied.index, kSnapshotNoSpace, false);
    return false;
  }
  const bool is_known = install_.has_value() && install_->from == from &&
                        install_->increment.base_revision == chunk.base_revision &&
                        install_->applied.index == applied.index &&
                        install_->applied.digest == applied.digest;
  // Until the log is reset, only the engine proves what was acknowledged since the last snapshot. And an engine that
  // hangs would gather the chunks of one transfer after the other.
  if (!is_known && (is_log_resetting_ || writes_ != 0 || is_unpacking())) {
    Acknowledge(from, applied.index, kSnapshotWriting, true);
    return false;
  }
  const State& state = *parts_.state;
  const bool lacks_base = chunk.base_revision != 0 && (state.is_partial || chunk.base_revision != state.mvcc->revision());
  if (!is_known && (chunk.number != 0 || lacks_base)) {
    Acknowledge(from, applied.index, chunk.number, false);
    return false;
  }
  if (!is_known && install_.has_value()) Drop();  // Another snapshot begins.
  // On a slow link the next chunk may be far behind what was sent again.
  if (is_known) install_->last_ms = parts_.self->now_ms();
  if (!is_known || chunk.number == install_->next_chunk) return true;
  if (chunk.number > install_->next_chunk) return false;  // One before it was lost and will be sent again.
  // The last one is acknowledged by the end of all: that may be lost, so the sender has to go on asking.
  const bool is_written = chunk.number < install_->written && !install_->is_restoring && !is_unpacking();
  Acknowledge(from, applied.index, is_written ? install_->written - 1 : kSnapshotWriting, true);
  return false;
}

void SnapshotInstaller::Begin(uint64_t from, const Chunk& chunk) {
  const Applied& applied = chunk.applied;
  Log(parts_.self->logger, KW_LOG_INFO, "snapshot_install_started",
      {{"from", HexId(from)}, {"index", applied.index}, {"revision", applied.revision},
       {"base_revision", chunk.base_revision}});
  install_ = Install();  // Not emplace(): clang takes Install for not constructible there.
  install_->id = ++last_id_;
  install_->term = chunk.term;
  install_->from = from;
  install_->begun_ns = parts_.self->now_ns;
  parts_.self->rare_metrics.OnSnapshotBegun(RareMetrics::Way::kReceive, from);
  install_->applied = applied;
  progress_.Begin(SnapshotProgress::Phase::kReceiving);
  EndWait();
  if (chunk.base_revision != 0) {
    install_->increment.base_revision = chunk.base_revision;
    install_->phase = Phase::kSettling;
    return;
  }
  const State& state = *parts_.state;
  const bool has_data = state.is_partial ? state.has_retired_copy : parts_.raft->applied_index() != 0;
  const bool may_discard = chunk.may_discard || parts_.self->now_ms() < std::exchange(may_discard_until_ms_, 0);
  if (has_data && may_discard) Log(parts_.self->logger, KW_LOG_WARN, "snapshot_replaces_data", {{"from", HexId(from)}});
  if (!has_data || may_discard) DiscardState(Phase::kDirect, "1");
}

void SnapshotInstaller::DiscardState(Phase phase, std::string_view mark) {
  State& state = *parts_.state;
  install_->phase = phase;
  outgrown_bytes_ = 0;
  state.is_partial = true;
  state.has_retired_copy = false;
  parts_.raft->SetNeedsSnapshot(true);
  ++state.epoch;
  hooks_.on_begin();
  const bool is_incremental = install_->increment.base_revision != 0;
  parts_.executor->Run(Lane::kScan, [old = state.ClearKeys(is_incremental)]() mutable { old.reset(); }, [] {});
  state.changes.Put(kTableMeta, kMetaInstalling, SharedBytes::Copy(mark));
  state.changes.Delete(kTableMeta, kMetaApplied);
  state.changes.Delete(kTableMeta, kMetaRetired);
  for (Table table : kReplicatedTables) {
    if (!is_incremental || table != kTableRevisions) state.changes.Clear(table);
  }
  // The chunks of an earlier attempt may have outlived a restart.
  if (phase == Phase::kDirect && state.is_staging) state.changes.DeleteRange(kTableIndex, kStagedChunkPrefix, "");
}

// ---- staging ---------------------------------------------------------------------------------------------

// The member takes part in Raft while it stages, so the snapshot may have become useless or belong to an ended epoch.
// Returns whether there is more to do at once. Every other step follows a job or a frame.
bool SnapshotInstaller::StepStaging() {
  const raft::Raft& raft = *parts_.raft;
  Install& install = *install_;
  // A member whose log advances must be able to store it. Its sender may be gone, so it does not wait for a stall.
  const bool has_moved = install.increment.base_revision != 0 && install.phase != Phase::kStaged && raft.term() != install.term;
  if (HasEntry(install.applied) || raft.role() == raft::Role::kLeader || !parts_.self->fence.empty() ||
      raft::EpochOf(raft.term()) != raft::EpochOf(install.term) || has_moved ||
      (holds_store() && raft.commit_index() != install.increment.base_index)) {
    Abandon(install.next_chunk);
    return true;
  }
  if (install.phase == Phase::kSettling) return Settle();
  if (writes_ == 0 && !install.taking.empty()) {
    if (install.taking.front().content == Content::kVersionList) return MatchVersions();
    InspectChunks();
  }
  if (install.phase != Phase::kStaged || raft.role() != raft::Role::kFollower || raft.takeover_epoch() != 0) return false;
  Switch();
  return true;
}

void SnapshotInstaller::Switch() {
  Install& install = *install_;
  State& state = *parts_.state;
  DiscardState(Phase::kUnpacking, EncodeUnpackingMark(install.applied, install.staged_count));
  Increment& increment = install.increment;
  if (increment.base_revision != 0) {
    state.keys_digest = increment.kept_digest;
    increment.next_record = {increment.base_revision + 1};
    if (install.applied.compacted) state.mvcc->obsolete().OnCompacted(install.applied.compact_revision);
    // Reclaiming may rewrite the whole store. A little obsolete data does no harm, unless the quota is near.
    const uint64_t quota_bytes = parts_.self->config.quota_bytes;
    kw_kv_stats stats;
    skips_reclaim_ = parts_.engine->Stats(&stats) && increment.obsolete_bytes < stats.live_bytes / 8 &&
                     (quota_bytes == 0 || stats.live_bytes < quota_bytes / 4 * 3);
  }
  progress_.Begin(SnapshotProgress::Phase::kUnpacking, install.staged_bytes);
  install.written = 0;
  // A batch of its own frees the space of the old data before any of it is needed.
  parts_.engine->Write(std::exchange(state.changes, {}), [] {});
}

void SnapshotInstaller::InspectChunks() {
  auto inspection = std::make_shared<Inspection>();
  inspection->cut.digest = install_->staged_digest;
  for (const Taking& chunk : install_->taking) {
    if (inspection->bytes >= kStagedBatchBytes || chunk.content == Content::kVersionList) break;
    inspection->bytes += inspection->chunks.emplace_back(chunk).items.size();
  }
  const int64_t base_revision = install_->increment.base_revision;
  const uint64_t total_bytes = install_->staged_bytes == 0 && base_revision == 0 ? EstimateSnapshotBytes() : 0;
  ++writes_;
  parts_.executor->Run(
      Lane::kStore,
      [this, inspection, total_bytes, base_revision] {
        inspection->fits = HasSpace(inspection->bytes, total_bytes);
        for (const Taking& chunk : inspection->chunks) {
          inspection->is_well_formed &= CutChunk(chunk.items, base_revision, &inspection->cut);
        }
      },
      [this, inspection, id = install_->id] {
        --writes_;
        if (IsCurrent(id)) StageChunks(inspection.get());
      });
}

void SnapshotInstaller::StageChunks(Inspection* inspection) {
  const Taking& last = inspection->chunks.back();
  CutItems& cut = inspection->cut;
  const bool differs = last.is_last && cut.digest.value() != install_->applied.digest;
  if (differs && install_->increment.base_revision != 0) return FallBack("the digest differs");
  if (!inspection->is_well_formed || (last.is_last && !IsSound(cut.digest.value()))) return Abandon(kSnapshotDamaged);
  if (!inspection->fits) return OnNoSpace(install_->staged_bytes + inspection->bytes);
  StoreBatch batch = std::move(cut.records);
  if (install_->staged_bytes == 0) {
    parts_.state->is_staging = true;
    maybe_reclaimed_ = nullptr;
    skips_reclaim_ = false;
    batch.Put(kTableMeta, kMetaStaging, SharedBytes::Copy("1"));
    batch.DeleteRange(kTableIndex, kStagedChunkPrefix, "");
  }
  // The last staged chunk ends the installation, so it has no items that the index would need before.
  if (last.is_last) cut.staged.push_back(MakeChunk({}));
  for (const SharedBytes& chunk : cut.staged) {
    batch.Put(kTableIndex, MakeStagedChunkKey(install_->staged_count++), chunk);
    install_->increment.obsolete_bytes += chunk.size();
  }
  for (size_t i = 0; i < inspection->chunks.size(); ++i) install_->taking.pop_front();
  install_->staged_bytes += inspection->bytes;
  install_->staged_digest = cut.digest;
  ++writes_;
  // Only the end of the installation acknowledges the last chunk.
  const uint64_t written = last.is_last || last.content == Content::kDeletes ? last.number : last.number + 1;
  parts_.engine->Write(std::move(batch), [this, id = install_->id, written, is_last = last.is_last] {
    --writes_;
    if (!IsCurrent(id)) return;
    install_->last_ms = parts_.self->now_ms();
    install_->written = written;
    if (is_last) install_->phase = Phase::kStaged;
    if (written != 0) Acknowledge(install_->from, install_->applied.index, written - 1, true);
  });
}

// The new records of an incremental snapshot are read back before its last chunk.
void SnapshotInstaller::ReadChunks() {
  const Increment& increment = install_->increment;
  const bool is_records =
      increment.base_revision != 0 && !increment.is_indexed && install_->taken + 1 == install_->staged_count;
  auto next_record = std::make_shared<mvcc::Revision>(increment.next_record);
  install_->is_reading = true;
  parts_.engine->Read<StagedChunks>(
      Lane::kScan,
      [store = parts_.engine->store(), from = install_->taken, is_records, next_record](StagedChunks* read) {
        *read = is_records ? ReadStoredRecords(store, next_record.get()) : ReadStagedChunks(store, from);
      },
      [this, id = install_->id, is_records, next_record](StagedChunks* read) {
        if (!IsCurrent(id)) return;
        install_->increment.next_record = *next_record;
        OnChunksRead(read, is_records);
      });
}

void SnapshotInstaller::OnChunksRead(StagedChunks* read, bool is_records) {
  install_->is_reading = false;
  if (read->code != KW_OK && read->code != KW_DATA_LOSS) {
    return parts_.self->Fail(parts_.self->config.store_name + " cannot be read: " + read->error,
                             parts_.engine->read_failure_reason());
  }
  if (read->code != KW_OK || (!is_records && read->first != install_->taken)) return Abandon(install_->next_chunk);
  Increment& increment = install_->increment;
  if (is_records) increment.is_indexed = read->chunks.front().size() == kChunkCrcBytes;
  for (uint64_t number = read->first; SharedBytes& chunk : read->chunks) {
    const bool is_last = !is_records && number + 1 == install_->staged_count;
    if (is_last && increment.base_revision != 0 && !increment.is_indexed) break;
    progress_.Add(chunk.size());
    install_->taking.push_back({number++, is_last, std::move(chunk), is_records ? Content::kStoredRecords : Content::kItems});
  }
}

// The store is as large as both copies until its space is reclaimed, and some engines count the deleted chunks as live.
void SnapshotInstaller::ReclaimStagingSpace() {
  State& state = *parts_.state;
  if (!state.is_staging || state.is_partial || install_.has_value() || writes_ != 0) return;
  if (maybe_reclaimed_ == nullptr) {
    StoreBatch batch;
    batch.DeleteRange(kTableIndex, kStagedChunkPrefix, "");
    ++writes_;
    parts_.engine->Write(std::move(batch), [this] {
      --writes_;
      if (parts_.self->failed()) return;
      maybe_reclaimed_ = skips_reclaim_ ? std::make_shared<Reclaimed>(true) : parts_.engine->Reclaim();
    });
  } else if (maybe_reclaimed_->is_done.load()) {
    maybe_reclaimed_ = nullptr;
    StoreBatch batch;
    batch.Delete(kTableMeta, kMetaStaging);
    ++writes_;
    parts_.engine->Write(std::move(batch), [this] {
      --writes_;
      parts_.state->is_staging = false;
    });
  }
}

// ---- a disk that cannot hold both ------------------------------------------------------------------------

// The size of a snapshot is not known before its end.
uint64_t SnapshotInstaller::EstimateSnapshotBytes() const {
  kw_kv_stats stats;
  return std::max(parts_.engine->Stats(&stats) ? stats.live_bytes : 0, 2 * outgrown_bytes_);
}

// [store] Unused space within the store counts only for the estimate, because not every engine can reuse it at once.
bool SnapshotInstaller::HasSpace(uint64_t batch_bytes, uint64_t total_bytes) const {
  if (!parts_.measure_space) return true;
  const uint64_t free_bytes = parts_.measure_space();
  if (free_bytes < batch_bytes) return false;
  kw_kv_stats stats;
  return free_bytes >= total_bytes ||
         (parts_.engine->Stats(&stats) && stats.disk_bytes >= stats.live_bytes + (total_bytes - free_bytes));
}

void SnapshotInstaller::OnNoSpace(uint64_t received_bytes) {
  const Self& self = *parts_.self;
  const State& state = *parts_.state;
  const Install& install = *install_;
  outgrown_bytes_ = std::max(outgrown_bytes_, received_bytes);
  // The leader's own site cannot lose its last copy, and an operator has confirmed the loss of a retired one.
  const Member* const leader = state.members.Find(install.from);
  const std::string& site = self.config.policy.site;
  if (site.empty() || (leader != nullptr && leader->site == site) || state.has_retired_copy) {
    may_discard_until_ms_ = self.now_ms() + kSnapshotStallMs;
    return Abandon(install.next_chunk);
  }
  Log(self.logger, KW_LOG_WARN, "snapshot_awaits_space",
      {{"site", site},
       {"needed_bytes", EstimateSnapshotBytes()},
       {"hint", "this member's disk cannot hold a snapshot beside its data. It catches up when another member of its "
                "site has a copy, when you free disk space, or after `keywayctl site catch-up " + site + "`"}});
  wait_ = {install.from, install.term, install.applied.index, self.now_ms()};
  self.rare_metrics.SetAwaitsSpace(true);
  Abandon(kSnapshotNoSpace);
}

void SnapshotInstaller::TickWait() {
  const Self& self = *parts_.self;
  if (!wait_.has_value() || self.now_ms() < wait_->told_ms + kSnapshotNoSpaceEveryMs) return;
  // Another leader may still have the log. Otherwise it starts a transfer, and this member decides again.
  if (parts_.raft->leader() != wait_->from || parts_.raft->term() != wait_->term) return EndWait();
  wait_->told_ms = self.now_ms();
  Acknowledge(wait_->from, wait_->index, kSnapshotNoSpace, false);
  if (writes_ != 0) return;
  auto fits = std::make_shared<bool>(false);
  ++writes_;
  parts_.executor->Run(
      Lane::kStore,
      [this, fits, bytes = EstimateSnapshotBytes()] { *fits = HasSpace(2 * kStagedBatchBytes, bytes); },
      [this, fits] {
        --writes_;
        if (*fits && !parts_.self->failed()) EndWait();
      });
}

void SnapshotInstaller::EndWait() {
  if (!wait_.has_value()) return;
  Acknowledge(wait_->from, wait_->index, kSnapshotWaitEnded, false);
  wait_.reset();
  parts_.self->rare_metrics.SetAwaitsSpace(false);
}

void SnapshotInstaller::AllowDiscard() {
  may_discard_until_ms_ = parts_.self->now_ms() + kSnapshotStallMs;
  EndWait();
}

// ---- installing ------------------------------------------------------------------------------------------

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
  while (*items_left != 0 && !rest.empty()) {
    if (!TakeItem(chunk, &rest, items_left)) return false;
  }
  chunk.done = chunk.items.size() - rest.remaining();
  if (!rest.empty()) return true;
  if (chunk.content == Content::kStoredRecords) {
    install_->taking.pop_front();
    return true;
  }
  if (chunk.is_last && !IsSound(parts_.state->DigestWith(install_->membership))) return false;
  if (is_unpacking()) parts_.state->changes.Delete(kTableIndex, MakeStagedChunkKey(chunk.number));
  install_->taken = chunk.number + 1;
  // What comes during a write shares the next one: with a flush for each chunk a slow disk never caught up with the log.
  const StoreBatch& batch = parts_.state->changes;
  const bool is_full = batch.bytes() >= kInstallBatchBytes || batch.size() >= kStoreCallOps / 2;
  if (writes_ == 0 || is_full || chunk.is_last) Write(chunk.is_last);
  install_->taking.pop_front();
  return true;
}

bool SnapshotInstaller::TakeItem(const Taking& chunk, Reader* reader, size_t* items_left) {
  const std::optional<SnapshotItem> item = ReadSnapshotItem(reader);
  if (!item.has_value()) return false;
  const bool is_deletion = item->table == kObsoleteRecordsTable && install_->increment.base_revision != 0;
  if (!is_deletion &&
      !parts_.state->Restore(item->table, item->key, item->value, &install_->membership, &install_->users)) {
    return false;
  }
  // A delete costs about an eighth of another item.
  *items_left -= std::min(*items_left, 1 + (is_deletion ? item->value.size() / mvcc::kRevisionKeyBytes / 8 : 0));
  if (chunk.content != Content::kStoredRecords) UnpackItem(*item, chunk.items, &parts_.state->changes);
  return true;
}

void SnapshotInstaller::Write(bool is_last) {
  StoreBatch batch = std::exchange(parts_.state->changes, {});
  if (is_last) PutInstalled(install_->applied, &batch);
  ++writes_;
  parts_.engine->Write(std::move(batch),
                       [this, number = install_->taken - 1, is_last, id = install_->id] {
                         --writes_;
                         if (IsCurrent(id)) OnWritten(number, is_last);
                       });
}

// Whether all that has come is what the sender has.
bool SnapshotInstaller::IsSound(uint64_t digest) const {
  const Applied& applied = install_->applied;
  if (digest == applied.digest) return true;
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
  if (!is_last) return is_unpacking() ? void() : Acknowledge(install_->from, applied.index, chunk, true);
  install_->is_restoring = true;
  parts_.state->mvcc->FinishRestore(applied.revision, applied.compact_revision, applied.compacted);
}

bool SnapshotInstaller::Step() {
  if (!install_.has_value()) return false;
  if (install_->phase != Phase::kUnpacking && install_->phase != Phase::kDirect) return StepStaging();
  const size_t work = parts_.self->config.steps.read_keys_per_turn;
  if (!install_->increment.matcher.DropStale(parts_.state->mvcc.get(), work)) return true;
  if (!install_->taking.empty()) {
    install_->last_ms = parts_.self->now_ms();
    if (!TakeSome()) Abandon(kSnapshotDamaged);
    return true;
  }
  if (is_unpacking() && !install_->is_reading && install_->taken < install_->staged_count && writes_ < 2) ReadChunks();
  if (!install_->is_restoring) return false;
  End();
  return true;
}

void SnapshotInstaller::End() {
  Install install = std::move(*install_);
  install_.reset();
  progress_.Begin(SnapshotProgress::Phase::kNone);
  const Applied& applied = install.applied;
  State& state = *parts_.state;
  state.mvcc->OnStored(applied.revision);
  state.members = std::move(install.membership);
  state.users = std::move(install.users);
  state.is_partial = wants_whole_ = false;
  has_kept_records_ = install.increment.base_revision != 0;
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
      {{"index", applied.index}, {"term", applied.term}, {"revision", applied.revision},
       {"base_revision", install.increment.base_revision}});
  Count(install, true);
  hooks_.on_end(applied);
  Acknowledge(install.from, applied.index, kSnapshotInstalled, true);
}

void SnapshotInstaller::ForgetReset() { parts_.state->changes.Delete(kTableMeta, kMetaLogReset); }

void SnapshotInstaller::Tick() {
  progress_.Tick();
  TickWait();
  ReclaimStagingSpace();
  const bool is_waiting = install_.has_value() && !is_unpacking() &&
                          (install_->written == install_->next_chunk || install_->phase == Phase::kStaged);  // Not for us.
  if (is_waiting && parts_.self->now_ms() - install_->last_ms > kSnapshotStallMs)
    Abandon(install_->next_chunk);
}

// The transfer ended early, `at` that chunk or for that reason. A state that was given up is partial until the next one.
void SnapshotInstaller::Abandon(uint64_t at) {
  Log(parts_.self->logger, KW_LOG_WARN, "snapshot_install_abandoned",
      {{"from", HexId(install_->from)}, {"chunks", install_->next_chunk}});
  Acknowledge(install_->from, install_->applied.index, at, false);
  Drop();
}

void SnapshotInstaller::Drop() {
  if (install_->staged_bytes != 0) {
    StoreBatch batch;
    batch.DeleteRange(kTableIndex, kStagedChunkPrefix, "");
    if (holds_store()) batch.ClearRecordsAbove(install_->increment.base_revision);
    if (is_unpacking()) batch.Put(kTableMeta, kMetaInstalling, SharedBytes::Copy("1"));
    parts_.engine->Write(std::move(batch), [] {});
  }
  if (is_unpacking() || install_->phase == Phase::kDirect) ++parts_.state->epoch;
  Count(*install_, false);
  install_.reset();
  progress_.Begin(SnapshotProgress::Phase::kNone);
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
