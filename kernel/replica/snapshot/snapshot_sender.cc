// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/snapshot/snapshot_sender.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "kernel/base/limits.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

constexpr size_t kChunksPerRead = 4;  // One turn of the core copies them to the transport.
constexpr uint64_t kWindowPeriodMs = 1000;

}  // namespace

void SnapshotSender::Start(uint64_t peer, Kind kind) {
  if (transfers_.contains(peer)) return;
  waiting_ms_.erase(peer);
  Transfer& transfer = transfers_[peer];
  transfer.may_discard = kind == Kind::kReplacing;
  transfer.begun_ns = self_->now_ns;
  transfer.term = raft_->term();
  transfer.id = next_id_++;
  transfer.pass = self_->background->BeginPass(WorkKind::kSnapshot);
  transfer.progress_ms = self_->now_ms();
  Log(self_->logger, KW_LOG_INFO, "snapshot_send_started", {{"to", HexId(peer)}});
  self_->rare_metrics.OnSnapshotBegun(RareMetrics::Way::kSend, peer);
  if (kind != Kind::kIncremental) return BeginReading(peer, &transfer, 0);
  transfer.phase = Phase::kAsking;
  AskForBase(peer, transfer);
}

void SnapshotSender::AskForBase(uint64_t peer, const Transfer& transfer) const {
  std::string head = port_->Frame(FrameKind::kSnapshotBaseQuery, peer);
  PutFixed64(&head, transfer.id);
  port_->Send(peer, KW_LANE_CONTROL, head);
}

void SnapshotSender::OnBase(const FrameHeader& header, Reader* reader) {
  const uint64_t id = reader->Fixed64();
  const auto base_revision = static_cast<int64_t>(reader->Fixed64());
  const auto at = transfers_.find(header.from);
  if (!reader->ok() || at == transfers_.end() || at->second.id != id || at->second.phase != Phase::kAsking) return;
  Transfer& transfer = at->second;
  transfer.progress_ms = self_->now_ms();
  if (base_revision <= 0 || base_revision > state_->mvcc->revision()) return BeginReading(header.from, &transfer, 0);
  transfer.increment.base_revision = base_revision;
  transfer.phase = Phase::kWaiting;
}

bool SnapshotSender::Step(bool is_compaction_stored, bool is_compaction_held) {
  for (auto& [peer, transfer] : transfers_) {
    Increment& increment = transfer.increment;
    if (transfer.phase == Phase::kWaiting && is_compaction_stored) {
      transfer.phase = Phase::kListing;
      increment.lister.emplace(increment.base_revision, self_->config.steps.snapshot_chunk_bytes);
    } else if (transfer.phase == Phase::kWaiting &&
               (is_compaction_held || self_->now_ms() > transfer.progress_ms + kSnapshotCompactionWaitMs)) {
      Log(self_->logger, KW_LOG_WARN, "snapshot_base_unusable",
          {{"to", HexId(peer)},
           {"base_revision", increment.base_revision},
           {"reason", is_compaction_held ? "the leader keeps compacted records for a backup that lags"
                                         : "the leader's compaction has not finished"}});
      BeginReading(peer, &transfer, 0);
    }
    if (!increment.lister.has_value()) continue;
    transfer.progress_ms = self_->now_ms();
    if (increment.lister->Step(state_->mvcc->index(), self_->config.steps.read_keys_per_turn)) {
      increment.unsent_parts = increment.lister->TakeParts();
      increment.listed_count = increment.lister->count();
      increment.lister.reset();
      BeginReading(peer, &transfer, increment.base_revision);
    }
    return true;
  }
  return false;
}

void SnapshotSender::BeginReading(uint64_t peer, Transfer* transfer, int64_t base_revision) {
  transfer->phase = base_revision != 0 ? Phase::kOpening : Phase::kSending;
  transfer->increment.base_revision = base_revision;
  transfer->reader =
      std::make_shared<SnapshotReader>(engine_->store(), self_->config.steps.snapshot_chunk_bytes, base_revision);
  Pump(peer, transfer);
}

void SnapshotSender::Pump(uint64_t peer, Transfer* transfer) {
  std::deque<std::string>& parts = transfer->increment.unsent_parts;
  for (; transfer->phase == Phase::kSending && !parts.empty() && !transfer->IsWindowFull(); parts.pop_front()) {
    const uint32_t crc32c = kw_crc32c(0, parts.front().data(), parts.front().size());
    AddChunk(peer, transfer, {std::move(parts.front()), crc32c}, kChunkListsVersions);
  }
  if (transfer->reader == nullptr || transfer->is_reading || transfer->IsWindowFull()) return;
  transfer->is_reading = true;
  self_->background->Schedule(transfer->pass, [this, peer, id = transfer->id] { Read(peer, id); });
}

