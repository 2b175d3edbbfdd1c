// SPDX-License-Identifier: Apache-2.0
//
// The names that `keywayctl migrate` and the server share. docs/adr/0039-a-migration-keeps-its-state-in-both-clusters.md
// gives the reasons.
#pragma once

#include <cstdint>
#include <string_view>

namespace keyway::migration {

// The roles whose names start with this prefix hold the state of a migration. They are neither copied nor restored.
inline constexpr std::string_view kRolePrefix = "keyway-migration-";
// A cluster with this role is a copy of another cluster. Keyway then refuses writes without kHeader, and lets no lease
// expire except the migration's own.
inline constexpr std::string_view kCopyRole = "keyway-migration-copy";
// The gRPC metadata that marks the requests of `keywayctl migrate`.
inline constexpr std::string_view kHeader = "keyway-migration";
// A CORRUPT alarm with this member ID is the fence of a cutover, and reports no damage. The bytes spell "migrate".
inline constexpr uint64_t kFenceMemberId = 0x6d696772617465;

// The migration's own leases have these upper 24 bits. etcd generates no such ID before the year 2057.
inline constexpr int64_t kLeasePrefix = 0x6b7780;
inline constexpr int kLeasePrefixShift = 40;
// The new cluster has the first of these leases from a cutover until the migration ends. It has the second while a trial
// confirms that the old cluster is a current copy. On a cluster without kCopyRole, the first alone means that the way back
// is lost or about to be.
inline constexpr int64_t kWayBackExpectedLease = 0x6b77809000000000;
inline constexpr int64_t kWayBackCurrentLease = 0x6b7780a000000000;

constexpr bool IsOwnLease(int64_t id) { return id >> kLeasePrefixShift == kLeasePrefix; }

}  // namespace keyway::migration
