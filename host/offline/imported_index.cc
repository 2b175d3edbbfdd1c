// SPDX-License-Identifier: Apache-2.0
#include "host/offline/imported_index.h"

#include <string_view>
#include <utility>

#include "host/offline/in_place_executor.h"
#include "kernel/replica/store/compaction.h"
#include "kernel/replica/store/index_checkpoint_writer.h"
#include "kernel/replica/store/record_sizes.h"

namespace keyway::core {

ImportedIndex::ImportedIndex(Self* self, Engine* engine, const Membership& members)
    : self_(self),
      engine_(engine),
      is_enabled_(self->config.index_checkpoint_after != 0 && !engine->is_volatile() &&
                  members.HasPassed(ReplayGate::kIndexCheckpoints)) {
  state_.members = members;
}

void ImportedIndex::Add(mvcc::Revision revision, SharedBytes record) {
  if (!is_enabled_) return;
  pending_.emplace_back(revision, std::move(record));
  if (pending_.size() == mvcc::KeyIndex::kPrefetchedMax) IndexPending();
}

void ImportedIndex::IndexPending() {
  std::string_view keys[mvcc::KeyIndex::kPrefetchedMax];
  for (size_t i = 0; i < pending_.size(); ++i) keys[i] = mvcc::RecordKey(pending_[i].second.view());
  state_.mvcc->Prefetch({keys, pending_.size()});
  for (const auto& [revision, record] : pending_) {
    state_.keys_digest.Add(state_.mvcc->RestoreRecord(revision, record.view()));
  }
  pending_.clear();
}

bool ImportedIndex::WriteCheckpoint(const Applied& applied, std::string* error) {
  if (!is_enabled_) return true;
  IndexPending();
  state_.mvcc->FinishRestore(applied.revision, applied.compact_revision, applied.compacted);
  Inbox inbox;
  InPlaceExecutor executor(&inbox);
  Compaction idle_compaction(self_->config, &state_, engine_, &executor);
  IndexCheckpointWriter writer(self_, &state_, &idle_compaction);
  for (;;) {
    // No client is waiting, so the background budget does not apply.
    while (writer.Step(/*is_compaction_overdue=*/true)) {
    }
    if (state_.changes.empty()) break;
    StoreBatch batch = std::exchange(state_.changes, {});
    writer.Seal(applied, &batch);
    if (!engine_->WriteNow(batch, error)) return false;
  }
  if (writer.bytes() == 0) return true;
  // A start from a checkpoint cannot tell the sizes of the older versions by itself.
  StoreBatch sizes;
  PutRecordSizes(applied, state_.mvcc.get(), &sizes);
  return engine_->WriteNow(sizes, error);
}

}  // namespace keyway::core