void SnapshotSender::Read(uint64_t peer, uint64_t id) {
  const auto found = transfers_.find(peer);
  if (found == transfers_.end() || found->second.id != id) return;
  const Transfer* const transfer = &found->second;
  // The window may have shrunk while the slice waited.
  const size_t inflight = std::min<size_t>(transfer->next_chunk - transfer->acknowledged, transfer->window() - 1);
  // The list of versions precedes all items, and its chunks name the view's applied point.
  const size_t count = transfer->phase == Phase::kOpening ? 0 : std::min(transfer->window() - inflight, kChunksPerRead);
  engine_->Read<Work>(
      Lane::kScan,
      [reader = transfer->reader, is_first = transfer->next_chunk == 0, count](Work* work) {
        work->is_ok = !is_first || reader->Open();
        while (work->is_ok && !work->is_last && work->chunks.size() < count) {
          ReadChunk& chunk = work->chunks.emplace_back();
          work->is_ok = reader->Next(&chunk.items, &work->is_last);
          chunk.crc32c = kw_crc32c(0, chunk.items.data(), chunk.items.size());
          if (chunk.items.size() > kChunksPerRead * kSnapshotChunkBytes) break;
        }
      },
      [this, peer, id, started_ns = self_->now_ns](Work* work) {
        const auto at = transfers_.find(peer);
        if (self_->failed() || at == transfers_.end() || at->second.id != id) return;
        self_->background->FinishSlice(&at->second.pass, started_ns, at->second.reader->TakeReadBytes());
        OnRead(peer, &at->second, work);
      });
}

void SnapshotSender::OnRead(uint64_t peer, Transfer* transfer, Work* work) {
  transfer->is_reading = false;
  if (!work->is_ok) {
    Log(self_->logger, KW_LOG_WARN, "snapshot_send_failed",
        {{"to", HexId(peer)}, {"reason", transfer->reader->error()}});
    return End(peer, 0);
  }
  // Only an import from etcd can have stored such a record. Its chunk is always the last one of a read.
  if (const size_t bytes = work->chunks.empty() ? 0 : work->chunks.back().items.size();
      bytes > kRequestBytesMax + kFrameSlackBytes) {
    Log(self_->logger, KW_LOG_WARN, "snapshot_send_failed",
        {{"to", HexId(peer)},
         {"reason", "a record of about " + std::to_string(bytes >> 20) +
                        " MiB does not fit into a peer frame; delete its key and compact the history"}});
    return End(peer, 0);
  }
  if (transfer->next_chunk == 0) {
    transfer->applied = transfer->reader->applied();
    transfer->estimated_bytes = EstimateBytes(*transfer);
  }
  transfer->phase = Phase::kSending;
  for (ReadChunk& chunk : work->chunks) {
    const bool is_last = work->is_last && &chunk == &work->chunks.back();
    AddChunk(peer, transfer, std::move(chunk), is_last ? kChunkIsLast : 0);
  }
  transfer->is_done = work->is_last;
  if (transfer->is_done) transfer->reader.reset();
  transfer->progress_ms = self_->now_ms();
  Pump(peer, transfer);
  SendChunks(peer, transfer);
}

void SnapshotSender::AddChunk(uint64_t peer, Transfer* transfer, ReadChunk chunk, uint8_t flags) const {
  const int64_t base_revision = transfer->increment.base_revision;
  std::string head = port_->Frame(FrameKind::kSnapshotChunk, peer);
  PutFixed64(&head, transfer->term);
  PutFixed64(&head, transfer->next_chunk++);
  head.push_back(static_cast<char>(flags | (transfer->may_discard ? kChunkMayDiscard : 0) |
                                   (base_revision != 0 ? kChunkIsIncremental : 0)));
  PutBytes(&head, EncodeApplied(transfer->applied));
  if (base_revision != 0) PutFixed64(&head, static_cast<uint64_t>(base_revision));
  PutFixed32(&head, chunk.crc32c);
  transfer->unacknowledged.push_back({std::move(head), std::move(chunk.items)});
}

