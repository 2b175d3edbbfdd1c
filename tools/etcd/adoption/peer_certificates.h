// SPDX-License-Identifier: Apache-2.0
//
// The part of --check-adoption that verifies the member's peer certificates. A running etcd can hide a fault in them, because
// its connections are already open.
#pragma once

#include "absl/status/status.h"
#include "adoption/decision.h"
#include "flags.h"

namespace keyway::etcd_flags {

// Checks that a member with the same flags would accept this member's certificates now. Files that cannot be read are left
// to the check of the configuration.
absl::Status CheckPeerCertificates(const Settings& settings, const Report& own);

}  // namespace keyway::etcd_flags
