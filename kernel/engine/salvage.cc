// SPDX-License-Identifier: Apache-2.0
#include "kernel/engine/salvage.h"

#include <algorithm>
#include <cstring>
#include <span>
#include <utility>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/state/store_format.h"

namespace keyway::core {
namespace {

using mvcc::Revision;

// Where a pair says that it belongs, with the checksum of its record; main is 0 if it does not say.
Revision ClaimOf(const kw_kv_pair& pair) {
  const std::string_view value = ToView(pair.value);
  const int64_t main = RevisionOfValue(value);
  if (main == 0) return {};
  Revision claim{main, RevisionOfKey(ToView(pair.key)).sub};
  std::memcpy(&claim.crc32c, value.data() + value.size() - mvcc::kSealBytes, sizeof claim.crc32c);
  return claim;
}

// ---- around what cannot be read --------------------------------------------------------------------------

// Goes through the table in one view, one pair a call: what came before damage in the same call would be lost.
class GapWalk {
 public:
  GapWalk(const StorePlugin& store, kw_kv_view* view, kw_error* failure)
      : store_(store), view_(view), failure_(failure) {}

  // Returns the engine's code, but never KW_DATA_LOSS.
  int32_t Run(const std::function<void(const kw_kv_pair&, Revision claim)>& visit,
              const std::function<void(std::string_view why)>& gap) {
    Place highest = 0;
    for (Place begin = 0;;) {
      Place before_latest = latest_ = begin;
      int32_t code = ReadFrom(begin, [&](const kw_kv_pair& pair) {
        const Revision claim = ClaimOf(pair);
        if (claim.main != 0) before_latest = std::exchange(latest_, PlaceOf(claim));
        highest = std::max(highest, latest_);
        visit(pair, claim);
        return true;
      });
      if (code != KW_DATA_LOSS) return code;
      gap(failure_->text);
      // The sub of the latest may be damaged, and the highest of a later page: from there only if it must, to get on.
      begin = (before_latest >= begin ? before_latest : highest) + 1;
      code = SkipGap(&begin);
      if (code != KW_OK) return code == KW_DATA_LOSS ? KW_OK : code;
    }
  }

 private:
  // A key as a number: main, then sub.
  __extension__ using Place = unsigned __int128;
  static constexpr Place kRevision = Place{1} << 31;
  static Place PlaceOf(Revision at) {
    return static_cast<Place>(at.main) * kRevision + static_cast<Place>(at.sub);
  }

  // Until `visit` returns false.
  int32_t ReadFrom(Place place, const std::function<bool(const kw_kv_pair&)>& visit) {
    const std::string key =
        KeyOfRevision({static_cast<int64_t>(place / kRevision), static_cast<int32_t>(place % kRevision)});
    kw_kv_cursor* cursor = nullptr;
    int32_t code = store_.table->cursor_open(store_.plugin, view_, kTableRevisions, ToSlice(key), kw_slice{},
                                             0, &cursor, failure_);
    while (code == KW_OK) {
      kw_kv_pair pair{};
      size_t count = 0;
      code = store_.table->cursor_next(store_.plugin, cursor, &pair, 1, &count, failure_);
      if (code != KW_OK || count == 0 || !visit(pair)) break;
    }
    if (cursor != nullptr) store_.table->cursor_close(store_.plugin, cursor);
    return code;
  }

  // KW_OK if a cursor from `place` on comes to a new record that belongs there or behind, or to the end.
  int32_t Probe(Place place) {
    constexpr size_t kTriesMax = 256;  // More than a page has.
    size_t tries = 0;
    const int32_t code = ReadFrom(place, [&](const kw_kv_pair& pair) {
      const Place found = PlaceOf(ClaimOf(pair));
      return (found < place || found == latest_) && ++tries < kTriesMax;
    });
    return tries == kTriesMax ? KW_DATA_LOSS : code;
  }

  // Moves `place`, which cannot be read, by `most` units at most to the first one that can; KW_DATA_LOSS if it finds none.
  // Exponential search (Bentley and Yao, 1976), with steps that grow slowly: records may lie between two gaps.
  int32_t Search(Place* place, Place unit, Place most) {
    constexpr int kGrowth = 16;
    const Place steps_of_one = unit == kRevision ? 4096 : 0;  // A compaction leaves few revisions, far apart.
    Place unreadable = 0, readable = 1;
    for (;; unreadable = readable, readable += 1 + (readable < steps_of_one ? 0 : readable / kGrowth)) {
      if (readable > most) return KW_DATA_LOSS;
      const int32_t code = Probe(*place + readable * unit);
      if (code == KW_OK) break;
      if (code != KW_DATA_LOSS) return code;
    }
    while (readable - unreadable > 1) {
      const Place middle = (unreadable + readable) / 2;
      const int32_t code = Probe(*place + middle * unit);
      if (code != KW_OK && code != KW_DATA_LOSS) return code;
      (code == KW_OK ? readable : unreadable) = middle;
    }
    *place += readable * unit;
    return KW_OK;
  }

  // As Search(). A gap may end within the revision in which it begins, or within another one of a million records.
  int32_t SkipGap(Place* place) {
    int32_t code = Search(place, 1, kRevision - *place % kRevision);
    if (code != KW_DATA_LOSS) return code;
    Place revision = *place / kRevision * kRevision;
    code = Search(&revision, kRevision, INT64_MAX - revision / kRevision);
    if (code != KW_OK) return code;
    *place = std::max(*place, revision - kRevision);
    code = Search(place, 1, revision - *place);
    if (code == KW_DATA_LOSS) *place = revision;
    return code == KW_DATA_LOSS ? KW_OK : code;
  }

