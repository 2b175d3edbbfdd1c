// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/index_checkpoint_writer.h"

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "kernel/base/check.h"
#include "kernel/base/log.h"
#include "kernel/replica/snapshot/staged_snapshot.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

// A version takes about 30 bytes and 40 ns to encode. A record takes about 1 us to replay.
constexpr int64_t kVersionsPerRecord = 12;
constexpr uint64_t kVersionNs = 40;
constexpr size_t kSegmentsPerBatch = 256;
constexpr size_t kSegmentWork = 16;  // The cost of one more segment in a visit, in versions.

uint64_t SizeInEngine(const SegmentHeader& header) { return header.body_bytes + header.end.key.size(); }

// The end of each segment stays in memory. A segment behind a long key is larger, so that these copies remain a small part
// of the index. Otherwise the first checkpoint could need more memory than the memory guard has kept free.
size_t ChooseSegmentBytes(size_t usual_bytes, const mvcc::SegmentEnd& previous) {
  constexpr size_t kUsualKeyBytesMax = 500, kFactorMax = 128;
  return usual_bytes * std::clamp<size_t>(previous.key.size() / kUsualKeyBytesMax, 1, kFactorMax);
}

// The table may also hold a snapshot that is being received.
void ClearCheckpoint(StoreBatch* batch) {
  batch->DeleteRange(kTableIndex, std::string_view("\0", 1), kStagedChunkPrefix);
}

}  // namespace

void IndexCheckpointWriter::Begin(FoundIndexCheckpoint found) {
  has_used_table_ = found.status != FoundIndexCheckpoint::Status::kAbsent;
  must_clear_table_ = has_used_table_ && found.status != FoundIndexCheckpoint::Status::kLoaded;
  for (SegmentHeader& header : found.segments) {
    next_id_ = std::max(next_id_, header.id + 1);
    segments_digest_ += DigestSegment(header);
    bytes_ += SizeInEngine(header);
    // The store's totals and the index's changes count from the base revision on.
    segments_.push_back({std::move(header), {.revision = found.base_revision}});
  }
  PublishBase();
}

void IndexCheckpointWriter::Reset() {
  segments_.clear();
  position_ = {};
  segments_digest_ = bytes_ = credited_weight_ = 0;
  unsealed_bytes_ = 0;
  credit_ = 0;
  must_clear_table_ = has_used_table_;
  PublishBase();
}

void IndexCheckpointWriter::Invalidate() {
  if (segments_.empty()) return;
  state_->changes.Delete(kTableIndex, kIndexManifestKey);
  Reset();
  // A damaged member may exit before the next periodic write, so this makes wants_store() true until Seal().
  unsealed_bytes_ = SIZE_MAX;
}

// Checks the ends of the cycle in constant time. Append() checks each segment that enters it.
void IndexCheckpointWriter::CheckInvariants() const {
  if (segments_.empty()) {
    KW_CHECK(bytes_ == 0 && segments_digest_ == 0 && !is_within_key());
    return;
  }
  const Segment &first = segments_.front(), &last = segments_.back();
  KW_CHECK(first.visit.revision <= last.visit.revision);
  // The first segment starts behind position_.
  KW_CHECK(position_ < first.header.end);
  // The placeholder stands for all of the index that is not written yet.
  KW_CHECK(!first.is_placeholder() || first.header.end.is_last);
}

void IndexCheckpointWriter::PublishBase() {
  CheckInvariants();
  compaction_->SetDeleteLimit(segments_.empty() ? INT64_MAX : segments_.front().visit.revision);
  Set(self_->metrics.index_checkpoint.bytes, static_cast<int64_t>(bytes_));
  Set(self_->metrics.index_checkpoint.revision, IsComplete() ? segments_.front().visit.revision : 0);
}

// ---- the pace ----

bool IndexCheckpointWriter::IsEnabled() const {
  return self_->config.index_checkpoint_after != 0 && !self_->has_volatile_store &&
         state_->members.HasPassed(ReplayGate::kIndexCheckpoints);
}

