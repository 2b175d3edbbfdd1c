// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <thread>

#include "backup/continuous/names.h"
#include "context.h"

namespace keyway::backup {

// Takes and uploads the full backup of a new chain on a thread of its own, so that the previous chain can go on.
class FullBackup {
 public:
  // The backup is dated `earliest_ms` or later. The context must outlive this object.
  FullBackup(const Context* context, int64_t earliest_ms);
  // Cancels a backup that is still running.
  ~FullBackup();
  FullBackup(const FullBackup&) = delete;
  FullBackup& operator=(const FullBackup&) = delete;

  [[nodiscard]] bool is_done() const { return is_done_; }
  // These two are valid once it is done.
  [[nodiscard]] const std::string& error() const { return error_; }
  [[nodiscard]] const continuous::BaseName& name() const { return name_; }

 private:
  std::string Take(const std::string& path, int64_t earliest_ms);

  const Context* const context_;
  const int cancel_;
  std::string error_;
  continuous::BaseName name_;
  std::atomic<bool> is_done_ = false;
  std::thread thread_;
};

}  // namespace keyway::backup
