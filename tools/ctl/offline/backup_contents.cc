// SPDX-License-Identifier: Apache-2.0
#include "offline/backup_contents.h"

#include <algorithm>
#include <array>
#include <format>
#include <set>
#include <string>
#include <string_view>

#include "etcd/auth.pb.h"
#include "keyway/migration.h"

namespace keyway::ctl {

std::vector<protocol::Lease> ReadBackupLeases(const BackupState& state) {
  std::vector<protocol::Lease> leases;
  state.Visit("lease", [&leases](std::string_view, std::string_view value) {
    std::array<uint64_t, 4> fields = {};
    VisitFields(value, [&fields](uint32_t field, uint64_t number, std::string_view) {
      if (field < fields.size()) fields[field] = number;
    });
    if (!migration::IsOwnLease(static_cast<int64_t>(fields[1])))
      leases.push_back({fields[1], fields[2], std::min(fields[2], fields[3])});
  });
  return leases;
}

std::vector<protocol::Lease> ListRestoredLeases(const BackupState& state, const PrefixCopy* maybe_copy) {
  std::set<uint64_t> missing;  // At its end, a file has the leases of all its keys.
  if (maybe_copy != nullptr) {
    missing = maybe_copy->leases;
  } else if (state.revision() != state.last_file().summary().end()) {
    missing = state.GetKeys().ListLeases();
  }
  std::vector<protocol::Lease> leases;
  for (const protocol::Lease& lease : ReadBackupLeases(state)) {
    if (maybe_copy != nullptr && !maybe_copy->leases.contains(lease.id)) continue;
    leases.push_back(lease);
    missing.erase(lease.id);
  }
  for (const uint64_t id : missing) leases.push_back({id, kEndedLeaseTtlS, 0});
  return leases;
}

std::string DescribeRestoredLeases(uint64_t longest_ttl_s, bool can_be_renewed) {
  return std::format(
      "Longest lease TTL: {} s. The restored leases start their TTLs again{} can block other clients for "
      "that long.\n"
      "To release a lock sooner, make sure that its owner has stopped, and run `keywayctl lease revoke ID`.",
      longest_ttl_s,
      can_be_renewed ? ", so the lock of a stopped owner" : " and cannot be renewed, so a restored lock");
}

restore::Target ReadUsersAndRules(const BackupState& state) {
  restore::Target target;
  state.Visit("auth", [&target](std::string_view key, std::string_view value) {
    if (key == "authEnabled") target.is_auth_enabled = value == "\1";
  });
  state.Visit("authUsers", [&target](std::string_view, std::string_view value) {
    authpb::User user;
    (void)user.ParseFromArray(value.data(), static_cast<int>(value.size()));
    target.users.push_back({user.name(),
                            user.password(),
                            user.options().no_password(),
                            {user.roles().begin(), user.roles().end()}});
  });
  state.Visit("authRoles", [&target](std::string_view, std::string_view value) {
    authpb::Role role;
    (void)role.ParseFromArray(value.data(), static_cast<int>(value.size()));
    if (role.name().starts_with(migration::kRolePrefix)) return;
    restore::Role& item = target.roles.emplace_back(role.name());
    for (const authpb::Permission& one : role.keypermission())
      item.permissions.push_back({static_cast<uint32_t>(one.permtype()), one.key(), one.range_end()});
  });
  state.VisitRules([&target](uint32_t kind, std::string_view name, std::string_view value) {
    target.rules.push_back({kind, std::string(name), std::string(value)});
  });
  return target;
}

}  // namespace keyway::ctl
