// SPDX-License-Identifier: Apache-2.0
//
// One line of the audit log: a JSON object. What is not printable ASCII of keys and names stands as \xNN, and so does a
// backslash, so that each line has one meaning. A range of keys is an array of its begin and its end, which is as etcd
// has it: "\x00" stands for all that follows.
#pragma once

#include <cstdint>
#include <iterator>
#include <string>
#include <string_view>

#include "keyway/observer.h"

namespace keyway::audit_file {

// What can be chosen to be logged. A request is of one of the first five, and of the last if it is that, too; what is no
// request is of the last alone.
enum : uint32_t {
  kReads = 1,
  kWrites = 2,
  kWatches = 4,
  kAuth = 8,    // Logins, users and roles.
  kAdmin = 16,  // Members, compactions, snapshots, alarms.
  kDenied = 32  // Whoever asked was not known, or may not; or it was malformed.
};
// Changes of the configuration are in this group too. No filter excludes it.
inline constexpr uint32_t kAlways = 64;
inline constexpr std::string_view kGroupNames[] = {"reads", "writes", "watches", "auth", "admin", "denied"};
// 0: there is no such.
constexpr uint32_t GroupNamed(std::string_view name) {
  for (size_t i = 0; i < std::size(kGroupNames); ++i) {
    if (name == kGroupNames[i]) return 1u << i;
  }
  return 0;
}
uint32_t GroupsOf(const kw_observed& request);

void AppendLine(const kw_observed& request, std::string* out);
// Returns the line that records a change of the logged groups.
std::string FormatFilterChange(uint64_t wall_ns, uint32_t old_groups, uint32_t new_groups);

// One datagram must hold a whole line. With its syslog header, this also fits rsyslog's default limit of 8 KiB.
inline constexpr size_t kShortLineBytesMax = 8000;
// Like AppendLine(), but shortens keys and names until the line fits. A shortened text ends with \... and the line gets
// "truncated":true.
void AppendShortLine(const kw_observed& request, std::string* out);

}  // namespace keyway::audit_file
