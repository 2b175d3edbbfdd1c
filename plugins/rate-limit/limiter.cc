// SPDX-License-Identifier: Apache-2.0
#include "limiter.h"

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>
#include <tuple>
#include <unordered_map>
#include <utility>

#include "keyway/admission.hpp"
#include "keyway/error.hpp"
#include "keyway/slice.hpp"

namespace keyway::rate_limit {
namespace {

// The lower bound releases requests in small batches. The upper bound lets waiting requests notice an expiry.
constexpr uint64_t kDelayNsMin = 1'000'000;
constexpr uint64_t kDelayNsMax = 100'000'000;
constexpr uint64_t kHostLatenessNs = 20'000'000;  // The host may ask again this much later than requested.
// Watches that are closed before their turn leave a debt. This bounds how long it delays later ones.
constexpr uint64_t kReplayBacklogNsMax = 10'000'000'000;

bool IsSharedByClients(const ActiveRule& active) {
  return active.rule.selector.user.empty() && !active.rule.selector.address.has_value();
}

auto RankSpecificity(const ActiveRule& active) {
  const limits::Selector& selector = active.rule.selector;
  return std::tuple(selector.prefix.size(), !selector.user.empty(),
                    selector.address.has_value() ? selector.address->bits + 1 : 0);
}

// Both rules match the same request. An exemption does not lift a rule that selects a part of its own requests, or a
// longer prefix than its own.
bool IsLiftedBy(const ActiveRule& active, const ActiveRule& exemption) {
  const auto [prefix_bytes, has_user, address_bits] = RankSpecificity(active);
  const auto [exempt_prefix_bytes, exempt_has_user, exempt_address_bits] = RankSpecificity(exemption);
  if (exempt_prefix_bytes != 0 && prefix_bytes > exempt_prefix_bytes) return false;
  return prefix_bytes < exempt_prefix_bytes || (exempt_has_user && !has_user) ||
         address_bits < exempt_address_bits;
}

// Returns whether a range that starts under `prefix` also ends under it.
bool EndsUnderPrefix(std::string_view end, std::string_view prefix) {
  if (end.empty() || end.starts_with(prefix)) return true;
  const size_t last = prefix.size() - 1;
  return end.size() == prefix.size() && end.starts_with(prefix.substr(0, last)) &&
         static_cast<uint8_t>(end[last]) == static_cast<uint8_t>(prefix[last]) + 1;
}

// Returns whether the rule lets the request pass as a health check. Kubernetes reads "health" under its --etcd-prefix.
bool TakeHealthCheck(const kw_admission_query& query, ActiveRule* active) {
  if (!FindSingleReadKey(*query.request).ends_with("/health")) return false;
  if (active->health_checks.ComputeWaitNs(query.now_ns) != 0) return false;
  active->health_checks.TakeTokens(1, query.now_ns);
  return true;
}

// Charges the request to the rule and returns 0, or returns the time to wait.
uint64_t PassRule(const kw_admission_query& query, ActiveRule* active) {
  const uint64_t now_ns = query.now_ns;
  if (query.queue != active->id && now_ns < active->busy_until_ns.load(std::memory_order_relaxed)) return 1;
  const uint64_t wait_ns =
      std::max({active->requests.ComputeWaitNs(now_ns), active->bytes.ComputeWaitNs(now_ns),
                active->estimated_bytes.ComputeWaitNs(now_ns)});
  if (wait_ns != 0) {
    const uint64_t delay_ns = std::clamp(wait_ns, kDelayNsMin, kDelayNsMax);
    active->busy_until_ns.store(now_ns + delay_ns + kHostLatenessNs, std::memory_order_relaxed);
    return delay_ns;
  }
  active->requests.TakeTokens(1, now_ns);
  active->bytes.TakeTokens(query.request_bytes, now_ns);
  active->estimated_bytes.TakeTokens(
      query.request_bytes + active->estimated_response_bytes.load(std::memory_order_relaxed), now_ns);
  return 0;
}

// Like PassRule(), for a request that is not for keys or leases.
uint64_t PassOtherRequest(const kw_admission_query& query, ActiveRule* active) {
  if (query.request->kind >= active->other_requests.size()) return 0;
  TokenBucket& bucket = active->other_requests[query.request->kind];
  const uint64_t wait_ns = bucket.ComputeWaitNs(query.now_ns);
  if (wait_ns != 0) return std::clamp(wait_ns, kDelayNsMin, kDelayNsMax);
  bucket.TakeTokens(1, query.now_ns);
  return 0;
}

}  // namespace

// Collects the rules of one request. It belongs to one thread, and reuses its vectors.
class Limiter::Matches {
 public:
  struct Match {
    ActiveRule* active;
    size_t covered_count;  // The request's keys and ranges that lie entirely under the rule's prefix.
  };

