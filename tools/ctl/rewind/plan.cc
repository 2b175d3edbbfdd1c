// SPDX-License-Identifier: Apache-2.0
#include "rewind/plan.h"

#include <string_view>
#include <tuple>
#include <unordered_map>
#include <utility>

#include "keyway/lock_key.h"
#include "output/progress.h"
#include "rewind/key_pages.h"

namespace keyway::ctl {
namespace {

constexpr size_t kCachedLeasesMax = 100'000;

class RewindPlanner {
 public:
  RewindPlanner(Client* client, const RewindScope& scope, RewindPlan* plan)
      : client_(client), scope_(scope), plan_(plan) {}

  // Plans for the key that has `rest` after its prefix. One of the two versions may be null.
  Fault PlanKey(std::string_view rest, const mvccpb::KeyValue* maybe_earlier,
                const mvccpb::KeyValue* maybe_current, int64_t seen_revision) {
    if (!scope_.selection.Contains(scope_.prefix, rest)) return {};
    for (const std::string& name : scope_.selection.kubernetes_namespaces) {
      if (rest == "namespaces/" + name) plan_->found_namespaces.insert(name);
    }
    KeyChange change;
    change.key = scope_.to_prefix + std::string(rest);
    if (const keywaypb::PrefixRule* const rule = FindEnclosingRule(scope_.closed_prefixes, change.key)) {
      plan_->closed_prefixes.insert(rule->prefix());
      return {};
    }
    if (maybe_earlier != nullptr) plan_->earlier_bytes += rest.size() + maybe_earlier->value().size();
    if (maybe_current != nullptr) plan_->current_bytes += rest.size() + maybe_current->value().size();
    if (scope_.mode == RewindScope::Mode::kCompare)
      return ListDifference(maybe_earlier, maybe_current, std::move(change));
    // Recreating a lock that was released would block all other clients.
    const bool is_released_lock =
        maybe_current == nullptr && IsLockKey(maybe_earlier->key(), maybe_earlier->lease());
    if (is_released_lock && !scope_.returns_locks) return {};
    if (scope_.mode != RewindScope::Mode::kRewind)
      return PlanReplacement(maybe_earlier, maybe_current, std::move(change));
    if (maybe_current != nullptr && IsNewerThanBackup(maybe_earlier, *maybe_current)) {
      ++plan_->kept_keys;
      return {};
    }
    change.head.seen_revision = seen_revision;
    if (maybe_current != nullptr) change.head.mod_revision = maybe_current->mod_revision();
    if (maybe_earlier != nullptr) return PlanWrite(*maybe_earlier, maybe_current, std::move(change));
    change.head.kind = HasLease(maybe_current) ? KeyChange::kLeased : KeyChange::kDelete;
    change.head.frees_space = true;
    return scope_.is_missing_only ? Fault{} : plan_->changes.Add(change);
  }

 private:
  // The lease's holder relies on such a key, for example as a lock, and is not notified if the key changes.
  static bool HasLease(const mvccpb::KeyValue* maybe_current) {
    return maybe_current != nullptr && maybe_current->lease() != 0;
  }

  // The change has the kind of the write that would undo it. Its value is an event with both versions.
  Fault ListDifference(const mvccpb::KeyValue* maybe_earlier, const mvccpb::KeyValue* maybe_current,
                       KeyChange change) {
    KeyChange::Head& head = change.head;
    if (maybe_earlier != nullptr) ++plan_->earlier_keys;
    // This key was last written before the requested time, even if the backup is too old to have that write.
    if (maybe_current != nullptr && maybe_current->mod_revision() <= scope_.missed_revision) {
      ++plan_->unchanged_keys;
      return {};
    }
    head.kind = maybe_current == nullptr ? KeyChange::kCreate : KeyChange::kDelete;
    if (maybe_earlier != nullptr && maybe_current != nullptr) {
      head.kind = KeyChange::kChange;
      head.has_same_value = maybe_earlier->value() == maybe_current->value();
      if (head.has_same_value && maybe_earlier->lease() == maybe_current->lease()) {
        ++plan_->unchanged_keys;
        if (maybe_earlier->mod_revision() != maybe_current->mod_revision()) ++plan_->rewritten_keys;
        return {};
      }
    }
    mvccpb::Event versions;
    if (maybe_earlier != nullptr) *versions.mutable_prev_kv() = *maybe_earlier;
    if (maybe_current != nullptr) *versions.mutable_kv() = *maybe_current;
    head.value_bytes = versions.prev_kv().value().size();
    head.current_value_bytes = versions.kv().value().size();
    if (!scope_.keeps_values) {
      versions.mutable_prev_kv()->clear_value();
      versions.mutable_kv()->clear_value();
    }
    change.value = versions.SerializeAsString();
    return plan_->changes.Add(change);
  }

