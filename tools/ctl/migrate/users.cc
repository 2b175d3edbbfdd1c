// SPDX-License-Identifier: Apache-2.0
#include "migrate/users.h"

#include <algorithm>
#include <future>
#include <map>
#include <random>
#include <set>

#include "backup/read/backup_file.h"
#include "backup/read/remote_backup.h"
#include "commands.h"
#include "etcd/auth.pb.h"
#include "keyway/base64.hpp"
#include "keyway/cipher.hpp"
#include "keyway/crc32c.h"
#include "keyway/key_source.hpp"
#include "keyway/migration.h"
#include "output/quoting.h"

namespace keyway::ctl::migrate {
namespace {

using Permissions = std::map<std::pair<std::string, std::string>, authpb::Permission::Type>;

struct Account {
  bool has_password = false;
  std::string password_hash;
  std::set<std::string> roles;

  bool operator==(const Account&) const = default;
};

struct Accounts {
  std::map<std::string, Account> users;
  std::map<std::string, Permissions> roles;
  bool is_enabled = false;

  bool operator==(const Accounts&) const = default;
};

template <typename List>
void AddRole(const std::string& name, const List& permissions, Accounts* out) {
  if (name.starts_with(migration::kRolePrefix)) return;
  Permissions& added = out->roles[name];
  for (const authpb::Permission& one : permissions) added[{one.key(), one.range_end()}] = one.permtype();
}

// etcd 3.4 lacks this call, and gives an empty response.
absl::StatusOr<etcdserverpb::AuthStatusResponse> ReadAuthStatus(Cluster* cluster) {
  etcdserverpb::AuthStatusResponse response;
  const absl::Status status = cluster->Call(kAuthStatus, {}, &response);
  if (!status.ok() && !absl::IsUnimplemented(status)) return status;
  return response;
}

// Reads everything but the passwords and the authentication switch.
absl::StatusOr<Accounts> ListAccounts(Cluster* cluster) {
  Accounts accounts;
  etcdserverpb::AuthUserListResponse users;
  KW_RETURN_IF_ERROR(cluster->Call(kUserList, {}, &users));
  for (const std::string& name : users.users()) {
    etcdserverpb::AuthUserGetRequest request;
    etcdserverpb::AuthUserGetResponse user;
    request.set_name(name);
    KW_RETURN_IF_ERROR(cluster->Call(kUserGet, request, &user));
    accounts.users[name].roles = {user.roles().begin(), user.roles().end()};
  }
  etcdserverpb::AuthRoleListResponse roles;
  KW_RETURN_IF_ERROR(cluster->Call(kRoleList, {}, &roles));
  for (const std::string& name : roles.roles()) {
    if (name.starts_with(migration::kRolePrefix)) continue;
    etcdserverpb::AuthRoleGetRequest request;
    etcdserverpb::AuthRoleGetResponse role;
    request.set_role(name);
    KW_RETURN_IF_ERROR(cluster->Call(kRoleGet, request, &role));
    // etcd reports all permissions for the role root, whatever it stores.
    if (name == "root") role.clear_perm();
    AddRole(name, role.perm(), &accounts);
  }
  return accounts;
}

absl::StatusOr<Accounts> ReadAccounts(Cluster* cluster) {
  etcdserverpb::AuthUserListResponse users;
  KW_RETURN_IF_ERROR(cluster->Call(kUserList, {}, &users));
  if (users.users().empty()) return ListAccounts(cluster);
  KW_ASSIGN_OR_RETURN(const auto auth, ReadAuthStatus(cluster));
  TemporaryFile snapshot;
  // Run() would not repeat an attempt that fails with FAILED_PRECONDITION.
  if (const std::string error = snapshot.Make(""); !error.empty()) return absl::ResourceExhaustedError(error);
  // The snapshot has all data of the cluster, so it is encrypted with a key that exists only here.
  const cipher::Key key = cipher::MakeRandomKey();
  KeySource keys;
  if (const std::string error = keys.Parse(cipher::ToHex(View({key.data(), key.size()}))); !error.empty())
    return absl::InternalError(error);
  // The download lowers the priority of its thread permanently.
  if (std::async(std::launch::async, SaveSnapshot, cluster->client().context(), snapshot.path(), keys.table())
          .get() != kOk) {
    return absl::UnavailableError("cannot take the snapshot of " + cluster->name() +
                                  " that holds the passwords");
  }
  BackupFile file;
  file.UseKeys(*keys.table());
  if (const std::string error = file.Open(snapshot.path(), BackupFile::Checksum::kNeeded); !error.empty()) {
    return absl::ResourceExhaustedError(error);
  }
  Accounts accounts;
  uint64_t saved_revision = 0;
  file.Visit("auth", [&](std::string_view key, std::string_view value) {
    if (key == "authEnabled") accounts.is_enabled = value == "\1";
    if (key != "authRevision") return;
    for (const char byte : value) saved_revision = saved_revision << 8 | static_cast<uint8_t>(byte);
  });
  if (saved_revision < auth.authrevision()) {
    return absl::UnavailableError("the snapshot of " + cluster->name() +
                                  " lacks its latest changes of users");
  }
  file.Visit("authUsers", [&](std::string_view name, std::string_view value) {
    authpb::User user;
    (void)user.ParseFromArray(value.data(), static_cast<int>(value.size()));
    const bool has_password = !user.options().no_password();
    accounts.users[std::string(name)] = {
        has_password, has_password ? user.password() : "", {user.roles().begin(), user.roles().end()}};
  });
  file.Visit("authRoles", [&](std::string_view name, std::string_view value) {
    authpb::Role role;
    (void)role.ParseFromArray(value.data(), static_cast<int>(value.size()));
    if (name == "root") role.clear_keypermission();
    AddRole(std::string(name), role.keypermission(), &accounts);
  });
  if (!file.read_error().empty()) return absl::UnavailableError(file.read_error());
  return accounts;
}

// Returns a text that changes whenever the users or roles do. On etcd 3.4, it misses a change of a password.
absl::StatusOr<std::string> ReadAuthVersion(Cluster* cluster) {
  etcdserverpb::AuthStatusResponse response;
  const absl::Status status = cluster->Call(kAuthStatus, {}, &response);
  if (status.ok())
    return absl::StrCat(response.authrevision(), response.enabled() ? " enabled" : " disabled");
  if (!absl::IsUnimplemented(status)) return status;
  KW_ASSIGN_OR_RETURN(const auto accounts, ListAccounts(cluster));
  std::string text = "listed";
  for (const auto& [name, user] : accounts.users) absl::StrAppend(&text, "\n", name, ":", Joined(user.roles));
  for (const auto& [name, permissions] : accounts.roles) {
    absl::StrAppend(&text, "\n", name);
    for (const auto& [range, type] : permissions) {
      absl::StrAppend(&text, " ", range.first, " ", range.second, " ", static_cast<int>(type));
    }
  }
  return text;
}

// Clusters store this checksum, so it must never change.
int64_t ChecksumAccounts(const Accounts& accounts) {
  std::string text = accounts.is_enabled ? "enabled" : "disabled";
  const auto append = [&text](const char* kind, const std::string& field) {
    absl::StrAppend(&text, kind, field.size(), ":", field);
  };
  for (const auto& [name, user] : accounts.users) {
    append("user", name);
    if (user.has_password) append("password", user.password_hash);
    for (const std::string& role : user.roles) append("has", role);
  }
  for (const auto& [name, permissions] : accounts.roles) {
    append("role", name);
    for (const auto& [range, type] : permissions) {
      append("key", range.first);
      append("end", range.second);
      append("type", absl::StrCat(static_cast<int>(type)));
    }
  }
  return kw_crc32c(0, text.data(), text.size());
}

// Returns a checksum that needs no snapshot, and that changes whenever the accounts do. Adding one of the migration's own
// roles leaves it alone. On etcd 3.4, it misses a change of a password.
absl::StatusOr<int64_t> ChecksumAuthVersion(Cluster* cluster) {
  KW_ASSIGN_OR_RETURN(const auto auth, ReadAuthStatus(cluster));
  if (!auth.has_header()) {
    KW_ASSIGN_OR_RETURN(const auto accounts, ListAccounts(cluster));
    return ChecksumAccounts(accounts);
  }
  etcdserverpb::AuthRoleListResponse list;
  KW_RETURN_IF_ERROR(cluster->Call(kRoleList, {}, &list));
  const int64_t own_roles = std::ranges::count_if(
      list.roles(), [](const std::string& name) { return name.starts_with(migration::kRolePrefix); });
  const std::string text = absl::StrCat(static_cast<int64_t>(auth.authrevision()) - own_roles,
                                        auth.enabled() ? " enabled" : " disabled");
  return int64_t{kw_crc32c(0, text.data(), text.size())};
}

// Names the users, roles and switch that differ.
std::vector<std::string> NameDifferences(const Accounts& a, const Accounts& b) {
  std::set<std::string> names;
  const auto add_changed = [&names](const char* kind, const auto& first, const auto& second) {
    for (const auto& [name, value] : first) {
      const auto other = second.find(name);
      if (other == second.end() || other->second != value) names.insert(kind + QuoteForTerminal(name));
    }
  };
  for (const auto& [first, second] : {std::pair(&a, &b), std::pair(&b, &a)}) {
    add_changed("user ", first->users, second->users);
    add_changed("role ", first->roles, second->roles);
  }
  if (a.is_enabled != b.is_enabled) names.insert("whether authentication is enabled");
  return {names.begin(), names.end()};
}

// Changes a cluster from `current` to `wanted`, and stops at the first error.
class AccountWriter {
 public:
  AccountWriter(Cluster* cluster, const Accounts& wanted, const Accounts& current, bool writes_passwords)
      : cluster_(cluster), wanted_(wanted), current_(current), writes_passwords_(writes_passwords) {}