bool IndexCheckpointWriter::wants_store() const {
  return unsealed_bytes_ >= kSegmentsPerBatch * self_->config.steps.index_segment_bytes;
}

bool IndexCheckpointWriter::IsUrgent() const {
  return !IsComplete() || is_within_key() || compaction_->newest_pending() > segments_.front().visit.revision;
}

bool IndexCheckpointWriter::IsDue() {
  const uint64_t weight = state_->mvcc->written().weight, after = self_->config.index_checkpoint_after;
  credit_ += kVersionsPerRecord * static_cast<int64_t>(weight - std::exchange(credited_weight_, weight));
  if (IsUrgent()) return true;
  if (weight - segments_.front().visit.written.weight >= after) return credit_ > 0;
  credit_ = std::min(credit_, kVersionsPerRecord * static_cast<int64_t>(after));
  return false;
}

bool IndexCheckpointWriter::IsAdmitted(bool is_compaction_overdue) {
  // A segment that ends within a key blocks compactions. Unspent credit means that the tail is growing.
  const auto credit_max = 2 * kVersionsPerRecord * static_cast<int64_t>(self_->config.index_checkpoint_after);
  return is_compaction_overdue || is_within_key() || credit_ > credit_max ||
         self_->background->Admit(WorkKind::kCheckpoint);
}

bool IndexCheckpointWriter::Step(bool is_compaction_overdue) {
  if (std::exchange(must_clear_table_, false)) ClearCheckpoint(&state_->changes);
  if (segments_.empty()) {
    if (state_->mvcc->written().weight < self_->config.index_checkpoint_after || !IsEnabled()) return false;
    // A start in the middle of a snapshot does not read the table, which may still have an earlier checkpoint.
    if (!std::exchange(has_used_table_, true)) ClearCheckpoint(&state_->changes);
    segments_.emplace_back().header.end.is_last = true;
    credited_weight_ = state_->mvcc->written().weight;
  }
  if (wants_store() || !IsDue() || !IsAdmitted(is_compaction_overdue)) return false;
  const size_t bytes_before = unsealed_bytes_;
  size_t work = 0;
  while (work < self_->config.steps.read_keys_per_turn && !wants_store() && IsDue()) {
    const bool was_complete = IsComplete();
    const size_t visited = VisitNext();
    work += visited;
    // Work that was not paid for leaves no debt, which would let the tail grow.
    credit_ = std::max<int64_t>(credit_, 0) - static_cast<int64_t>(visited);
    if (was_complete || !IsComplete()) continue;
    Log(self_->logger, KW_LOG_INFO, "index_checkpoint_created",
        {{"revision", segments_.front().visit.revision}, {"bytes", bytes_}});
  }
  self_->background->ChargeTurn(WorkKind::kCheckpoint, work * kVersionNs, unsealed_bytes_ - bytes_before);
  PublishBase();
  return true;
}

// ---- segments ----

// Returns the work that it has done, in versions.
size_t IndexCheckpointWriter::VisitNext() {
  const mvcc::Mvcc& mvcc = *state_->mvcc;
  const Visit visit{mvcc.revision(), mvcc.written(), mvcc.index().change_count()};
  // A segment that ends within a key must not see a compaction before the rest of that key is written.
  KW_CHECK(!is_within_key() || compaction_steps_ == compaction_->index_step_count());
  compaction_steps_ = compaction_->index_step_count();
  Segment& first = segments_.front();
  std::optional<std::string_view> last_key;
  if (!first.header.end.is_last) last_key = first.header.end.key;
  size_t work = kSegmentWork;
  if (first.is_placeholder() || first.header.is_overlapped ||
      mvcc.index().HasChanged(position_.key, last_key, first.visit.index_changes, &work)) {
    return work + Rewrite(visit);
  }
  Segment unchanged{std::move(first.header), visit};
  segments_.pop_front();
  Append(std::move(unchanged));
  return work;
}

