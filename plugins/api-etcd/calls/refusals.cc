// SPDX-License-Identifier: Apache-2.0
#include "calls/refusals.h"

#include <utility>

#include "keyway/slice.hpp"
#include "options.h"
#include "server.h"

namespace keyway::api_etcd {

void Refusals::Tell(const Server& server, const kw_caller& caller, std::string_view rpc, int32_t code,
                    uint64_t arrived_ns, uint64_t now_ns) {
  kw_observed refused = {};
  {
    std::lock_guard lock(mutex_);
    const uint64_t second = now_ns / 1'000'000'000;
    if (second > second_) {  // The times of different threads may arrive out of order.
      second_ = second;
      told_ = 0;
    }
    if (told_ == kRefusalsToldPerSecond) {
      ++left_out_;
      return;
    }
    ++told_;
    refused.id = std::exchange(left_out_, 0);
  }
  refused.size = sizeof refused;
  refused.kind = KW_OBSERVED_REFUSED;
  refused.code = code;
  refused.caller = caller;
  refused.at_ns[KW_AT_SUBMIT] = arrived_ns;
  refused.subject = Slice(rpc.substr(0, kRefusedNameBytesMax));
  server.kernel->observe(server.host, &refused);
}

}  // namespace keyway::api_etcd
