// SPDX-License-Identifier: Apache-2.0
//
// The private state that the two halves of PolicyGate share: policy_gate.cc and policy_watches.cc.
#pragma once

#include <algorithm>
#include <optional>

#include "host/admission/key_accesses.h"
#include "host/admission/policy_gate.h"
#include "host/admission/stand_in_requests.h"
#include "kernel/auth/users.h"

namespace keyway::admission {

inline constexpr uint64_t kRetryDelayNsMin = 100'000'000;
inline constexpr uint64_t kRetryDelayNsMax = 2'000'000'000;
inline constexpr uint64_t kNeverNs = UINT64_MAX;

inline uint64_t IncreaseRetryDelay(uint64_t delay_ns) {
  return std::clamp(2 * delay_ns, kRetryDelayNsMin, kRetryDelayNsMax);
}

inline bool IsStoredRoot(const kw_caller& caller, const PolicyGate::Users& users) {
  return users.is_auth_enabled && caller.kind == KW_CALLER_USER && ToView(caller.name) == auth::kRoot;
}

// The leases to which a transaction attaches keys.
struct PutLeases {
  // Takes the result of the lookup of the first pending lease.
  void AcceptLookup(OwnedReply reply) {
    pending.erase(pending.begin());
    const std::span<const kw_slice> added = GetLeaseKeys(replies.emplace_back(std::move(reply)));
    keys.insert(keys.end(), added.begin(), added.end());
    if (pending.empty() && replies.size() > 1) std::ranges::sort(keys, IsKeyBefore);
  }

  std::set<int64_t> pending;
  std::vector<OwnedReply> replies;
  std::vector<kw_slice> keys;  // They point into the replies.
};

struct PolicyGate::Watch {
  uint64_t id = 0;
  kw_watch arguments = {};  // They point into the strings.
  std::string name, address, key, end;
  // The mutex guards what follows.
  std::optional<Outcome> outcome;  // Of the first check.
  bool is_held = true;
  bool is_closed = false;        // The client has closed it while it was held.
  uint64_t due_ns = 0;           // It is 0 unless the watch is in the schedule.
  uint64_t pause_ns = kNeverNs;  // It is 0 while the watch is paused.
  uint64_t retry_delay_ns = 0;
};

// A request or a watch on its way through the policies. It belongs to one thread at a time, unless it is parked.
struct PolicyGate::Check {
  enum class Awaits : uint8_t { kUsers, kLeaseKeys, kPolicy, kRetry };

  [[nodiscard]] const kw_caller& caller() const {
    return request != nullptr ? request->caller : watch->arguments.caller;
  }

  [[nodiscard]] std::span<const kw_slice> lease_keys() const {
    return lease != nullptr ? GetLeaseKeys(lease) : std::span<const kw_slice>(put_leases.keys);
  }

  [[nodiscard]] std::span<const kw_slice> asked_lease_keys() const {
    if (!batch_begin.has_value()) return lease_keys();
    const std::span<const kw_slice> rest = lease_keys().subspan(*batch_begin);
    return rest.first(std::min(rest.size(), KeyAccesses::kLeaseKeysMax));
  }

  // Moves to the next batch of the lease's keys, or to the next policy.
  void SelectNextQuestion() {
    if (batch_begin.has_value()) {
      *batch_begin += KeyAccesses::kLeaseKeysMax;
      if (*batch_begin < lease_keys().size()) return;
    }
    batch_begin.reset();
    ++policy;
  }

  PolicyGate* gate = nullptr;
  kw_request* request = nullptr;
  std::shared_ptr<Watch> watch;
  bool is_in_submit = false;
  size_t policy = 0;  // The position of the next one to ask.
  uint64_t epoch = 0;
  uint64_t watch_due_ns = kNeverNs;
  uint64_t retry_delay_ns = 0;   // It is 0 in the first attempt.
  bool needs_reconnect = false;  // Another attempt cannot succeed.
  bool is_admin_view = false;    // The last question was about a request as an administrator makes it.
  bool is_plain_view = false;    // A policy has denied an administrator's inspection.

  OwnedReply lease;                   // Its keys are those that the policies are asked about.
  std::optional<size_t> batch_begin;  // It is set while the policy is asked about these keys in batches.
  uint32_t lookup_count = 0;
  bool are_lease_keys_stale = false;  // A policy has taken time since the lookup.
  PutLeases put_leases;

  // These belong to the operation that the check waits for. `self` keeps them alive beyond the deadline.
  CheckPtr self;
  Awaits awaits = Awaits::kPolicy;
  uint64_t deadline_ns = 0;
  kw_completion completion = {};
  kw_policy_decision decision = {};
  kw_lease_request lookup = {};
  OwnedReply lookup_reply;
  kw_error error = {};
  std::optional<kw_error> answer;  // The mutex guards it.
};

}  // namespace keyway::admission