  // A restore ends all leases, so a leased key is left to expire. It is replaced only if the earlier state has it
  // without a lease, or with the same one.
  Fault PlanReplacement(const mvccpb::KeyValue* maybe_earlier, const mvccpb::KeyValue* maybe_current,
                        KeyChange change) {
    KeyChange::Head& head = change.head;
    const bool is_restore = scope_.mode == RewindScope::Mode::kRestore;
    const auto numbers_of = [](const mvccpb::KeyValue& pair) {
      return std::tuple(pair.create_revision(), pair.version(), pair.lease());
    };
    if (maybe_earlier != nullptr) ++plan_->earlier_keys;
    if (maybe_earlier != nullptr && maybe_current != nullptr &&
        numbers_of(*maybe_earlier) == numbers_of(*maybe_current) &&
        maybe_earlier->value() == maybe_current->value()) {
      ++plan_->unchanged_keys;
      return {};
    }
    // A claim keeps its place in the queue, because its owner may hold the lock.
    const auto is_replaceable = [&] {
      if (maybe_earlier == nullptr) return false;
      return !HasLease(maybe_earlier) || (maybe_earlier->lease() == maybe_current->lease() &&
                                          !IsLockKey(change.key, maybe_current->lease()));
    };
    if (is_restore && HasLease(maybe_current) && !is_replaceable()) {
      head.kind = KeyChange::kLeased;
    } else if (maybe_earlier == nullptr) {
      head.kind = KeyChange::kDelete;
    } else {
      head.kind = maybe_current == nullptr ? KeyChange::kCreate : KeyChange::kChange;
      std::tie(head.create_revision, head.version, head.lease) = numbers_of(*maybe_earlier);
      head.value_bytes = maybe_earlier->value().size();
      if (!is_restore) change.value = maybe_earlier->value();
    }
    return plan_->changes.Add(change);
  }

  // The current key's revisions can prove that the backup would undo a write from before the requested time.
  [[nodiscard]] bool IsNewerThanBackup(const mvccpb::KeyValue* maybe_earlier,
                                       const mvccpb::KeyValue& current) const {
    if (scope_.is_missing_only || scope_.prefix != scope_.to_prefix) return false;
    if (maybe_earlier == nullptr) return current.create_revision() <= scope_.missed_revision;
    return current.mod_revision() <= scope_.missed_revision &&
           current.mod_revision() != maybe_earlier->mod_revision();
  }

  Fault PlanWrite(const mvccpb::KeyValue& earlier, const mvccpb::KeyValue* maybe_current, KeyChange change) {
    ++plan_->earlier_keys;
    const auto is_in_place = [&](int64_t lease) {
      return maybe_current != nullptr &&
             (scope_.is_missing_only ||
              (maybe_current->value() == earlier.value() && maybe_current->lease() == lease));
    };
    KeyChange::Head& head = change.head;
    if (!is_in_place(earlier.lease())) {
      if (HasLease(maybe_current)) {
        head.kind = KeyChange::kLeased;
        return plan_->changes.Add(change);
      }
      if (Fault fault = CheckLeaseEnded(earlier.lease(), &head.has_lost_lease); fault.code != kOk)
        return fault;
    }
    head.lease = head.has_lost_lease ? 0 : earlier.lease();
    if (is_in_place(head.lease)) {
      ++plan_->unchanged_keys;
      return {};
    }
    plan_->lost_leases += head.has_lost_lease ? 1 : 0;
    if (head.has_lost_lease && !scope_.detaches_leases) {
      head.kind = KeyChange::kSkip;
    } else {
      head.kind = maybe_current == nullptr ? KeyChange::kCreate : KeyChange::kChange;
      head.frees_space = maybe_current != nullptr && earlier.value().size() < maybe_current->value().size();
      change.value = earlier.value();
      head.value_bytes = change.value.size();
    }
    return plan_->changes.Add(change);
  }

