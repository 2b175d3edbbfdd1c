// SPDX-License-Identifier: Apache-2.0
//
// Reads all that a backup has beside its keys, for the offline and the online restore.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "backup/read/backup_state.h"
#include "backup/read/prefix_copy.h"
#include "host/common/protocol.h"
#include "keyway/restore.h"

namespace keyway::ctl {

// Leases come from the end of a backup. One that ended between the chosen revision and that end still had keys, which would
// stay forever without it. It gets the default TTL of an etcd client's session.
inline constexpr uint64_t kEndedLeaseTtlS = 60;

// These leave out the state of a migration.
std::vector<protocol::Lease> ReadBackupLeases(const BackupState& state);
restore::Target ReadUsersAndRules(const BackupState& state);

// Returns the leases that an offline restore creates.
std::vector<protocol::Lease> ListRestoredLeases(const BackupState& state, const PrefixCopy* maybe_copy);
// Returns the lines that tell how long the restored leases can hold locks.
std::string DescribeRestoredLeases(uint64_t longest_ttl_s, bool can_be_renewed);

}  // namespace keyway::ctl