// Chunks that do not fit the transport's buffer follow with the next acknowledgement or tick.
void SnapshotSender::SendChunks(uint64_t peer, Transfer* transfer) {
  const size_t end = std::min(transfer->unacknowledged.size(), transfer->window());
  for (; transfer->sent < end; ++transfer->sent) {
    const Chunk& chunk = transfer->unacknowledged[transfer->sent];
    if (!port_->Send(peer, KW_LANE_BULK, chunk.head, chunk.items)) return;
  }
}

// The new records of an increment are taken to be as large as the average one.
uint64_t SnapshotSender::EstimateBytes(const Transfer& transfer) const {
  constexpr uint64_t kItemBytes = 4 + mvcc::kRevisionKeyBytes + mvcc::kSealBytes;  // Without the record.
  const Increment& increment = transfer.increment;
  std::optional<mvcc::RecordTotals> bound = transfer.reader->bound();
  if (!bound.has_value() && increment.base_revision != 0) bound = state_->mvcc->BoundRecords();
  if (!bound.has_value() || bound->count == 0) {
    kw_kv_stats stats;
    return increment.listed_count == 0 && engine_->Stats(&stats) ? stats.live_bytes : 0;
  }
  const uint64_t count = bound->count - std::min(bound->count, increment.listed_count);
  uint64_t bytes = count * (bound->bytes / bound->count + kItemBytes);
  for (const std::string& part : increment.unsent_parts) bytes += part.size();
  return bytes;
}

void SnapshotSender::SendSize(uint64_t peer, const Transfer& transfer) const {
  if (transfer.estimated_bytes == 0) return;
  std::string head = port_->Frame(FrameKind::kSnapshotSize, peer);
  PutFixed64(&head, transfer.index());
  PutFixed64(&head, transfer.estimated_bytes);
  port_->Send(peer, KW_LANE_CONTROL, head);
}

bool SnapshotSender::OnAck(const FrameHeader& header, Reader* reader) {
  const uint64_t index = reader->Fixed64();
  const uint64_t chunk = reader->Fixed64();
  const bool is_ok = reader->Byte() != 0;
  if (reader->ok() && (chunk == kSnapshotNoSpace || chunk == kSnapshotWaitEnded)) {
    chunk == kSnapshotNoSpace ? OnNoSpace(header.from, index) : EndWait(header.from);
    return false;
  }
  const auto at = transfers_.find(header.from);
  if (!reader->ok() || at == transfers_.end()) return false;
  Transfer& transfer = at->second;
  const bool is_installed = chunk == kSnapshotInstalled && is_ok;
  if (!is_installed && index != transfer.index()) return false;
  if (is_installed || !is_ok) {
    End(header.from, is_installed ? index : 0);
    return chunk == kSnapshotDamaged;
  }
  if (chunk == kSnapshotWriting) {
    transfer.progress_ms = self_->now_ms();
    return false;
  }
  for (; transfer.acknowledged <= chunk && !transfer.unacknowledged.empty(); ++transfer.acknowledged) {
    transfer.unacknowledged.pop_front();
    transfer.sent -= std::min<size_t>(transfer.sent, 1);
    transfer.recent_acks_ms.push_back(self_->now_ms());
  }
  transfer.NoteProgress(self_->now_ms());
  Pump(header.from, &transfer);
  SendChunks(header.from, &transfer);
  return false;
}

void SnapshotSender::Resend(uint64_t peer) {
  const auto at = transfers_.find(peer);
  if (at == transfers_.end()) return;
  at->second.resent_ms = self_->now_ms();
  at->second.sent = 0;
  at->second.recent_acks_ms.clear();
  SendChunks(peer, &at->second);
}

void SnapshotSender::Tick() {
  const uint64_t now_ms = self_->now_ms();
  std::vector<uint64_t> stalled;
  for (auto& [peer, transfer] : transfers_) {
    std::deque<uint64_t>& acks_ms = transfer.recent_acks_ms;
    while (!acks_ms.empty() && acks_ms.front() + kWindowPeriodMs < now_ms) acks_ms.pop_front();
    SendSize(peer, transfer);
    if (transfer.IsStalled(now_ms)) {
      stalled.push_back(peer);
    } else if (transfer.phase == Phase::kAsking) {
      AskForBase(peer, transfer);
    } else if (transfer.IsResendDue(now_ms)) {
      // It may only be slow, and gets slower by this. But one that is writing must be asked in time to say so.
      transfer.patience_ms = std::min(2 * transfer.patience_ms, kSnapshotStallMs / 2);
      Resend(peer);
    } else {
      SendChunks(peer, &transfer);
    }
  }
  for (uint64_t peer : stalled) End(peer, 0);
  for (auto at = waiting_ms_.begin(); at != waiting_ms_.end();) {
    const auto [peer, heard_ms] = *at++;
    if (now_ms > heard_ms + (3 * kSnapshotNoSpaceEveryMs)) {
      EndWait(peer);
    } else if (MayDiscard(peer)) {
      Start(peer, Kind::kReplacing);
    }
  }
}

