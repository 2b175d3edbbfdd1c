// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/index_checkpoint_reader.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "kernel/base/bytes.h"
#include "kernel/engine/scan.h"
#include "kernel/replica/snapshot/restored_state.h"
#include "keyway/crc32c.h"

namespace keyway::core {
namespace {

using LastSubs = absl::flat_hash_map<int64_t, int32_t>;  // By main revision.

void RestoreRevisionEnds(const LastSubs& last_subs, mvcc::Mvcc* mvcc) {
  std::vector<mvcc::Revision> ends;
  ends.reserve(last_subs.size());
  for (const auto& [main, sub] : last_subs) ends.push_back({main, sub});
  std::ranges::sort(ends, {}, &mvcc::Revision::main);
  for (const mvcc::Revision end : ends) mvcc->RestoreRevisionEnd(end);
}

}  // namespace

bool IndexCheckpointReader::Read(bool is_enabled, FoundIndexCheckpoint* found, std::string* error) {
  if (ReadHeaders(is_enabled)) {
    if (LoadSegments() && ReplayTail() && DropCompacted()) {
      found_.status = Status::kLoaded;
      found_.base_revision = manifest_.base_revision;
      state_->keys_digest.AddRecords(manifest_.records_digest);
    } else {
      state_->ForgetRestoredRecords(state_->keys_digest);
    }
  }
  if (has_failed_) *error = found_.reason;
  *found = std::move(found_);
  return !has_failed_;
}

bool IndexCheckpointReader::Reject(Status status, std::string reason) {
  found_ = {};
  found_.status = status;
  found_.reason = std::move(reason);
  return false;
}

bool IndexCheckpointReader::RejectUnreadable(int32_t code, std::string error) {
  has_failed_ = code != KW_DATA_LOSS;
  return Reject(Status::kDamaged, std::move(error));
}

// The headers sort before the manifest, and the bodies behind it.
bool IndexCheckpointReader::ReadHeaders(bool is_enabled) {
  bool is_empty = true, has_manifest = false;
  std::optional<IndexManifest> manifest;
  uint64_t digest = 0;
  const auto visit = [&](std::string_view key, std::string_view value) {
    is_empty = false;
    if (std::optional<SegmentHeader> header = DecodeSegmentHeader(key, value)) {
      digest += DigestSegment(*header);
      found_.segments.push_back(*std::move(header));
    } else if (key == kIndexManifestKey) {
      has_manifest = true;
      manifest = DecodeIndexManifest(value);
    }
    return is_enabled && key < kIndexManifestKey;
  };
  std::string error;
  int32_t code = KW_OK;
  if (!ScanTable(store_, kTableIndex, &error, visit, &code)) return RejectUnreadable(code, error);
  if (is_empty) return false;
  if (!is_enabled) return Reject(Status::kUnused, "index checkpoints are disabled");
  if (!has_manifest) return Reject(Status::kUnused, "it is incomplete");
  if (!manifest.has_value()) return Reject(Status::kDamaged, "its manifest cannot be decoded");
  manifest_ = *std::move(manifest);
  if (manifest_.applied != EncodeApplied(applied_)) {
    return Reject(Status::kUnused, "the store has changed since it was written");
  }
  std::ranges::sort(found_.segments, [](const auto& a, const auto& b) { return a.end < b.end; });
  if (digest != manifest_.segments_digest || found_.segments.empty() || !found_.segments.back().end.is_last) {
    return Reject(Status::kDamaged, "its segment headers do not match its manifest");
  }
  return true;
}

bool IndexCheckpointReader::LoadSegments() {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  const int32_t code = store_.table->view_open(store_.plugin, &view, &failure);
  if (code != KW_OK) return RejectUnreadable(code, store_.NoteReadFailure(failure));
  const bool is_loaded = LoadSegmentsFrom(view);
  store_.table->view_close(store_.plugin, view);
  return is_loaded;
}

bool IndexCheckpointReader::LoadSegmentsFrom(kw_kv_view* view) {
  mvcc::IndexLoader loader(state_->mvcc->index_to_load());
  const mvcc::SegmentEnd start;
  const mvcc::SegmentEnd* previous = &start;
  std::vector<mvcc::Revision> added;
  LastSubs last_subs;
  for (SegmentHeader& header : found_.segments) {
    kw_error failure{};
    failure.size = sizeof failure;
    const std::string key = MakeSegmentKey(kSegmentBodyTag, header.id);
    const kw_slice key_slice = ToSlice(key);
    kw_slice body{};
    const int32_t code = store_.table->get(store_.plugin, view, kTableIndex, &key_slice, 1, &body, &failure);
    if (code != KW_OK) return RejectUnreadable(code, store_.NoteReadFailure(failure));
    added.clear();
    if (body.len != header.body_bytes || kw_crc32c(0, body.ptr, body.len) != header.body_crc32c ||
        !loader.Add(ToView(body), *previous, &added)) {
      return Reject(Status::kDamaged, "segment " + std::to_string(header.id) + " is missing or damaged");
    }
    for (const mvcc::Revision revision : added) {
      records_.Add(revision);
      const bool is_in_tail = revision.main > manifest_.base_revision;
      if (revision.sub == 0 || is_in_tail || revision.main < applied_.compact_revision) continue;
      int32_t& last_sub = last_subs[revision.main];
      last_sub = std::max(last_sub, revision.sub);
    }
    header.is_overlapped = loader.has_skipped();
    previous = &header.end;
  }
  RestoreRevisionEnds(last_subs, state_->mvcc.get());
  return true;
}

bool IndexCheckpointReader::ReplayTail() {
  constexpr size_t kPrefetched = mvcc::KeyIndex::kPrefetchedMax;
  last_replayed_ = {manifest_.base_revision, INT32_MAX};
  bool is_intact = true;
  const auto replay = [&](std::span<const kw_kv_pair> pairs) {
    for (size_t i = 0; i < pairs.size() && is_intact; ++i) {
      if (i % kPrefetched == 0) {
        PrefetchRecords(*state_->mvcc, pairs.subspan(i, std::min(kPrefetched, pairs.size() - i)));
      }
      is_intact = ReplayRecord(ToView(pairs[i].key), ToView(pairs[i].value));
    }
  };
  std::string error;
  const int32_t code = ScanRecords(store_, &error, replay, manifest_.base_revision + 1);
  if (code != KW_OK) return RejectUnreadable(code, error);
  if (is_intact && state_->mvcc->written().digest == manifest_.tail_digest) return true;
  return Reject(Status::kDamaged, "a record after revision " + std::to_string(manifest_.base_revision) +
                                      " is missing or damaged");
}

// Returns false if the record is damaged.
bool IndexCheckpointReader::ReplayRecord(std::string_view key, std::string_view value) {
  if (IsRecordAbove(applied_.revision, key)) return found_.is_ahead = true;
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  mvcc::RecordFields fields;
  if (key.size() != mvcc::kRevisionKeyBytes || !sealed.is_intact ||
      !mvcc::DecodeRecord(sealed.record, &fields)) {
    return false;
  }
  mvcc::Revision revision = mvcc::DecodeRevisionKey(key);
  revision.crc32c = sealed.crc32c;
  if (revision <= std::exchange(last_replayed_, revision) || fields.mod_revision != revision.main)
    return false;
  if (state_->mvcc->ReplayRecord(revision, fields, sealed.record.size())) records_.Add(revision);
  ++found_.replayed_count;
  return true;
}

// A segment may be older or newer than a compaction. Completing the compaction in the index makes all of them agree.
bool IndexCheckpointReader::DropCompacted() {
  state_->mvcc->DropCompacted(applied_.compact_revision, [this](std::span<const mvcc::Revision> dropped) {
    for (const mvcc::Revision revision : dropped) records_.Remove(revision);
  });
  found_.compacted_digest = manifest_.records_digest - records_.value();
  if (found_.compacted_digest == 0 || !applied_.compacted) return true;
  return Reject(Status::kDamaged, "its contents do not match the digest of the store's records");
}

}  // namespace keyway::core
