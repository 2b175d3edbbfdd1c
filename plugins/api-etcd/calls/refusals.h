// SPDX-License-Identifier: Apache-2.0
//
// Tells the observers of what the kernel never hears of: malformed requests, and those that end while they wait in this
// plugin. Only a few are reported in each second, with the number of the others.
#pragma once

#include <cstdint>
#include <mutex>
#include <string_view>

#include "keyway/observer.h"

namespace keyway::api_etcd {

struct Server;

// For all threads.
class Refusals {
 public:
  void Tell(const Server& server, const kw_caller& caller, std::string_view rpc, int32_t code,
            uint64_t arrived_ns, uint64_t now_ns);

 private:
  std::mutex mutex_;
  uint64_t second_ = 0;  // The present one, in which so many were told of:
  int64_t told_ = 0;
  int64_t left_out_ = 0;  // Since the last one that was told of.
};

}  // namespace keyway::api_etcd
