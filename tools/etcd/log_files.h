// SPDX-License-Identifier: Apache-2.0
//
// The destinations of --log-outputs, and the rotated files of --enable-log-rotation.
//
// The launcher opens the destinations, and keywayd inherits them (host/system/log_outputs.h). keywayd renames a full file to
// NAME-2006-01-02T15-04-05.000.EXT, as etcd does. It then runs this program with kTidyLogsFlag, which deletes and compresses
// rotated files. keywayd therefore needs no compression library.
#pragma once

#include <cstdint>
#include <ctime>
#include <string>
#include <vector>

#include "host/system/log_outputs.h"

namespace keyway::etcd_flags {

// Its arguments are the log file and the result of FormatRotation().
inline constexpr char kTidyLogsFlag[] = "--internal-tidy-logs";

struct LogRotation {
  int64_t size_max_mib = 100;
  int64_t age_max_days = 0;  // 0 means no limit.
  int64_t backups_max = 0;   // 0 means no limit.
  bool uses_local_time = false;
  bool compresses = false;
};

// Reads the JSON of --log-rotation-config-json. Returns what is wrong with it, or an empty string.
std::string ParseRotation(const std::string& json, LogRotation* out);
std::string FormatRotation(const LogRotation& rotation);

// Deletes the rotated files of `path` that are too old or too many, and compresses the others if `rotation` says so. Returns
// an error message, or an empty string.
std::string TidyRotatedLogs(const std::string& path, const LogRotation& rotation, std::time_t now);

// The open destinations. They stay open until the process ends, also across exec().
class LogOutputs {
 public:
  // Each name is "stderr", "stdout" or a path. Unless stderr is among them, the first takes its place, and so also gets crash
  // reports. Only the first must open: a later one that fails causes a warning. Returns an error message, or an empty string.
  // A second call has no effect.
  std::string Open(const std::vector<std::string>& names, bool creates_directories,
                   std::vector<std::string>* warnings);
  void Write(const std::string& text) const;
  // Returns the destinations for a logger. `maybe_rotation` is null without rotation.
  [[nodiscard]] std::vector<LogOutput> Describe(const LogRotation* maybe_rotation) const;

 private:
  struct Output {
    int fd;
    std::string path;  // Empty unless it is a regular file that can be rotated.
  };
  std::vector<Output> outputs_ = {{2, ""}};
  bool is_open_ = false;
};

}  // namespace keyway::etcd_flags