  void Reset(Limiter* limiter, const kw_caller& caller) {
    if (version_ != limiter->version_.load(std::memory_order_acquire)) {
      const std::lock_guard lock(limiter->mutex_);
      index_ = limiter->index_;
      version_ = limiter->version_.load(std::memory_order_relaxed);
    }
    limiter_ = limiter;
    lists_.clear();
    matches_.clear();
    key_count_ = 0;
    index_->FindLists(caller, &lists_);
  }

  void AddKey(std::string_view key, std::string_view end) {
    ++key_count_;
    found_.clear();
    for (const RuleIndex::PrefixList* list : lists_) list->FindRules(key, &found_);
    for (ActiveRule* active : found_) {
      auto match = std::ranges::find(matches_, active, &Match::active);
      if (match == matches_.end()) match = matches_.insert(match, Match{active, 0});
      if (EndsUnderPrefix(end, active->rule.selector.prefix)) ++match->covered_count;
    }
  }

  // Chooses the priority, and keeps the rules whose rates apply. Rules for one client come first, so that the requests
  // that they refuse use up no allowance that other clients share.
  void SelectRules() {
    if (key_count_ == 0) AddKey({}, {});
    std::erase_if(matches_, [this](const Match& match) {
      const uint64_t expires_ms = match.active->rule.expires_ms;
      return expires_ms != 0 && expires_ms <= limiter_->read_wall_ms_();
    });
    const ActiveRule* deciding = nullptr;
    maybe_block_ = nullptr;
    found_.clear();  // It now collects the exemptions.
    for (const auto& [active, covered_count] : matches_) {
      if (active->rule.is_blocking) maybe_block_ = active;
      // One key in a favored prefix must not favor a whole transaction.
      if (covered_count != key_count_ && active->rule.priority != limits::Priority::kLow) continue;
      if (active->rule.is_exempt && covered_count == key_count_) found_.push_back(active);
      if (active->rule.priority == limits::Priority::kUnset) continue;
      if (deciding == nullptr || RankSpecificity(*active) > RankSpecificity(*deciding)) deciding = active;
    }
    priority_ = deciding == nullptr ? limits::Priority::kUnset : deciding->rule.priority;
    std::erase_if(matches_, [this](const Match& match) {
      const auto lifts = [&match](const ActiveRule* exemption) {
        return IsLiftedBy(*match.active, *exemption);
      };
      return !match.active->rule.HasRate() ||
             (!match.active->rule.is_exempt && std::ranges::any_of(found_, lifts));
    });
    std::ranges::sort(matches_, std::ranges::greater(), [](const Match& match) {
      return std::tuple(!IsSharedByClients(*match.active), RankSpecificity(*match.active), match.active->id);
    });
  }

  [[nodiscard]] const std::vector<Match>& list() const { return matches_; }
  [[nodiscard]] limits::Priority priority() const { return priority_; }
  // No exemption lifts a block.
  [[nodiscard]] const ActiveRule* maybe_block() const { return maybe_block_; }

