// SPDX-License-Identifier: Apache-2.0
#include "service_client.h"

#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <exception>
#include <system_error>
#include <utility>

#include "keyway/http/environment.hpp"
#include "keyway/text_file.hpp"

namespace keyway::webhook {
namespace {

constexpr int kProtocolVersion = 1;
constexpr int kResponseDepthMax = 32;
constexpr size_t kBearerTokenBytesMax = size_t{64} << 10;
constexpr std::chrono::seconds kSubmitTimeMax(5);  // The host waits no longer for a decision.

ServiceReply MakeFailure(int32_t code, std::string error) {
  return {.code = code, .error = std::move(error)};
}

Counter MakeCallCounter(const kw_host* host, const char* result) {
  return Counter(host, "keyway_webhook_calls_total", "Calls to the service of a webhook plugin.",
                 {LogField("result", result)});
}

ServiceReply ParseResponse(const http::Response& response) {
  if (response.code == CURLE_OPERATION_TIMEDOUT) {
    return MakeFailure(KW_DEADLINE_EXCEEDED, "the webhook service did not answer in time");
  }
  if (response.code != CURLE_OK) {
    return MakeFailure(KW_UNAVAILABLE, "cannot reach the webhook service: " + response.error);
  }
  if (response.status != 200) {
    return MakeFailure(KW_UNAVAILABLE, "the webhook service answered with HTTP status " +
                                           std::to_string(response.status) + " instead of 200");
  }
  // Copying or comparing a deeply nested value would overflow the stack.
  bool is_too_deep = false;
  const auto limit_depth = [&](int depth, nlohmann::json::parse_event_t, nlohmann::json&) {
    is_too_deep = is_too_deep || depth > kResponseDepthMax;
    return !is_too_deep;
  };
  nlohmann::json body = nlohmann::json::parse(response.body, limit_depth, /*allow_exceptions=*/false);
  if (is_too_deep || !body.is_object() || body["result"].is_null()) {
    return MakeFailure(KW_UNAVAILABLE,
                       "the webhook service's response is not a JSON object with a \"result\"");
  }
  return {.result = std::move(body["result"])};
}

}  // namespace

std::string ReadBearerToken(const std::string& path, std::string* token) {
  const std::string error = ReadTextFile(path, kBearerTokenBytesMax, token);
  if (!error.empty()) return "cannot read " + path + ": " + error;
  *token = http::TrimSpace(*token);
  return token->empty() ? path + " is empty" : "";
}

ServiceClient::ServiceClient(const kw_host* host, ServiceOptions options)
    : options_(std::move(options)),
      answered_(MakeCallCounter(host, "answered")),
      failed_(MakeCallCounter(host, "failed")),
      stop_fd_(::eventfd(0, EFD_CLOEXEC)) {
  if (stop_fd_ < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
}

ServiceClient::~ServiceClient() {
  Stop();
  ::close(stop_fd_);
}

ServiceReply ServiceClient::Call(nlohmann::json input, std::chrono::milliseconds timeout,
                                 Connection connection) {
  try {
    return Count(Exchange(std::move(input), timeout, connection));
  } catch (const nlohmann::json::type_error&) {
    return Count(MakeFailure(KW_INVALID_ARGUMENT, "the request to the webhook service is not valid UTF-8"));
  } catch (const std::exception& exception) {
    return Count(
        MakeFailure(KW_UNAVAILABLE, std::string("cannot call the webhook service: ") + exception.what()));
  }
}

ServiceReply ServiceClient::Count(ServiceReply reply) {
  (reply.code == KW_OK ? answered_ : failed_).Add();
  return reply;
}

ServiceReply ServiceClient::Exchange(nlohmann::json input, std::chrono::milliseconds timeout,
                                     Connection connection) {
  if (timeout.count() <= 0) {
    return MakeFailure(KW_DEADLINE_EXCEEDED, "no connection to the webhook service became free in time");
  }
  input["version"] = kProtocolVersion;
  const std::string body = "{\"input\":" + input.dump() + "}";
  http::Request request = {.method = "POST",
                           .url = options_.url,
                           // The empty header saves the round trip that libcurl adds for a large body.
                           .headers = {"Content-Type: application/json", "Expect:"},
                           .body = body,
                           .tls = options_.tls,
                           .unix_socket = options_.socket,
                           .timeout_ms = timeout.count(),
                           .stall_timeout_s = 0,
                           .stop_fd = stop_fd_};
  if (!options_.bearer_token_file.empty()) {
    std::string token;
    std::string error = ReadBearerToken(options_.bearer_token_file, &token);
    if (!error.empty()) return MakeFailure(KW_UNAVAILABLE, std::move(error));
    request.headers.push_back("Authorization: Bearer " + token);
  }
  return ParseResponse(connection == Connection::kNew ? http::Send(request) : SendOnIdleConnection(request));
}

http::Response ServiceClient::SendOnIdleConnection(const http::Request& request) {
  std::unique_ptr<http::Session> session;
  {
    const std::lock_guard lock(mutex_);
    if (!idle_sessions_.empty()) {
      session = std::move(idle_sessions_.back());
      idle_sessions_.pop_back();
    }
  }
  if (session == nullptr) session = std::make_unique<http::Session>();
  http::Response response = session->Send(request);
  const std::lock_guard lock(mutex_);
  if (idle_sessions_.size() < options_.connections) idle_sessions_.push_back(std::move(session));
  return response;
}

void ServiceClient::Submit(nlohmann::json input, OnReply on_reply) {
  std::unique_lock lock(mutex_);
  ServiceReply refusal;
  if (is_stopped_) {
    refusal = MakeFailure(KW_CANCELLED, "the member is stopping");
  } else if (queue_.size() >= options_.queue_size + idle_threads_) {
    refusal = MakeFailure(KW_RESOURCE_EXHAUSTED, "too many requests are waiting for the webhook service");
  } else if (queue_.size() >= idle_threads_ && threads_.size() < options_.connections) {
    try {
      threads_.emplace_back([this] { ServeQueue(); });
      ++idle_threads_;
    } catch (const std::system_error&) {
      if (threads_.empty())
        refusal = MakeFailure(KW_RESOURCE_EXHAUSTED, "cannot start a thread for the webhook");
    }
  }
  if (refusal.code != KW_OK) {
    lock.unlock();
    return on_reply(Count(std::move(refusal)));
  }
  queue_.push_back({std::move(input), std::move(on_reply), SteadyClock::now() + kSubmitTimeMax});
  queue_changed_.notify_one();
}

// All calls have the same timeout and start in order, so a thread is free by the deadline of each waiting call.
void ServiceClient::ServeQueue() {
  pthread_setname_np(pthread_self(), "webhook");
  std::unique_lock lock(mutex_);
  while (true) {
    queue_changed_.wait(lock, [this] { return is_stopped_ || !queue_.empty(); });
    if (is_stopped_) return;
    --idle_threads_;
    {
      QueuedCall call = std::move(queue_.front());
      queue_.pop_front();
      lock.unlock();
      const auto time_left = std::chrono::ceil<std::chrono::milliseconds>(call.deadline - SteadyClock::now());
      call.on_reply(Call(std::move(call.input), std::min(time_left, options_.timeout), Connection::kReused));
    }
    lock.lock();
    ++idle_threads_;
  }
}

void ServiceClient::Stop() {
  {
    const std::lock_guard lock(mutex_);
    if (std::exchange(is_stopped_, true)) return;
  }
  ::eventfd_write(stop_fd_, 1);
  queue_changed_.notify_all();
  // No other thread uses `threads_` or `queue_` once the client has stopped.
  for (std::thread& thread : threads_) thread.join();
  for (QueuedCall& call : queue_) call.on_reply(MakeFailure(KW_CANCELLED, "the member is stopping"));
  queue_.clear();
  const std::lock_guard lock(mutex_);
  idle_sessions_.clear();
}

}  // namespace keyway::webhook
