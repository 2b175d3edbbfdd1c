// SPDX-License-Identifier: Apache-2.0
//
// Opens a TCP connection to a host that may have several addresses.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

#include "absl/status/statusor.h"

namespace keyway::ctl {

// Returns a connected, non-blocking socket. An empty host is this machine. An address that stays silent delays the next
// one only briefly, and remains a candidate until `deadline` (RFC 8305).
//
// The name lookup may take `lookup_timeout` and does not count against `deadline`. Its duration is added to `*lookup_time`.
absl::StatusOr<int> DialTcp(const std::string& host, uint16_t port,
                            std::chrono::steady_clock::time_point deadline,
                            std::chrono::nanoseconds lookup_timeout, std::chrono::nanoseconds* lookup_time);

}  // namespace keyway::ctl
