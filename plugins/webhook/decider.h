// SPDX-License-Identifier: Apache-2.0
//
// Obtains decisions about requests or tokens. It answers from the cache, or asks the service and answers later.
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
#include <optional>
#include <string>
#include <unordered_map>

#include "admission_json.h"
#include "decision_cache.h"
#include "keyway/log.hpp"
#include "keyway/metrics.hpp"
#include "service_client.h"

namespace keyway::webhook {

struct DecisionOptions {
  uint64_t cache_ttl_ns = 0;
  size_t cache_bytes = 0, connections = 0, queue_size = 0;
};

// A question that the cache could not answer.
struct DecisionCall {
  virtual ~DecisionCall() = default;

  [[nodiscard]] virtual Question question() const = 0;
  [[nodiscard]] virtual AdmissionResult ParseResult(const nlohmann::json& result) const = 0;
  // Passes `decision` on to the host. It is empty if the service gave none.
  virtual void Complete(uint64_t now_ns) const = 0;

  nlohmann::json input;
  uint64_t asked_ns = 0, deadline_ns = 0;
  size_t bytes = 0;
  std::optional<Decision> decision;
};

// Any thread may call it; it has one mutex.
class Decider {
 public:
  // Has the contract of ServiceClient::Submit(). All submitted calls must end before this object is destroyed.
  using Submit = std::function<void(nlohmann::json input, ServiceClient::OnReply on_reply)>;
  // Writes a warning. The decider calls it at most every ten seconds.
  using ReportFailure = std::function<void(const std::string& reason)>;
  using CallPtr = std::shared_ptr<DecisionCall>;

  Decider(const kw_host* host, const DecisionOptions& options, Submit submit, ReportFailure report_failure);

  // See DecisionCache::Find().
  std::optional<Decision> FindCached(const Question& question, uint64_t now_ns, bool* needs_refresh);
  // Sends the call or lets it wait. Returns false, and never completes the call, if too many calls are waiting.
  bool StartCall(const CallPtr& call);
  uint64_t GetPolicyVersion();
  void LogFailure(const std::string& reason, uint64_t now_ns);

 private:
  struct CallerLine {
    // Removes and returns a waiting call, or NULL. Requests and watches take turns.
    CallPtr TakeNext();

    size_t sent_count = 0;
    std::array<std::deque<CallPtr>, 2> waiting;  // The questions about requests, and those about watches.
    size_t turn = 0;
  };

  void SendCall(const CallPtr& call);
  void OnReply(const CallPtr& call, const ServiceReply& reply);
  // Discards earlier decisions if the service's version has changed. The caller holds the mutex.
  void ApplyVersionChange(uint64_t now_ns);

  const kw_host* const host_;
  const kw_clock* const clock_;
  const DecisionOptions options_;
  const Submit submit_;
  const ReportFailure report_failure_;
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