// Writes one segment that starts at position_, and drops the old ones that it replaces. It ends where an old one ends,
// unless that range has grown too large. A small remainder is merged with the following segments.
size_t IndexCheckpointWriter::Rewrite(const Visit& visit) {
  const StepSizes& steps = self_->config.steps;
  const size_t segment_bytes = ChooseSegmentBytes(steps.index_segment_bytes, position_);
  mvcc::SegmentEncoder encoder(state_->mvcc->index(), position_);
  size_t work = 0;
  bool is_last = false, is_at_old_end = false;
  // A merged segment may be larger. Otherwise its remainder would be pushed through all following segments.
  for (size_t bytes_max = segment_bytes;; bytes_max = 2 * segment_bytes) {
    const mvcc::SegmentEnd& old_end = segments_.front().header.end;
    const bool has_reached = encoder.AppendThrough(old_end, bytes_max);
    is_at_old_end = has_reached && !old_end.is_within_key();
    if (!has_reached) break;
    is_last = old_end.is_last;
    DropFirst();
    work += kSegmentWork;
    if (is_last || encoder.weight() >= segment_bytes / 4 || work >= steps.read_keys_per_turn) break;
  }
  const std::string& body = encoder.bytes();
  if (body.empty() && !is_last) return work;

  SegmentHeader header{next_id_++, is_last ? mvcc::SegmentEnd{.is_last = true} : encoder.end(),
                       static_cast<uint32_t>(body.size()), kw_crc32c(0, body.data(), body.size())};
  while (!is_last && !(header.end < segments_.front().header.end)) DropFirst();
  if (!is_at_old_end) segments_.front().header.is_overlapped = true;
  state_->changes.Put(kTableIndex, MakeSegmentKey(kSegmentHeaderTag, header.id),
                      SharedBytes::Copy(EncodeSegmentHeader(header)));
  state_->changes.Put(kTableIndex, MakeSegmentKey(kSegmentBodyTag, header.id), SharedBytes::Copy(body));
  segments_digest_ += DigestSegment(header);
  bytes_ += SizeInEngine(header);
  unsealed_bytes_ += SizeInEngine(header);
  Add(self_->metrics.index_checkpoint.written_bytes, SizeInEngine(header));
  Append({std::move(header), visit});
  // Long keys count by their bytes.
  constexpr size_t kBytesPerVersion = 64;
  return work + std::max(encoder.version_count(), encoder.weight() / kBytesPerVersion);
}

void IndexCheckpointWriter::DropFirst() {
  KW_CHECK(!segments_.empty());
  if (const Segment& first = segments_.front(); !first.is_placeholder()) {
    state_->changes.Delete(kTableIndex, MakeSegmentKey(kSegmentHeaderTag, first.header.id));
    state_->changes.Delete(kTableIndex, MakeSegmentKey(kSegmentBodyTag, first.header.id));
    KW_CHECK(bytes_ >= SizeInEngine(first.header));
    segments_digest_ -= DigestSegment(first.header);
    bytes_ -= SizeInEngine(first.header);
  }
  segments_.pop_front();
}

void IndexCheckpointWriter::Append(Segment segment) {
  KW_CHECK(!segment.is_placeholder() && !segment.header.is_overlapped && segment.header.id < next_id_);
  KW_CHECK(position_ < segment.header.end);
  // The segments stay in the order of their revisions, so the first one has the base revision.
  KW_CHECK(segments_.empty() || segments_.back().visit.revision <= segment.visit.revision);
  position_ = segment.header.end.is_last ? mvcc::SegmentEnd() : segment.header.end;
  segments_.push_back(std::move(segment));
}

void IndexCheckpointWriter::Seal(const Applied& applied, StoreBatch* batch) {
  unsealed_bytes_ = 0;
  if (!IsComplete()) return;
  const Visit& base = segments_.front().visit;
  // The batch holds all of State::changes, and no segment is newer than the batch.
  KW_CHECK(state_->changes.empty() && segments_.back().visit.revision <= applied.revision);
  const IndexManifest manifest{EncodeApplied(applied), base.revision,
                               state_->mvcc->written().digest - base.written.digest, segments_digest_,
                               state_->keys_digest.records_value()};
  batch->Put(kTableIndex, kIndexManifestKey, SharedBytes::Copy(EncodeIndexManifest(manifest)));
}

}  // namespace keyway::core
