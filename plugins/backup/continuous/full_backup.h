// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <future>
#include <string>

#include "backup/continuous/names.h"
#include "context.h"

namespace keyway::backup {

// Takes and uploads the full backup of a new chain on a thread of its own, so that the previous chain can go on. The file
// is one that `etcdutl` can restore. The kernel's background budget sets the pace.
class FullBackup {
 public:
  struct Result {
    absl::Status status;
    continuous::BaseName name;
    uint64_t history = 0;
  };

  // The context must outlive this object. The chain joins the branch of `mark`, unless the history has changed.
  FullBackup(const Context* context, const continuous::BranchMark& mark);
  // Cancels a backup that is still running.
  ~FullBackup();
  FullBackup(const FullBackup&) = delete;
  FullBackup& operator=(const FullBackup&) = delete;

  [[nodiscard]] bool is_done() const {
    return result_.wait_for(std::chrono::seconds(0)) != std::future_status::timeout;
  }
  // Call it once.
  Result TakeResult() { return result_.get(); }

  const int64_t begun_ms;  // It is monotonic.
  const int64_t revision;  // The backup has at least this revision.

 private:
  const int cancel_;
  std::future<Result> result_;
};

}  // namespace keyway::backup
