// SPDX-License-Identifier: Apache-2.0
#include "state_table.h"

#include <algorithm>
#include <cstdint>

#include "backup/digest.h"
#include "keyway/etcd_file.hpp"

namespace keyway::backup {

void StateTable::Add(const kw_snapshot& chunk) {
  leases_.insert(leases_.end(), chunk.leases, chunk.leases + chunk.lease_count);
  EtcdFile encoder;
  for (size_t i = 0; i < chunk.user_count; ++i) encoder.Add(chunk.users[i]);
  for (size_t i = 0; i < chunk.role_count; ++i) encoder.Add(chunk.roles[i]);
  for (size_t i = 0; i < chunk.rule_count; ++i) encoder.Add(chunk.rules[i]);
  if (chunk.auth_revision != 0) encoder.SetAuth(chunk.is_auth_enabled != 0, chunk.auth_revision);
  encoder.VisitUsersAndRules(
      [this](std::string_view bucket, const std::string& key, const std::string& value) {
        items_[{std::string(bucket), key}] = value;
      });
}

std::string StateTable::ComputeDigest() const {
  BackupDigest digest;
  const auto add = [&digest](std::string_view bytes) {
    digest.Add(std::to_string(bytes.size()) + ":");
    digest.Add(bytes);
  };
  add({reinterpret_cast<const char*>(leases_.data()), leases_.size() * sizeof(kw_snapshot_lease)});
  for (const auto& [name, value] : items_) {
    add(name.first);
    add(name.second);
    add(value);
  }
  return digest.End();
}

bool StateTable::VisitLeaseChanges(const StateTable& before, continuous::StepVisitor* visitor) const {
  const auto visit = [visitor](const kw_snapshot_lease& lease, bool is_delete) {
    const auto [key, value] = EtcdFile::EncodeLease(lease);
    return visitor->ChangeState(
        {"lease", key, is_delete ? std::string_view() : std::string_view(value), is_delete});
  };
  auto old = before.leases_.begin();
  for (const kw_snapshot_lease& lease : leases_) {
    for (; old != before.leases_.end() && static_cast<uint64_t>(old->id) < static_cast<uint64_t>(lease.id);
         ++old) {
      if (!visit(*old, true)) return false;
    }
    const bool existed = old != before.leases_.end() && old->id == lease.id;
    if ((!existed || old->granted_ttl_s != lease.granted_ttl_s) && !visit(lease, false)) return false;
    if (existed) ++old;
  }
  return std::all_of(old, before.leases_.end(),
                     [&](const kw_snapshot_lease& lease) { return visit(lease, true); });
}

bool StateTable::VisitChanges(const StateTable& before, continuous::StepVisitor* visitor) const {
  for (const auto& [name, value] : before.items_) {
    if (!items_.contains(name) && !visitor->ChangeState({name.first, name.second, {}, true})) return false;
  }
  for (const auto& [name, value] : items_) {
    const auto old = before.items_.find(name);
    const bool is_same = old != before.items_.end() && old->second == value;
    if (!is_same && !visitor->ChangeState({name.first, name.second, value, false})) return false;
  }
  return VisitLeaseChanges(before, visitor);
}

}  // namespace keyway::backup
