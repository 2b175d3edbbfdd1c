// SPDX-License-Identifier: Apache-2.0
//
// Translates between the times and the revisions of a running cluster.
#pragma once

#include <cstdint>
#include <map>
#include <span>
#include <string>
#include <string_view>

#include "client/client.h"
#include "keys/kv.h"

namespace keyway::ctl {

// Reads the value of `flag` as microseconds since 1970, and refuses a time in the future.
Fault ParsePastTime(const std::string& text, uint64_t* time_us, std::string_view flag = "--time");
// Adapts a message of lib/backup, which calls the flag for a time --time, to a command that calls it `flag`.
std::string RenameTimeFlag(std::string_view message, std::string_view flag);

std::string FormatTimeUs(uint64_t time_us);

struct PastRevision {
  int64_t revision = 0;  // It is 0 if the cluster does not know the time.
  // Says why the revision is unknown, or that later revisions may have been written before the time. It is empty if the
  // revision is exact.
  std::string doubt;
  uint64_t oldest_us = 0;  // The oldest time that has a revision, or 0.
};

// With `is_local`, only the member at the endpoint is asked.
Fault FindPastRevision(Client* client, uint64_t time_us, bool is_local, PastRevision* out);

struct WriteTime {
  uint64_t time_us = 0;   // It is 0 if the time is unknown.
  bool is_exact = false;  // Otherwise the write may be much older.
};
using WriteTimes = std::map<int64_t, WriteTime>;

// Adds the times that the cluster knows for `revisions`. Only an exact time replaces one that `times` already has.
Fault ReadWriteTimes(Client* client, std::span<const int64_t> revisions, WriteTimes* times);

// Sets the revision of `request` for `get --time`, if that is exact. Returns the exit code of a reported error.
int SetRevisionByTime(Client* client, const std::string& time, etcdserverpb::RangeRequest* request);

}  // namespace keyway::ctl
