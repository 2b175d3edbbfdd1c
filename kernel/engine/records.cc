// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/records.h"

#include <algorithm>
#include <utility>

#include "kernel/base/mutant.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"

namespace keyway::core {

std::string Changed(mvcc::Revision revision) {
  return "the record of revision " + std::to_string(revision.main) + "." + std::to_string(revision.sub) +
         " is corrupt";
}

void ReadRecords(const StorePlugin& store, const std::vector<mvcc::Revision>& revisions, size_t bytes_max,
                 Records* out) {
  std::vector<SharedBytes>& records = out->records;
  records.resize(revisions.size());
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  out->code = store.table->view_open(store.plugin, &view, &failure);
  if (out->code != KW_OK) {
    out->error = store.NoteReadFailure(failure);
    return;
  }
  constexpr size_t kGroup = 256, kFirstGroup = 4;
  // Each group waits for the disk by itself, so the groups grow fast.
  constexpr size_t kGrowth = 24;
  size_t bytes = 0;
  std::vector<char> keys(kGroup * mvcc::kRevisionKeyBytes);
  std::vector<kw_slice> key_slices(kGroup), values(kGroup);
  size_t count = 0;
  for (size_t at = 0; at < revisions.size() && out->code == KW_OK; at += count) {
    if (bytes >= bytes_max) {
      records.resize(at);
      break;
    }
    // The engine may hold them all at a time: as many as fit if they are like the others, of which few say little.
    const size_t fitting =
        at == 0 ? kFirstGroup : 1 + std::min((bytes_max - bytes) / (bytes / at + 1), kGrowth * at);
    count = std::min({fitting, kGroup, revisions.size() - at});
    for (size_t i = 0; i < count; ++i) {
      char* key = &keys[i * mvcc::kRevisionKeyBytes];
      mvcc::EncodeRevisionKey(revisions[at + i], key);
      key_slices[i] = ToSlice({key, mvcc::kRevisionKeyBytes});
    }
    out->code = store.table->get(store.plugin, view, kTableRevisions, key_slices.data(), count, values.data(),
                                 &failure);
    if (out->code != KW_OK) {
      out->error = store.NoteReadFailure(failure);
      break;
    }
    for (size_t i = 0; i < count; ++i) {
      if (bytes >= bytes_max) {  // They were larger.
        count = i;
        break;
      }
      if (values[i].ptr == nullptr) continue;
      // The index has the checksum, so the seal is not verified as well.
      const std::string_view record =
          ToView(values[i]).substr(0, values[i].len - std::min(values[i].len, mvcc::kSealBytes));
      if (mvcc::RecordChecksum(record) == revisions[at + i].crc32c || mutant::Is(mutant::kRecordUnchecked)) {
        records[at + i] = SharedBytes::Copy(record);
        bytes += record.size();
      } else {
        out->code = KW_DATA_LOSS;
        out->error = Changed(revisions[at + i]);
      }
    }
  }
  store.table->view_close(store.plugin, view);
  return;
}

// Each revision but the first has records, which are counted from 0. That the last ones of a revision are lost does not show.
int64_t LastGap(const std::vector<mvcc::Change>& changes, int64_t from, int64_t to) {
  int64_t gap = 0;
  mvcc::Revision before{std::max<int64_t>(from - 1, 1)};
  for (const mvcc::Change& change : changes) {
    const mvcc::Revision revision = change.revision;
    if (revision.main > before.main + 1) gap = revision.main - 1;
    if (revision.sub != (revision.main == before.main ? before.sub + 1 : 0)) gap = revision.main;
    before = revision;
  }
  return before.main < to - 1 ? to - 1 : gap;
}

void ReadHistory(const StorePlugin& store, const Span& read, History* out) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  kw_kv_cursor* cursor = nullptr;
  char begin[mvcc::kRevisionKeyBytes], end[mvcc::kRevisionKeyBytes];
  mvcc::EncodeRevisionKey({read.from, 0}, begin);
  mvcc::EncodeRevisionKey({read.to, 0}, end);
  out->code = store.table->view_open(store.plugin, &view, &failure);
  if (out->code == KW_OK) {
    out->code = store.table->cursor_open(store.plugin, view, kTableRevisions, ToSlice({begin, sizeof begin}),
                                         ToSlice({end, sizeof end}), 0, &cursor, &failure);
  }
  if (out->code != KW_OK) {
    out->error = store.NoteReadFailure(failure);
    if (view != nullptr) store.table->view_close(store.plugin, view);
    return;
  }
  constexpr size_t kPairs = 64;
  kw_kv_pair pairs[kPairs];
  size_t bytes = 0, revisions = 0, count = kPairs;
  int64_t last = 0;
  bool full = false;
  int64_t seen_to = read.to;  // A gap behind the last revision may have taken the end of it.
  out->reached = read.to - 1;
  while (!full && count != 0) {
    out->code = store.table->cursor_next(store.plugin, cursor, pairs, kPairs, &count, &failure);
    if (out->code != KW_OK) {
      out->error = store.NoteReadFailure(failure);
      break;
    }
    for (size_t i = 0; i < count; ++i) {
      const mvcc::Revision revision = mvcc::DecodeRevisionKey(ToView(pairs[i].key));
      if (revision.main != last) {
        if (bytes >= read.bytes_max || revisions >= read.revisions_max) {
          out->reached = mutant::Is(mutant::kHistoryBoundary) ? revision.main : last;
          full = true;
          seen_to = revision.main + (revision.sub == 0 ? 0 : 1);
          break;
        }
        last = revision.main;
        ++revisions;
      }
      mvcc::Change change;
      change.revision = revision;
      change.record = SharedBytes::Copy(mvcc::OpenSealed(ToView(pairs[i].value)).record);
      bytes += change.record.size();
      out->changes.push_back(std::move(change));
    }
  }
  out->last_gap = LastGap(out->changes, read.from, seen_to);
  store.table->cursor_close(store.plugin, cursor);
  store.table->view_close(store.plugin, view);
}

}  // namespace keyway::core
