// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/watch_hub.h"

#include <algorithm>
#include <utility>

#include "kernel/base/caller.h"
#include "kernel/base/check.h"
#include "keyway/crc32c.h"

namespace keyway::watch {
namespace {

constexpr int64_t kCreditMax = std::numeric_limits<int64_t>::max() / 4;

int64_t AddCredit(int64_t credit, uint64_t bytes) {
  return bytes > kCreditMax ? kCreditMax : std::min(credit + static_cast<int64_t>(bytes), kCreditMax);
}

// As in kw_range.
std::pair<kw_slice, kw_slice> KeysOf(const Watch& watch) {
  const Group& group = *watch.group;
  std::string_view end = group.single ? std::string_view() : group.end();
  if (group.unbounded()) end = {"\0", 1};
  return {ToSlice(group.start()), ToSlice(end)};
}

kw_caller CallerOf(const Watch& watch) {
  const CallerKey& caller = watch.caller->first;
  return {.kind = caller.kind, .name = ToSlice(caller.name), .shown_at = caller.shown_at};
}

uint32_t HashConnection(const kw_caller& caller) { return kw_crc32c(0, caller.address.ptr, caller.address.len); }

}  // namespace

WatchHub::WatchHub(const ChangeSource* source, int64_t revision, size_t work_per_call,
                   size_t matches_per_slice, size_t unreleased_max)
    : source_(source),
      work_per_call_(work_per_call),
      revision_(revision),
      given_(revision),
      outbox_(unreleased_max),
      matcher_(source, &registry_, &outbox_, matches_per_slice),
      progress_(source, &registry_, &outbox_) {}

void WatchHub::Open(uint64_t id, const kw_watch& watch, Outcome permission, int64_t withheld_credit) {
  KW_CHECK(id != 0 && registry_.Find(id) == nullptr);
  std::string_view key = ToView(watch.key), end = ToView(watch.end);
  constexpr std::string_view kZero("\0", 1);
  if (key.empty()) key = kZero;
  Sink* sink = outbox_.SinkOf(watch.sink);
  Outcome outcome;
  if (!IsSound(watch.caller)) {
    outcome = {KW_INVALID_ARGUMENT, KW_DETAIL_NONE};
  } else if (watch.start_revision < 0) {
    outcome = Failure(KW_DETAIL_COMPACTED);
  } else if (!permission.ok()) {
    outcome = permission;
  } else if (!end.empty() && end != kZero && end <= key) {
    outcome = Failure(KW_DETAIL_WATCH_EMPTY_RANGE);
  }
  if (on_open) on_open(id, watch, outcome);
  if (!outcome.ok()) {
    const bool is_compacted = outcome.detail == KW_DETAIL_COMPACTED && watch.start_revision >= 0;
    if (is_compacted) outbox_.Add(sink, KW_WATCH_CREATED, watch.ctx, revision_);
    kw_watch_batch* batch = outbox_.Add(sink, KW_WATCH_CANCELED, watch.ctx, is_compacted ? 0 : revision_);
    batch->compact_revision = is_compacted ? revision_ : 0;
    batch->code = outcome.code;
    batch->detail = outcome.detail;
    if (outcome.detail == KW_DETAIL_STOPPED && watch.start_revision > 0) {
      batch->revision = std::min(watch.start_revision - 1, revision_);  // As in Cancel().
    }
    return;
  }
  outbox_.Add(sink, KW_WATCH_CREATED, watch.ctx, revision_);
  Watch* added = registry_.Add(id, key, end, watch.flags, watch.caller);
  added->ctx = watch.ctx;
  added->sink = sink;
  added->is_redirectable = (watch.flags & KW_WATCH_REDIRECTABLE) != 0;
  added->accepts_closed = (watch.flags & KW_WATCH_ACCEPTS_CLOSED) != 0;
  added->may_follow = (watch.flags & KW_WATCH_FOLLOWS_PROGRESS) != 0;
  ++sink->watches;
  added->credit = AddCredit(0, watch.credit_bytes) - withheld_credit;
  added->next_revision = watch.start_revision == 0 ? revision_ + 1 : watch.start_revision;
  added->resume_point.MoveBefore(added->next_revision);
  if (watch.start_revision == 0) added->resume_point.MoveInto(revision_, *added, *source_);
  added->connection = HashConnection(watch.caller);
  added->served = run_.number;  // Too late for the slice that is on its way.
  if (added->next_revision > revision_) return;
  if (added->next_revision < source_->compact_revision()) {
    Cancel(added, Failure(KW_DETAIL_COMPACTED), source_->compact_revision());
    return;
  }
  registry_.MoveTo(added, added->next_revision);
}

void WatchHub::Credit(uint64_t id, uint64_t bytes) {
  Watch* watch = registry_.Find(id);
  if (watch == nullptr) return;
  watch->credit = AddCredit(watch->credit, bytes);
  registry_.UpdateReady(watch);
}

void WatchHub::WithholdCredit(uint64_t id, int64_t credit) {
  Watch* watch = registry_.Find(id);
  if (watch == nullptr) return;
  // The watch may have more than `credit` if its plugin has given it an unlimited amount.
  watch->credit = std::min(watch->credit, credit / 2) - credit;
  registry_.UpdateReady(watch);
}

void WatchHub::ReportEvents(Watch* watch, const kw_watch_batch& batch) const {
  const auto [key, end] = KeysOf(*watch);
  kw_admission_delivery delivery = {
      sizeof delivery, 0, CallerOf(*watch), key, end, batch.event_count, batch.credit_bytes, 0};
  delivery.caller.address = ToSlice(watch->caller->first.address);
  watch->credit -= on_events(watch->id, &delivery);
}

void WatchHub::Close(uint64_t id, Outcome outcome) {
  Watch* watch = registry_.Find(id);
  if (watch != nullptr) Cancel(watch, outcome, 0);
}

void WatchHub::Cancel(Watch* watch, Outcome outcome, int64_t compact_revision) {
  if (on_end) {
    const auto [key, end] = KeysOf(*watch);
    on_end(watch->id, CallerOf(*watch), key, end, outcome);
  }
  kw_watch_batch* batch = outbox_.Add(watch->sink, KW_WATCH_CANCELED, watch->ctx, revision_);
  batch->code = outcome.code;
  batch->detail = outcome.detail;
  batch->compact_revision = compact_revision;
  // The plugin may open the watch again after this revision.
  const int64_t delivered = std::max(watch->next_revision - 1, watch->lagging ? 0 : given_);
  if (outcome.detail == KW_DETAIL_STOPPED) batch->revision = std::min(delivered, revision_);
  if (compact_revision != 0) batch->revision = 0;  // As etcd: no revision in this header.
  KW_CHECK(watch->sink->watches > 0);
  --watch->sink->watches;
  progress_.OnEnd(*watch);
  registry_.Remove(watch);
}

void WatchHub::CancelAll(Outcome outcome, int64_t compact_revision) {
  std::vector<Watch*> all = registry_.all();
  std::sort(all.begin(), all.end(), [](const Watch* a, const Watch* b) { return a->id < b->id; });
  for (Watch* watch : all) Cancel(watch, outcome, compact_revision);
}

void WatchHub::CancelRedirectable(Outcome outcome) {
  std::vector<Watch*> all = registry_.all();
  std::erase_if(all, [](const Watch* watch) { return !watch->is_redirectable; });
  spared_connections_.clear();
  for (const Watch* watch : all) {
    if (!watch->resume_point.IsExact(source_->compact_revision()))
      spared_connections_.insert(watch->connection);
  }
  for (Watch* watch : all) {
    if (!spared_connections_.contains(watch->connection)) Cancel(watch, outcome, 0);
  }
}

bool WatchHub::IsRedirectable(const kw_watch& watch) const {
  return (watch.flags & KW_WATCH_REDIRECTABLE) != 0 && !spared_connections_.contains(HashConnection(watch.caller));
}

void WatchHub::VisitWatches(absl::FunctionRef<void(const kw_caller&, kw_slice, kw_slice)> visit) const {
  for (const Watch* watch : registry_.all()) {
    const auto [key, end] = KeysOf(*watch);
    kw_caller caller = CallerOf(*watch);
    caller.address = ToSlice(watch->caller->first.address);
    visit(caller, key, end);
  }
}

// From the last one on: in the place of one that ends comes the last, which was asked about already or is new.
bool WatchHub::AskSome(size_t max, PermissionOf permission_of) {
  for (; max != 0; --max) {
    unasked_ = std::min(unasked_, registry_.size());
    if (unasked_ == 0) return true;
    Watch* watch = registry_.all()[--unasked_];
    const auto [key, end] = KeysOf(*watch);
    kw_caller caller = CallerOf(*watch);
    caller.address = ToSlice(watch->caller->first.address);
    const Outcome outcome = permission_of({.size = sizeof(kw_watch),
                                           .flags = watch->accepts_closed ? uint32_t{KW_WATCH_ACCEPTS_CLOSED} : 0,
                                           .caller = caller,
                                           .key = key,
                                           .end = end,
                                           .start_revision = std::max(watch->next_revision, watch->lagging ? 1 : given_ + 1)});
    if (!outcome.ok()) Cancel(watch, outcome, outcome.detail == KW_DETAIL_COMPACTED ? revision_ : 0);
  }
  return unasked_ == 0;
}

void WatchHub::Progress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) {
  progress_.Add(sink, ids, count, ctx);
  size_t work = work_per_call_;
  if (!is_behind()) progress_.Step(revision_, &work);
}

Stats WatchHub::stats() const {
  Stats stats;
  stats.watches = registry_.size();
  stats.lagging = registry_.lagging().size();
  stats.ranges = registry_.range_count();
  stats.events = events_;
  return stats;
}

}  // namespace keyway::watch
