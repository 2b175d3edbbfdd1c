// SPDX-License-Identifier: Apache-2.0
#include "host/admission/policy_gate.h"

#include <pthread.h>

#include <algorithm>
#include <chrono>
#include <cstring>

#include "absl/container/inlined_vector.h"
#include "absl/strings/str_cat.h"
#include "host/admission/policy_check.h"
#include "host/admission/request_cost.h"
#include "kernel/base/bytes.h"
#include "kernel/base/caller.h"
#include "keyway/admission.hpp"
#include "keyway/member_queries.h"
#include "keyway/request_arrival.h"

namespace keyway::admission {
namespace {

constexpr uint64_t kDecisionNsMax = 5'000'000'000;
constexpr uint64_t kPolicyPollNs = 100'000'000;
constexpr size_t kParkedChecksMax = 65536;
constexpr uint32_t kLeaseLookupsMax = 4;
constexpr uint64_t kRecheckIntervalNsMin = 1'000'000'000;

void CollectPutLeases(const kw_txn& txn, std::set<int64_t>* leases) {
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_TXN) CollectPutLeases(*op.txn, leases);
      if (op.kind == KW_OP_PUT && op.lease != 0) leases->insert(op.lease);
    }
  }
}

absl::InlinedVector<kw_slice, 8> CollectRoles(const kw_caller& caller, const PolicyGate::Users& users) {
  absl::InlinedVector<kw_slice, 8> roles;
  if (const auto user = users.roles_by_user.find(StoredUserOf(caller)); user != users.roles_by_user.end()) {
    for (const std::string& role : user->second) roles.push_back(ToSlice(role));
  }
  if (caller.kind != KW_CALLER_EXTERNAL) return roles;
  ExternalFields fields(caller);
  fields.TakeNext();  // The name for display.
  fields.TakeNext();  // The stored user.
  while (!fields.empty()) {
    if (const std::string_view role = fields.TakeNext(); !CallerGroups::IsDigest(role))
      roles.push_back(ToSlice(role));
  }
  return roles;
}

// The ranking of clients exists only for administrators.
bool HasPlainView(const kw_request& request) {
  return request.kind == KW_REQ_INSPECT_CLUSTER &&
         !ToView(reinterpret_cast<const kw_inspect_request&>(request).metric_prefixes).starts_with(kTopQuery);
}

// The API plugin may change the deadline at any time. See kw_cancel().
uint64_t LoadDeadline(const kw_request* maybe_request) {
  const uint64_t deadline_ns =
      maybe_request == nullptr ? 0 : __atomic_load_n(&maybe_request->deadline_ns, __ATOMIC_RELAXED);
  return deadline_ns == 0 ? kNeverNs : deadline_ns;
}

}  // namespace

PolicyGate::PolicyGate(core::MemberHandle* node,
                       const std::vector<std::pair<std::string, Role<kw_admission>>>& plugins,
                       CallerGroups* groups, Clock* clock, MetricsRegistry* metrics)
    : node_(node), groups_(groups), clock_(clock) {
  for (const auto& [id, role] : plugins) {
    if (role.table.authorize == nullptr) continue;
    const MetricLabels labels = {{"plugin", id}};
    policies_.push_back(
        {id, role,
         metrics->Counter("keyway_policy_denied_total", "Requests and watches that an access policy denied.",
                          labels),
         metrics->Counter("keyway_policy_failed_total",
                          "Checks of requests and watches in which an access policy gave no decision.",
                          labels)});
  }
  if (has_policies()) groups_->Enable();
}

void PolicyGate::Start() {
  if (has_policies()) thread_ = std::thread([this] { RunLoop(); });
}

void PolicyGate::Stop() {
  std::unique_lock lock(mutex_);
  is_stopped_ = true;
  changed_.notify_one();
  lock.unlock();
  if (thread_.joinable()) thread_.join();
  lock.lock();
  answered_.clear();
  const std::set<CheckPtr> parked = std::exchange(parked_, {});
  lock.unlock();
  for (const CheckPtr& check : parked) Refuse(check.get(), Failure(KW_DETAIL_STOPPED), "");
}

