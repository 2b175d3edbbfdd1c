// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/scan.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/engine/read_ahead.h"
#include "kernel/mvcc/key_index.h"
#include "kernel/mvcc/record.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

constexpr size_t kPairs = 256;  // In one call of the engine.

// A key of the table of revisions as a number: main, then sub.
__extension__ using Place = unsigned __int128;
constexpr int kSubBits = 32;

// 0 if it has no such key.
Place PlaceOf(const kw_kv_pair& pair) {
  if (pair.key.len != mvcc::kRevisionKeyBytes) return 0;
  const mvcc::Revision at = mvcc::DecodeRevisionKey(ToView(pair.key));
  return Place{static_cast<uint64_t>(at.main)} << kSubBits | static_cast<uint32_t>(at.sub);
}

Place RevisionsBehind(Place place, uint64_t count) { return ((place >> kSubBits) + count) << kSubBits; }

// Whether its key lies behind `last`, and its record names that revision.
bool IsBehind(Place last, const kw_kv_pair& pair) {
  const Place place = PlaceOf(pair);
  const std::string_view value = ToView(pair.value);
  mvcc::RecordFields fields;
  return place > last && value.size() >= mvcc::kSealBytes &&
         mvcc::DecodeRecord(value.substr(0, value.size() - mvcc::kSealBytes), &fields) &&
         fields.mod_revision == static_cast<int64_t>(place >> kSubBits);
}

// Lets pairs through so that their keys ascend. No checksum covers a key, or which page follows which: a key that leaps is
// believed if its record names that revision, and the next one does not leap back.
class AscendingFilter {
 public:
  AscendingFilter(std::function<void(std::string_view, std::string_view)> visit,
                  std::function<void(std::string_view)> gap)
      : visit_(std::move(visit)), gap_(std::move(gap)) {}

  // The first of `pairs`. If it leaps and is the only one, a copy is held until the next call.
  void Take(std::span<const kw_kv_pair> pairs) {
    Release(&pairs[0]);
    const Place place = PlaceOf(pairs[0]);
    if (place == last_ + 1 || place == RevisionsBehind(last_, 1)) return Pass(pairs[0], place);
    if (!IsBehind(last_, pairs[0])) return Drop();
    if (pairs.size() > 1) return JudgeLeap(pairs[0], &pairs[1]);
    held_key_ = ToView(pairs[0].key);
    held_value_ = ToView(pairs[0].value);
  }
  // Decides on the one that is held, if any.
  void Release(const kw_kv_pair* maybe_next) {
    if (held_key_.empty()) return;
    JudgeLeap({ToSlice(held_key_), ToSlice(held_value_)}, maybe_next);
    held_key_.clear();
  }
  Place last() const { return last_; }

 private:
  void JudgeLeap(const kw_kv_pair& pair, const kw_kv_pair* maybe_next) {
    const Place place = PlaceOf(pair);
    if (maybe_next != nullptr && PlaceOf(*maybe_next) <= place && IsBehind(last_, *maybe_next)) return Drop();
    Pass(pair, place);
  }
  void Pass(const kw_kv_pair& pair, Place place) {
    last_ = place;
    visit_(ToView(pair.key), ToView(pair.value));
  }
  void Drop() {
    gap_("a record behind revision " + std::to_string(static_cast<int64_t>(last_ >> kSubBits)) +
         " is out of place");
  }

  const std::function<void(std::string_view, std::string_view)> visit_;
  const std::function<void(std::string_view)> gap_;
  Place last_ = 0;
  std::string held_key_, held_value_;
};

int32_t OpenAt(const StorePlugin& store, kw_kv_view* view, Place place, kw_kv_cursor** cursor,
               kw_error* failure) {
  std::string key(mvcc::kRevisionKeyBytes, '\0');
  mvcc::EncodeRevisionKey({static_cast<int64_t>(place >> kSubBits), static_cast<int32_t>(place)}, key.data());
  return store.table->cursor_open(store.plugin, view, kTableRevisions, ToSlice(key), kw_slice{}, 0, cursor,
                                  failure);
}

// KW_OK if a cursor from `place` on comes to a record, or to the end.
int32_t Probe(const StorePlugin& store, kw_kv_view* view, Place place, kw_error* failure) {
  kw_kv_cursor* cursor = nullptr;
  int32_t code = OpenAt(store, view, place, &cursor, failure);
  for (size_t tries = 1; code == KW_OK; ++tries) {
    kw_kv_pair pair{};
    size_t count = 0;
    code = store.table->cursor_next(store.plugin, cursor, &pair, 1, &count, failure);
    if (code != KW_OK || count == 0 || IsBehind(place - 1, pair)) break;
    if (tries == kPairs) code = KW_DATA_LOSS;
  }
  if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
  return code;
}