  Fault CheckLeaseEnded(int64_t lease, bool* has_ended) {
    if (lease == 0) return {};
    if (!has_ended_by_lease_.contains(lease)) {
      etcdserverpb::LeaseTimeToLiveRequest request;
      request.set_id(lease);
      etcdserverpb::LeaseTimeToLiveResponse response;
      const int code = CallThroughOutage(client_, kLeaseTimeToLive, request, &response);
      if (code != kOk) return {code, client_->ErrorWithSilentMembers()};
      if (has_ended_by_lease_.size() == kCachedLeasesMax) has_ended_by_lease_.clear();
      has_ended_by_lease_[lease] = response.ttl() < 0;
    }
    *has_ended = has_ended_by_lease_[lease];
    return {};
  }

  Client* const client_;
  const RewindScope& scope_;
  RewindPlan* const plan_;
  std::unordered_map<int64_t, bool> has_ended_by_lease_;
};

}  // namespace

KeyDifference DecodeDifference(const KeyChange& change) {
  mvccpb::Event versions;
  std::ignore = versions.ParseFromString(change.value);  // ListDifference() has written it.
  return {std::move(*versions.mutable_prev_kv()), std::move(*versions.mutable_kv()), change.head.value_bytes,
          change.head.current_value_bytes, change.head.has_same_value};
}

Fault PlanRestoredKey(const RewindScope& scope, const mvccpb::KeyValue* maybe_earlier,
                      const mvccpb::KeyValue* maybe_current, RewindPlan* plan) {
  const std::string& key = (maybe_earlier != nullptr ? maybe_earlier : maybe_current)->key();
  return RewindPlanner(nullptr, scope, plan).PlanKey(key, maybe_earlier, maybe_current, 0);
}

Fault PlanRewind(Client* client, const RewindScope& scope, const KeyReader& read_earlier, RewindPlan* plan) {
  RewindPlanner planner(client, scope, plan);
  KeyPages pages(client, scope.to_prefix, 0, scope.is_missing_only, /*page_keys_max=*/4096);
  Progress progress(ProgressUnit::kKeys);
  uint64_t compared_count = 0;
  mvccpb::KeyValue earlier;
  mvccpb::KeyValue current;
  Fault fault = read_earlier(&earlier);
  if (fault.code == kOk) fault = pages.ReadNext(&current);
  if (scope.mode == RewindScope::Mode::kCompare) plan->current_revision = pages.PinRevision();
  while (fault.code == kOk && !(earlier.key().empty() && current.key().empty())) {
    bool has_earlier = !earlier.key().empty();
    bool has_current = !current.key().empty();
    const std::string_view earlier_rest =
        std::string_view(earlier.key()).substr(has_earlier ? scope.prefix.size() : 0);
    const std::string_view current_rest =
        std::string_view(current.key()).substr(has_current ? scope.to_prefix.size() : 0);
    if (has_earlier && has_current) {
      has_earlier = earlier_rest <= current_rest;
      has_current = current_rest <= earlier_rest;
    }
    fault = planner.PlanKey(has_earlier ? earlier_rest : current_rest, has_earlier ? &earlier : nullptr,
                            has_current ? &current : nullptr, pages.page_revision());
    if (fault.code == kOk && has_earlier) fault = read_earlier(&earlier);
    if (fault.code == kOk && has_current) fault = pages.ReadNext(&current);
    progress.Report("comparing", ++compared_count);
  }
  return fault;
}

}  // namespace keyway::ctl