// The transfer ends, because its view and its log entries would fill this member's disk during a long wait.
void SnapshotSender::OnNoSpace(uint64_t peer, uint64_t index) {
  if (const auto at = transfers_.find(peer); at != transfers_.end()) {
    if (at->second.may_discard || at->second.index() != index) return;
    RemoveTransfer(peer, 0);
  } else if (!waiting_ms_.contains(peer)) {
    return;
  }
  waiting_ms_[peer] = self_->now_ms();
}

void SnapshotSender::EndWait(uint64_t peer) {
  if (waiting_ms_.erase(peer) != 0 && !self_->failed()) raft_->OnSnapshotSent(peer, 0);
}

// Only what a member has said in this term counts as a copy, because an earlier leader may have let it discard its data.
// The least advanced member goes first, so the best copy is the one that stays.
bool SnapshotSender::MayDiscard(uint64_t peer) const {
  const Member* const member = state_->members.Find(peer);
  const std::vector<raft::PeerProgress> peers = raft_->progress();
  const auto own = std::ranges::find(peers, peer, &raft::PeerProgress::id);
  if (member == nullptr || own == peers.end()) return false;
  const auto is_of_site = [&](uint64_t id) {
    const Member* const other = state_->members.Find(id);
    return other != nullptr && other->site == member->site;
  };
  bool has_other_copy = is_of_site(raft_->id());
  for (const raft::PeerProgress& other : peers) {
    if (other.id == peer || !is_of_site(other.id)) continue;
    const bool is_waiting = waiting_ms_.contains(other.id);
    const bool goes_first = is_waiting && std::pair(other.match_index, other.id) < std::pair(own->match_index, peer);
    if (goes_first || transfers_.contains(other.id)) return false;
    const bool is_following = other.recently_active && !other.in_snapshot && other.match_index != 0 &&
                              other.match_index + 1 >= raft_->first_index();
    has_other_copy = has_other_copy || is_waiting || is_following;
  }
  return has_other_copy;
}

void SnapshotSender::End(uint64_t peer, uint64_t index) {
  RemoveTransfer(peer, index);
  if (!self_->failed()) raft_->OnSnapshotSent(peer, index);
}

void SnapshotSender::RemoveTransfer(uint64_t peer, uint64_t index) {
  const bool is_sent = index != 0;
  const auto transfer = transfers_.find(peer);
  self_->rare_metrics.OnSnapshotEnded(RareMetrics::Way::kSend, peer, is_sent,
                                      self_->now_ns - transfer->second.begun_ns);
  transfers_.erase(transfer);
  Log(self_->logger, is_sent ? KW_LOG_INFO : KW_LOG_WARN,
      is_sent ? "sent database snapshot" : "snapshot_send_abandoned",
      {{"to", HexId(peer)}, {"index", index}});
}

void SnapshotSender::EndAll() {
  while (!transfers_.empty()) End(transfers_.begin()->first, 0);
  while (!waiting_ms_.empty()) EndWait(waiting_ms_.begin()->first);
}

void SnapshotSender::EndOutrun(uint64_t first_in_log) {
  for (auto at = transfers_.begin(); at != transfers_.end();) {
    const auto& [peer, transfer] = *at++;
    if (transfer.is_done || transfer.index() == 0 || transfer.index() + 1 >= first_in_log) continue;
    Log(self_->logger, KW_LOG_WARN, "snapshot_send_failed",
        {{"to", HexId(peer)},
         {"reason",
          "the log was truncated past the snapshot, because clients write faster than the member receives "
          "it; check the member's disk and network"}});
    End(peer, 0);
  }
}

uint64_t SnapshotSender::FirstNeeded() const {
  uint64_t needed = UINT64_MAX;
  for (const auto& [peer, transfer] : transfers_) {
    needed = std::min(needed, std::max<uint64_t>(transfer.index(), 1));
  }
  return needed;
}

}  // namespace keyway::core
