// SPDX-License-Identifier: Apache-2.0
//
// Supervisor: what the checker has of its own host (keyway.supervisor/1 and the log).
#pragma once

#include <string_view>

#include "keyway/checker.h"
#include "keyway/plugin.hpp"
#include "supervision/call_stack.h"

namespace keyway::check {

class Supervisor {
 public:
  Supervisor() = default;
  // `host` grants keyway.supervisor/1.
  explicit Supervisor(const kw_host* host)
      : host_(host),
        table_(HostService<kw_supervisor>(host, KW_SUPERVISOR)),
        supervision_(static_cast<const supervision::HostService*>(host->get(host, supervision::kHostService))),
        log_(host) {}

  bool is_there() const { return table_ != nullptr; }
  // KW_THREAD_
  uint32_t Thread() const { return table_->thread(host_); }
  // Both also in a signal handler.
  void Tell(std::string_view line) const { table_->tell(host_, Slice(line)); }
  [[noreturn]] void End() const {
    table_->end(host_);
    __builtin_unreachable();
  }
  const Logger& log() const { return log_; }
  // It is NULL unless the host reports crashes and hangs itself.
  const supervision::HostService* maybe_supervision() const { return supervision_; }
  void SaveFault(const supervision::PluginLabel& plugin, const char* function, const char* rule) const {
    if (supervision_ != nullptr) supervision_->save_fault(&plugin, function, rule);
  }

 private:
  const kw_host* host_ = nullptr;
  const kw_supervisor* table_ = nullptr;
  const supervision::HostService* supervision_ = nullptr;
  Logger log_;
};

}  // namespace keyway::check