 private:
  Limiter* limiter_ = nullptr;
  uint64_t version_ = 0;
  std::shared_ptr<const RuleIndex> index_;
  std::vector<const RuleIndex::PrefixList*> lists_;
  std::vector<ActiveRule*> found_;
  std::vector<Match> matches_;
  size_t key_count_ = 0;
  const ActiveRule* maybe_block_ = nullptr;
  limits::Priority priority_ = limits::Priority::kUnset;
};

Limiter::Limiter(std::function<uint64_t()> read_wall_ms) : read_wall_ms_(std::move(read_wall_ms)) {
  SetRules({});
}

size_t Limiter::SetRules(std::span<const kw_rule> rules) {
  static std::atomic<uint64_t> last_version = 0;
  std::unordered_map<std::string_view, std::shared_ptr<ActiveRule>> previous;
  if (index_ != nullptr) {
    for (const std::shared_ptr<ActiveRule>& active : index_->rules()) previous.emplace(active->name, active);
  }
  std::vector<std::shared_ptr<ActiveRule>> current;
  for (const kw_rule& stored : rules) {
    const std::optional<limits::Rule> rule = limits::DecodeRule(View(stored.name), View(stored.value));
    if (!rule.has_value()) continue;
    const auto same = previous.find(View(stored.name));
    const bool is_unchanged = same != previous.end() && same->second->rule == *rule;
    current.push_back(is_unchanged ? same->second : std::make_shared<ActiveRule>(*rule));
  }
  has_byte_rates_.store(
      std::ranges::any_of(current, [](const auto& active) { return active->rule.bytes_per_second != 0; }));
  const size_t unreadable_count = rules.size() - current.size();
  auto index = std::make_shared<const RuleIndex>(std::move(current));
  const std::lock_guard lock(mutex_);
  index_.swap(index);
  version_.store(++last_version, std::memory_order_release);
  return unreadable_count;
}

Limiter::Matches& Limiter::BeginMatching(const kw_caller& caller) {
  thread_local Matches matches;
  matches.Reset(this, caller);
  return matches;
}

Limiter::Matches& Limiter::MatchRequest(const kw_request& request) {
  Matches& matches = BeginMatching(ExtractClient(request));
  ForEachKeyAccess(request, [&matches](const KeyAccess& access) { matches.AddKey(access.key, access.end); });
  matches.SelectRules();
  return matches;
}

Limiter::Matches& Limiter::MatchWatch(const kw_caller& caller, kw_slice key, kw_slice end) {
  Matches& matches = BeginMatching(caller);
  matches.AddKey(View(key), View(end));
  matches.SelectRules();
  return matches;
}

int32_t Limiter::AdmitRequest(const kw_admission_query& query, kw_admission_verdict* verdict,
                              kw_error* error) {
  const Matches& matches = MatchRequest(*query.request);
  if (const ActiveRule* const block = matches.maybe_block(); block != nullptr) {
    return Fail(error, KW_PERMISSION_DENIED,
                "the request is blocked. Ask an administrator to remove the limit for ",
                std::string_view(block->name));
  }
  if (query.request->kind == KW_REQ_LEASE_KEEP_ALIVE) return KW_OK;
  if (matches.priority() == limits::Priority::kLow) verdict->priority = KW_PRIORITY_LOW;
  if (matches.priority() == limits::Priority::kNormal) verdict->priority = KW_PRIORITY_NORMAL;
  if (matches.priority() == limits::Priority::kHigh) verdict->priority = KW_PRIORITY_HIGH;
  if ((query.request->flags & KW_REQ_REPEATED) != 0) return KW_OK;  // Its first attempt has paid.
  // A request that has waited for a rule has already paid the rules before it.
  auto next = std::ranges::find(matches.list(), query.queue,
                                [](const Matches::Match& match) { return match.active->id; });
  if (next == matches.list().end()) next = matches.list().begin();
  for (; next != matches.list().end(); ++next) {
    ActiveRule* const active = next->active;
    if (TakeHealthCheck(query, active)) continue;
    verdict->delay_ns =
        IsDataRequest(*query.request) ? PassRule(query, active) : PassOtherRequest(query, active);
    if (verdict->delay_ns == 0) continue;
    const uint64_t queue_requests = active->rule.queue_requests;
    verdict->queue = active->id;
    verdict->queue_requests_max = queue_requests == 0 ? limits::kQueueRequestsDefault : queue_requests;
    Fail(error, KW_RESOURCE_EXHAUSTED, "rate limit exceeded: the queue of ", verdict->queue_requests_max,
         " requests is full. Send fewer requests, or ask an administrator to raise the limit for ",
         std::string_view(active->name));
    break;
  }
  return KW_OK;
}

void Limiter::ChargeResponse(const kw_admission_cost& cost) {
  if (!IsDataRequest(*cost.request)) return;
  const uint64_t bytes = cost.response_bytes + cost.rewritten_bytes;
  const bool is_rejected = cost.code == KW_PERMISSION_DENIED || cost.code == KW_UNAUTHENTICATED ||
                           cost.code == KW_INVALID_ARGUMENT;
  if (!is_rejected && !has_byte_rates_.load(std::memory_order_relaxed)) return;
  for (const Matches::Match& match : MatchRequest(*cost.request).list()) {
    ActiveRule* const active = match.active;
    if (is_rejected && IsSharedByClients(*active)) {
      // A client without access to a prefix must not use up the allowance of those who have it.
      active->requests.ReturnTokens(1);
      active->bytes.ReturnTokens(cost.request_bytes);
      active->estimated_bytes.ReturnTokens(cost.request_bytes);
    }
    if (cost.code != KW_OK || active->rule.bytes_per_second == 0) continue;
    active->bytes.TakeTokens(bytes, cost.now_ns);
    // The smaller of the last two sizes ignores a single large response.
    const uint64_t previous = active->last_response_bytes.exchange(bytes, std::memory_order_relaxed);
    active->estimated_response_bytes.store(std::min(previous, bytes), std::memory_order_relaxed);
  }
}

uint64_t Limiter::LimitToExpiry(const limits::Rule& rule, uint64_t pause_ns) const {
  if (pause_ns == 0 || rule.expires_ms == 0) return pause_ns;
  const uint64_t remaining_ms = rule.expires_ms - std::min(rule.expires_ms, read_wall_ms_());
  return remaining_ms < pause_ns / 1'000'000 ? remaining_ms * 1'000'000 : pause_ns;
}

int32_t Limiter::AdmitWatch(const kw_watch& watch, uint64_t now_ns, uint64_t* pause_ns) {
  const Matches& matches = MatchWatch(watch.caller, watch.key, watch.end);
  if (matches.maybe_block() != nullptr) return KW_PERMISSION_DENIED;
  if (watch.start_revision == 0) return KW_OK;
  for (const Matches::Match& match : matches.list()) {
    ActiveRule* const active = match.active;
    const uint64_t turn_ns =
        std::max(active->replays.ComputeWaitNs(now_ns), active->estimated_replay_bytes.ComputeWaitNs(now_ns));
    if (turn_ns < kReplayBacklogNsMax) {
      active->replays.TakeTokens(1, now_ns);
      active->estimated_replay_bytes.TakeTokens(active->last_batch_bytes.load(std::memory_order_relaxed),
                                                now_ns);
    }
    const uint64_t wait_ns = std::max(turn_ns, active->watch_bytes.ComputeWaitNs(now_ns));
    *pause_ns = std::max(*pause_ns, LimitToExpiry(active->rule, wait_ns));
  }
  return KW_OK;
}

uint64_t Limiter::PaceWatch(const kw_admission_delivery& delivery) {
  if (!has_byte_rates_.load(std::memory_order_relaxed)) return 0;
  uint64_t pause_ns = 0;
  for (const Matches::Match& match : MatchWatch(delivery.caller, delivery.key, delivery.end).list()) {
    ActiveRule* const active = match.active;
    active->last_batch_bytes.store(delivery.event_bytes, std::memory_order_relaxed);
    active->watch_bytes.TakeTokens(delivery.event_bytes, delivery.now_ns);
    pause_ns =
        std::max(pause_ns, LimitToExpiry(active->rule, active->watch_bytes.ComputeWaitNs(delivery.now_ns)));
  }
  return pause_ns;
}

}  // namespace keyway::rate_limit