// Moves `place`, which cannot be read, to the first one that can: by revisions, then by bisection, since a gap may end
// within a revision of a million records. KW_DATA_LOSS if there is none.
int32_t SkipGap(const StorePlugin& store, kw_kv_view* view, Place* place, kw_error* failure) {
  constexpr uint64_t kStepsOfOne = 4096, kStepMax = uint64_t{1} << 50;  // A lost block has fewer records.
  const Place first = *place;
  Place unreadable = first;
  int32_t code = KW_DATA_LOSS;
  for (uint64_t step = 1; code == KW_DATA_LOSS && step <= kStepMax; step += step < kStepsOfOne ? 1 : step) {
    unreadable = std::exchange(*place, RevisionsBehind(first, step));
    code = Probe(store, view, *place, failure);
  }
  if (code != KW_OK) return code;
  while (*place - unreadable > 1) {
    const Place middle = (unreadable + *place) / 2;
    code = Probe(store, view, middle, failure);
    if (code != KW_OK && code != KW_DATA_LOSS) return code;
    (code == KW_OK ? *place : unreadable) = middle;
  }
  return KW_OK;
}

}  // namespace

bool ScanTable(const StorePlugin& store, uint32_t table, std::string* error,
               const std::function<bool(std::string_view, std::string_view)>& visit, int32_t* maybe_code) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  const int32_t code = store.table->view_open(store.plugin, &view, &failure);
  if (code != KW_OK) {
    *error = failure.text;
    if (maybe_code != nullptr) *maybe_code = code;
    return false;
  }
  const bool scanned = ScanView(store, view, table, error, visit, maybe_code);
  store.table->view_close(store.plugin, view);
  return scanned;
}

bool ScanView(const StorePlugin& store, kw_kv_view* view, uint32_t table, std::string* error,
              const std::function<bool(std::string_view, std::string_view)>& visit, int32_t* maybe_code,
              std::string_view begin) {
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_cursor* cursor = nullptr;
  int32_t code =
      store.table->cursor_open(store.plugin, view, table, ToSlice(begin), kw_slice{}, 0, &cursor, &failure);
  std::vector<kw_kv_pair> pairs(kPairs);
  for (bool going = true; going && code == KW_OK;) {
    size_t count = 0;
    code = store.table->cursor_next(store.plugin, cursor, pairs.data(), kPairs, &count, &failure);
    if (code != KW_OK) break;
    for (size_t i = 0; i < count && going; ++i) {
      going = visit(ToView(pairs[i].key), ToView(pairs[i].value));
    }
    going = going && count != 0;
  }
  if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
  if (code != KW_OK) *error = failure.text;
  if (maybe_code != nullptr) *maybe_code = code;
  return code == KW_OK;
}

bool ScanReadable(const StorePlugin& store, std::string* error,
                  const std::function<void(std::string_view key, std::string_view value)>& visit,
                  const std::function<void(std::string_view why)>& gap,
                  const std::function<void(std::span<const kw_kv_pair>)>& maybe_next) {
  constexpr size_t kShown = mvcc::KeyIndex::kPrefetchedMax;
  constexpr size_t kReadAheadAfterBytes = 8 << 20;  // A small store is not worth a thread.
  std::vector<kw_kv_pair> pairs(kPairs);
  AscendingFilter ascending(visit, gap);
  Place begin = 0;
  bool one_by_one = false;  // Near damage: what comes before it in the same call would be lost.
  size_t cursor_bytes = 0;
  const auto take = [&](std::span<const kw_kv_pair> some) {
    for (size_t i = 0; i < some.size(); ++i) {
      if (maybe_next && i % kShown == 0) maybe_next(some.subspan(i, std::min(kShown, some.size() - i)));
      ascending.Take(some.subspan(i));
      cursor_bytes += some[i].value.len;
    }
  };
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  int32_t code = store.table->view_open(store.plugin, &view, &failure);
  for (bool is_done = code != KW_OK; !is_done;) {
    kw_kv_cursor* cursor = nullptr;
    code = OpenAt(store, view, begin, &cursor, &failure);
    cursor_bytes = 0;
    while (code == KW_OK && !is_done && (one_by_one || cursor_bytes < kReadAheadAfterBytes)) {
      size_t count = 0;
      code = store.table->cursor_next(store.plugin, cursor, pairs.data(), one_by_one ? 1 : kPairs, &count,
                                      &failure);
      if (code != KW_OK) break;
      take({pairs.data(), count});
      is_done = count == 0;
    }
    if (code == KW_OK && !is_done) {
      code = ReadAhead(store, cursor, kPairs, take, &failure);
      is_done = code == KW_OK;
    }
    if (cursor != nullptr) store.table->cursor_close(store.plugin, cursor);
    ascending.Release(nullptr);
    if (is_done || code != KW_DATA_LOSS) break;
    begin = std::max(begin, ascending.last() + 1);
    if (one_by_one) {
      gap(failure.text);
      code = SkipGap(store, view, &begin, &failure);
      is_done = code != KW_OK;
      if (code == KW_DATA_LOSS) code = KW_OK;  // Nothing follows.
    }
    one_by_one = !one_by_one;
  }
  if (view != nullptr) store.table->view_close(store.plugin, view);
  if (code != KW_OK) *error = failure.text;
  return code == KW_OK;
}

}  // namespace keyway::core
