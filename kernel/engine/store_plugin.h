// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <atomic>

#include "kernel/base/failure.h"
#include "keyway/kv_store.h"

namespace keyway::core {

// The plugin that holds the state on disk. Both outlive whoever is given this.
struct StorePlugin {
  kw_plugin* plugin = nullptr;
  const kw_kv_store* table = nullptr;
  std::atomic<FailureReason>* maybe_read_failure = nullptr;  // See Engine::read_failure_reason().

  // Records the reason for a failed read, and returns the plugin's message.
  const char* NoteReadFailure(const kw_error& error) const {
    if (maybe_read_failure != nullptr) maybe_read_failure->store(ClassifyPluginError(error));
    return error.text;
  }
};

}  // namespace keyway::core
