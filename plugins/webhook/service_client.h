// SPDX-License-Identifier: Apache-2.0
//
// The client of the operator's service. Each call is one POST in the envelope of Open Policy Agent's data API:
//
//   request   {"input": {"version": 1, "kind": "login", ...}}
//   response  200 {"result": ...}
//
// Anything else, and any answer after the deadline, is an error, so callers fail closed.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <mutex>
#include <nlohmann/json.hpp>
#include <string>
#include <thread>
#include <vector>

#include "keyway/http/client.hpp"
#include "keyway/metrics.hpp"

namespace keyway::webhook {

struct ServiceOptions {
  std::string url, socket, bearer_token_file;
  http::TlsFiles tls;
  std::chrono::milliseconds timeout{0};  // For Submit(). It excludes the time in the queue.
  size_t connections = 0, queue_size = 0;
};

struct ServiceReply {
  // KW_OK, or KW_UNAVAILABLE (no valid answer), KW_DEADLINE_EXCEEDED, KW_RESOURCE_EXHAUSTED (the queue is full),
  // KW_CANCELLED (the client has stopped) or KW_INVALID_ARGUMENT (the input has a string that is not UTF-8).
  int32_t code = KW_OK;
  std::string error;      // Why there is no result. It quotes neither the input nor the response.
  nlohmann::json result;  // Never null with KW_OK.
};

// Reads the token in the file at `path`. Returns an error text, or an empty one.
std::string ReadBearerToken(const std::string& path, std::string* token);

// Any thread may call it; it has one mutex.
class ServiceClient {
 public:
  using OnReply = std::function<void(ServiceReply reply)>;

  // Throws std::system_error if no descriptor is left.
  ServiceClient(const kw_host* host, ServiceOptions options);
  ~ServiceClient();
  ServiceClient(const ServiceClient&) = delete;
  ServiceClient& operator=(const ServiceClient&) = delete;

  // libcurl repeats a request if a reused connection closes without a response. On a new one, it is sent at most once.
  enum class Connection : uint8_t { kNew, kReused };

  // Sends the object `input`, to which it adds "version", and blocks for at most `timeout`.
  ServiceReply Call(nlohmann::json input, std::chrono::milliseconds timeout, Connection connection);

  // Like Call() on a reused connection, but does not block. `on_reply` runs exactly once and must not throw. It runs on a
  // thread of the client, or inside this function with KW_RESOURCE_EXHAUSTED or KW_CANCELLED.
  void Submit(nlohmann::json input, OnReply on_reply);

  // Fails the submitted calls, and returns after their last `on_reply`.
  void Stop();

 private:
  using SteadyClock = std::chrono::steady_clock;
  struct QueuedCall {
    nlohmann::json input;
    OnReply on_reply;
    SteadyClock::time_point deadline;
  };

  void ServeQueue();
  ServiceReply Exchange(nlohmann::json input, std::chrono::milliseconds timeout, Connection connection);
  http::Response SendOnIdleConnection(const http::Request& request);
  ServiceReply Count(ServiceReply reply);

  const ServiceOptions options_;
  Counter answered_, failed_;
  const int stop_fd_;

  std::mutex mutex_;
  std::condition_variable queue_changed_;
  bool is_stopped_ = false;
  std::deque<QueuedCall> queue_;
  std::vector<std::thread> threads_;  // They start on demand.
  size_t idle_threads_ = 0;
  std::vector<std::unique_ptr<http::Session>> idle_sessions_;
};

}  // namespace keyway::webhook
