// SPDX-License-Identifier: Apache-2.0
//
// Client: calls to a cluster. It connects to the first endpoint that answers, logs in if there is a user, and keeps
// of an error what a person needs to know. It repeats a failed call on the next endpoint as far as retry.h allows.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "client/methods.h"
#include "client/retry.h"
#include "client/rpc.h"

namespace keyway::ctl {

class Client {
 public:
  explicit Client(const Context& context) : Client(context, context.flags.endpoints) {}
  // To these only.
  Client(const Context& context, std::vector<std::string> endpoints)
      : context_(context), endpoints_(std::move(endpoints)) {}

  // Connects if there is no usable connection, or if the last error was a member's silence. This and all others: kOk, or
  // an exit code after error() was set.
  int Connect();
  // Makes the next call connect again, starting with the next endpoint.
  void Disconnect() { connection_ = nullptr; }
  // All attempts together get --command-timeout.
  template <typename Request, typename Response>
  int Call(const Method<Request, Response>& method, const Request& request, Response* response) {
    return Call(method.path, method.is_read, request, response, Timeout());
  }
  // One that may take as long as it needs.
  template <typename Request, typename Response>
  int CallPatiently(const Method<Request, Response>& method, const Request& request, Response* response) {
    return Call(method.path, method.is_read, request, response, Deadline::max());
  }
  // Each attempt that `policy` allows gets --command-timeout. Returns kInterrupted if WakeAt() ends the wait.
  template <typename Request, typename Response>
  int Call(const Method<Request, Response>& method, const Request& request, Response* response,
           RetryPolicy* policy) {
    return Retry(policy,
                 [&] { return CallOnce(method.path, request, response, Timeout(), HasUntried(*policy)); });
  }
  // Connects and runs `attempt` until it succeeds or `policy` gives up. A failed attempt must Keep() its status.
  int Retry(RetryPolicy* policy, const std::function<int()>& attempt);
  // Proves with a linearizable read that the member has all acknowledged writes. An impaired member fails at once.
  // A learner serves no such read. It counts as current if it has a leader, is not impaired, and has applied all entries
  // that it or another of the context's endpoints knows to be committed.
  int ConfirmCurrent();
  // Prepares the next attempt after a failure with exit code `code`. Returns kOk if there is to be one, kInterrupted if
  // WakeAt() ends the pause, and otherwise `code`.
  int PrepareRetry(RetryPolicy* policy, int code);
  // Returns kOk, or kInterrupted as soon as the descriptor of WakeAt() is readable.
  int SleepUntil(Deadline deadline);
  // A call of more than one message, which goes on until it is destroyed; after Connect().
  template <typename Request, typename Response>
  std::unique_ptr<Rpc> Start(const Method<Request, Response>& method, Deadline deadline = Deadline::max()) {
    return std::make_unique<Rpc>(connection_, method.path, token_, deadline);
  }
  // The same for a method that is chosen at run time. A `token` that is not empty replaces the client's own.
  std::unique_ptr<Rpc> StartAs(const std::string& token, const char* path, Deadline deadline) {
    return std::make_unique<Rpc>(connection_, path, token.empty() ? token_ : token, deadline);
  }
  // Keeps the error of a call that has ended: Connect() has to know.
  int Keep(const RpcStatus& status);
  // Keeps the end of a stream that should have stayed open, which is an error even if its status is OK.
  int KeepEndOf(const Rpc& stream);
  // error(), and of one that comes of a missing majority, which members do not answer. It asks them, for a second.
  // For a command with a result, it also says if a failed write may have been applied.
  std::string ErrorWithSilentMembers() const;
  // Prints that and returns `code`.
  int Report(int code) const { return Fail(code, ErrorWithSilentMembers()); }

  Deadline Timeout() const { return std::chrono::steady_clock::now() + context_.command_timeout; }
  // Something else to wait for: Rpc::Receive returns while this is readable. -1: none.
  void WakeAt(int descriptor) {
    wake_ = descriptor;
    if (connection_ != nullptr) connection_->WakeAt(descriptor);
  }

  // Returns whether the client can replace an expired token.
  bool can_log_in() const { return context_.flags.token.empty() && !context_.flags.user.empty(); }
  const Context& context() const { return context_; }
  const std::string& endpoint() const { return endpoint_; }
  const std::string& token() const { return token_; }
  bool was_token_refused() const { return was_token_refused_; }
  const std::string& error() const { return error_; }
  const RpcStatus& status() const { return status_; }
  // Whether the last Connect() failed and at least one endpoint refused it because of TLS.
  bool has_tls_failure() const { return has_tls_failure_; }

 private:
  int Call(const char* path, bool is_read, const google::protobuf::MessageLite& request,
           google::protobuf::MessageLite* response, Deadline deadline);
  int CallOnce(const char* path, const google::protobuf::MessageLite& request,
               google::protobuf::MessageLite* response, Deadline deadline, bool has_alternative = false);
  bool HasUntried(const RetryPolicy& policy) const { return policy.failures() + 1 < endpoints_.size(); }
  std::string ListSilentMembers() const;
  int ConfirmLearnerCurrent();
  int ConnectOnce();
  int LogIn(bool has_alternative);
  int KeepInterruption();

  const Context context_;
  const std::vector<std::string> endpoints_;
  size_t next_ = 0;  // Of them, to connect to.
  std::shared_ptr<Connection> connection_;
  std::string endpoint_, error_, token_;
  RpcStatus status_;
  int wake_ = -1;
  bool has_tls_failure_ = false;
  bool was_token_refused_ = false;
  bool is_outcome_unknown_ = false;  // The last call was a write that failed after it was sent.
};

}  // namespace keyway::ctl
