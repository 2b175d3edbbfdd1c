// SPDX-License-Identifier: Apache-2.0
//
// A single-threaded gRPC client with callbacks, on the load generator's HTTP/2 connections. Like etcd's Go client, it
// reconnects by itself, and a call waits while its channel has no connection.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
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
// The status of a request for a compacted revision. API servers expect it, so it is not a failure.
inline constexpr int kGrpcOutOfRange = 11;

// Identifies a connection and those that later replace it.
enum class Channel : uint32_t {};

class Client final : private loadgen::Events {
 public:
  using OnReply = std::function<void(std::string_view message)>;
  struct Rpc : loadgen::Call {
    std::string_view path;
    uint64_t queued_ns = 0;
    bool is_canceled = false;
    OnReply on_reply;                                     // Only for a unary call.
    std::function<void(std::string* received)> on_bytes;  // Optional. It erases the bytes that it has used.
    std::function<void(Rpc* rpc)> on_close;               // Optional. It runs unless `on_reply` does.
  };

  explicit Client(std::vector<std::string> endpoints);
  ~Client() override;

  // The channel connects to the endpoint with this index, modulo their number, when it has its first call. After a
  // lost connection, it tries the next endpoint.
  Channel AddChannel(size_t endpoint);
  // Opens a new connection. Until it is established, Call() uses the old one, which closes when its calls have ended.
  void ReplaceConnection(Channel channel);
  // Closes the connection when its calls have ended.
  void Disconnect(Channel channel);

  // Makes a unary call. The caller may set `on_close` to learn of a failure.
  Rpc* Call(Channel channel, std::string_view path, std::string_view request, OnReply on_reply);
  // Starts a call, whose callbacks the caller sets. The call is recycled after its last callback. A stream stays open
  // for more requests, and requires a leader.
  Rpc* Start(Channel channel, std::string_view path, std::string_view request, bool is_stream);
  // The stream must have received a response.
  void Send(Rpc* stream, std::string_view request);
  // Ends the call without a further callback, and without counting a failure.
  void Cancel(Rpc* rpc);
  // Runs `retry` after one second.
  void RetryLater(std::function<void()> retry);

  // Sends the queued requests and handles responses. It waits for at most one millisecond.
  void Poll();
  // Returns false if the run has failed, or if the condition did not hold in time, which fails the run.
  bool PollUntil(std::string_view what, double timeout_s, const std::function<bool()>& is_done);

  // Ends the run.
  void Fail(Outcome outcome, const std::string& reason);
  Outcome outcome() const { return outcome_; }
  bool ok() const { return outcome_ == Outcome::kOk; }

  // Until this call, a failed request or a lost connection ends the run.
  void TolerateFailures() { tolerates_failures_ = true; }
  void CountFailure(const std::string& reason);
  uint64_t failed_requests() const { return failed_requests_; }
  // The number of unfinished calls, without streams.
  size_t open_calls() const { return open_calls_; }

 private:
  struct ChannelState {
    size_t endpoint = 0;
    std::unique_ptr<Connection> connection;  // Its number is the channel's index.
    std::unique_ptr<Connection> previous;    // Only while its replacement connects.
    std::deque<Rpc*> waiting;                // For a connection, oldest first.
    uint64_t next_attempt_ns = 0;
    bool has_output = false;
  };

  Rpc* MakeRpc(std::string_view path, std::string_view request, bool is_stream);
  // Queues the call on its channel if `connection` is missing or not established.
  void Submit(Rpc* rpc, ChannelState* state, Connection* connection);
  void Retire(std::unique_ptr<Connection>* connection);
  void NoteOutput(ChannelState* state);
  void Finish(Rpc* rpc);
  void ExpireWaitingCalls(uint64_t now_ns);
  void MaintainConnections(uint64_t now_ns);

  void OnConnected(Connection* connection) override;
  void OnBody(loadgen::Call* call) override;
  void OnClose(loadgen::Call* call, bool lost) override;
  void OnLost(Connection* connection, const std::string& why) override;

  const int epoll_;
  const std::vector<std::string> endpoints_;
  std::deque<Rpc> rpcs_;
  std::vector<Rpc*> unused_;
  std::deque<ChannelState> channels_;
  std::vector<ChannelState*> unflushed_;
  std::vector<std::unique_ptr<Connection>> retired_;
  std::deque<std::pair<uint64_t, std::function<void()>>> retries_;  // With their times, in order.
  uint64_t next_maintenance_ns_ = 0;
  size_t open_calls_ = 0;
  uint64_t failed_requests_ = 0;
  bool tolerates_failures_ = false;
  Outcome outcome_ = Outcome::kOk;
};

}  // namespace keyway::kubeload
