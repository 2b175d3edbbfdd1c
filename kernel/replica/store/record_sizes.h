// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <optional>

#include "kernel/mvcc/mvcc.h"
#include "kernel/state/store_batch.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

// Adds the item kMetaRecordSizes to a batch that reaches `applied`.
inline void PutRecordSizes(const Applied& applied, mvcc::Mvcc* mvcc, StoreBatch* batch) {
  if (applied.compacted) mvcc->obsolete().OnCompacted(applied.compact_revision);
  const std::optional<mvcc::RecordTotals> bound = mvcc->BoundRecords();
  if (!bound.has_value()) return;
  const RecordSizes sizes{applied.digest, bound->count, bound->bytes, mvcc->obsolete().Encode()};
  batch->Put(kTableMeta, kMetaRecordSizes, SharedBytes::Copy(EncodeRecordSizes(sizes)));
}

}  // namespace keyway::core
