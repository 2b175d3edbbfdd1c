// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/watch_registry.h"

#include <algorithm>

#include "kernel/base/bytes.h"
#include "kernel/base/check.h"
#include "kernel/base/reserve.h"

namespace keyway::watch {
namespace {

constexpr size_t kReservedWatches = 1u << 22;

void PutInto(std::vector<Watch*>* list, Watch* watch, uint32_t Watch::*index) {
  KW_DCHECK(watch->*index == kNotListed);
  watch->*index = static_cast<uint32_t>(list->size());
  ReserveIfMany(list, [] { return kReservedWatches; });
  list->push_back(watch);
}

void TakeFrom(std::vector<Watch*>* list, Watch* watch, uint32_t Watch::*index) {
  uint32_t at = watch->*index;
  KW_CHECK(at < list->size() && (*list)[at] == watch);
  (*list)[at] = list->back();
  (*list)[at]->*index = at;
  list->pop_back();
  watch->*index = kNotListed;
}

}  // namespace

WatchRegistry::~WatchRegistry() {
  while (!all_.empty()) Remove(all_.back());
}

Watch* WatchRegistry::Add(uint64_t id, std::string_view start, std::string_view end, uint32_t flags,
                          const kw_caller& caller) {
  auto [at, inserted] = watches_.try_emplace(id, nullptr);
  KW_CHECK(inserted);
  at->second = std::make_unique<Watch>();
  Watch* watch = at->second.get();
  watch->id = id;
  watch->flags = flags & kWatchFlags;
  if ((flags & KW_WATCH_PREV_KV) != 0) ++prev_kv_count_;
  watch->group = GroupOf(start, end);
  std::string address(ToView(caller.address));
  if (const size_t colon = address.rfind(':'); colon != std::string::npos) address.resize(colon + 1);
  CallerKey key = {caller.kind, caller.shown_at, std::string(ToView(caller.name)), std::move(address)};
  watch->caller = callers_.try_emplace(std::move(key)).first;
  ++watch->caller->second;
  ++watch->group->watches;
  PutInto(&all_, watch, &Watch::index);
  PutInto(&watch->group->synced, watch, &Watch::group_index);
  return watch;
}

void WatchRegistry::Remove(Watch* watch) {
  SetSynced(watch);
  Group* group = watch->group;
  TakeFromSynced(watch);
  TakeFrom(&all_, watch, &Watch::index);
  if (--group->watches == 0 && group->slot == kNotListed) DropGroup(group);
  if (--watch->caller->second == 0) callers_.erase(watch->caller);
  if ((watch->flags & KW_WATCH_PREV_KV) != 0) --prev_kv_count_;
  watches_.erase(watch->id);
}

Watch* WatchRegistry::Find(uint64_t id) const {
  auto at = watches_.find(id);
  return at == watches_.end() ? nullptr : at->second.get();
}

// Of the orders of lagging watches.
void WatchRegistry::TakeOut(Watch* watch) {
  const Order::value_type place(watch->next_revision, watch->id);
  lagging_.erase(place);
  if (ready_.erase(place) == 0) blocked_.erase(place);
}

void WatchRegistry::TakeFromSynced(Watch* watch) {
  Group* group = watch->group;
  group->first_hole = std::min(group->first_hole, watch->group_index);
  TakeFrom(&group->synced, watch, &Watch::group_index);
}

void WatchRegistry::MoveTo(Watch* watch, int64_t next_revision, bool blocked) {
  if (watch->lagging) {
    TakeOut(watch);
  } else {
    TakeFromSynced(watch);
    watch->lagging = true;
  }
  watch->next_revision = next_revision;
  watch->blocked = blocked;
  lagging_.emplace(next_revision, watch->id);
  UpdateReady(watch);
}

void WatchRegistry::SetSynced(Watch* watch) {
  if (!watch->lagging) return;
  TakeOut(watch);
  watch->lagging = watch->blocked = false;
  PutInto(&watch->group->synced, watch, &Watch::group_index);
}

void WatchRegistry::UpdateReady(Watch* watch) {
  if (!watch->lagging) return;
  const Order::value_type place(watch->next_revision, watch->id);
  Order& order = watch->blocked ? blocked_ : ready_;
  if (watch->may_take()) {
    order.insert(place);
  } else {
    order.erase(place);
    watch->blocked = false;
  }
}

void WatchRegistry::Release(Group* group) {
  constexpr size_t kKept = 4096;
  if (group->matched.capacity() > kKept) group->matched = {};
  group->matched.clear();
  group->slot = kNotListed;
  if (group->watches == 0) DropGroup(group);
}

Group* WatchRegistry::GroupOf(std::string_view start, std::string_view end) {
  if (end.empty()) {
    if (Group* known = FindSingle(start)) return known;
    auto group = std::make_unique<Group>(start, end, false, true);
    Group* result = group.get();
    keys_.Of(KeyHash()(start)).emplace(std::string_view(result->start()), std::move(group));
    ++key_count_;
    return result;
  }
  bool unbounded = end == std::string_view("\0", 1);
  KW_CHECK(unbounded || start < end);
  if (IntervalNode* known = ranges_.Find(start, end, unbounded)) {
    return static_cast<Group*>(known);
  }
  auto* group = new Group(start, end, unbounded, false);
  ranges_.Insert(group);
  return group;
}

void WatchRegistry::DropGroup(Group* group) {
  KW_DCHECK(group->matched.empty() && group->synced.empty());
  if (!group->single) {
    ranges_.Erase(group);
    delete group;
    return;
  }
  auto& shard = keys_.Of(KeyHash()(group->start()));
  auto at = shard.find(group->start());
  KW_CHECK(at != shard.end());
  std::unique_ptr<Group> owned = std::move(at->second);  // Outlives the key in the map.
  shard.erase(at);
  --key_count_;
}

}  // namespace keyway::watch
