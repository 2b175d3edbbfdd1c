// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/store/compacted_sweep.h"

#include <optional>
#include <string_view>

#include "kernel/base/limits.h"
#include "kernel/engine/records.h"
#include "kernel/engine/scan.h"

namespace keyway::core {

void CompactedSweep::Begin(uint64_t compacted_digest) {
  missing_digest_ = compacted_digest;
  end_main_ = parts_.state->mvcc->compact_revision();
}

void CompactedSweep::Step(const OnReadError& on_read_error) {
  if (!is_active() || is_reading_) return;
  is_reading_ = true;
  parts_.engine->Read<Batch>(
      Lane::kScan,
      [store = parts_.engine->store(), from = next_, end_main = end_main_,
       count_max = parts_.config.steps.compact_keys_per_turn](Batch* batch) {
        ReadBatch(store, from, end_main, count_max, batch);
      },
      [this, on_read_error](Batch* batch) {
        is_reading_ = false;
        if (is_active()) TakeBatch(*batch, on_read_error);
      });
}

void CompactedSweep::ReadBatch(const StorePlugin& store, mvcc::Revision from, int64_t end_main,
                               size_t count_max, Batch* batch) {
  size_t bytes = 0;
  std::string damage;
  const auto visit = [&](std::string_view key, std::string_view value) {
    if (key.size() == mvcc::kRevisionKeyBytes && mvcc::DecodeRevisionKey(key).main >= end_main) return false;
    const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
    mvcc::Revision revision = key.size() == mvcc::kRevisionKeyBytes ? mvcc::DecodeRevisionKey(key) : from;
    mvcc::RecordFields fields;
    if (!sealed.is_intact || !mvcc::DecodeRecord(sealed.record, &fields) || revision < from ||
        fields.mod_revision != revision.main) {
      damage = Changed(revision);
      return false;
    }
    revision.crc32c = sealed.crc32c;
    from = {revision.main, revision.sub + 1};
    batch->records.push_back({revision, std::string(fields.key)});
    bytes += value.size();
    return batch->records.size() < count_max && bytes < kReadBytes;
  };
  char begin[mvcc::kRevisionKeyBytes];
  mvcc::EncodeRevisionKey(from, begin);
  ScanTable(store, kTableRevisions, &batch->error, visit, &batch->code, {begin, sizeof begin});
  if (damage.empty()) return;
  batch->code = KW_DATA_LOSS;
  batch->error = damage;
}

void CompactedSweep::TakeBatch(const Batch& batch, const OnReadError& on_read_error) {
  if (batch.code != KW_OK) return on_read_error(batch.code, batch.error);
  if (batch.records.empty()) {
    return on_read_error(KW_DATA_LOSS,
                         "records below revision " + std::to_string(end_main_) + " are missing");
  }
  std::vector<mvcc::Revision> compacted;
  StateDigest digest;
  for (const Record& record : batch.records) {
    const std::optional<mvcc::Item> item = parts_.state->mvcc->index().Find(record.key);
    uint32_t crc32c = 0;
    if (item.has_value() && item->FindChecksum(record.revision, &crc32c)) continue;
    compacted.push_back(record.revision);
    digest.Add(record.revision);
  }
  parts_.compaction->AddDeletes(compacted);
  missing_digest_ -= digest.value();
  next_ = {batch.records.back().revision.main, batch.records.back().revision.sub + 1};
}

}  // namespace keyway::core
