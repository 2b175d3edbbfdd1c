// SPDX-License-Identifier: Apache-2.0
//
// A single-threaded gRPC client with callbacks, on the load generator's HTTP/2 connections. The first failure ends the run.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "../loadgen/connection.h"

namespace keyway::kubeload {

using loadgen::Connection;
using loadgen::NowNs;

// The values are the program's exit codes.
enum class Outcome : uint8_t { kOk = 0, kWrongResult = 1, kNotSustained = 3 };

inline constexpr std::string_view kRangePath = "/etcdserverpb.KV/Range";
inline constexpr std::string_view kTxnPath = "/etcdserverpb.KV/Txn";
inline constexpr std::string_view kGrantPath = "/etcdserverpb.Lease/LeaseGrant";
inline constexpr size_t kGrpcPrefixBytes = 5;

class Client final : private loadgen::Events {
 public:
  using OnReply = std::function<void(std::string_view message)>;
  struct Rpc : loadgen::Call {
    std::string_view path;
    OnReply on_reply;                                     // Only for a unary call.
    std::function<void(std::string* received)> on_bytes;  // Optional. It erases the bytes that it has used.
    std::function<void(Rpc* rpc)> on_close;               // For a call without `on_reply`.
  };

  Client();
  ~Client() override;

  // Waits until the connection is established or the run has failed.
  Connection* Connect(const std::string& endpoint);
  // Makes a unary call. A status other than OK ends the run.
  void Call(Connection* connection, std::string_view path, std::string_view request, OnReply on_reply);
  // Starts a call, whose callbacks the caller sets. The call is recycled after `on_close`.
  Rpc* Start(Connection* connection, std::string_view path, std::string_view request, bool is_stream);
  void Send(Rpc* stream, std::string_view request);

  // Sends the queued requests and handles responses. It waits for at most one millisecond.
  void Poll();
  // Returns false if the run has failed, or if the condition did not hold in time, which fails the run.
  bool PollUntil(std::string_view what, double timeout_s, const std::function<bool()>& is_done);

  void Fail(Outcome outcome, const std::string& reason);
  void FailCall(const Rpc& rpc);
  Outcome outcome() const { return outcome_; }
  bool ok() const { return outcome_ == Outcome::kOk; }
  // The number of unfinished calls, without streams.
  size_t open_calls() const { return open_calls_; }

 private:
  void OnConnected(Connection*) override {}
  void OnBody(loadgen::Call* call) override;
  void OnClose(loadgen::Call* call, bool lost) override;
  void OnLost(Connection* connection, const std::string& why) override;

  const int epoll_;
  std::deque<Rpc> rpcs_;
  std::vector<Rpc*> unused_;
  std::vector<std::unique_ptr<Connection>> connections_;
  size_t open_calls_ = 0;
  Outcome outcome_ = Outcome::kOk;
};

}  // namespace keyway::kubeload
