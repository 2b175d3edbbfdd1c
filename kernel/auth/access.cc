// SPDX-License-Identifier: Apache-2.0
#include "kernel/auth/access.h"

#include <algorithm>
#include <string>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/base/caller.h"
#include "kernel/base/check.h"

namespace keyway::auth {
namespace {

// The limit on lookups is for callers with many roles. Without this allowance, it would also override limits.txn_ops_max.
constexpr size_t kFreeLooksPerTouch = 8;
constexpr size_t kRememberedLeasesMax = 256;  // Each put searches them.

Outcome TouchesOfOp(const kw_op& op, Ask ask) {
  switch (op.kind) {
    case KW_OP_RANGE:
      return ask({.right = Right::kRead, .key = op.range->key, .end = op.range->end});
    case KW_OP_PUT: {
      Outcome outcome = ask({.right = Right::kWrite, .key = op.key});
      if (outcome.ok() && (op.flags & KW_PUT_PREV_KV) != 0)
        outcome = ask({.right = Right::kRead, .key = op.key});
      if (!outcome.ok() || op.lease == 0) return outcome;
      // Who cannot end the lease must not tie keys to it either.
      return ask({.right = Right::kWriteLease, .lease = op.lease});
    }
    case KW_OP_DELETE: {
      const Outcome outcome = ask({.right = Right::kWrite, .key = op.key, .end = op.end});
      if (!outcome.ok() || (op.flags & KW_DELETE_PREV_KV) == 0) return outcome;
      return ask({.right = Right::kRead, .key = op.key, .end = op.end});
    }
    case KW_OP_TXN:
      return auth::TouchesOf(*op.txn, ask);
    default:
      return Failure(KW_DETAIL_PERMISSION_DENIED);  // Nobody knows what it is.
  }
}

Outcome TouchesOfOps(const kw_op* ops, size_t count, Ask ask) {
  Outcome outcome;
  for (size_t i = 0; i < count && outcome.ok(); ++i) outcome = TouchesOfOp(ops[i], ask);
  return outcome;
}

// Whether a span that has the first key of a range has all of it. `end` as in kw_range.
bool Reaches(const Span& span, std::string_view end) {
  return end.empty() || span.end.empty() || (end != kToTheLast && end <= span.end);
}

const User* FindStoredUser(const Users& users, const kw_caller& caller) {
  const std::string_view name = StoredUserOf(caller);
  return name.empty() ? nullptr : users.FindUser(name);
}

}  // namespace

Outcome TouchesOf(const kw_txn& txn, Ask ask) {
  Outcome outcome;
  for (size_t i = 0; i < txn.cmp_count && outcome.ok(); ++i) {
    outcome = ask({.right = Right::kRead, .key = txn.cmps[i].key, .end = txn.cmps[i].end});
  }
  if (outcome.ok()) outcome = TouchesOfOps(txn.then_ops, txn.then_count, ask);
  return outcome.ok() ? TouchesOfOps(txn.else_ops, txn.else_count, ask) : outcome;
}

Access::Access(const Users& users, const mvcc::LeaseKeys& leases, const kw_caller& caller, size_t looks_max)
    : users_(users),
      leases_(leases),
      caller_(caller),
      maybe_user_(FindStoredUser(users, caller)),
      looks_max_(looks_max) {
  if (caller.kind == KW_CALLER_EXTERNAL) {
    ExternalFields fields(caller);
    fields.TakeNext();  // The name for display grants nothing.
    fields.TakeNext();
    while (!fields.empty()) external_roles_.push_back(fields.TakeNext());
  }
  may_all_ = caller.kind == KW_CALLER_INTERNAL || HasRole(kRoot);
  // Without a token: a certificate, for instance.
  is_token_void_ = caller.shown_at != 0 && (maybe_user_ == nullptr || caller.shown_at < maybe_user_->since);
}

Outcome Access::operator()(const Touch& touch) const {
  if (is_token_void_) return Failure(KW_DETAIL_INVALID_AUTH_TOKEN);
  if (may_all_) return {};
  looks_ -= std::min(looks_, kFreeLooksPerTouch);
  if (looks_ > looks_max_) return Failure(KW_DETAIL_TOO_MANY_OPS);
  switch (touch.right) {
    case Right::kNone:
      return {};
    case Right::kSomebody:
      return is_known() ? Outcome{} : Failure(KW_DETAIL_USER_EMPTY);
    case Right::kRoot:
      return NeedRoot();
    case Right::kUser:
      return IsUser(ToView(touch.name)) ? Outcome{} : NeedRoot();
    case Right::kRole:
      return HasRole(ToView(touch.name)) ? Outcome{} : NeedRoot();
    case Right::kRead:
      return NeedKeys(&Rights::read, touch);
    case Right::kWrite:
      return NeedKeys(&Rights::write, touch);
    case Right::kReadLease:
      return NeedLease(&Rights::read, touch.lease);
    case Right::kWriteLease: {
      if (std::ranges::find(written_leases_, touch.lease) != written_leases_.end()) return {};
      const Outcome outcome = NeedLease(&Rights::write, touch.lease);
      if (outcome.ok() && written_leases_.size() < kRememberedLeasesMax) written_leases_.push_back(touch.lease);
      return outcome;
    }
  }
  KW_UNREACHABLE();
}

bool Access::HasRole(std::string_view role) const {
  return (maybe_user_ != nullptr && maybe_user_->HasRole(role)) ||
         std::ranges::find(external_roles_, role) != external_roles_.end();
}

bool Access::IsUser(std::string_view name) const {
  return name == StoredUserOf(caller_) && (caller_.kind != KW_CALLER_EXTERNAL || !name.empty());
}

Outcome Access::NeedRoot() const {
  if (caller_.kind == KW_CALLER_EXTERNAL) return Failure(KW_DETAIL_PERMISSION_DENIED);
  if (caller_.kind != KW_CALLER_USER) return Failure(KW_DETAIL_USER_EMPTY);
  return Failure(maybe_user_ == nullptr ? KW_DETAIL_USER_NOT_FOUND : KW_DETAIL_PERMISSION_DENIED);
}

Outcome Access::NeedKeys(KeySet Rights::* keys, const Touch& touch) const {
  const std::string_view key = ToView(touch.key), end = ToView(touch.end);
  if (IsInOneRole(keys, key, end)) return {};
  if (end.empty()) return Refusal();
  // The ranges of several roles may cover it together.
  RightsWalk walk = BeginWalk(keys);
  for (const Span* span = Find(&walk, key); span != nullptr; span = Find(&walk, span->end)) {
    if (Reaches(*span, end)) return {};
  }
  return Refusal();
}

// A lease may hold a million keys. Those within one range that is granted are passed over in one step.
Outcome Access::NeedLease(KeySet Rights::* keys, int64_t lease) const {
  if (!leases_.Exists(lease)) return {};
  RightsWalk walk = BeginWalk(keys);
  std::vector<std::string> found;
  for (std::string_view from;;) {
    found.clear();
    AddLooks(1);
    leases_.attached_keys().KeysFrom(lease, from, 1, &found);
    if (found.empty()) return {};
    const Span* span = Find(&walk, found[0]);
    if (span == nullptr) return Refusal();
    if (span->end.empty()) return {};
    from = span->end;
  }
}

bool Access::IsInOneRole(KeySet Rights::* keys, std::string_view key, std::string_view end) const {
  const size_t count = role_count();
  for (size_t left = count; left != 0; --left) {
    AddLooks(1);
    const Role* role = users_.FindRole(RoleAt(first_role_));
    const Span* span = role == nullptr ? nullptr : (role->rights.*keys).FindFrom(key);
    if (span != nullptr && span->begin <= key && Reaches(*span, end)) return true;
    if (++first_role_ == count) first_role_ = 0;
  }
  return false;
}

RightsWalk Access::BeginWalk(KeySet Rights::* keys) const {
  RightsWalk walk;
  AddLooks(role_count());
  for (size_t index = 0; index < role_count(); ++index) {
    if (const Role* role = users_.FindRole(RoleAt(index))) walk.Add(role->rights.*keys);
  }
  return walk;
}

const Span* Access::Find(RightsWalk* walk, std::string_view key) const {
  size_t sets = 0;
  const Span* span = walk->Find(key, &sets);
  AddLooks(2 * sets);  // Each has gone through the heap, too.
  return span;
}

void Access::AddLooks(size_t looks) const {
  users_.work().AddLooks(looks);
  looks_ += looks;
}

Outcome Access::Refusal() const {
  return Failure(is_known() ? KW_DETAIL_PERMISSION_DENIED : KW_DETAIL_USER_EMPTY);
}

}  // namespace keyway::auth
