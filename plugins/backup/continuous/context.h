// SPDX-License-Identifier: Apache-2.0
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "backup/continuous/catalog.h"
#include "backup/place.h"
#include "keyway/ask.hpp"
#include "keyway/kernel.h"
#include "keyway/keys.h"
#include "keyway/live.hpp"
#include "keyway/log.hpp"
#include "keyway/metrics.hpp"
#include "keyway/plugin.hpp"

namespace keyway::backup {

// The live options of a continuous backup.
struct ContinuousOptions {
  int64_t upload_every_ms = 0, full_every_ms = 0, retention_ms = 0;
  int64_t hold_ms_max = 0;
  uint64_t hold_bytes_max = 0;
  bool is_on_all = false;
};

// What the threads of a continuous backup share. It does not change, so any thread may use it.
struct Context {
  const kw_host* host = nullptr;
  const kw_node_state* node = nullptr;
  const kw_keys* maybe_keys = nullptr;
  const LiveValue<ContinuousOptions>* live_options = nullptr;
  std::string to, work_dir;
  S3Access access;
  int stop = -1;  // It becomes readable when the plugin stops.
  Logger log;
  Clock clock;
  Gauge last_success, last_failure, last_bytes;

  [[nodiscard]] ContinuousOptions options() const { return *live_options->Get(); }
  [[nodiscard]] int64_t WallMs() const { return static_cast<int64_t>(clock.WallNs() / 1'000'000); }
  [[nodiscard]] int64_t MonoMs() const { return static_cast<int64_t>(clock.MonoNs() / 1'000'000); }
  // Returns false, at once, if the plugin is stopping.
  [[nodiscard]] bool Wait(int wait_ms) const;

  // Returns whether this member should upload now.
  [[nodiscard]] bool IsUploader() const;
  // Returns whether this member may continue and delete the chain.
  [[nodiscard]] bool IsOwn(const continuous::Chain& chain) const;
  // Returns the path at which this member assembles one kind of file, after deleting what a crash has left there.
  [[nodiscard]] std::string ClearPartPath(std::string_view kind) const;
  // Returns an error text unless this member has applied every write that was acknowledged before the call.
  [[nodiscard]] std::string ConfirmCurrent() const;

  template <typename Request>
  Answer Ask(uint16_t kind, Request request) const {
    return Asker(host, {.kind = KW_CALLER_INTERNAL}).Ask(kind, &request);
  }
  [[nodiscard]] Answer AskSnapshot(uint64_t id, uint64_t flags) const;
};

// Reads a field of kw_node_state, which the kernel keeps current.
template <typename Number>
Number Load(const Number& cell) {
  return __atomic_load_n(&cell, __ATOMIC_RELAXED);
}

// Returns the error text of `work`, or that of an exception.
std::string CatchErrors(const std::function<std::string()>& work);

}  // namespace keyway::backup
