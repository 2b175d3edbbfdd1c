// SPDX-License-Identifier: Apache-2.0
//
// Users: who there is, which roles they have, and what the roles permit. Replicated state, changed only by applied
// entries, with etcd's rules and errors. What is permitted: access.h.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "kernel/auth/key_set.h"
#include "kernel/auth/work.h"
#include "kernel/base/outcome.h"
#include "keyway/kernel.h"

namespace keyway::auth {

inline constexpr std::string_view kRoot =
    "root";  // The user that there must be, and the role that may everything.

struct Permission {
  uint32_t kind = KW_PERMISSION_READ;
  std::string key, end;  // As in kw_range.
  bool IsOfSameKeys(const Permission& other) const { return key == other.key && end == other.end; }
  friend bool operator==(const Permission&, const Permission&) = default;
};

// ---- changes ---------------------------------------------------------------------------------------------

enum class ChangeKind : uint8_t {
  kEnable = 1,
  kDisable = 2,            // Of builds that left the key of tokens as it was.
  kAddUser = 3,            // user, secret or no_password
  kDeleteUser = 4,         // user
  kChangePassword = 5,     // user, secret
  kGrantRole = 6,          // user, role
  kRevokeRole = 7,         // user, role
  kAddRole = 8,            // role
  kDeleteRole = 9,         // role
  kGrantPermission = 10,   // role, permission
  kRevokePermission = 11,  // role, key and end of the permission
  kGiveTokenKey = 12,      // token_key. Of a leader, if users came without one.
  kDisableAndRekey = 13,   // token_key
};

struct Change {
  ChangeKind kind = ChangeKind::kEnable;
  std::string user, role, secret;
  bool no_password = false;
  bool has_permission = false;
  Permission permission;
  std::string
      token_key;  // kAddUser, kGiveTokenKey: taken if there is none yet. kDisableAndRekey: in any case.
};

// ---- state -----------------------------------------------------------------------------------------------

// What a role permits.
struct Rights {
  KeySet read, write;
};

struct User {
  uint64_t id = 0;
  std::string secret;  // As it was sealed; empty: no password.
  bool no_password = false;
  // The revision that made it, gave it its password, or disabled all users: older tokens are void.
  uint64_t since = 0;
  std::vector<std::string> roles;  // Sorted.

  bool HasRole(std::string_view role) const;
};

struct Role {
  uint64_t id = 0;
  std::vector<Permission> permissions;  // By key.
  Rights rights;                        // Of the permissions.
};

class Users {
 public:
  template <typename T>
  using ByName = std::map<std::string, T, std::less<>>;

  // Deterministic. Errors, as etcd's auth store has them:
  //   ROOT_USER_NOT_EXIST, ROOT_ROLE_NOT_EXIST  enabled without a user "root" that has the role "root"
  //   USER_EMPTY, USER_EXISTS, USER_NOT_FOUND, ROLE_EMPTY, ROLE_EXISTS, ROLE_NOT_FOUND, ROLE_NOT_GRANTED,
  //   PERMISSION_NOT_GIVEN, PERMISSION_NOT_GRANTED
  //   INVALID_AUTH_MANAGEMENT  while it is enabled, what would take root away; a range without keys
  Outcome Apply(const Change& change);
  // The same in slices, since one change may be of many users: Begin(), then Step() until that returns false. Until then
  // some may still have a role that is gone.
  Outcome Begin(const Change& change);
  bool Step(size_t users_max);
  bool is_changing() const { return each_.has_value(); }
  // Raises the revision above those in the tokens of a lost site, so that a later password change ends those tokens too.
  void SkipRevisions(uint64_t count);

  // For a restore, which has checked the result as a whole. Each adds or replaces the entry, or deletes it if the pointer
  // is null. The IDs and `since` are ignored. A user keeps its tokens unless its password changes.
  void RestoreUser(std::string_view name, const User* maybe_user);
  void RestoreRole(std::string_view name, const Role* maybe_role);

  bool is_enabled() const { return is_enabled_; }
  uint64_t revision() const { return revision_; }  // Grows with each change.
  const std::string& token_key() const { return token_key_; }
  const ByName<User>& users() const { return users_; }
  const ByName<Role>& roles() const { return roles_; }
  const User* FindUser(std::string_view name) const;  // Null if unknown; valid until the next change.
  const Role* FindRole(std::string_view name) const;
  // Of Access, and of changes.
  Work& work() const { return work_; }

  // ---- as the engine has them: a few settings under id 0, and each user and role under its own ----
  struct Item {
    uint64_t id = 0;
    std::string before, after;  // Empty: it was, or is, not there.
  };
  // What has changed since the last call.
  std::vector<Item> TakeItems();
  std::vector<Item> AllItems() const;
  // After a loss of the settings alone: makes them anew, so that no id comes again, and users are enabled if there is a
  // root. False: nothing was lost.
  bool MendSettings(std::string_view token_key);
  // False on malformed bytes.
  [[nodiscard]] bool Restore(uint64_t id, std::string_view value);

 private:
  Outcome Do(const Change& change);
  Outcome Enable();
  Outcome Disable(const Change& change);
  Outcome AddUser(const Change& change);
  void TakeTokenKey(const Change& change);
  Outcome DeleteUser(const Change& change);
  Outcome ChangePassword(const Change& change);
  Outcome GrantRole(const Change& change);
  Outcome RevokeRole(const Change& change);
  Outcome AddRole(const Change& change);
  Outcome DeleteRole(const Change& change);
  Outcome GrantPermission(const Change& change);
  Outcome RevokePermission(const Change& change);
  void OnPermissions(std::string_view name, Role* role, std::string before);
  size_t ChangeEach(const std::string& name, User* user);
  // `after` in the place of what has the name, or nothing.
  template <typename T>
  void Replace(ByName<T>* things, std::string_view name, const T* after);

  std::string EncodeSettings() const;

  bool is_enabled_ = false;
  uint64_t revision_ = 1;
  uint64_t last_id_ = 0;
  std::string token_key_;
  ByName<User> users_;
  ByName<Role> roles_;
  std::vector<Item> items_;
  std::optional<Change> each_;  // What is still to be done to the users
  std::string cursor_;          // from this one on.
  mutable Work work_;
};

}  // namespace keyway::auth