  absl::Status Run(int* change_count) {
    if (!wanted_.is_enabled && current_.is_enabled) Send(kAuthDisable, [](auto*) {});
    for (const auto& role : current_.roles) {
      if (wanted_.roles.contains(role.first)) continue;
      Send(kRoleDelete, [&](auto* request) { request->set_role(role.first); });
    }
    for (const auto& user : current_.users) {
      if (wanted_.users.contains(user.first)) continue;
      Send(kUserDelete, [&](auto* request) { request->set_name(user.first); });
    }
    for (const auto& [name, permissions] : wanted_.roles) WriteRole(name, permissions);
    for (const auto& [name, user] : wanted_.users) WriteUser(name, user);
    // A new user root whose password was not copied could never log in.
    const bool can_log_in = writes_passwords_ || current_.users.contains("root");
    if (wanted_.is_enabled && !current_.is_enabled && can_log_in) Send(kAuthEnable, [](auto*) {});
    *change_count += change_count_;
    return status_;
  }

 private:
  template <typename Request, typename Response, typename Fill>
  void Send(const Method<Request, Response>& method, const Fill& fill) {
    if (!status_.ok()) return;
    Request request;
    Response response;
    fill(&request);
    status_ = cluster_->Call(method, request, &response);
    change_count_ += status_.ok() ? 1 : 0;
  }

