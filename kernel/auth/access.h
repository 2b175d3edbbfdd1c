// SPDX-License-Identifier: Apache-2.0
//
// Access: what somebody may do, by the roles of this moment. Whatever is asked for is taken apart into touches, and each
// of them decided here, with etcd's errors. Source: etcd 3.7, server/etcdserver/apply/auth.go, v3_server.go.
#pragma once

#include <cstdint>
#include <string_view>

#include "absl/container/inlined_vector.h"
#include "absl/functional/function_ref.h"
#include "kernel/auth/rights_walk.h"
#include "kernel/auth/users.h"
#include "kernel/base/limits.h"
#include "kernel/base/outcome.h"
#include "kernel/mvcc/lease_keys.h"
#include "keyway/kernel.h"

namespace keyway::auth {

// Who may.
enum class Right : uint8_t {
  kNone,        // Everybody.
  kSomebody,    // Whoever has shown who it is.
  kRoot,        // Users with the role "root". They may do all that follows, too.
  kUser,        // The user `name`.
  kRole,        // Users with the role `name`.
  kRead,        // Who may read all keys of the range.
  kWrite,       // Who may write them.
  kReadLease,   // Who may read all keys that the lease holds.
  kWriteLease,  // Who may write them.
};

struct Touch {
  Right right = Right::kNone;
  kw_slice key{}, end{};  // As in kw_range.
  int64_t lease = 0;
  kw_slice name{};
};
using Ask = absl::FunctionRef<Outcome(const Touch&)>;

// Asks for each touch of the transaction, whichever branch will run, and of those within it. Returns the first failure.
Outcome TouchesOf(const kw_txn& txn, Ask ask);

// For one request: it knows the caller from its making on. While users are disabled nobody needs one.
class Access {
 public:
  // For a command that is applied: it was taken, and every member has to decide it alike.
  static constexpr size_t kAnyLooks = SIZE_MAX;

  // All outlive it, and do not change meanwhile. `looks_max`: when the touches so far have taken more, the next is
  // refused; so a single one, as of a renewal or a watch, never is. They go to Users::work(), too.
  Access(const Users& users, const mvcc::LeaseKeys& leases, const kw_caller& caller,
         size_t looks_max = kPermissionLooksMax);

  // Errors:
  //   USER_EMPTY          nobody knows who asks
  //   USER_NOT_FOUND      there is no such user, and root is asked for
  //   PERMISSION_DENIED
  //   INVALID_AUTH_TOKEN  it was issued before the user got its password, or to another user of that name
  //   TOO_MANY_OPS        the touches before have taken too many looks
  Outcome operator()(const Touch& touch) const;

  // The roles of the caller's stored user, followed by those of its external identity. A role may occur twice, or not
  // exist.
  size_t role_count() const { return stored_role_count() + external_roles_.size(); }
  std::string_view RoleAt(size_t index) const {
    const size_t stored = stored_role_count();
    return index < stored ? std::string_view(maybe_user_->roles[index]) : external_roles_[index - stored];
  }
  bool may_all() const { return may_all_; }
  // Returns whether the caller has been authenticated.
  bool is_known() const { return caller_.kind == KW_CALLER_USER || caller_.kind == KW_CALLER_EXTERNAL; }

 private:
  size_t stored_role_count() const { return maybe_user_ == nullptr ? 0 : maybe_user_->roles.size(); }
  bool HasRole(std::string_view role) const;
  bool IsUser(std::string_view name) const;
  Outcome NeedRoot() const;
  Outcome NeedKeys(KeySet Rights::*keys, const Touch& touch) const;
  Outcome NeedLease(KeySet Rights::*keys, int64_t lease) const;
  bool IsInOneRole(KeySet Rights::*keys, std::string_view key, std::string_view end) const;
  RightsWalk BeginWalk(KeySet Rights::*keys) const;
  const Span* Find(RightsWalk* walk, std::string_view key) const;
  void AddLooks(size_t looks) const;
  Outcome Refusal() const;

  const Users& users_;
  const mvcc::LeaseKeys& leases_;
  const kw_caller& caller_;
  const User* const maybe_user_;
  absl::InlinedVector<std::string_view, 4> external_roles_;
  bool may_all_ = false;
  bool is_token_void_ = false;
  const size_t looks_max_;
  mutable size_t looks_ = 0;
  mutable size_t first_role_ =
      0;  // Of the user's: it had the last key, and the next lies beside that as a rule.
  mutable absl::InlinedVector<int64_t, 2>
      written_leases_;  // Their keys may be written: many puts name the same.
};

// Returns whether the caller's token names a revision that `users` has not reached. On a current state, such a token
// is from before a restore, and a change of the password would not invalidate it. This is checked when a request is
// admitted and not when it is applied, because members of release 0.1 would apply the same command.
inline bool IsTokenAhead(const Users& users, const kw_caller& caller) {
  return users.is_enabled() && caller.shown_at > users.revision();
}

}  // namespace keyway::auth
