// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/records.h"

#include <algorithm>
#include <utility>

#include "kernel/base/limits.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

// Collects the records of one read of the history, which arrive in order.
class HistoryCollector {
 public:
  HistoryCollector(const Span& span, History* out) : span_(span), out_(out), seen_to_(span.to) {
    out_->reached = span.to - 1;
  }

  // Returns false if the read is complete, with or without this record.
  bool Add(mvcc::Revision revision, std::string_view stored) {
    const mvcc::Revision last = out_->last_read;
    if (revision.main != last.main) {
      if (bytes_ >= span_.bytes_max || revisions_ >= span_.revisions_max) {
        out_->reached = last.main;
        seen_to_ = revision.main + (revision.sub == 0 ? 0 : 1);
        return false;
      }
      ++revisions_;
      events_bytes_ = values_bytes_ = 0;
      whole_count_ = out_->changes.size();
    }
    if (revision.sub != (revision.main == last.main ? last.sub + 1 : 0)) last_gap_ = revision.main;
    out_->last_read = revision;
    const mvcc::SealedRecord sealed = mvcc::OpenSealed(stored);
    // A damaged record is kept, so that the caller reports it.
    const std::string_view key = sealed.is_intact ? mvcc::RecordKey(sealed.record) : std::string_view();
    KeyUse use = KeyUse::kKeep;
    if (sealed.is_intact) use = span_.filter ? span_.filter(key, stored.size()) : KeyUse::kKeepAndCount;
    if (use == KeyUse::kSkip) return true;
    if (use == KeyUse::kKeepAndCount) {
      events_bytes_ += kEventMemoryBytes + key.size();
      values_bytes_ += sealed.record.size() - key.size();
    }
    if (events_bytes_ > span_.events_bytes_max || values_bytes_ > std::max(span_.events_bytes_max, kEntryBytesMax)) {
      return LeaveOutRevision(key);
    }
    mvcc::Change& change = out_->changes.emplace_back();
    change.revision = revision;
    change.record = SharedBytes::Copy(sealed.record);
    bytes_ += change.record.size();
    return true;
  }

  void Finish() {
    if (!span_.filter || revisions_ == 0) {
      out_->last_gap = LastGap(out_->changes, span_.from, seen_to_);
      return;
    }
    // The filter has left gaps in the changes, so a single change stands for the revision.
    const mvcc::Change first = {.revision = {out_->last_read.main}};
    out_->last_gap = std::max(last_gap_, LastGap({first}, span_.from, seen_to_));
  }

 private:
  bool LeaveOutRevision(std::string_view key) {
    out_->changes.resize(whole_count_);
    seen_to_ = out_->last_read.main;
    if (whole_count_ == 0) {
      out_->excess_key = key;
    } else {
      out_->reached = out_->changes.back().revision.main;
    }
    return false;
  }

  const Span& span_;
  History* const out_;
  int64_t seen_to_;       // A gap behind the last revision may have taken the end of it.
  int64_t last_gap_ = 0;  // Within a revision.
  size_t bytes_ = 0, revisions_ = 0;
  size_t events_bytes_ = 0, values_bytes_ = 0;  // Of the current revision.
  size_t whole_count_ = 0;   // The changes before the current revision.
};

}  // namespace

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
  char keys[kGroup * mvcc::kRevisionKeyBytes];
  kw_slice key_slices[kGroup], values[kGroup];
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
      values[i] = {};
    }
    out->code = store.table->get(store.plugin, view, kTableRevisions, key_slices, count, values, &failure);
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
      if (mvcc::RecordChecksum(record) == revisions[at + i].crc32c) {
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
  HistoryCollector collector(read, out);
  bool wants_more = true;
  for (size_t count = kPairs; wants_more && count != 0;) {
    out->code = store.table->cursor_next(store.plugin, cursor, pairs, kPairs, &count, &failure);
    if (out->code != KW_OK) {
      out->error = store.NoteReadFailure(failure);
      break;
    }
    for (size_t i = 0; i < count && wants_more; ++i) {
      wants_more = collector.Add(mvcc::DecodeRevisionKey(ToView(pairs[i].key)), ToView(pairs[i].value));
    }
  }
  collector.Finish();
  store.table->cursor_close(store.plugin, cursor);
  store.table->view_close(store.plugin, view);
}

}  // namespace keyway::core
