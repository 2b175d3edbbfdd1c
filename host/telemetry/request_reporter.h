// SPDX-License-Identifier: Apache-2.0
//
// RequestReporter tells the observer plugins about finished requests and about watches. It also logs slow requests, and
// keeps the latest ones for the member's report. It belongs to the core thread.
#pragma once

#include <cstdint>
#include <string_view>
#include <vector>

#include "host/telemetry/observers.h"
#include "host/telemetry/slow_requests.h"
#include "kernel/api/view.h"
#include "kernel/base/clock.h"
#include "kernel/base/host.h"

namespace keyway::core {

class RequestReporter {
 public:
  // The pointers are borrowed, and must outlive this object.
  RequestReporter(const LiveOptions* options, Logger* logger, Clock* clock, Observers* maybe_observers)
      : options_(options), logger_(logger), clock_(clock), maybe_observers_(maybe_observers) {}

  // Host describes the functions of the same names.
  [[nodiscard]] bool WantsRequestTimes() const {
    return maybe_observers_ != nullptr || options_->slow_request_ms != 0 || logs_requests();
  }
  [[nodiscard]] bool IsBacklogged() const {
    return maybe_observers_ != nullptr && maybe_observers_->is_full();
  }
  void OnRequestEnded(const kw_request& request, Outcome outcome, const kw_reply* maybe_reply,
                      const RequestTimes& times, uint64_t now_ns);
  // Logs and keeps a request that an API plugin has ended by itself, if it was slow. The observers have it already.
  void OnEndedInPlugin(const SlowRequest& request);
  void OnWatchOpened(uint64_t id, const kw_watch& watch, Outcome outcome);
  void OnWatchEnded(uint64_t id, const kw_caller& caller, kw_slice key, kw_slice end, Outcome outcome);
  void OnTurnEnd(bool is_last) {
    if (maybe_observers_ != nullptr) maybe_observers_->Flush(is_last);
  }

  // Reports that `part` of this member has by itself done the work of a request of `kind`, on the object `id`.
  void OnOwnStep(std::string_view part, uint16_t kind, uint64_t id);

  [[nodiscard]] const SlowRequests& slow_requests() const { return slow_requests_; }

 private:
  [[nodiscard]] bool logs_requests() const { return logger_->Enabled(KW_LOG_DEBUG); }
  void ReportWatch(kw_observed* watch, Outcome outcome, kw_slice key, kw_slice end);
  void KeepIfSlow(const kw_request& request, const kw_observed& ended);
  void LogIfSlow(const kw_observed& request);
  void LogRequest(const kw_observed& request);

  const LiveOptions* const options_;
  Logger* const logger_;
  Clock* const clock_;
  Observers* const maybe_observers_;
  struct {
    uint64_t second = 0, lines = 0, suppressed = 0;
  } request_log_;
  std::vector<kw_touch> touches_;
  SlowRequests slow_requests_;
  uint64_t logged_ns_ = 0;   // When the last slow request was logged.
  uint64_t suppressed_ = 0;  // The slow requests since then.
};

}  // namespace keyway::core