  const StorePlugin store_;
  kw_kv_view* const view_;
  kw_error* const failure_;
  Place latest_ = 0;  // Of the record before the gap.
};

// ---- what is out of order --------------------------------------------------------------------------------

// The positions of as many claims as can ascend: a longest increasing subsequence (Fredman, 1975).
std::vector<size_t> LongestAscent(std::span<const Revision> claims) {
  std::vector<size_t> ends;                   // [n]: the lowest claim that ends an ascent of n + 1.
  std::vector<size_t> before(claims.size());  // In the ascent that ends with this one.
  for (size_t i = 0; i < claims.size(); ++i) {
    if (claims[i].main == 0) continue;
    const auto end =
        std::partition_point(ends.begin(), ends.end(), [&](size_t at) { return claims[at] < claims[i]; });
    if (end != ends.begin()) before[i] = *(end - 1);
    if (end == ends.end()) {
      ends.push_back(i);
    } else if (claims[i] < claims[*end]) {
      *end = i;
    }
  }
  for (size_t n = ends.size(); n > 1; --n) ends[n - 2] = before[ends[n - 1]];
  return ends;
}

// Turns claims into places that ascend, and into 0 for what is left out. A run that is out of order is a page in the place of
// another one, and may hold what was compacted away. A single record that fits between its neighbours has a damaged sub.
void PlaceRecords(std::span<Revision> claims) {
  for (size_t i = 0; i + 1 < claims.size();
       ++i) {  // Of two with one key, the first gives way if it has room.
    const Revision lower{claims[i].main, claims[i].sub - 1};
    const bool has_room = lower.sub >= 0 && (i == 0 || claims[i - 1] < lower);
    if (has_room && claims[i] == claims[i + 1] && claims[i].crc32c != claims[i + 1].crc32c) --claims[i].sub;
  }
  std::vector<bool> ascends(claims.size());
  for (size_t at : LongestAscent(claims)) ascends[at] = true;
  Revision last;
  for (size_t i = 0; i < claims.size(); ++i) {
    Revision& claim = claims[i];
    if (!ascends[i]) {
      const bool is_last = i + 1 == claims.size();
      const Revision next = is_last ? Revision{INT64_MAX} : claims[i + 1];
      const bool is_single = (i == 0 || ascends[i - 1]) && (is_last || ascends[i + 1]);
      const bool is_repeated = claim.crc32c == last.crc32c || claim.crc32c == next.crc32c;
      const bool fits = claim.main != 0 && last.main <= claim.main && claim.main <= next.main;
      claim = is_single && fits && !is_repeated ? Revision{claim.main, 0, claim.crc32c} : Revision{};
      if (claim.main == 0) continue;
    }
    if (claim.main == last.main && last.sub == INT32_MAX) {
      claim = {};
      continue;
    }
    if (claim <= last) claim.sub = last.sub + 1;
    last = claim;
  }
}

}  // namespace

std::string KeyOfRevision(mvcc::Revision revision) {
  std::string key(mvcc::kRevisionKeyBytes, '\0');
  mvcc::EncodeRevisionKey(revision, key.data());
  return key;
}

mvcc::Revision RevisionOfKey(std::string_view key) {
  if (key.size() != mvcc::kRevisionKeyBytes) return {};
  const Revision revision = mvcc::DecodeRevisionKey(key);
  return revision.main > 0 && revision.sub >= 0 ? revision : Revision{};
}

int64_t RevisionOfValue(std::string_view value) {
  const mvcc::SealedRecord sealed = mvcc::OpenSealed(value);
  mvcc::RecordFields fields;
  if (!(sealed.is_intact || sealed.is_named) || !mvcc::DecodeRecord(sealed.record, &fields)) return 0;
  return std::max<int64_t>(fields.mod_revision, 0);
}

bool SalvageRecords(const StorePlugin& store, std::string* error, const VisitSalvaged& visit,
                    const std::function<void(std::string_view why)>& gap) {
  std::vector<Revision> places;
  size_t next = 0;
  Revision last;
  bool is_in_run = false, is_as_surveyed = true;
  const auto survey = [&](const kw_kv_pair&, Revision claim) { places.push_back(claim); };
  const auto take = [&](const kw_kv_pair& pair, Revision claim) {
    is_as_surveyed = is_as_surveyed && next < places.size();
    if (!is_as_surveyed) return;
    const Revision place = places[next++];
    const bool is_left_out = place.main == 0;
    is_as_surveyed = is_left_out || (place.main == claim.main && place.crc32c == claim.crc32c);
    if (!is_as_surveyed) return;
    if (!is_left_out) {
      const std::string key = KeyOfRevision(last = place);
      visit(key, ToView(pair.value), key != ToView(pair.key));
    } else if (!is_in_run) {
      gap("the records after revision " + std::to_string(last.main) + " are out of order or unreadable");
    }
    is_in_run = is_left_out;
  };
  kw_error failure{};
  failure.size = sizeof failure;
  kw_kv_view* view = nullptr;
  int32_t code = store.table->view_open(store.plugin, &view, &failure);
  GapWalk walk(store, view, &failure);
  if (code == KW_OK) code = walk.Run(survey, [](std::string_view) {});
  PlaceRecords(places);
  if (code == KW_OK) code = walk.Run(take, gap);
  if (view != nullptr) store.table->view_close(store.plugin, view);
  if (code == KW_OK && is_as_surveyed && next == places.size()) return true;
  *error = code != KW_OK ? failure.text : kReadsDiffer;
  return false;
}

}  // namespace keyway::core
