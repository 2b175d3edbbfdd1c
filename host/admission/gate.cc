// SPDX-License-Identifier: Apache-2.0
#include "host/admission/gate.h"

#include <pthread.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>
#include <optional>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "kernel/auth/users.h"
#include "kernel/base/bytes.h"
#include "kernel/base/caller.h"
#include "kernel/base/request_weight.h"
#include "keyway/admission.hpp"
#include "keyway/request_arrival.h"
#include "limits/rule.h"

namespace keyway::admission {
namespace {

constexpr size_t kSubmitBatchMax = 256;
constexpr uint64_t kSweepIntervalNs = 100'000'000;
constexpr uint64_t kNamedDelayNs = 500'000'000;  // Vitals calls a request slow from this delay on.
constexpr uint64_t kWaitNsMax = 60'000'000'000;  // For a sleep, a delay and the pause of a watch.

void ApplyPriority(const Candidate& candidate) {
  if (!IsDataRequest(*candidate.request)) return;
  if (candidate.priority == KW_PRIORITY_LOW) return SetRequestWeight(candidate.request, kWeightMin);
  SetRequestWeight(candidate.request, candidate.priority == KW_PRIORITY_HIGH ? kWeightMax : kWeightDefault);
}

// A request ends shortly before its deadline, while its client still listens for the reason. The API plugin may change
// the deadline at any time. See kw_cancel().
bool IsAbandoned(const Candidate& candidate, uint64_t now_ns) {
  constexpr uint64_t kNoticeNsMax = 4 * kSweepIntervalNs;
  const uint64_t deadline_ns = __atomic_load_n(&candidate.request->deadline_ns, __ATOMIC_RELAXED);
  const uint64_t patience_ns = deadline_ns - std::min(deadline_ns, candidate.delayed_ns);
  return deadline_ns != 0 && deadline_ns <= now_ns + std::min(patience_ns / 4, kNoticeNsMax);
}

bool HasRootRole(const kw_caller& caller, const std::set<std::string, std::less<>>& administrators) {
  if (administrators.contains(StoredUserOf(caller))) return true;
  if (caller.kind != KW_CALLER_EXTERNAL) return false;
  ExternalFields fields(caller);
  fields.TakeNext();  // The name for display.
  fields.TakeNext();  // The stored user.
  while (!fields.empty()) {
    if (fields.TakeNext() == auth::kRoot) return true;
  }
  return false;
}

int32_t ToRefusalCode(int32_t code) {
  return code > KW_OK && code <= KW_UNAUTHENTICATED ? code : KW_INTERNAL;
}

}  // namespace

Gate::Gate(core::MemberHandle* node, const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins,
           CallerGroups* groups, Clock* clock, MetricsRegistry* metrics)
    : node_(node),
      clock_(clock),
      policy_(node, plugins, groups, clock, metrics),
      metrics_{.waiting = metrics->Gauge("keyway_admission_waiting_requests",
                                         "Requests that admission plugins are delaying."),
               .rules = metrics->Gauge("keyway_admission_rules",
                                       "Rules of `keywayctl limit`, including expired ones."),
               .unenforced_rules =
                   metrics->Gauge("keyway_admission_unenforced_rules",
                                  "Rules of `keywayctl limit` that no plugin of this member enforces."),
               .watch_pauses = metrics->Counter("keyway_admission_watch_pauses_total",
                                                "Times that an admission plugin paused a watch.")},
      ranking_(clock->MonoNs()) {
  for (const auto& [id, role] : plugins) {
    const MetricLabels labels = {{"plugin", id}};
    plugins_.push_back(
        {id, role,
         metrics->Counter("keyway_admission_delayed_total", "Requests that an admission plugin delayed.",
                          labels),
         metrics->Counter("keyway_admission_refused_total",
                          "Requests that an admission plugin refused, or whose queue was full.", labels)});
  }
}

void Gate::Start() {
  PublishRules();
  policy_.Start();
  thread_ = std::thread([this] { RunLoop(); });
}

void Gate::Stop() {
  std::unique_lock lock(mutex_);
  is_stopped_ = true;
  changed_.notify_one();
  lock.unlock();
  if (thread_.joinable()) thread_.join();
  policy_.Stop();
  lock.lock();
  for (const Candidate& candidate : queues_.RemoveIf([](const Candidate&) { return true; })) {
    node_->Refuse(candidate.request, Failure(KW_DETAIL_STOPPED), "");
  }
}

// ---- requests --------------------------------------------------------------------------------------------

bool Gate::IsActive(const Plugin& plugin) const {
  return (plugin.role.table.caps & KW_ADMISSION_NEEDS_RULES) == 0 ||
         has_rules_.load(std::memory_order_acquire);
}

bool Gate::IsAsked(const Plugin& plugin, RequestClass request_class) const {
  if (request_class == RequestClass::kExempt || !IsActive(plugin)) return false;
  return request_class == RequestClass::kData || (plugin.role.table.caps & KW_ADMISSION_SEES_ALL) != 0;
}

void Gate::SetAdministrators(Administrators administrators) {
  const std::lock_guard lock(mutex_);
  administrators_ = std::move(administrators);
}

bool Gate::IsOverruled(const kw_request& request, const Decision& decision) const {
  const RequestClass request_class = ClassifyRequest(request);
  if (request_class == RequestClass::kData || request_class == RequestClass::kRenewal) return false;
  const std::lock_guard lock(mutex_);
  if (administrators_.has_value()) return HasRootRole(ExtractClient(request), *administrators_);
  return request_class == RequestClass::kAdministration || decision.code != KW_OK;
}

void Gate::Submit(kw_request* const* requests, size_t count) {
  const auto admits = [this](const Plugin& plugin) {
    return plugin.role.table.admit != nullptr && IsActive(plugin);
  };
  if (std::ranges::none_of(plugins_, admits)) {
    return policy_.Submit(requests, count, /*is_in_submit=*/true);
  }
  const uint64_t now_ns = clock_->MonoNs();
  std::array<kw_request*, kSubmitBatchMax> passed;
  size_t passed_count = 0;
  Decision decision;
  for (size_t i = 0; i < count; ++i) {
    if (ClassifyRequest(*requests[i]) != RequestClass::kExempt) {
      Candidate candidate = {.request = requests[i], .request_bytes = MeasureRequest(*requests[i]).bytes};
      AskPlugins(&candidate, now_ns, &decision);
      if (!decision.has_passed()) {
        LowerReplyLimit(requests[i]);
        RecordArrival(requests[i], now_ns);
        HoldOrRefuse(candidate, now_ns, decision);
        continue;
      }
      ApplyPriority(candidate);
    }
    passed[passed_count++] = requests[i];
    if (passed_count == passed.size())
      policy_.Submit(passed.data(), std::exchange(passed_count, 0), /*is_in_submit=*/true);
  }
  if (passed_count != 0) policy_.Submit(passed.data(), passed_count, /*is_in_submit=*/true);
}

void Gate::AskPlugins(Candidate* candidate, uint64_t now_ns, Decision* decision) const {
  decision->code = KW_OK;
  decision->verdict.delay_ns = 0;
  const RequestClass request_class = ClassifyRequest(*candidate->request);
  for (; candidate->plugin < plugins_.size(); ++candidate->plugin) {
    const Plugin& plugin = plugins_[candidate->plugin];
    if (plugin.role.table.admit != nullptr && IsAsked(plugin, request_class)) {
      const uint64_t waited_ns = candidate->delayed_ns == 0
                                     ? 0
                                     : std::max(now_ns, candidate->delayed_ns + 1) - candidate->delayed_ns;
      const kw_admission_query query = {sizeof query, 0,         candidate->request, candidate->request_bytes,
                                        now_ns,       waited_ns, candidate->queue};
      decision->verdict = {sizeof(kw_admission_verdict), candidate->priority, 0, 0, 0};
      std::memset(&decision->error, 0, offsetof(kw_error, text) + 1);
      decision->error.size = sizeof(kw_error);
      decision->code =
          plugin.role.table.admit(plugin.role.plugin, &query, &decision->verdict, &decision->error);
      candidate->priority = decision->verdict.priority;
      const bool is_policy = plugin.role.table.authorize != nullptr;
      if ((candidate->request->flags & KW_REQ_REPEATED) != 0 && !is_policy) decision->verdict.delay_ns = 0;
      if (!decision->has_passed() && !IsOverruled(*candidate->request, *decision)) return;
      decision->code = KW_OK;
      decision->verdict.delay_ns = 0;
    }
    candidate->delayed_ns = candidate->queue = 0;
  }
}

void Gate::HoldOrRefuse(Candidate candidate, uint64_t now_ns, const Decision& decision) {
  const Plugin& plugin = plugins_[candidate.plugin];
  kw_request* refused = candidate.request;
  int32_t code = ToRefusalCode(decision.code);
  bool has_memory = true;
  if (decision.code == KW_OK) {
    const bool is_first_delay = candidate.delayed_ns == 0;
    if (is_first_delay) candidate.delayed_ns = now_ns;
    candidate.queue = decision.verdict.queue;
    const std::lock_guard lock(mutex_);
    if (is_stopped_) return node_->Refuse(candidate.request, Failure(KW_DETAIL_STOPPED), "");
    has_memory = queues_.HasMemoryFor(candidate);
    if (has_memory) {
      refused = queues_.Add(candidate, now_ns + std::min(decision.verdict.delay_ns, kWaitNsMax),
                            decision.verdict.queue_requests_max);
    }
    if (is_first_delay && refused != candidate.request) Add(plugin.delayed, 1);
    Set(metrics_.waiting, static_cast<int64_t>(queues_.size()));
    WakeBy(std::min(queues_.next_due_ns(), now_ns + kSweepIntervalNs));
    if (refused == nullptr) return;
    refusing_queue_ = candidate.queue;
    code = KW_RESOURCE_EXHAUSTED;
  }
  Add(plugin.refused, 1);
  std::string text(decision.error.text, strnlen(decision.error.text, sizeof decision.error.text));
  if (!has_memory) {
    text = absl::StrCat("rate limit exceeded: the requests that this member is delaying already take ",
                        queues_.bytes_max() >> 20, " MiB. Send fewer or smaller requests");
  } else if (text.empty()) {
    text = absl::StrCat("the admission plugin ", plugin.id,
                        decision.code == KW_OK ? " is delaying too many requests. Send fewer requests"
                                               : " refused the request");
  }
  node_->Refuse(refused, {code, KW_DETAIL_NOT_ADMITTED}, std::move(text));
}

// ---- the gate's thread -----------------------------------------------------------------------------------

void Gate::WakeBy(uint64_t due_ns) {
  if (due_ns >= wake_ns_) return;
  wake_ns_ = 0;
  changed_.notify_one();
}

void Gate::RunLoop() {
  pthread_setname_np(pthread_self(), "kw-admission");
  for (std::unique_lock lock(mutex_); !is_stopped_; WaitForWork(&lock)) {
    lock.unlock();
    PublishRules();
    EndAbandonedRequests();
    ReleaseDueRequests();
    ResumeWatches(clock_->MonoNs());
    lock.lock();
  }
}

void Gate::WaitForWork(std::unique_lock<std::mutex>* lock) {
  Set(metrics_.waiting, static_cast<int64_t>(queues_.size()));
  if (queues_.size() == 0) {
    lasting_delay_.longest_ns.store(0);
    temporary_delay_.longest_ns.store(0);
  }
  const uint64_t now_ns = clock_->MonoNs();
  uint64_t due_ns =
      queues_.size() == 0 ? now_ns + kWaitNsMax : std::min(queues_.next_due_ns(), next_sweep_ns_);
  if (!paused_watches_.empty()) due_ns = std::min(due_ns, paused_watches_.begin()->first);
  if (due_ns <= now_ns || are_rules_new_ || is_stopped_) return;
  wake_ns_ = due_ns;
  changed_.wait_for(*lock, std::chrono::nanoseconds(due_ns - now_ns));
  wake_ns_ = 0;
}

std::string Gate::FindRefusingRule() const {
  const std::lock_guard lock(mutex_);
  const auto rule = rules_by_queue_.find(refusing_queue_);
  return rule == rules_by_queue_.end() ? "" : rule->second.name;
}

Gate::DelayCause Gate::FindDelayCause() const {
  const std::lock_guard lock(mutex_);
  return lasting_delay_.cause;
}

std::string Gate::FindTemporaryDelayRule() const {
  const std::lock_guard lock(mutex_);
  return temporary_delay_.cause.rule;
}

void Gate::RefuseTimedOut(const Candidate& candidate, uint64_t now_ns) {
  refusing_queue_ = candidate.queue;
  const auto rule = rules_by_queue_.find(candidate.queue);
  const uint64_t waited_ms = (now_ns - std::min(now_ns, candidate.delayed_ns)) / 1'000'000;
  node_->Refuse(
      candidate.request, {KW_DEADLINE_EXCEEDED, KW_DETAIL_NOT_ADMITTED},
      absl::StrCat("context deadline exceeded: the request had no effect, and waited ", waited_ms, " ms for ",
                   rule == rules_by_queue_.end() ? "the admission plugin " + plugins_[candidate.plugin].id
                                                 : "the rate limit for " + rule->second.name));
}

void Gate::ReleaseDueRequests() {
  const uint64_t now_ns = clock_->MonoNs();
  std::array<kw_request*, kSubmitBatchMax> passed;
  size_t passed_count = 0;
  Decision decision;
  for (size_t asked = 0; asked < passed.size(); ++asked) {
    std::unique_lock lock(mutex_);
    const std::optional<Candidate> first = queues_.FindDue(now_ns);
    if (!first.has_value()) break;
    if (IsAbandoned(*first, now_ns)) {
      queues_.RemoveFirst(*first, now_ns);
      RefuseTimedOut(*first, now_ns);
      continue;
    }
    lock.unlock();
    Candidate candidate = *first;
    AskPlugins(&candidate, now_ns, &decision);
    lock.lock();
    if (decision.code == KW_OK && candidate.plugin == first->plugin &&
        decision.verdict.queue == first->queue) {
      queues_.Postpone(*first, now_ns + std::min(decision.verdict.delay_ns, kWaitNsMax));
      continue;
    }
    queues_.RemoveFirst(*first, now_ns);
    lock.unlock();
    if (decision.has_passed()) {
      ApplyPriority(candidate);
      passed[passed_count++] = candidate.request;
    } else {
      HoldOrRefuse(candidate, now_ns, decision);
    }
  }
  if (passed_count != 0) policy_.Submit(passed.data(), passed_count, /*is_in_submit=*/false);
}

void Gate::EndAbandonedRequests() {
  const uint64_t now_ns = clock_->MonoNs();
  if (now_ns < next_sweep_ns_) return;
  next_sweep_ns_ = now_ns + kSweepIntervalNs;
  const std::lock_guard lock(mutex_);
  Candidate oldest = {.delayed_ns = now_ns}, oldest_temporary = oldest;
  const std::vector<Candidate> abandoned = queues_.RemoveIf([&](const Candidate& candidate) {
    const auto rule = rules_by_queue_.find(candidate.queue);
    Candidate& known = rule != rules_by_queue_.end() && rule->second.expires ? oldest_temporary : oldest;
    if (candidate.delayed_ns < known.delayed_ns) known = candidate;
    return IsAbandoned(candidate, now_ns);
  });
  for (const Candidate& candidate : abandoned) RefuseTimedOut(candidate, now_ns);
  RecordDelay(oldest, now_ns, &lasting_delay_);
  RecordDelay(oldest_temporary, now_ns, &temporary_delay_);
}

void Gate::RecordDelay(const Candidate& oldest, uint64_t now_ns, Delay* delay) {
  const uint64_t delay_ns = now_ns - oldest.delayed_ns;
  if (delay_ns >= kNamedDelayNs) {
    const auto rule = rules_by_queue_.find(oldest.queue);
    delay->cause = {plugins_[oldest.plugin].id, rule == rules_by_queue_.end() ? "" : rule->second.name};
  }
  delay->longest_ns.store(delay_ns);
}

void Gate::ResumeWatches(uint64_t until_ns) {
  const std::lock_guard lock(mutex_);
  const auto end = paused_watches_.upper_bound({until_ns, UINT64_MAX});
  for (auto watch = paused_watches_.begin(); watch != end; ++watch) {
    node_->WatchCredit(watch->second, core::kPausedWatchCredit);
    resume_ns_by_watch_.erase(watch->second);
  }
  paused_watches_.erase(paused_watches_.begin(), end);
}

// ---- rules -----------------------------------------------------------------------------------------------

void Gate::SetRules(const Rules& rules) {
  const std::lock_guard lock(mutex_);
  if (rules == rules_) return;
  rules_ = rules;
  are_rules_new_ = true;
  WakeBy(0);
}

void Gate::PublishRules() {
  std::unique_lock lock(mutex_);
  if (!std::exchange(are_rules_new_, false)) return;
  const Rules rules = rules_;
  lock.unlock();
  std::vector<kw_rule> list;
  std::map<uint64_t, QueueRule> by_queue;
  for (const auto& [name, value] : rules) {
    list.push_back({KW_RULE_LIMIT, 0, ToSlice(name), ToSlice(value)});
    const bool expires = limits::DecodeRule(name, value).value_or(limits::Rule()).expires_ms != 0;
    by_queue[limits::HashName(name)] = {name, expires};
  }
  bool is_enforced = false;
  for (const Plugin& plugin : plugins_) {
    const auto set_rules = plugin.role.table.set_rules;
    if (set_rules != nullptr && set_rules(plugin.role.plugin, list.data(), list.size()) == KW_OK)
      is_enforced = true;
  }
  enforces_rules_.store(is_enforced);
  has_rules_.store(!list.empty());
  lock.lock();
  ++rules_version_;
  rules_by_queue_.swap(by_queue);
  queues_.MakeSharedQueuesDue();
  lock.unlock();
  ResumeWatches(UINT64_MAX);
  Set(metrics_.unenforced_rules, is_enforced ? 0 : static_cast<int64_t>(list.size()));
  Set(metrics_.rules, static_cast<int64_t>(list.size()));
}

// ---- costs -----------------------------------------------------------------------------------------------

void Gate::RecordRequest(const kw_request& request, Outcome outcome, const Reply* maybe_reply,
                         uint64_t now_ns) {
  // The ranking leaves out its own polling, and a read that the API plugin repeats with more room for the reply.
  const kw_caller client = ExtractClient(request);
  if (client.kind == KW_CALLER_INTERNAL || request.kind == KW_REQ_INSPECT_CLUSTER ||
      outcome.detail == KW_DETAIL_REPLY_TOO_LARGE) {
    return;
  }
  const bool is_refused = outcome.detail == KW_DETAIL_NOT_ADMITTED;
  const RequestSize size = MeasureRequest(request);
  const ReplySize reply = maybe_reply == nullptr ? ReplySize() : MeasureReply(*maybe_reply);
  ranking_.AddLoad(client, size.first_key,
                   {.requests = 1,
                    .request_bytes = size.bytes + reply.rewritten_bytes,
                    .response_bytes = reply.bytes,
                    .visited_keys = reply.visited_keys,
                    .refused_requests = is_refused ? 1U : 0U,
                    .logins = IsLogin(request) ? 1U : 0U},
                   now_ns);
  for (const Plugin& plugin : plugins_) {
    if (plugin.role.table.charge == nullptr || !IsActive(plugin) || is_refused) continue;
    if (!IsAsked(plugin, ClassifyRequest(request))) continue;
    const kw_admission_cost cost = {sizeof cost, outcome.code,       &request, size.bytes,
                                    reply.bytes, reply.visited_keys, now_ns,   reply.rewritten_bytes};
    plugin.role.table.charge(plugin.role.plugin, &cost);
  }
}

Outcome Gate::AdmitWatch(uint64_t watch_id, const kw_watch& watch, uint64_t now_ns, bool* is_paused) {
  if (watch.caller.kind == KW_CALLER_INTERNAL) return {};
  if (const Outcome outcome = policy_.GetWatchOutcome(watch_id); !outcome.ok()) return outcome;
  const uint64_t rules_version = rules_version_.load();
  uint64_t longest_pause_ns = 0;
  for (const Plugin& plugin : plugins_) {
    if (plugin.role.table.admit_watch == nullptr || !IsActive(plugin)) continue;
    uint64_t pause_ns = 0;
    if (const int32_t code = plugin.role.table.admit_watch(plugin.role.plugin, &watch, now_ns, &pause_ns);
        code != KW_OK) {
      Add(plugin.refused, 1);
      return {ToRefusalCode(code), KW_DETAIL_NOT_ADMITTED};
    }
    longest_pause_ns = std::max(longest_pause_ns, pause_ns);
  }
  *is_paused =
      watch_id != 0 && longest_pause_ns != 0 && PauseWatch(watch_id, now_ns, longest_pause_ns, rules_version);
  return {};
}

void Gate::RecordWatchEnd(uint64_t watch_id) {
  policy_.ForgetWatch(watch_id);
  const std::lock_guard lock(mutex_);
  if (const auto paused = resume_ns_by_watch_.extract(watch_id); !paused.empty()) {
    paused_watches_.erase({paused.mapped(), watch_id});
  }
}

void Gate::RecordWatch(const kw_watch& watch, Outcome outcome, uint64_t now_ns) {
  if (watch.caller.kind == KW_CALLER_INTERNAL) return;
  ranking_.AddLoad(watch.caller, ToView(watch.key),
                   {.requests = 1,
                    .request_bytes = watch.key.len + watch.end.len,
                    .refused_requests = outcome.detail == KW_DETAIL_NOT_ADMITTED ? 1U : 0U},
                   now_ns);
}

bool Gate::RecordDelivery(uint64_t watch_id, const kw_admission_delivery& delivery) {
  if (delivery.caller.kind == KW_CALLER_INTERNAL) return false;
  ranking_.AddLoad(delivery.caller, ToView(delivery.key),
                   {.watch_events = delivery.event_count, .watch_bytes = delivery.event_bytes},
                   delivery.now_ns);
  const uint64_t rules_version = rules_version_.load();
  uint64_t pause_ns = 0;
  for (const Plugin& plugin : plugins_) {
    if (plugin.role.table.pace_watch == nullptr || !IsActive(plugin)) continue;
    pause_ns = std::max(pause_ns, plugin.role.table.pace_watch(plugin.role.plugin, &delivery));
  }
  return pause_ns != 0 && PauseWatch(watch_id, delivery.now_ns, pause_ns, rules_version);
}

bool Gate::PauseWatch(uint64_t watch_id, uint64_t now_ns, uint64_t pause_ns, uint64_t rules_version) {
  const std::lock_guard lock(mutex_);
  if (is_stopped_ || rules_version != rules_version_.load()) return false;
  const uint64_t due_ns = now_ns + std::min(pause_ns, kWaitNsMax);
  if (!resume_ns_by_watch_.emplace(watch_id, due_ns).second) return false;
  paused_watches_.emplace(due_ns, watch_id);
  Add(metrics_.watch_pauses, 1);
  WakeBy(due_ns);
  return true;
}

std::string Gate::FormatTopJson(const Ranking::Report& report) {
  std::unique_lock lock(mutex_);
  const size_t waiting_count = queues_.size();
  const std::map<uint64_t, size_t> counts = queues_.CountByQueue();
  lock.unlock();
  const auto format_queue = [](std::string* out, const auto& queue) {
    absl::StrAppend(out, "[", queue.first, ",", queue.second, "]");
  };
  return absl::StrCat("{", FormatRankingFields(report), R"(,"enforces_limits":)",
                      enforces_rules_.load() ? "true" : "false", R"(,"waiting_requests":)", waiting_count,
                      R"(,"queues":[)", absl::StrJoin(counts, ",", format_queue), "]}");
}

}  // namespace keyway::admission