  void WriteRole(const std::string& name, const Permissions& permissions) {
    const auto found = current_.roles.find(name);
    const Permissions had = found == current_.roles.end() ? Permissions() : found->second;
    if (found == current_.roles.end()) Send(kRoleAdd, [&](auto* request) { request->set_name(name); });
    for (const auto& entry : had) {
      if (permissions.contains(entry.first)) continue;
      Send(kRoleRevokePermission, [&](auto* request) {
        request->set_role(name);
        request->set_key(entry.first.first);
        request->set_range_end(entry.first.second);
      });
    }
    for (const auto& entry : permissions) {
      const auto same = had.find(entry.first);
      if (same != had.end() && same->second == entry.second) continue;
      Send(kRoleGrantPermission, [&](auto* request) {
        request->set_name(name);
        request->mutable_perm()->set_permtype(entry.second);
        request->mutable_perm()->set_key(entry.first.first);
        request->mutable_perm()->set_range_end(entry.first.second);
      });
    }
  }

  void WriteUser(const std::string& name, const Account& user) {
    const auto found = current_.users.find(name);
    const bool is_kept = found != current_.users.end() && found->second.has_password == user.has_password;
    const Account had = is_kept ? found->second : Account();
    if (found != current_.users.end() && !is_kept) {
      Send(kUserDelete, [&](auto* request) { request->set_name(name); });
    }
    if (!is_kept) {
      Send(kUserAdd, [&](auto* request) {
        request->set_name(name);
        request->mutable_options()->set_no_password(!user.has_password);
        // Nobody knows this password, which stays until the hash replaces it.
        std::random_device random;
        if (user.has_password) request->set_password(absl::StrCat(random(), random(), random(), random()));
      });
    }
    if (writes_passwords_ && user.password_hash != had.password_hash) {
      Send(kUserChangePassword, [&](auto* request) {
        request->set_name(name);
        request->set_hashedpassword(EncodeBase64(user.password_hash));
      });
    }
    for (const std::string& role : had.roles) {
      const bool was_deleted = current_.roles.contains(role) && !wanted_.roles.contains(role);
      if (user.roles.contains(role) || was_deleted) continue;
      Send(kUserRevokeRole, [&](auto* request) {
        request->set_name(name);
        request->set_role(role);
      });
    }
    for (const std::string& role : user.roles) {
      const bool was_deleted = current_.roles.contains(role) && !wanted_.roles.contains(role);
      if (had.roles.contains(role) && !was_deleted) continue;
      Send(kUserGrantRole, [&](auto* request) {
        request->set_user(name);
        request->set_role(role);
      });
    }
  }

