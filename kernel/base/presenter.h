// SPDX-License-Identifier: Apache-2.0
//
// Presenter is the interface to the code that interprets and formats data for people. The kernel scans keys within the
// caller's permissions and budget, and carries reports between members. It knows neither what a search matches nor what
// a report says. tools/daemon/presentation implements the interface.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <functional>
#include <span>
#include <string>
#include <string_view>

#include "keyway/kernel.h"
#include "keyway/observer.h"

namespace keyway::core {

struct SlowRequest {
  uint16_t kind = 0;  // A KW_REQ_ or KW_OBSERVED_ constant.
  int32_t code = KW_OK;
  uint64_t wall_ns = 0;
  std::array<uint64_t, KW_AT_END> at_ns = {};
  std::string user, key;
};

// The kernel's input to a member's report. It is valid only during the call that receives it.
struct ReportFacts {
  bool is_for_admin = false;
  std::string_view metric_prefixes;
  uint64_t time_ms = 0;
  int64_t revision = 0;
  const kw_status* status = nullptr;
  const std::deque<SlowRequest>* slow_requests = nullptr;  // The newest comes first.
};

// Returns the KW_ENTRY_*_MATCHES flags of a key, or 0. It runs on the core thread, in time linear in its arguments.
using KeyMatcher = std::function<uint32_t(std::string_view key, std::string_view value)>;
// Returns a whole report, which peers drop if it exceeds kReportBytesMax. It runs once, on a worker thread.
using ReportWriter = std::function<std::string(std::span<const kw_sample> metrics)>;

// The core thread calls these functions, so they must not block.
class Presenter {
 public:
  virtual ~Presenter() = default;

  // Returns an empty function and fills `error` if the search is invalid. `request` outlives the matcher's calls.
  virtual KeyMatcher MakeKeyMatcher(const kw_browse_request& request, std::string* error) const = 0;
  [[nodiscard]] virtual ReportWriter BeginReport(const ReportFacts& facts) const = 0;
};

}  // namespace keyway::core
