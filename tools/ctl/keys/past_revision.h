// SPDX-License-Identifier: Apache-2.0
//
// Finds the revision of a running cluster that a --time flag means.
#pragma once

#include <cstdint>
#include <string>

#include "client/client.h"
#include "keys/kv.h"

namespace keyway::ctl {

// Reads the value of --time as microseconds since 1970, and refuses a time in the future.
Fault ParsePastTime(const std::string& text, uint64_t* time_us);

std::string FormatTimeUs(uint64_t time_us);

struct PastRevision {
  int64_t revision = 0;  // It is 0 if the cluster does not know the time.
  // Says why the revision is unknown, or that later revisions may have been written before the time. It is empty if the
  // revision is exact.
  std::string doubt;
};

// With `is_local`, only the member at the endpoint is asked.
Fault FindPastRevision(Client* client, uint64_t time_us, bool is_local, PastRevision* out);

// Sets the revision of `request` for `get --time`, if that is exact. Returns the exit code of a reported error.
int SetRevisionByTime(Client* client, const std::string& time, etcdserverpb::RangeRequest* request);

}  // namespace keyway::ctl