  Cluster* const cluster_;
  const Accounts &wanted_, &current_;
  const bool writes_passwords_;
  absl::Status status_;
  int change_count_ = 0;
};

Accounts DropPasswords(Accounts accounts) {
  for (auto& user : accounts.users) user.second.password_hash.clear();
  return accounts;
}

}  // namespace

absl::StatusOr<std::vector<std::string>> CompareUsers(Cluster* primary, Cluster* copy) {
  KW_ASSIGN_OR_RETURN(const auto wanted, ListAccounts(primary));
  KW_ASSIGN_OR_RETURN(const auto current, ListAccounts(copy));
  KW_ASSIGN_OR_RETURN(const auto primary_auth, ReadAuthStatus(primary));
  KW_ASSIGN_OR_RETURN(const auto copy_auth, ReadAuthStatus(copy));
  std::vector<std::string> names = NameDifferences(wanted, current);
  if (primary_auth.has_header() && copy_auth.has_header() && primary_auth.enabled() != copy_auth.enabled()) {
    names.emplace_back("whether authentication is enabled");
  }
  return names;
}

absl::Status CheckFencedUsers(Cluster* primary, Cluster* copy) {
  KW_ASSIGN_OR_RETURN(const auto record, primary->ReadNote(NoteKind::kFencedUsers));
  if (!record) {
    KW_ASSIGN_OR_RETURN(const auto names, CompareUsers(primary, copy));
    if (names.empty()) return absl::OkStatus();
    return absl::UnknownError(absl::StrCat("The clusters differ in: ", Joined(names, ", "),
                                           ". No record shows whether that was changed on ", primary->name(),
                                           ", or behind the fence of ", copy->name()));
  }
  KW_ASSIGN_OR_RETURN(const auto version, ChecksumAuthVersion(copy));
  if (version == record->extra) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto current, ReadAccounts(copy));
  if (ChecksumAccounts(current) == record->value) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto serving, ReadAccounts(primary));
  const std::vector<std::string> names = NameDifferences(serving, current);
  if (names.empty()) return absl::OkStatus();
  const bool have_both_changed = ChecksumAccounts(serving) != record->value;
  return absl::DataLossError(absl::StrCat(
      "Users or roles were changed behind the fence of ", copy->name(),
      have_both_changed ? ", and also on " + primary->name() : "",
      ". The clusters differ in: ", Joined(names, ", "), ". Repeat the changes that you need on ",
      primary->name(), ", because its users overwrite the others. Then run `keywayctl migrate unfence`"));
}

