// SPDX-License-Identifier: Apache-2.0
//
// These requests replace a client's request, so that the reply contains only the keys that the policies allow.
// Each must be submitted once. It then completes the original request, and deletes itself.
#pragma once

#include <cstdint>
#include <memory>
#include <span>

#include "keyway/kernel.h"

namespace keyway::admission {

// This flag of a KW_REQ_INSPECT_CLUSTER selects the reports for a user without the role root. It is not part of the ABI.
inline constexpr uint16_t kPlainViewFlag = 1U << 15;

struct ReplyReleaser {
  void operator()(kw_reply* reply) const { reply->release(reply); }
};
using OwnedReply = std::unique_ptr<kw_reply, ReplyReleaser>;

// Returns the sorted keys of a reply to KW_REQ_LEASE_TIME_TO_LIVE, which may be null.
std::span<const kw_slice> GetLeaseKeys(const OwnedReply& reply);
bool IsKeyBefore(kw_slice a, kw_slice b);

// Replaces a request for the keys of a lease. It removes the keys that were attached after `allowed` was read.
kw_request* MakeFilteredLeaseQuery(kw_request* original, OwnedReply allowed);
// Replaces an administrator's inspection with one that names no keys, if a policy denies access to all keys.
kw_request* MakePlainInspection(kw_request* original);

}  // namespace keyway::admission