void PolicyGate::SetUsers(Users users) {
  auto replaced = std::make_shared<const Users>(std::move(users));
  const std::lock_guard lock(mutex_);
  users_.swap(replaced);
  ++epoch_;
  for (const CheckPtr& check : parked_) {
    if (check->awaits != Check::Awaits::kUsers || check->answer.has_value()) continue;
    check->answer = kw_error{};
    answered_.push_back(check);
  }
  changed_.notify_one();
}

std::shared_ptr<const PolicyGate::Users> PolicyGate::GetUsers() const {
  const std::lock_guard lock(mutex_);
  return users_;
}

// ---- checks ----------------------------------------------------------------------------------------------

void PolicyGate::Submit(kw_request* const* requests, size_t count, bool is_in_submit) {
  if (!has_policies()) return node_->Submit(requests, count);
  const std::shared_ptr<const Users> users = GetUsers();
  absl::InlinedVector<kw_request*, 64> passed;
  CheckPtr check;  // One that has passed at once has no other owner, and serves the next request.
  for (kw_request* const request : std::span(requests, count)) {
    if (IsSubjectToPolicy(*request) && !IsStoredRoot(request->caller, *users)) {
      if (check == nullptr) check = std::make_shared<Check>();
      check->gate = this;
      check->request = request;
      check->is_in_submit = is_in_submit;
      check->policy = 0;
      if (request->kind == KW_REQ_TXN)
        CollectPutLeases(reinterpret_cast<const kw_txn_request*>(request)->txn, &check->put_leases.pending);
      if (!Advance(check, *users)) {
        check = nullptr;
        continue;
      }
      if (check->is_plain_view) {
        Pass(std::exchange(check, nullptr));
        continue;
      }
    }
    passed.push_back(request);
  }
  node_->Submit(passed.data(), passed.size());
}

bool PolicyGate::Advance(const CheckPtr& check, const Users& users) {
  const kw_request* const request = check->request;
  const kw_caller& caller = check->caller();
  // A member without the cluster's state must still be open to diagnosis and repair.
  const bool is_repair =
      request != nullptr && (request->kind == KW_REQ_FAILOVER || request->kind == KW_REQ_INSPECT_CLUSTER);
  if (!users.is_known && !is_repair) {
    check->awaits = Check::Awaits::kUsers;
    check->deadline_ns = clock_->MonoNs() + kDecisionNsMax;
    Park(check);
    return false;
  }
  if (users.is_known && users.is_auth_enabled && caller.kind == KW_CALLER_ANONYMOUS) {
    // These are the kernel's errors, after which etcd's clients log in again.
    Refuse(check.get(), Failure(caller.shown_at == 0 ? KW_DETAIL_USER_EMPTY : KW_DETAIL_INVALID_AUTH_TOKEN),
           "");
    return false;
  }
  if (!check->put_leases.pending.empty() ||
      (request != nullptr && check->lease == nullptr && NeedsLeaseKeys(*request))) {
    LookUpLease(check);
    return false;
  }
  while (check->policy < policies_.size()) {
    const int32_t code = AskPolicy(check, users);
    if (code == KW_PENDING) {
      check->are_lease_keys_stale = true;
      Park(check);
      return false;
    }
    if (!AcceptAnswer(check.get(), code)) return false;
  }
  if (request == nullptr || request->kind != KW_REQ_LEASE_REVOKE || !check->are_lease_keys_stale) return true;
  LookUpLease(check);
  return false;
}

