// SPDX-License-Identifier: Apache-2.0
//
// Requests that the kernel receives in place of a client's, so that the reply reveals only what the policies have allowed.
// Each must be submitted once. It then completes the original request, and deletes itself.
#pragma once

#include <cstdint>
#include <memory>
#include <span>

#include "keyway/kernel.h"

namespace keyway::admission {

// This flag of a KW_REQ_INSPECT_CLUSTER selects the reports for a user without the role root. It is no part of the ABI.
inline constexpr uint16_t kPlainViewFlag = 1U << 15;

struct ReplyReleaser {
  void operator()(kw_reply* reply) const { reply->release(reply); }
};
using OwnedReply = std::unique_ptr<kw_reply, ReplyReleaser>;

// Returns the sorted keys of a reply to KW_REQ_LEASE_TIME_TO_LIVE, which may be null.
std::span<const kw_slice> GetLeaseKeys(const OwnedReply& reply);
bool IsKeyBefore(kw_slice a, kw_slice b);

// Stands in for a request for the keys of a lease. It removes the keys that were attached after `allowed` was read.
kw_request* MakeFilteredLeaseQuery(kw_request* original, OwnedReply allowed);
// Stands in for the inspection by an administrator who may not read all keys.
kw_request* MakePlainInspection(kw_request* original);

}  // namespace keyway::admission
