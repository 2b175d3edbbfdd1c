// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/read/watches.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "kernel/auth/access.h"
#include "kernel/service/availability/availability.h"
#include "kernel/service/read/read_records.h"

namespace keyway::core {
namespace {

// A shortage of memory may come from responses that are still being sent, and then ends within this time.
constexpr uint64_t kPassingShortageMs = 5000;

size_t GetEventsBytesMax(const Self& self) {
  return std::min<uint64_t>(self.config.memory.revision_events_bytes_max, self.memory.large_item_bytes_max);
}

// After any other error, Kubernetes keeps serving its cache, and retries the watch hundreds of times a second.
Outcome CheckClosedPrefixes(const State& state, const kw_watch& watch, Host* host) {
  std::string_view prefix = state.closed_prefixes.FindEnclosing(ToView(watch.key), ToView(watch.end));
  if (prefix.empty()) prefix = state.closed_prefixes.FindVisibleTo(watch, state.mvcc->revision());
  if (prefix.empty()) return {};
  host->OnWatchOfClosedPrefix(watch, prefix);
  return Failure(KW_DETAIL_COMPACTED);
}

}  // namespace

void Watches::Begin() {
  hub_.emplace(&source_, parts_.state->mvcc->revision());
  hub_->on_open = [this](uint64_t id, const kw_watch& watch, Outcome outcome) {
    parts_.self->host->OnWatchOpened(id, watch, outcome);
  };
  hub_->on_end = [this](uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end, Outcome outcome) {
    parts_.self->host->OnWatchEnded(id, caller, key, end, outcome);
  };
  hub_->on_events = [self = parts_.self](uint64_t id, kw_admission_delivery* delivery) {
    delivery->now_ns = self->now_ns;
    return self->host->OnWatchEvents(id, *delivery) ? kPausedWatchCredit : 0;
  };
}

// ---- who may ---------------------------------------------------------------------------------------------

bool Watches::MustHold(const kw_watch& watch) const {
  return parts_.availability->HoldsWatches() && watch.caller.kind != KW_CALLER_INTERNAL &&
         !parts_.self->failed() && !parts_.availability->RefusesWatch(hub_->IsRedirectable(watch));
}

void Watches::Open(uint64_t id, const kw_watch& watch) {
  if (!parts_.availability->HoldsWatches()) OpenHeld();  // They were first.
  if (!MustHold(watch)) return OpenNow(id, watch);
  const kw_caller& caller = watch.caller;
  HeldWatch& held = held_[id];
  held = {watch, std::string(ToView(caller.name)),
          std::string(ToView({caller.address.ptr, caller.address.len + caller.trace_bytes})),
          std::string(ToView(watch.key)), std::string(ToView(watch.end)), parts_.self->now_ms()};
  held.watch.caller.name = ToSlice(held.caller);
  held.watch.caller.address.ptr = ToSlice(held.address).ptr;
  held.watch.key = ToSlice(held.key);
  held.watch.end = ToSlice(held.end);
}

void Watches::ReviewHeld() {
  // An etcd that starts without a quorum leaves connections unanswered, and gRPC gives up on one after 20 seconds.
  constexpr uint64_t kLeaderlessHoldMs = 30'000;
  const bool is_leaderless = !parts_.availability->ExpectsConfirmation();
  for (auto at = held_.begin(); at != held_.end();) {
    const HeldWatch& held = at->second;
    if (!MustHold(held.watch)) {
      OpenNow(at->first, held.watch);
    } else if (is_leaderless && held.since_ms + kLeaderlessHoldMs <= parts_.self->now_ms()) {
      hub_->Open(at->first, held.watch, Failure(KW_DETAIL_STOPPED));
    } else {
      ++at;
      continue;
    }
    at = held_.erase(at);
  }
}

void Watches::Credit(uint64_t id, uint64_t bytes) {
  const auto held = held_.find(id);
  if (held == held_.end()) return hub_->Credit(id, bytes);
  uint64_t& credit = held->second.watch.credit_bytes;
  credit += std::min(bytes, UINT64_MAX - credit);
}

void Watches::Progress(const kw_watch_sink* sink, const uint64_t* ids, size_t count, void* ctx) {
  const auto is_held = [this](uint64_t id) { return held_.contains(id); };
  if (!held_.empty() && std::any_of(ids, ids + count, is_held)) return;
  hub_->Progress(sink, ids, count, ctx);
  // A request without a context is a periodic one of the plugin, and not one of a client.
  if (ctx != nullptr && parts_.self->config.follows_progress) hub_->Follow({ids, count}, parts_.self->now_ns);
}

void Watches::Close(uint64_t id, Outcome outcome) {
  const auto held = held_.extract(id);
  if (held.empty()) return hub_->Close(id, outcome);
  hub_->Open(id, held.mapped().watch, outcome.ok() ? Outcome{KW_CANCELLED, KW_DETAIL_NONE} : outcome);
}

void Watches::EndAll() {
  while (!held_.empty()) Close(held_.begin()->first, Failure(KW_DETAIL_STOPPED));
  hub_->CancelAll(Failure(KW_DETAIL_STOPPED));
}

void Watches::OpenNow(uint64_t id, const kw_watch& watch) {
  if (!parts_.state->is_partial) Publish();  // Of an entry that is half applied, what was told already.
  const kw_slice key = watch.key.len == 0 ? ToSlice({"\0", 1}) : watch.key;  // As the hub has it.
  // STOPPED makes a client retry, on another member if it has one. Any other refusal would end its watch permanently.
  if (parts_.availability->RefusesWatch(hub_->IsRedirectable(watch)) || parts_.self->host->IsBacklogged() ||
      parts_.state->closure.hides_keys())
    return hub_->Open(id, watch, Failure(KW_DETAIL_STOPPED));
  Outcome permission = PermissionOf(watch.caller, key, watch.end);
  bool is_paused = false;
  if (permission.ok()) permission = parts_.self->host->AdmitWatch(id, watch, &is_paused);
  if (permission.ok()) permission = CheckClosedPrefixes(*parts_.state, watch, parts_.self->host);
  hub_->Open(id, watch, permission, is_paused ? kPausedWatchCredit : 0);
  parts_.state->mvcc->SetNeedsPrevious(hub_->has_prev_kv());
}

Outcome Watches::PermissionOf(const kw_caller& caller, kw_slice key, kw_slice end) const {
  const State& state = *parts_.state;
  if (!state.users.is_enabled()) return {};
  if (auth::IsTokenAhead(state.users, caller)) return Failure(KW_DETAIL_INVALID_AUTH_TOKEN);
  return auth::Access(state.users, *state.leases,
                      caller)({.right = auth::Right::kRead, .key = key, .end = end});
}

void Watches::AskIfUsersChanged() {
  const auth::Users& users = parts_.state->users;
  if (users.revision() == users_revision_ && users.is_enabled() == users_were_enabled_) return;
  users_revision_ = users.revision();
  users_were_enabled_ = users.is_enabled();
  if (users.is_enabled()) hub_->BeginAsking();
}

// ---- events ----------------------------------------------------------------------------------------------

bool Watches::Step() {
  if (parts_.state->is_partial) return false;  // There are no events to be found.
  parts_.state->mvcc->SetNeedsPrevious(hub_->has_prev_kv());
  const auto permission = [this](const kw_watch& watch) {
    if (const Outcome outcome = PermissionOf(watch.caller, watch.key, watch.end); !outcome.ok()) return outcome;
    bool is_paused = false;
    const Outcome admission = parts_.self->host->AdmitWatch(0, watch, &is_paused);
    return admission.ok() ? CheckClosedPrefixes(*parts_.state, watch, parts_.self->host) : admission;
  };
  for (size_t left = parts_.self->config.steps.watch_changes_per_slice; !hub_->AskSome(1, permission);) {
    left -= std::min(left, 1 + parts_.state->users.work().Take());
    if (left == 0) return true;
  }
  BoundPreviousValues();
  const bool has_more = hub_->Step(parts_.self->config.steps.watch_changes_per_slice);
  if (older_.has_value()) {
    CheckOlder();
    return true;
  }
  if (is_reading_) return has_more;
  const std::vector<mvcc::Revision> previous = hub_->NextPrevReads();
  if (!previous.empty()) {
    ReadPrevious(previous);
  } else if (parts_.state->mvcc->has_dropped_unstored()) {
    return has_more;  // The engine may have only a part of a revision. Its next batch completes that.
  } else if (const std::optional<watch::HistoryRead> read = hub_->NextHistoryRead(); read.has_value()) {
    ReadOlder(*read);
  }
  return has_more;
}

void Watches::ReadPrevious(const std::vector<mvcc::Revision>& revisions) {
  is_reading_ = true;
  ReadRecords(parts_.engine, parts_.damage, Lane::kRead, revisions,
              [this, revisions, epoch = parts_.state->epoch](std::vector<SharedBytes> records) {
                if (epoch != parts_.state->epoch) return;
                is_reading_ = false;
                if (parts_.self->failed()) return;
                for (size_t i = 0; i < records.size(); ++i) {
                  if (records[i].has_value()) continue;
                  if (!parts_.damage->what().empty()) return hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
                  // Only a record below the compaction revision can have been compacted.
                  if (revisions[i].main >= parts_.state->mvcc->compact_revision()) {
                    return CancelForGap(revisions[i].main);
                  }
                }
                hub_->OnPrevRecords(std::move(records));
              });
}

void Watches::ReadOlder(const watch::HistoryRead& read) {
  // The compaction revision may have gaps by design, so a lost record of it does not always show.
  const bool may_hide_gap =
      !parts_.damage->what().empty() && read.from <= parts_.state->mvcc->compact_revision();
  if (parts_.damage->is_incomplete() || may_hide_gap) return hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
  const size_t revisions_max = std::min(read.revisions_max, parts_.self->config.steps.history_revisions_per_read);
  // Most watches need little of a large revision, so an unfiltered read gives up early.
  const size_t events_bytes_max = GetEventsBytesMax(*parts_.self) / 4;
  StartRead({read.from, read.to, read.bytes_max, revisions_max, events_bytes_max}, nullptr);
}

void Watches::StartRead(Span span, std::shared_ptr<watch::KeyFilter> maybe_filter) {
  is_reading_ = true;
  maybe_filter_ = maybe_filter;
  const int64_t from = span.from;
  parts_.engine->Read<History>(
      Lane::kRead,
      [engine = parts_.engine, span = std::move(span), filter = std::move(maybe_filter)](History* out) {
        if (filter != nullptr) filter->Seal();
        ReadHistory(engine->store(), span, out);
      },
      [this, from, epoch = parts_.state->epoch](History* found) {
        if (epoch != parts_.state->epoch || parts_.self->failed()) return;
        if (found->excess_key.has_value()) return OnLargeRevision(from, *found);
        if (maybe_filter_ != nullptr && found->code == KW_OK && found->last_read.main != 0 &&
            parts_.state->mvcc->HasLaterRecord(found->last_read)) {
          is_reading_ = false;
          return CancelForGap(found->last_read.main);
        }
        older_ = std::move(*found);
        checked_ = 0;
        CheckOlder();
      });
}

// The revision is read again, with only the keys that are watched. If those are still too many, watches must end.
void Watches::OnLargeRevision(int64_t from, const History& found) {
  const int64_t revision = found.last_read.main;
  const size_t bytes_max = GetEventsBytesMax(*parts_.self);
  if (maybe_filter_ == nullptr) {
    const std::shared_ptr<watch::KeyFilter> filter = hub_->MakeFilter(revision);
    // Each watch of a single key fits by itself, so such watches take turns instead of being canceled.
    const auto use_of = [filter, bytes_left = bytes_max / 4 + 1](std::string_view key, size_t bytes) mutable {
      if (filter->HasRangeWith(key)) return KeyUse::kKeepAndCount;
      if (!filter->HasKey(key)) return KeyUse::kSkip;
      if (bytes_left == 0) {
        filter->RemoveKey(key);
        return KeyUse::kSkip;
      }
      bytes_left -= std::min(bytes_left, bytes);
      return KeyUse::kKeep;
    };
    return StartRead({from, revision + 1, SIZE_MAX, 1, bytes_max, use_of}, filter);
  }
  is_reading_ = false;
  maybe_filter_ = nullptr;
  const size_t canceled = hub_->OnHistoryTooLarge(revision, *found.excess_key);
  if (canceled != 0) LogOversizedRevision(revision, canceled, bytes_max);
}

void Watches::LogOversizedRevision(int64_t revision, size_t watches_canceled, uint64_t bytes_max) const {
  Log(parts_.self->logger, KW_LOG_WARN, "watch_revision_too_large",
      {{"revision", revision},
       {"watches_canceled", watches_canceled},
       {"events_bytes_max", bytes_max},
       {"hint", "the clients must list their keys again; change fewer keys in one request, or add memory"}});
}

uint64_t Watches::GetPrevBytesMax() const {
  return parts_.self->ScaleToFreeMemory(parts_.self->config.memory.revision_events_bytes_max);
}

void Watches::BoundPreviousValues() {
  const Self& self = *parts_.self;
  if (!self.memory.is_short) plenty_ms_ = self.now_ms();
  hub_->set_prev_bytes_max(GetPrevBytesMax());
  hub_->SetBoundTemporary(self.memory.is_short && self.now_ms() < plenty_ms_ + kPassingShortageMs);
}

// A revision may be a million changes.
void Watches::CheckOlder() {
  size_t left = 2 * parts_.self->config.steps.watch_changes_per_slice;
  for (; older_->code == KW_OK && checked_ < older_->changes.size(); ++checked_) {
    if (left == 0) return;
    const mvcc::Change& change = older_->changes[checked_];
    left -= std::min(left, 1 + change.record.size() / mvcc::kBytesPerKey);
    const bool is_last_found =
        checked_ + 1 == older_->changes.size() || older_->changes[checked_ + 1].revision.main != change.revision.main;
    if (is_last_found && maybe_filter_ == nullptr && parts_.state->mvcc->HasLaterRecord(change.revision)) {
      const int64_t revision = change.revision.main;
      older_.reset();
      is_reading_ = false;
      return CancelForGap(revision);
    }
    if (parts_.state->mvcc->IsIntact(change.revision, change.record.view())) continue;
    older_->code = KW_DATA_LOSS;
    older_->error = Changed(change.revision);
  }
  History found = *std::exchange(older_, std::nullopt);
  is_reading_ = false;
  if (found.code != KW_OK) {
    parts_.damage->OnReadError(found.code, found.error);
    hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
  } else if (found.last_gap > std::max<int64_t>(parts_.state->mvcc->compact_revision(), 0)) {
    CancelForGap(found.last_gap);
  } else {
    hub_->OnHistory(std::move(found.changes), found.reached, std::move(maybe_filter_));
  }
}

void Watches::CancelForGap(int64_t revision) {
  Log(parts_.self->logger, KW_LOG_ERROR, "history_incomplete", {{"revision", revision}});
  // The scrub tells whether this member has lost the record. A restored backup may have lacked it.
  parts_.damage->StartScrub();
  hub_->OnHistoryLost(Failure(KW_DETAIL_CORRUPT));
}

void Watches::Publish() {
  AskIfUsersChanged();  // First: what comes after a revocation is not for those whom it concerns.
  const int64_t revision = parts_.state->mvcc->revision();
  if (revision > hub_->revision()) hub_->Publish(revision);
}

void Watches::Flush() {
  for (const auto& [revision, watches_canceled] : hub_->TakeOversizedRevisions()) {
    LogOversizedRevision(revision, watches_canceled, GetPrevBytesMax());
  }
  hub_->NotifyFollowers(parts_.self->now_ns);
  const Identity& identity = parts_.self->identity;
  hub_->Flush(identity.cluster_id, identity.member_id, parts_.raft == nullptr ? 0 : parts_.raft->term());
}

void Watches::TakeUpState(const Applied& applied) {
  AskIfUsersChanged();
  if (!parts_.state->closed_prefixes.empty()) hub_->BeginAsking();
  if (parts_.state->closure.hides_keys()) hub_->CancelAll(Failure(KW_DETAIL_STOPPED));
  hub_->OnRestored(applied.revision);
  if (applied.compact_revision > 0) hub_->OnCompacted(applied.compact_revision);
}

}  // namespace keyway::core