absl::StatusOr<int64_t> ReadAuthStamp(Cluster* cluster) {
  KW_ASSIGN_OR_RETURN(const auto auth, ReadAuthStatus(cluster));
  // Enabling authentication does not advance the auth revision.
  return static_cast<int64_t>(2 * auth.authrevision()) + (auth.enabled() ? 2 : 1);
}

absl::Status UserSync::Run() {
  KW_ASSIGN_OR_RETURN(const auto primary_version, ReadAuthVersion(primary_));
  KW_ASSIGN_OR_RETURN(const auto copy_version, ReadAuthVersion(copy_));
  if (primary_version == primary_version_ && copy_version == copy_version_) return result_;
  primary_version_.clear();
  copy_version_ = copy_version;
  result_ = Synchronize();
  // Another process may be making the same changes.
  if (absl::IsAlreadyExists(result_) || absl::IsNotFound(result_))
    return absl::UnavailableError(result_.message());
  if (result_.ok() || absl::IsFailedPrecondition(result_)) primary_version_ = primary_version;
  return result_;
}

absl::Status UserSync::Synchronize() {
  const auto find_differences = [this](const Accounts& a, const Accounts& b) {
    return options_.skips_passwords ? NameDifferences(DropPasswords(a), DropPasswords(b))
                                    : NameDifferences(a, b);
  };
  KW_ASSIGN_OR_RETURN(const auto version, ChecksumAuthVersion(primary_));
  KW_ASSIGN_OR_RETURN(const auto wanted, ReadAccounts(primary_));
  checksums_ = {ChecksumAccounts(wanted), version};
  KW_ASSIGN_OR_RETURN(const auto current, ReadAccounts(copy_));
  if (find_differences(wanted, current).empty()) return absl::OkStatus();
  KW_ASSIGN_OR_RETURN(const auto server, copy_->Describe());
  KW_ASSIGN_OR_RETURN(const auto is_copy, copy_->IsCopy());
  if (options_.needs_copy_mark && !is_copy)
    return absl::CancelledError(copy_->name() + " is no longer a copy");
  const bool writes_passwords = server.AcceptsPasswordHashes() && !options_.skips_passwords;
  KW_RETURN_IF_ERROR(AccountWriter(copy_, wanted, current, writes_passwords).Run(&change_count_));
  KW_ASSIGN_OR_RETURN(const auto written_version, ReadAuthVersion(copy_));
  copy_version_ = written_version;
  KW_ASSIGN_OR_RETURN(const auto written, ReadAccounts(copy_));
  const std::vector<std::string> differences = find_differences(wanted, written);
  if (differences.empty()) return absl::OkStatus();
  std::string message = absl::StrCat("after the users and roles were copied, ", copy_->name(),
                                     " still differs in: ", Joined(differences, ", "));
  if (!server.AcceptsPasswordHashes()) {
    absl::StrAppend(&message, ". etcd ", server.version,
                    " cannot take a password's hash. Upgrade it to 3.5, or set these passwords there with "
                    "`keywayctl user passwd` and add --skip-passwords");
  }
  return absl::FailedPreconditionError(message);
}

}  // namespace keyway::ctl::migrate
