// SPDX-License-Identifier: Apache-2.0
//
// What a backup that was taken on a schedule is called, so that nobody has to open it to know what it is:
//
//   keyway-CLUSTER-20261223T180000Z-MEMBER-1234.db     all that the member had at revision 1234
//   keyway-CLUSTER-20261223T190000Z-MEMBER-1300.inc    what came since the one before it
//
// Both ids have 16 hexadecimal digits; the time is when it was begun, UTC.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace keyway {

struct BackupName {
  uint64_t cluster = 0, member = 0;
  int64_t time_s = 0;  // Since 1970.
  int64_t revision = 0;
  bool is_increment = false;

  std::string ToText() const;
  // "20261223T180000Z"
  std::string TimeText() const;
  friend bool operator==(const BackupName&, const BackupName&) = default;
};

// Nothing if it is any other name.
std::optional<BackupName> ParseBackupName(std::string_view text);

}  // namespace keyway
