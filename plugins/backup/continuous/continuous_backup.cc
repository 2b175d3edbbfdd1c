// SPDX-License-Identifier: Apache-2.0
#include "continuous_backup.h"

#include <pthread.h>

#include <string>
#include <utility>

namespace keyway::backup {

ContinuousBackup::ContinuousBackup(Context context) : context_(std::move(context)) {
  const auto start = [this](const char* name, auto* part) {
    threads_.emplace_back([this, name, part] {
      constexpr int kTickMs = 100;
      pthread_setname_np(pthread_self(), name);
      do {
        CatchErrors([part] {  // The parts report their own failures, and the next tick tries again.
          part->Tick();
          return std::string();
        });
      } while (context_.Wait(kTickMs));
    });
  };
  start("kw-backup-hold", &hold_);
  start("kw-backup", &uploader_);
  start("kw-backup-tidy", &upkeep_);
}

ContinuousBackup::~ContinuousBackup() {
  for (std::thread& thread : threads_) thread.join();
}

}  // namespace keyway::backup
