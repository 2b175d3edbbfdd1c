// SPDX-License-Identifier: Apache-2.0
//
// The admission half of webhook. It answers from the cache, or asks the service and answers later.
//
// A caller may use only half of the connections. Its further questions wait here, and the answers to its earlier ones often
// settle them. A burst of requests therefore costs few calls, and one caller cannot keep the others from the service.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <unordered_map>

#include "decision_cache.h"
#include "keyway/admission.h"
#include "keyway/log.hpp"
#include "keyway/metrics.hpp"
#include "service_client.h"

namespace keyway::webhook {

struct AdmissionOptions {
  uint64_t cache_ttl_ns = 0;
  size_t cache_bytes = 0, connections = 0, queue_size = 0;
};

// Any thread may call it; it has one mutex.
class Admission {
 public:
  // Has the contract of ServiceClient::Submit(). All submitted calls must end before this object is destroyed.
  using Submit = std::function<void(nlohmann::json input, ServiceClient::OnReply on_reply)>;

  Admission(const kw_host* host, const AdmissionOptions& options, Submit submit);

  // These have the contracts of kw_admission's functions.
  int32_t Authorize(const kw_policy_query& query, kw_policy_decision* decision, kw_completion* completion,
                    kw_error* error);
  uint64_t GetPolicyVersion();

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;
  struct CallerLine {
    // Removes and returns a waiting call, or NULL. Requests and watches take turns.
    CallPtr TakeNext();

    size_t sent_count = 0;
    std::array<std::deque<CallPtr>, 2> waiting;  // The questions about requests, and those about watches.
    size_t turn = 0;
  };

  // Sends the call or lets it wait. Returns false if there is no room for it.
  bool StartCall(const CallPtr& call);
  void SendCall(const CallPtr& call);
  void OnReply(const CallPtr& call, const ServiceReply& reply);
  // Discards earlier decisions if the service's version has changed. The caller holds the mutex.
  void ApplyVersionChange(uint64_t now_ns);
  void LogFailure(const std::string& reason, uint64_t now_ns);

  const kw_host* const host_;
  const kw_clock* const clock_;
  const AdmissionOptions options_;
  const Submit submit_;
  const Logger logger_;
  const Counter cache_hits_;
  std::atomic<uint64_t> next_log_ns_ = 0;

  std::mutex mutex_;  // Guards what follows.
  DecisionCache cache_;
  std::string service_version_;  // The last "policy_version" that the service has named.
  bool has_version_changed_ = false;
  uint64_t version_count_ = 0;
  uint64_t burst_refilled_ns_ = 0;  // From this time on, a whole burst of version changes is allowed again.
  std::unordered_map<std::string, CallerLine> lines_;
  size_t waiting_count_ = 0;
  size_t call_bytes_ = 0;  // Of the calls that wait or have been sent.
};

}  // namespace keyway::webhook