int32_t PolicyGate::AskPolicy(const CheckPtr& check, const Users& users) {
  const kw_caller& caller = check->caller();
  kw_policy_query query = {.size = sizeof query,
                           .flags = users.is_auth_enabled ? uint32_t{KW_POLICY_AUTH_ENABLED} : 0,
                           .operation = ToSlice(check->request != nullptr ? GetOperationName(*check->request)
                                                                          : std::string_view("watch")),
                           .request = check->request,
                           .caller_kind = caller.kind,
                           .user = ToSlice(DisplayNameOf(caller)),
                           .host = ToSlice(ExtractHost(caller)),
                           .now_ns = clock_->MonoNs()};
  check->error.size = sizeof(kw_error);
  check->error.text[0] = '\0';
  std::shared_ptr<const GroupSet> groups;
  if (caller.kind == KW_CALLER_EXTERNAL) {
    groups = groups_->Find(caller);
    if (groups == nullptr) {
      std::strcpy(check->error.text, "this member no longer has the caller's groups. Connect again");
      check->needs_reconnect = true;
      return KW_UNAVAILABLE;
    }
    query.groups = groups->slices.data();
    query.group_count = groups->slices.size();
    if (!groups->is_complete) query.flags |= KW_POLICY_GROUPS_INCOMPLETE;
  }
  const auto roles = CollectRoles(caller, users);
  query.roles = roles.data();
  query.role_count = roles.size();
  KeyAccesses accesses;
  if (check->request == nullptr) {
    accesses.AddWatch(check->watch->arguments);
  } else {
    const bool is_admin =
        !users.is_known || !users.is_auth_enabled ||
        std::ranges::any_of(roles, [](kw_slice role) { return ToView(role) == auth::kRoot; });
    check->is_admin_view = is_admin && !check->is_plain_view;
    accesses.AddRequest(*check->request, check->is_admin_view, check->asked_lease_keys());
  }
  query.accesses = accesses.list().data();
  query.access_count = accesses.list().size();
  check->deadline_ns = query.now_ns + kDecisionNsMax;
  query.deadline_ns = std::min(check->deadline_ns, LoadDeadline(check->request));

  check->awaits = Check::Awaits::kPolicy;
  const Role<kw_admission>& role = policies_[check->policy].role;
  check->decision = {.size = sizeof(kw_policy_decision), .lifetime_ns = role.unset_lifetime_ns()};
  check->completion.ctx = check.get();
  check->completion.done = [](kw_completion* completion, int32_t code, const kw_error* error) {
    Wake(static_cast<Check*>(completion->ctx), code, error);
  };
  check->self = check;
  const int32_t code =
      role.table.authorize(role.plugin, &query, &check->decision, &check->completion, &check->error);
  if (code != KW_PENDING) check->self = nullptr;
  return code;
}

bool PolicyGate::AcceptAnswer(Check* check, int32_t code) {
  if (code == KW_OK) {
    const bool has_lifetime =
        check->decision.lifetime_ns != policies_[check->policy].role.unset_lifetime_ns();
    check->SelectNextQuestion();
    if (check->watch != nullptr && has_lifetime) {
      const uint64_t lifetime_ns =
          std::clamp(check->decision.lifetime_ns, kRecheckIntervalNsMin, kNeverNs / 2);
      check->watch_due_ns = std::min(check->watch_due_ns, clock_->MonoNs() + lifetime_ns);
    }
    return true;
  }
  const bool is_denied = code == KW_PERMISSION_DENIED;
  if (is_denied && check->asked_lease_keys().size() > KeyAccesses::kLeaseKeysMax) {
    // The policy has denied the range that spans the lease's keys, but it may allow each of them.
    check->batch_begin = 0;
    return true;
  }
  if (is_denied && check->is_admin_view && HasPlainView(*check->request)) {
    // The policy may still allow the reports that any user receives, which name no key.
    check->is_plain_view = true;
    return true;
  }
  const Policy& policy = policies_[check->policy];
  std::string reason(check->error.text, strnlen(check->error.text, sizeof check->error.text));
  // The reason could name a key of the lease, which the client does not know.
  if (!check->lease_keys().empty()) reason.clear();
  // etcd's health check accepts a denial, but recognizes it only by its exact text.
  if (is_denied && check->request != nullptr && FindSingleReadKey(*check->request) == "health")
    reason.clear();
  Add(is_denied ? policy.denied : policy.failed, 1);
  if (!is_denied && DeferRenewal(*check)) return false;
  const std::string text = is_denied ? "etcdserver: permission denied"
                                     : absl::StrCat("the request had no effect, because the policy plugin ",
                                                    policy.id, " gave no decision");
  Refuse(check, {is_denied ? KW_PERMISSION_DENIED : KW_UNAVAILABLE, KW_DETAIL_NOT_ADMITTED},
         absl::StrCat(text, reason.empty() ? "" : ": ", reason));
  return false;
}

