// SPDX-License-Identifier: Apache-2.0
//
// Source of the rules and errors: etcd 3.7, server/auth/store.go. One differs: a range that is granted again has the
// new kind from then on, also if the role has other ranges with the same key (etcd keeps both, and so the old right).
#include "kernel/auth/users.h"

#include <algorithm>

#include "kernel/auth/coding.h"
#include "kernel/base/check.h"

namespace keyway::auth {
namespace {

// Of a user or a role as encoded: with a new password on top it still fits into a frame of a snapshot.
// Each change of a role encodes and stores the whole of it: some thousand permissions.
constexpr size_t kItemBytesMax = 256u << 10;
constexpr size_t kBytesPerUser = 256;   // In a slice, a larger one counts as several.
constexpr size_t kNameBytesMax = 1024;  // Of a user or a role: all names stay in memory.

// Whether etcd takes it as a permission's range: there is a key in it.
bool HasKeys(const Permission& permission) {
  const std::string_view key = permission.key, end = permission.end;
  return !key.empty() && (end.empty() || key < end || end == std::string_view("\0", 1));
}

// At most, as part of an item.
size_t BytesOf(const Permission& permission) { return permission.key.size() + permission.end.size() + 16; }

Rights RightsOf(const std::vector<Permission>& permissions) {
  Rights rights;
  for (const Permission& permission : permissions) {
    const bool is_both = permission.kind == KW_PERMISSION_READ_WRITE;
    if (is_both || permission.kind == KW_PERMISSION_READ) rights.read.Add(permission.key, permission.end);
    if (is_both || permission.kind == KW_PERMISSION_WRITE) rights.write.Add(permission.key, permission.end);
  }
  return rights;
}

}  // namespace

bool User::HasRole(std::string_view role) const {
  return std::binary_search(roles.begin(), roles.end(), role, std::less<>());
}

const User* Users::FindUser(std::string_view name) const {
  const auto at = users_.find(name);
  return at == users_.end() ? nullptr : &at->second;
}

const Role* Users::FindRole(std::string_view name) const {
  const auto at = roles_.find(name);
  return at == roles_.end() ? nullptr : &at->second;
}

// ---- changes ---------------------------------------------------------------------------------------------

Outcome Users::Apply(const Change& change) {
  const Outcome outcome = Begin(change);
  while (Step(users_.size())) {
  }
  return outcome;
}

Outcome Users::Begin(const Change& change) {
  KW_CHECK(!is_changing());
  std::string before = EncodeSettings();
  const Outcome outcome = Do(change);
  std::string after = EncodeSettings();
  if (before != after) items_.push_back({0, std::move(before), std::move(after)});
  return outcome;
}

void Users::SkipRevisions(uint64_t count) {
  std::string before = EncodeSettings();
  if (before.empty()) return;  // Without users, the revision is not stored, and there is no key for tokens.
  revision_ += count;
  items_.push_back({0, std::move(before), EncodeSettings()});
}

void Users::RestoreUser(std::string_view name, const User* maybe_user) {
  std::string settings = EncodeSettings();
  ++revision_;
  std::optional<User> user;
  if (maybe_user != nullptr) {
    const User* const known = FindUser(name);
    user = *maybe_user;
    user->id = known != nullptr ? known->id : ++last_id_;
    const bool keeps_password = known != nullptr && known->secret == user->secret && known->no_password == user->no_password;
    user->since = keeps_password ? known->since : revision_;
  }
  Replace(&users_, name, user.has_value() ? &*user : nullptr);
  items_.push_back({0, std::move(settings), EncodeSettings()});
}

void Users::RestoreRole(std::string_view name, const Role* maybe_role) {
  std::string settings = EncodeSettings();
  ++revision_;
  std::optional<Role> role;
  if (maybe_role != nullptr) {
    const Role* const known = FindRole(name);
    role = Role{known != nullptr ? known->id : ++last_id_, maybe_role->permissions, RightsOf(maybe_role->permissions)};
  }
  Replace(&roles_, name, role.has_value() ? &*role : nullptr);
  items_.push_back({0, std::move(settings), EncodeSettings()});
}

Outcome Users::Do(const Change& change) {
  switch (change.kind) {
    case ChangeKind::kEnable:
      return Enable();
    case ChangeKind::kDisable:
    case ChangeKind::kDisableAndRekey:
      return Disable(change);
    case ChangeKind::kAddUser:
      return AddUser(change);
    case ChangeKind::kDeleteUser:
      return DeleteUser(change);
    case ChangeKind::kChangePassword:
      return ChangePassword(change);
    case ChangeKind::kGrantRole:
      return GrantRole(change);
    case ChangeKind::kRevokeRole:
      return RevokeRole(change);
    case ChangeKind::kAddRole:
      return AddRole(change);
    case ChangeKind::kDeleteRole:
      return DeleteRole(change);
    case ChangeKind::kGrantPermission:
      return GrantPermission(change);
    case ChangeKind::kRevokePermission:
      return RevokePermission(change);
    case ChangeKind::kGiveTokenKey:
      TakeTokenKey(change);
      return {};
  }
  KW_UNREACHABLE();
}

template <typename T>
void Users::Replace(ByName<T>* things, std::string_view name, const T* after) {
  const auto at = things->find(name);
  const bool is_known = at != things->end();
  KW_CHECK(is_known || after != nullptr);
  Item& item = items_.emplace_back();
  item.id = after != nullptr ? after->id : at->second.id;
  if (is_known) item.before = Encode(name, at->second);
  if (after != nullptr) item.after = Encode(name, *after);
  if (after == nullptr) {
    things->erase(at);
  } else if (is_known) {
    at->second = *after;
  } else {
    things->emplace(name, *after);
  }
}

bool Users::Step(size_t users_max) {
  if (!each_.has_value()) return false;
  auto at = users_.lower_bound(cursor_);
  for (size_t left = std::max<size_t>(users_max, 1); at != users_.end() && left != 0; ++at) {
    left -= std::min(left, 1 + ChangeEach(at->first, &at->second) / kBytesPerUser);
  }
  if (at == users_.end()) {
    each_.reset();
  } else {
    cursor_ = at->first;
  }
  return each_.has_value();
}

// Returns the bytes of what it has changed.
size_t Users::ChangeEach(const std::string& name, User* user) {
  const bool is_of_role = each_->kind == ChangeKind::kDeleteRole;
  if (is_of_role && !user->HasRole(each_->role)) return 0;
  Item& item = items_.emplace_back();
  item.id = user->id;
  item.before = Encode(name, *user);
  if (is_of_role) {
    std::erase(user->roles, each_->role);
  } else {
    user->since = revision_;
  }
  item.after = Encode(name, *user);
  return item.after.size();
}

// It counts as no change of users: the revision stays.
Outcome Users::Enable() {
  if (is_enabled_) return {};
  const User* root = FindUser(kRoot);
  if (root == nullptr) return Failure(KW_DETAIL_ROOT_USER_NOT_EXIST);
  if (!root->HasRole(kRoot)) return Failure(KW_DETAIL_ROOT_ROLE_NOT_EXIST);
  is_enabled_ = true;
  return {};
}

// It ends all tokens, as in etcd, and those that somebody could sign who has read the key from a disk.
Outcome Users::Disable(const Change& change) {
  if (!std::exchange(is_enabled_, false)) return {};
  ++revision_;
  if (change.kind == ChangeKind::kDisableAndRekey) token_key_ = change.token_key;
  each_ = change;
  cursor_.clear();
  return {};
}

Outcome Users::AddUser(const Change& change) {
  if (change.user.empty()) return Failure(KW_DETAIL_USER_EMPTY);
  if (change.user.size() > kNameBytesMax) return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  if (FindUser(change.user) != nullptr) return Failure(KW_DETAIL_USER_EXISTS);
  User user;
  user.id = ++last_id_;
  user.no_password = change.no_password;
  if (!user.no_password) user.secret = change.secret;
  user.since = ++revision_;
  TakeTokenKey(change);
  Replace(&users_, change.user, &user);
  return {};
}

void Users::TakeTokenKey(const Change& change) {
  if (token_key_.empty()) token_key_ = change.token_key;
}

Outcome Users::DeleteUser(const Change& change) {
  if (is_enabled_ && change.user == kRoot) return Failure(KW_DETAIL_INVALID_AUTH_MANAGEMENT);
  if (FindUser(change.user) == nullptr) return Failure(KW_DETAIL_USER_NOT_FOUND);
  ++revision_;
  Replace<User>(&users_, change.user, nullptr);
  return {};
}

Outcome Users::ChangePassword(const Change& change) {
  const User* known = FindUser(change.user);
  if (known == nullptr) return Failure(KW_DETAIL_USER_NOT_FOUND);
  User user = *known;
  if (!user.no_password) user.secret = change.secret;
  user.since = ++revision_;
  Replace(&users_, change.user, &user);
  return {};
}

Outcome Users::GrantRole(const Change& change) {
  const User* known = FindUser(change.user);
  if (known == nullptr) return Failure(KW_DETAIL_USER_NOT_FOUND);
  if (change.role != kRoot && FindRole(change.role) == nullptr) return Failure(KW_DETAIL_ROLE_NOT_FOUND);
  if (known->HasRole(change.role)) return {};
  User user = *known;
  user.roles.insert(std::lower_bound(user.roles.begin(), user.roles.end(), change.role), change.role);
  if (Encode(change.user, user).size() > kItemBytesMax) return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  ++revision_;
  Replace(&users_, change.user, &user);
  return {};
}

Outcome Users::RevokeRole(const Change& change) {
  if (is_enabled_ && change.user == kRoot && change.role == kRoot) {
    return Failure(KW_DETAIL_INVALID_AUTH_MANAGEMENT);
  }
  const User* known = FindUser(change.user);
  if (known == nullptr) return Failure(KW_DETAIL_USER_NOT_FOUND);
  User user = *known;
  if (std::erase(user.roles, change.role) == 0) return Failure(KW_DETAIL_ROLE_NOT_GRANTED);
  ++revision_;
  Replace(&users_, change.user, &user);
  return {};
}

Outcome Users::AddRole(const Change& change) {
  if (change.role.empty()) return Failure(KW_DETAIL_ROLE_EMPTY);
  if (change.role.size() > kNameBytesMax) return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  if (FindRole(change.role) != nullptr) return Failure(KW_DETAIL_ROLE_EXISTS);
  Role role;
  role.id = ++last_id_;
  ++revision_;
  Replace(&roles_, change.role, &role);
  return {};
}

Outcome Users::DeleteRole(const Change& change) {
  if (is_enabled_ && change.role == kRoot) return Failure(KW_DETAIL_INVALID_AUTH_MANAGEMENT);
  if (FindRole(change.role) == nullptr) return Failure(KW_DETAIL_ROLE_NOT_FOUND);
  ++revision_;
  Replace<Role>(&roles_, change.role, nullptr);
  each_ = change;
  cursor_.clear();
  return {};
}

// Roles may be large, so their permissions are changed where they are.
void Users::OnPermissions(std::string_view name, Role* role, std::string before) {
  ++revision_;
  role->rights = RightsOf(role->permissions);
  items_.push_back({role->id, std::move(before), Encode(name, *role)});
}

Outcome Users::GrantPermission(const Change& change) {
  if (!change.has_permission) return Failure(KW_DETAIL_PERMISSION_NOT_GIVEN);
  const Permission& permission = change.permission;
  if (!HasKeys(permission)) return Failure(KW_DETAIL_INVALID_AUTH_MANAGEMENT);
  const auto known = roles_.find(change.role);
  if (known == roles_.end()) return Failure(KW_DETAIL_ROLE_NOT_FOUND);
  std::string before = Encode(change.role, known->second);
  if (before.size() + BytesOf(permission) > kItemBytesMax) return Failure(KW_DETAIL_REQUEST_TOO_LARGE);
  std::vector<Permission>& permissions = known->second.permissions;
  auto at = permissions.begin();
  while (at != permissions.end() && at->key <= permission.key && !at->IsOfSameKeys(permission)) ++at;
  if (at != permissions.end() && at->IsOfSameKeys(permission)) {
    at->kind = permission.kind;
  } else {
    permissions.insert(at, permission);
  }
  OnPermissions(change.role, &known->second, std::move(before));
  return {};
}

Outcome Users::RevokePermission(const Change& change) {
  const auto known = roles_.find(change.role);
  if (known == roles_.end()) return Failure(KW_DETAIL_ROLE_NOT_FOUND);
  std::string before = Encode(change.role, known->second);
  const auto is_meant = [&change](const Permission& permission) {
    return permission.IsOfSameKeys(change.permission);
  };
  if (std::erase_if(known->second.permissions, is_meant) == 0) {
    return Failure(KW_DETAIL_PERMISSION_NOT_GRANTED);
  }
  OnPermissions(change.role, &known->second, std::move(before));
  return {};
}

// ---- items -----------------------------------------------------------------------------------------------

std::vector<Users::Item> Users::TakeItems() {
  for (const Item& item : items_) work_.AddBytes(item.before.size() + item.after.size());
  return std::exchange(items_, {});
}

std::vector<Users::Item> Users::AllItems() const {
  std::vector<Item> items;
  if (std::string settings = EncodeSettings(); !settings.empty())
    items.push_back({0, {}, std::move(settings)});
  for (const auto& [name, user] : users_) items.push_back({user.id, {}, Encode(name, user)});
  for (const auto& [name, role] : roles_) items.push_back({role.id, {}, Encode(name, role)});
  return items;
}

// Nothing before the first change: a state without users has no item.
std::string Users::EncodeSettings() const {
  if (last_id_ == 0) return "";
  return Encode(Settings{is_enabled_, revision_, last_id_, token_key_});
}

bool Users::MendSettings(std::string_view token_key) {
  if (last_id_ != 0 || (users_.empty() && roles_.empty())) return false;
  for (const auto& [name, user] : users_) {
    last_id_ = std::max(last_id_, user.id);
    revision_ = std::max(revision_, user.since);
  }
  for (const auto& [name, role] : roles_) last_id_ = std::max(last_id_, role.id);
  token_key_ = token_key;
  is_enabled_ = Enable().ok();
  items_.push_back({0, {}, EncodeSettings()});
  return true;
}

bool Users::Restore(uint64_t id, std::string_view value) {
  if (id == 0) {
    Settings settings;
    if (!Decode(value, &settings)) return false;
    is_enabled_ = settings.is_enabled;
    revision_ = settings.revision;
    last_id_ = settings.last_id;
    token_key_ = std::move(settings.token_key);
    return true;
  }
  std::string name;
  User user;
  Role role;
  if (Decode(value, &name, &user)) {
    user.id = id;
    return users_.emplace(std::move(name), std::move(user)).second;
  }
  if (!Decode(value, &name, &role)) return false;
  role.id = id;
  role.rights = RightsOf(role.permissions);
  return roles_.emplace(std::move(name), std::move(role)).second;
}

}  // namespace keyway::auth
