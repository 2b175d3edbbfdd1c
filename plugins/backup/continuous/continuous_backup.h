// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <thread>
#include <vector>

#include "context.h"
#include "hold_keeper.h"
#include "lag_meter.h"
#include "upkeep.h"
#include "uploader.h"

namespace keyway::backup {

// Runs the parts of a continuous backup, each on its own thread, so that a slow destination delays only the uploads.
class ContinuousBackup {
 public:
  // [control] The threads inherit the caller's signal mask.
  explicit ContinuousBackup(Context context);
  // Waits for the threads. `Context::stop` must be readable.
  ~ContinuousBackup();
  ContinuousBackup(const ContinuousBackup&) = delete;
  ContinuousBackup& operator=(const ContinuousBackup&) = delete;

  // [control] See Uploader. Call it before `Context::stop` becomes readable.
  void UploadLastChanges() { uploader_.UploadLastChanges(); }

 private:
  const Context context_;
  LagMeter lag_{context_.host};
  HoldKeeper hold_{&context_, &lag_};
  Upkeep upkeep_{&context_};
  Uploader uploader_{{&context_, &hold_, &lag_, &upkeep_}};
  std::vector<std::thread> threads_;
};

}  // namespace keyway::backup