void PolicyGate::LookUpLease(const CheckPtr& check) {
  const bool is_for_put = !check->put_leases.pending.empty();
  if (!is_for_put && ++check->lookup_count > kLeaseLookupsMax) {
    return Refuse(check.get(), {KW_UNAVAILABLE, KW_DETAIL_NOT_ADMITTED},
                  "the lease was not revoked, because keys were attached to it faster than the policy "
                  "could check them. Try again");
  }
  const uint64_t deadline_ns = LoadDeadline(check->request);
  check->lookup = {.id = is_for_put ? *check->put_leases.pending.begin()
                                    : reinterpret_cast<const kw_lease_request*>(check->request)->id,
                   .lease_flags = KW_LEASE_WITH_KEYS};
  kw_request* const lookup = &check->lookup.req;
  lookup->size = sizeof check->lookup;
  lookup->kind = KW_REQ_LEASE_TIME_TO_LIVE;
  lookup->flags = check->request->flags & KW_REQ_REDIRECTABLE;
  lookup->deadline_ns = deadline_ns == kNeverNs ? 0 : deadline_ns;
  lookup->caller.kind = KW_CALLER_INTERNAL;
  lookup->ctx = check.get();
  lookup->done = [](kw_request* request, int32_t code, const kw_error* error, kw_reply* reply) {
    auto* const waiting = static_cast<Check*>(request->ctx);
    waiting->lookup_reply.reset(reply);
    Wake(waiting, code, error);
  };
  check->awaits = Check::Awaits::kLeaseKeys;
  check->deadline_ns = kNeverNs;  // The kernel limits the lookup.
  check->self = check;
  node_->Submit(&lookup, 1);
  Park(check);
}

bool PolicyGate::AcceptLeaseKeys(Check* check) {
  const bool are_allowed =
      check->lease != nullptr &&
      std::ranges::includes(GetLeaseKeys(check->lease), GetLeaseKeys(check->lookup_reply), IsKeyBefore);
  check->lease = std::move(check->lookup_reply);
  check->are_lease_keys_stale = false;
  check->policy = 0;
  return are_allowed;
}

void PolicyGate::Pass(const CheckPtr& check) {
  kw_request* request = check->request;
  if (request == nullptr) return FinishWatchCheck(*check, {});
  if (request->kind == KW_REQ_LEASE_TIME_TO_LIVE && check->lease != nullptr) {
    request = MakeFilteredLeaseQuery(request, std::move(check->lease));
  }
  if (check->is_plain_view) request = MakePlainInspection(request);
  node_->Submit(&request, 1);
}

void PolicyGate::Refuse(Check* check, Outcome outcome, std::string text) {
  if (check->request != nullptr) return node_->Refuse(check->request, outcome, std::move(text));
  if (outcome.code == KW_PERMISSION_DENIED) outcome = Failure(KW_DETAIL_PERMISSION_DENIED);
  if (check->needs_reconnect) outcome = Failure(KW_DETAIL_STOPPED);  // It makes a client resume its watch.
  FinishWatchCheck(*check, outcome);
}

// ---- waiting ---------------------------------------------------------------------------------------------

bool PolicyGate::DeferRenewal(const Check& failed) {
  kw_request* const request = failed.request;
  if (request == nullptr || request->kind != KW_REQ_LEASE_KEEP_ALIVE || failed.needs_reconnect) return false;
  // Such a client can save its lease on another member, whose policy may work.
  if ((request->flags & KW_REQ_REDIRECTABLE) != 0 && failed.retry_delay_ns != 0) return false;
  const auto check = std::make_shared<Check>();  // The policy may still write to the failed one.
  check->gate = this;
  check->request = request;
  check->retry_delay_ns = IncreaseRetryDelay(failed.retry_delay_ns);
  check->awaits = Check::Awaits::kRetry;
  check->deadline_ns = clock_->MonoNs() + check->retry_delay_ns;
  Park(check);
  return true;
}

