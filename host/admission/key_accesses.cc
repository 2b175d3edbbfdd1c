// SPDX-License-Identifier: Apache-2.0
#include "host/admission/key_accesses.h"

#include <iterator>

#include "kernel/state/key_prefix.h"
#include "keyway/closed_prefix.h"
#include "keyway/slice.hpp"

namespace keyway::admission {
namespace {

constexpr std::string_view kZeroByte("\0", 1);

enum class Reach : uint8_t {
  kUnclassified,
  kNotAsked,  // It names no key and changes nothing, and clients need it to connect.
  kNoKeys,
  kReadsAllKeys,
  kByArguments,  // See KeyAccesses::AddRequest().
};

constexpr Reach GetReach(uint32_t kind) {
  switch (kind) {
    case KW_REQ_MEMBER_LIST:
    case KW_REQ_STATUS:
    case KW_REQ_AUTH_STATUS:
    case KW_REQ_CLUSTER_VERSION:
    case KW_REQ_WHO_AM_I:
      return Reach::kNotAsked;
    case KW_REQ_RANGE:
    case KW_REQ_TXN:
    case KW_REQ_COMPACT:
    case KW_REQ_LEASE_REVOKE:
    case KW_REQ_LEASE_KEEP_ALIVE:
    case KW_REQ_LEASE_TIME_TO_LIVE:
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
    case KW_REQ_INSPECT_CLUSTER:
    case KW_REQ_RULE_SET:
    case KW_REQ_FAILOVER:
    case KW_REQ_RESTORE:
      return Reach::kByArguments;
    case KW_REQ_HASH_KV:
    case KW_REQ_HASH:
    case KW_REQ_SNAPSHOT:
    case KW_REQ_QUOTA_USAGE:
    // The leader sends the whole store to a member's peer URL.
    case KW_REQ_MEMBER_ADD:
    case KW_REQ_MEMBER_UPDATE:
      return Reach::kReadsAllKeys;
    case KW_REQ_LEASE_GRANT:
    case KW_REQ_LEASE_LIST:
    case KW_REQ_MEMBER_REMOVE:
    case KW_REQ_MEMBER_PROMOTE:
    case KW_REQ_MEMBER_DEMOTE:
    case KW_REQ_MOVE_LEADER:
    case KW_REQ_AUTH_ENABLE:
    case KW_REQ_AUTH_DISABLE:
    case KW_REQ_USER_ADD:
    case KW_REQ_USER_GET:
    case KW_REQ_USER_LIST:
    case KW_REQ_USER_DELETE:
    case KW_REQ_USER_CHANGE_PASSWORD:
    case KW_REQ_USER_GRANT_ROLE:
    case KW_REQ_USER_REVOKE_ROLE:
    case KW_REQ_USER_SECRET:
    case KW_REQ_ROLE_ADD:
    case KW_REQ_ROLE_GET:
    case KW_REQ_ROLE_LIST:
    case KW_REQ_ROLE_DELETE:
    case KW_REQ_ROLE_GRANT_PERMISSION:
    case KW_REQ_ROLE_REVOKE_PERMISSION:
    case KW_REQ_ALARM:
    case KW_REQ_DEFRAGMENT:
    case KW_REQ_DOWNGRADE:
    case KW_REQ_FINALIZE_UPGRADE:
    case KW_REQ_SETTINGS_LIST:
    case KW_REQ_SETTING_SET:
    case KW_REQ_SETTING_RESET:
    case KW_REQ_RELOAD:
    case KW_REQ_RULE_LIST:
    case KW_REQ_RULE_REMOVE:
    case KW_REQ_REVISION_TIMES:
    case KW_REQ_CLOSE_CONNECTIONS:
      return Reach::kNoKeys;
    default:
      return Reach::kUnclassified;
  }
}

#define KW_CHECK_REACH_(constant, number, name, group) \
  static_assert(GetReach(constant) != Reach::kUnclassified, "GetReach() needs a case for " name);
KW_REQUEST_KINDS(KW_CHECK_REACH_)
#undef KW_CHECK_REACH_

template <typename Request>
const Request& CastRequest(const kw_request& request) {
  return reinterpret_cast<const Request&>(request);
}

}  // namespace

bool IsSubjectToPolicy(const kw_request& request) {
  if (request.caller.kind == KW_CALLER_INTERNAL || (request.flags & KW_REQ_CLEANUP) != 0) return false;
  if (request.kind == KW_REQ_ALARM) return CastRequest<kw_alarm_request>(request).action != KW_ALARM_GET;
  return GetReach(request.kind) != Reach::kNotAsked;
}

bool NeedsLeaseKeys(const kw_request& request) {
  if (request.kind == KW_REQ_LEASE_TIME_TO_LIVE) {
    return (CastRequest<kw_lease_request>(request).lease_flags & KW_LEASE_WITH_KEYS) != 0;
  }
  return request.kind == KW_REQ_LEASE_REVOKE || request.kind == KW_REQ_LEASE_KEEP_ALIVE;
}

std::string_view GetOperationName(const kw_request& request) {
#define KW_OPERATION_NAME_(constant, number, name, group) name,
  static constexpr std::string_view kNames[] = {"unknown", KW_REQUEST_KINDS(KW_OPERATION_NAME_)};
#undef KW_OPERATION_NAME_
  return kNames[request.kind < std::size(kNames) ? request.kind : 0];
}

void KeyAccesses::AddRequest(const kw_request& request, bool is_admin, std::span<const kw_slice> lease_keys) {
  if (GetReach(request.kind) == Reach::kReadsAllKeys) return AddPrefix(KW_VERB_READ, "");
  switch (request.kind) {
    case KW_REQ_RANGE: {
      const kw_range& range = CastRequest<kw_range_request>(request).range;
      return AddRange(KW_VERB_READ, range.key, range.end);
    }
    case KW_REQ_TXN:
      AddTxn(CastRequest<kw_txn_request>(request).txn);
      // A key that the lease's owner may not renew makes the lease expire, with all of its keys.
      return AddLeaseKeys(KW_VERB_DELETE, lease_keys);
    case KW_REQ_COMPACT:
      return AddPrefix(KW_VERB_COMPACT, "");
    case KW_REQ_LEASE_REVOKE:
      return AddLeaseKeys(KW_VERB_DELETE, lease_keys);
    case KW_REQ_LEASE_KEEP_ALIVE:
      return AddLeaseKeys(KW_VERB_RENEW, lease_keys);
    case KW_REQ_LEASE_TIME_TO_LIVE:
      return AddLeaseKeys(KW_VERB_READ, lease_keys);
    case KW_REQ_LIST_KEYS:
    case KW_REQ_FIND_KEYS:
      return AddPrefix(KW_VERB_READ, View(CastRequest<kw_browse_request>(request).prefix));
    case KW_REQ_INSPECT_CLUSTER:
      // An administrator's reports name the keys of slow requests and the busiest prefixes.
      if (is_admin) AddPrefix(KW_VERB_READ, "");
      return;
    case KW_REQ_RULE_SET: {
      // The warnings about a new quota state the usage of its prefix, which follows the first colon of the name.
      const auto& rule = CastRequest<kw_rule_request>(request);
      const std::string_view name = View(rule.name);
      if (rule.rule_kind == KW_RULE_QUOTA) AddPrefix(KW_VERB_READ, name.substr(name.find(':') + 1));
      if (rule.rule_kind == KW_RULE_CLOSED_PREFIX && View(rule.value) == kPurgePrefixValue) {
        AddPrefix(KW_VERB_DELETE, name);
      }
      return;
    }
    case KW_REQ_FAILOVER: {
      // All other actions discard the writes that one of the sites holds.
      const uint64_t action = CastRequest<kw_failover_request>(request).action;
      if (action != KW_FAILOVER_STATUS)
        AddPrefix(action == KW_FAILOVER_READ ? KW_VERB_READ : KW_VERB_DELETE, "");
      return;
    }
    case KW_REQ_RESTORE:
      // The preview asks for the same, so that a policy refuses a restore before the cluster is closed.
      if (CastRequest<kw_restore_request>(request).action == KW_RESTORE_STATUS) return;
      for (const uint32_t verb : {KW_VERB_PUT, KW_VERB_DELETE, KW_VERB_COMPACT}) AddPrefix(verb, "");
      return;
    default:
      return;
  }
}

void KeyAccesses::AddWatch(const kw_watch& watch) {
  AddRange(KW_VERB_READ, watch.key, watch.end);
  AddRange(KW_VERB_WATCH, watch.key, watch.end);
}

void KeyAccesses::AddRange(uint32_t verb, kw_slice key, kw_slice end) {
  if (key.len == 0) key = Slice(kZeroByte);  // No key is empty, so this is the first one.
  const bool is_empty_range = View(end) != kZeroByte && View(end) <= View(key);
  list_.push_back({verb, 0, key, is_empty_range ? kw_slice{} : end});
}

void KeyAccesses::AddPrefix(uint32_t verb, std::string_view prefix) {
  const std::string& end = ends_.emplace_front(core::FindPrefixEnd(prefix));
  AddRange(verb, Slice(prefix), Slice(end.empty() ? kZeroByte : std::string_view(end)));
}

void KeyAccesses::AddTxn(const kw_txn& txn) {
  for (const kw_cmp& cmp : std::span(txn.cmps, txn.cmp_count)) AddRange(KW_VERB_READ, cmp.key, cmp.end);
  for (const auto ops : {std::span(txn.then_ops, txn.then_count), std::span(txn.else_ops, txn.else_count)}) {
    for (const kw_op& op : ops) {
      if (op.kind == KW_OP_RANGE) {
        AddRange(KW_VERB_READ, op.range->key, op.range->end);
      } else if (op.kind == KW_OP_TXN) {
        AddTxn(*op.txn);
      } else if (op.kind == KW_OP_DELETE) {
        AddRange(KW_VERB_DELETE, op.key, op.end);
        if ((op.flags & KW_DELETE_PREV_KV) != 0) AddRange(KW_VERB_READ, op.key, op.end);
      } else if (op.kind == KW_OP_PUT) {
        AddRange(KW_VERB_PUT, op.key, {});
        // Every flag reveals at least whether the key exists.
        if (op.flags != 0) AddRange(KW_VERB_READ, op.key, {});
        if (op.lease != 0) AddRange(KW_VERB_DELETE, op.key, {});
      }
    }
  }
}

void KeyAccesses::AddLeaseKeys(uint32_t verb, std::span<const kw_slice> keys) {
  if (keys.size() > kLeaseKeysMax) {
    return AddRange(verb, keys.front(), Slice(ends_.emplace_front(View(keys.back())).append(kZeroByte)));
  }
  for (const kw_slice key : keys) AddRange(verb, key, {});
}

}  // namespace keyway::admission
