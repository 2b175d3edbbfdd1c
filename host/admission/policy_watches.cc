// SPDX-License-Identifier: Apache-2.0
//
// The half of PolicyGate that holds new watches, schedules the checks of open ones, and pauses them without a decision.
#include "host/admission/policy_check.h"

namespace keyway::admission {

constexpr size_t kRechecksMax = 64;  // At a time, so that many watches cannot crowd out the requests.
// A watch whose check is due still receives events for this time, so that a healthy policy does not delay them.
constexpr uint64_t kRecheckGraceNs = 1'000'000'000;

uint64_t PolicyGate::OpenWatch(const kw_watch& arguments) {
  const kw_caller& caller = arguments.caller;
  const uint64_t id = node_->ReserveWatchId();
  if (!has_policies() || caller.kind == KW_CALLER_INTERNAL || IsStoredRoot(caller, *GetUsers())) {
    node_->WatchOpen(id, arguments);
    return id;
  }
  const auto watch = std::make_shared<Watch>();
  watch->id = id;
  watch->arguments = arguments;
  watch->arguments.caller.name = ToSlice(watch->name = ToView(caller.name));
  watch->address = ToView({caller.address.ptr, caller.address.len + caller.trace_bytes});
  watch->arguments.caller.address.ptr = ToSlice(watch->address).ptr;
  watch->arguments.key = ToSlice(watch->key = ToView(arguments.key));
  watch->arguments.end = ToSlice(watch->end = ToView(arguments.end));
  {
    const std::lock_guard lock(mutex_);
    if (watches_.empty()) changed_.notify_one();
    watches_.emplace(watch->id, watch);
    held_watches_[std::string(ToView(caller.address))].push_back(watch);
  }
  CheckWatch(watch);
  return watch->id;
}

void PolicyGate::CheckWatch(std::shared_ptr<Watch> watch) {
  const auto check = std::make_shared<Check>();
  check->gate = this;
  check->watch = std::move(watch);
  std::unique_lock lock(mutex_);
  check->epoch = epoch_;
  const std::shared_ptr<const Users> users = users_;
  lock.unlock();
  if (Advance(check, *users)) Pass(check);
}

void PolicyGate::FinishWatchCheck(const Check& check, Outcome outcome) {
  const std::lock_guard lock(mutex_);
  Watch& watch = *check.watch;
  if (watch.outcome.has_value()) --recheck_count_;
  if (!watches_.contains(watch.id)) return;
  const uint64_t now_ns = clock_->MonoNs();
  if (outcome.code == KW_UNAVAILABLE && outcome.detail != KW_DETAIL_STOPPED) {
    // There is no decision. A new watch is created too, so that it misses no event and holds up no later watch.
    outcome = {};
    AllowEventsUntil(&watch, 0);
    watch.retry_delay_ns = IncreaseRetryDelay(watch.retry_delay_ns);
    ScheduleWatch(&watch, now_ns + watch.retry_delay_ns);
  } else if (outcome.ok() && check.epoch != epoch_) {
    RequireNewDecision(&watch, now_ns);
  } else if (outcome.ok()) {
    AllowEventsUntil(&watch, std::min(check.watch_due_ns, kNeverNs - kRecheckGraceNs) + kRecheckGraceNs);
    watch.retry_delay_ns = 0;
    ScheduleWatch(&watch, check.watch_due_ns);
  }
  if (watch.is_held) {
    watch.outcome = outcome;
    OpenDecidedWatches(std::string(ToView(watch.arguments.caller.address)));
  } else if (!outcome.ok()) {
    node_->WatchClose(watch.id, outcome);
  }
}

void PolicyGate::OpenDecidedWatches(const std::string& address) {
  const auto line = held_watches_.find(address);
  for (auto& held = line->second; !held.empty() && held.front()->outcome.has_value(); held.pop_front()) {
    Watch& next = *held.front();
    next.is_held = false;
    // A paused watch starts without credit, because the kernel could send events before it sees the pause.
    kw_watch arguments = next.arguments;
    if (next.pause_ns == 0) arguments.credit_bytes = 0;
    // The kernel also receives a refused watch, because it delivers and records the refusal.
    node_->WatchOpen(next.id, arguments);
    if (next.pause_ns == 0) {
      node_->WatchPause(next.id);
      node_->WatchCredit(next.id,
                         std::min<uint64_t>(next.arguments.credit_bytes, core::kPausedWatchCredit / 2));
    }
    if (next.is_closed) node_->WatchClose(next.id, {});
  }
  if (line->second.empty()) held_watches_.erase(line);
}

PolicyGate::Watch* PolicyGate::FindHeldWatch(uint64_t watch_id) const {
  if (held_watches_.empty()) return nullptr;
  const auto found = watches_.find(watch_id);
  return found != watches_.end() && found->second->is_held ? found->second.get() : nullptr;
}

void PolicyGate::CreditWatch(uint64_t watch_id, uint64_t bytes) {
  if (has_policies()) {
    const std::lock_guard lock(mutex_);
    if (Watch* const watch = FindHeldWatch(watch_id); watch != nullptr) {
      uint64_t& credit_bytes = watch->arguments.credit_bytes;
      credit_bytes += std::min(bytes, UINT64_MAX - credit_bytes);
      return;
    }
  }
  node_->WatchCredit(watch_id, bytes);
}

void PolicyGate::RequestProgress(const kw_watch_sink* sink, std::span<const uint64_t> watch_ids, void* ctx) {
  if (has_policies()) {
    // The kernel would skip a held watch, and claim progress that this watch has not made. The progress of a paused
    // watch would reveal that its keys have not changed.
    const std::lock_guard lock(mutex_);
    for (const uint64_t id : watch_ids) {
      const auto found = watches_.find(id);
      if (found != watches_.end() && (found->second->is_held || found->second->pause_ns == 0)) return;
    }
  }
  node_->WatchProgress(sink, watch_ids.data(), watch_ids.size(), ctx);
}

void PolicyGate::CloseWatch(uint64_t watch_id) {
  if (has_policies()) {
    const std::lock_guard lock(mutex_);
    if (Watch* const watch = FindHeldWatch(watch_id); watch != nullptr) {
      watch->is_closed = true;
      return;
    }
  }
  node_->WatchClose(watch_id, {});
}

Outcome PolicyGate::GetWatchOutcome(uint64_t watch_id) const {
  if (!has_policies()) return {};
  const std::lock_guard lock(mutex_);
  const auto found = watches_.find(watch_id);
  return found == watches_.end() ? Outcome{} : *found->second->outcome;
}

void PolicyGate::ForgetWatch(uint64_t watch_id) {
  if (!has_policies()) return;
  const std::lock_guard lock(mutex_);
  const auto watch = watches_.extract(watch_id);
  if (watch.empty()) return;
  ScheduleWatch(watch.mapped().get(), 0);
  pause_schedule_.erase({watch.mapped()->pause_ns, watch_id});
}

void PolicyGate::ScheduleWatch(Watch* watch, uint64_t due_ns) {
  watch_schedule_.erase({watch->due_ns, watch->id});
  watch->due_ns = due_ns;
  if (due_ns != 0) watch_schedule_.emplace(due_ns, watch->id);
}

void PolicyGate::AllowEventsUntil(Watch* watch, uint64_t pause_ns) {
  pause_schedule_.erase({watch->pause_ns, watch->id});
  if (pause_ns != 0) pause_schedule_.emplace(pause_ns, watch->id);
  const bool was_paused = std::exchange(watch->pause_ns, pause_ns) == 0;
  if (watch->is_held) return;
  if (!was_paused && pause_ns == 0) node_->WatchPause(watch->id);
  if (was_paused && pause_ns != 0) node_->WatchCredit(watch->id, core::kPausedWatchCredit);
}

void PolicyGate::RequireNewDecision(Watch* watch, uint64_t now_ns) {
  ScheduleWatch(watch, now_ns);
  AllowEventsUntil(watch, std::min(watch->pause_ns, now_ns + kRecheckGraceNs));
}

void PolicyGate::FollowPolicyChanges() {
  uint64_t versions = 0;
  for (const Policy& policy : policies_) {
    const auto policy_version = policy.role.table.policy_version;
    if (policy_version != nullptr) versions += policy_version(policy.role.plugin);
  }
  std::unique_lock lock(mutex_);
  if (std::exchange(policy_versions_, versions) != versions) ++epoch_;
  if (std::exchange(scheduled_epoch_, epoch_) == epoch_) return;
  // The core thread needs the mutex too, so it is released between steps. A running check notices the epoch by itself.
  constexpr size_t kWatchesPerStep = 256;
  const uint64_t now_ns = clock_->MonoNs();
  size_t count = 0;
  for (auto next = watches_.begin(); next != watches_.end();) {
    Watch* const watch = next++->second.get();
    if (watch->due_ns > now_ns) RequireNewDecision(watch, now_ns);
    if (++count % kWatchesPerStep != 0) continue;
    const uint64_t last_id = watch->id;
    lock.unlock();
    std::this_thread::yield();
    lock.lock();
    next = watches_.upper_bound(last_id);
  }
}

bool PolicyGate::PauseUnconfirmedWatches(uint64_t now_ns) {
  const std::lock_guard lock(mutex_);
  for (size_t left = kRechecksMax; left != 0; --left) {
    if (pause_schedule_.empty() || pause_schedule_.begin()->first > now_ns) return false;
    AllowEventsUntil(watches_.at(pause_schedule_.begin()->second).get(), 0);
  }
  return true;
}

bool PolicyGate::CheckDueWatches(uint64_t now_ns) {
  for (size_t left = kRechecksMax; left != 0; --left) {
    std::unique_lock lock(mutex_);
    if (watch_schedule_.empty() || watch_schedule_.begin()->first > now_ns) return false;
    if (recheck_count_ >= kRechecksMax) return false;
    const std::shared_ptr<Watch> watch = watches_.at(watch_schedule_.begin()->second);
    ScheduleWatch(watch.get(), 0);
    ++recheck_count_;
    lock.unlock();
    CheckWatch(watch);
  }
  return true;
}

}  // namespace keyway::admission