void PolicyGate::Park(const CheckPtr& check) {
  if (std::exchange(check->is_in_submit, false)) {
    LowerReplyLimit(check->request);
    RecordArrival(check->request, clock_->MonoNs());
  }
  std::unique_lock lock(mutex_);
  if (is_stopped_ || parked_.size() >= kParkedChecksMax) {
    const Outcome outcome =
        is_stopped_ ? Failure(KW_DETAIL_STOPPED) : Outcome{KW_UNAVAILABLE, KW_DETAIL_NOT_ADMITTED};
    lock.unlock();
    return Refuse(check.get(), outcome,
                  "the request had no effect, because too many requests wait for a policy");
  }
  if (check->awaits == Check::Awaits::kUsers && users_->is_known) check->answer = kw_error{};
  if (check->answer.has_value()) answered_.push_back(check);
  if (check->answer.has_value() || parked_.empty()) changed_.notify_one();
  parked_.insert(check);
}

// The answer can arrive before the check is parked, and after it was refused.
void PolicyGate::Wake(Check* check, int32_t code, const kw_error* maybe_error) {
  const CheckPtr self = std::move(check->self);
  PolicyGate& gate = *check->gate;
  const std::lock_guard lock(gate.mutex_);
  check->answer = maybe_error == nullptr ? kw_error{} : *maybe_error;
  check->answer->code = code;
  if (!gate.parked_.contains(self)) return;
  gate.answered_.push_back(self);
  gate.changed_.notify_one();
}

void PolicyGate::Resume(const CheckPtr& check) {
  check->error = *std::exchange(check->answer, std::nullopt);
  const kw_error& error = check->error;
  if (check->awaits == Check::Awaits::kPolicy && !AcceptAnswer(check.get(), error.code)) return;
  if (check->awaits == Check::Awaits::kLeaseKeys) {
    if (error.code != KW_OK) return Refuse(check.get(), {error.code, error.detail}, error.text);
    if (!check->put_leases.pending.empty()) {
      check->put_leases.AcceptLookup(std::move(check->lookup_reply));
    } else if (AcceptLeaseKeys(check.get())) {
      return Pass(check);
    }
  }
  if (Advance(check, *GetUsers())) Pass(check);
}

void PolicyGate::RunLoop() {
  pthread_setname_np(pthread_self(), "kw-policy");
  uint64_t next_poll_ns = 0;
  for (std::unique_lock lock(mutex_); !is_stopped_;) {
    const std::vector<CheckPtr> answered = std::exchange(answered_, {});
    for (const CheckPtr& check : answered) parked_.erase(check);
    const bool has_watches = !watches_.empty();
    lock.unlock();
    for (const CheckPtr& check : answered) Resume(check);
    const uint64_t now_ns = clock_->MonoNs();
    if (now_ns >= next_poll_ns) {
      next_poll_ns = now_ns + kPolicyPollNs;
      EndOverdueChecks(now_ns);
      if (has_watches) FollowPolicyChanges();
    }
    const bool has_more_pauses = PauseUnconfirmedWatches(now_ns);
    const bool has_more = CheckDueWatches(now_ns) || has_more_pauses;
    lock.lock();
    if (has_more || is_stopped_ || !answered_.empty()) continue;
    if (parked_.empty() && watches_.empty()) {
      changed_.wait(lock);
    } else {
      changed_.wait_for(lock, std::chrono::nanoseconds(next_poll_ns - now_ns));
    }
  }
}

void PolicyGate::EndOverdueChecks(uint64_t now_ns) {
  std::vector<CheckPtr> overdue;
  std::unique_lock lock(mutex_);
  for (const CheckPtr& check : parked_) {
    const bool is_overdue = std::min(check->deadline_ns, LoadDeadline(check->request)) <= now_ns;
    if (is_overdue && !check->answer.has_value()) overdue.push_back(check);
  }
  for (const CheckPtr& check : overdue) parked_.erase(check);
  lock.unlock();
  for (const CheckPtr& check : overdue) {
    if (check->awaits == Check::Awaits::kRetry && now_ns < LoadDeadline(check->request)) {
      if (Advance(check, *GetUsers())) Pass(check);
      continue;
    }
    if (check->awaits != Check::Awaits::kPolicy) {
      Refuse(check.get(), Failure(KW_DETAIL_TIMEOUT), "");
      continue;
    }
    std::strcpy(check->error.text, "it did not answer in time");
    AcceptAnswer(check.get(), KW_DEADLINE_EXCEEDED);
  }
}

}  // namespace keyway::admission
