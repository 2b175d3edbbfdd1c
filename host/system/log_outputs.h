// SPDX-License-Identifier: Apache-2.0
//
// The destinations of the log, and the rotation of those that are files. keyway-etcd opens them for --log-outputs, and passes
// them to keywayd (tools/etcd/log_files.h).
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"

namespace keyway {

struct LogOutput {
  int fd = 2;             // It stays open until the process ends.
  std::string path = {};  // The file is rotated unless this is empty.
  uint64_t bytes_max = 0;
  bool uses_local_time = false;
  std::vector<std::string> tidy_command = {};  // It deletes and compresses rotated files. It may be empty.
};

// Starts a new file when the log file is full. The descriptor keeps its number, so crash reports follow it. An instance
// belongs to the thread that writes the file.
class LogRotator {
 public:
  // Runs the tidy command once, for the files of earlier processes.
  explicit LogRotator(LogOutput output);

  // Rotates the file if `line_bytes` more would exceed its limit. After a failure the old file stays in use, and each further
  // line causes another attempt. Only the first of consecutive failures is returned.
  absl::Status MakeRoom(size_t line_bytes, uint64_t wall_ns);

 private:
  struct TidyRequests;
  absl::Status Rotate(uint64_t wall_ns) const;
  void RequestTidying();

  const LogOutput output_;
  const std::shared_ptr<TidyRequests> requests_;
  bool is_failing_ = false;
};

}  // namespace keyway
