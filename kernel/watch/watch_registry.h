// SPDX-License-Identifier: Apache-2.0
//
// The watches by id, and the groups of those that watch exactly the same keys, found by key: single keys
// in a hash map, ranges in an interval index. Synced watches are in the list of their group; lagging ones
// lie in the order of the revision that each wants next. Every change is O(log n), whatever their number.
#pragma once

#include <compare>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/container/btree_set.h"
#include "absl/container/flat_hash_map.h"
#include "absl/hash/hash.h"
#include "absl/strings/string_view.h"
#include "kernel/base/shards.h"
#include "kernel/watch/event_store.h"
#include "kernel/watch/interval_index.h"
#include "kernel/watch/resume_point.h"
#include "keyway/kernel.h"

namespace keyway::watch {

inline constexpr uint32_t kNotListed = UINT32_MAX;
inline constexpr uint32_t kWatchFlags = KW_WATCH_PREV_KV | KW_WATCH_NO_PUT | KW_WATCH_NO_DELETE;
inline constexpr uint8_t kReadAheadLog2Max = 10;

struct Group;

// Who has opened a watch. Those of the same one share it, and it knows how many they are.
struct CallerKey {
  uint32_t kind = 0;
  uint64_t shown_at = 0;
  std::string name;
  std::string address;  // It ends before the port's digits, so that the connections of one host share it.
  auto operator<=>(const CallerKey&) const = default;
};
using Callers = std::map<CallerKey, size_t>;

struct Watch {
  bool may_take() const { return credit > 0 && !waits_for_room; }

  uint64_t id = 0;
  void* ctx = nullptr;
  Sink* sink = nullptr;
  Group* group = nullptr;
  Callers::iterator caller;
  // Lagging: everything before it was delivered; changed by MoveTo() only. Synced: no event before it is
  // wanted.
  int64_t next_revision = 0;
  ResumePoint resume_point;
  int64_t credit = 0;            // Events may be delivered while it is above 0.
  uint64_t served = 0;           // The last slice that it was given, or came too late for.
  uint64_t progress = 0;         // The last request for progress that found it synced.
  uint64_t delivery = 0;         // The last one of its sink that had events for it.
  uint32_t flags = 0;            // kWatchFlags
  uint32_t connection = 0;       // A hash of the client's address and port.
  bool waits_for_room = false;   // In its sink.
  bool is_redirectable = false;  // KW_WATCH_REDIRECTABLE
  bool accepts_closed = false;   // KW_WATCH_ACCEPTS_CLOSED
  bool may_follow = false;       // KW_WATCH_FOLLOWS_PROGRESS
  bool lagging = false;
  bool blocked = false;  // Lagging, and waits for a previous record that cannot be read yet.
  // The history is read for it 2^this revisions at a time: about twice what it took of the last read.
  uint8_t read_ahead_log2 = kReadAheadLog2Max;
  uint32_t index = kNotListed,
           group_index = kNotListed;  // In the list of all, and of the synced of its group.
};

// All watches of the same keys.
struct Group : IntervalNode {
  Group(std::string_view start, std::string_view end, bool unbounded, bool is_single)
      : IntervalNode(start, end, unbounded), single(is_single) {}
  const bool single;
  size_t watches = 0;
  std::vector<Watch*> synced;
  uint32_t first_hole =
      kNotListed;  // In `synced`: the lowest place where another watch came in; users reset it.
  // During a slice: the changes that match, ascending, and the group's place among those that do. Such a
  // group stays until Release(), also without watches.
  std::vector<uint32_t> matched;
  uint32_t slot = kNotListed;
};

class WatchRegistry {
 public:
  // By the revision that each wants next, and by id.
  using Order = absl::btree_set<std::pair<int64_t, uint64_t>>;

  // Synced at first. `end`: as in kw_range, and not an empty range.
  Watch* Add(uint64_t id, std::string_view start, std::string_view end, uint32_t flags,
             const kw_caller& caller);
  void Remove(Watch* watch);
  Watch* Find(uint64_t id) const;
  // In no order, but the same in every run.
  const std::vector<Watch*>& all() const { return all_; }

  // A lagging watch that wants `next_revision` next; `blocked`: see Watch.
  void MoveTo(Watch* watch, int64_t next_revision, bool blocked = false);
  void SetSynced(Watch* watch);
  // After a change of may_take().
  void UpdateReady(Watch* watch);
  // A group that a slice is done with.
  void Release(Group* group);

  // The group of exactly this one key; null if there is none.
  Group* FindSingle(std::string_view key) const {
    if (key_count_ == 0) return nullptr;
    const size_t hash = KeyHash()(key);
    const auto& shard = keys_.Of(hash);
    const auto at = shard.find(key, hash);
    return at == shard.end() ? nullptr : at->second.get();
  }
  // As IntervalIndex::Stab(), with visit(Group*).
  template <typename Visit>
  bool MatchRanges(std::string_view key, const Group* maybe_after, Visit&& visit) const {
    return ranges_.Stab(key, maybe_after,
                        [&visit](IntervalNode* node) { return visit(static_cast<Group*>(node)); });
  }

  size_t size() const { return watches_.size(); }
  bool has_prev_kv() const { return prev_kv_count_ != 0; }
  size_t range_count() const { return ranges_.size() + key_count_; }
  const Order& lagging() const { return lagging_; }
  const Order& ready() const { return ready_; }      // Lagging, with credit, not blocked.
  const Order& blocked() const { return blocked_; }  // Lagging, with credit, blocked.

 private:
  struct KeyHash {
    using is_transparent = void;
    size_t operator()(std::string_view key) const {
      return absl::Hash<absl::string_view>()(absl::string_view(key.data(), key.size()));
    }
  };
  struct KeyEqual {
    using is_transparent = void;
    bool operator()(std::string_view a, std::string_view b) const { return a == b; }
  };

  Group* GroupOf(std::string_view start, std::string_view end);
  void DropGroup(Group* group);
  void TakeOut(Watch* watch);
  void TakeFromSynced(Watch* watch);

  Callers callers_;
  absl::btree_map<uint64_t, std::unique_ptr<Watch>> watches_;
  std::vector<Watch*> all_;
  // Each key is the start() of its group.
  Shards<absl::flat_hash_map<std::string_view, std::unique_ptr<Group>, KeyHash, KeyEqual>> keys_;
  size_t key_count_ = 0;
  size_t prev_kv_count_ = 0;  // Of watches with KW_WATCH_PREV_KV.
  IntervalIndex ranges_;  // Owns its groups.
  Order lagging_, ready_, blocked_;

 public:
  WatchRegistry() = default;
  ~WatchRegistry();
  WatchRegistry(const WatchRegistry&) = delete;
  WatchRegistry& operator=(const WatchRegistry&) = delete;
};

}  // namespace keyway::watch
