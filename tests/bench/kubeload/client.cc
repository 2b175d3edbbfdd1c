// SPDX-License-Identifier: Apache-2.0
#include "client.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <utility>

#include "../loadgen/wire.h"

namespace keyway::kubeload {
namespace {

constexpr uint64_t kRetryDelayNs = 1'000'000'000;
constexpr uint64_t kConnectionWaitNs = 10'000'000'000;  // A kubelet's timeout for renewing its lease.
constexpr uint64_t kMaintenanceIntervalNs = 50'000'000;
// An API server opens its connections one after another. More TLS handshakes at once would also stall this thread.
constexpr int kHandshakesMax = 3;
constexpr uint64_t kPrintedFailuresMax = 5;
constexpr int kGrpcDeadlineExceeded = 4;

}  // namespace

Client::Client(std::vector<std::string> endpoints)
    : epoll_(epoll_create1(EPOLL_CLOEXEC)), endpoints_(std::move(endpoints)) {}

Client::~Client() { close(epoll_); }

Channel Client::AddChannel(size_t endpoint) {
  channels_.emplace_back().endpoint = endpoint;
  return static_cast<Channel>(channels_.size() - 1);
}

void Client::Retire(std::unique_ptr<Connection>* connection) {
  if (*connection) retired_.push_back(std::move(*connection));
}

void Client::ReplaceConnection(Channel channel) {
  ChannelState& state = channels_[static_cast<size_t>(channel)];
  if (state.connection && state.connection->connected()) std::swap(state.previous, state.connection);
  Retire(&state.connection);
}

void Client::Disconnect(Channel channel) { Retire(&channels_[static_cast<size_t>(channel)].connection); }

Client::Rpc* Client::MakeRpc(std::string_view path, std::string_view request, bool is_stream) {
  if (unused_.empty()) unused_.push_back(&rpcs_.emplace_back());
  Rpc* const rpc = unused_.back();
  unused_.pop_back();
  rpc->path = path;
  rpc->is_canceled = false;
  rpc->on_reply = nullptr;
  rpc->on_bytes = nullptr;
  rpc->on_close = nullptr;
  rpc->keep_body = true;
  rpc->half_close = !is_stream;
  rpc->requires_leader = is_stream;
  rpc->request.clear();
  loadgen::AppendGrpcFrame(&rpc->request, request);
  if (!is_stream) ++open_calls_;
  return rpc;
}

Client::Rpc* Client::Start(Channel channel, std::string_view path, std::string_view request, bool is_stream) {
  ChannelState& state = channels_[static_cast<size_t>(channel)];
  Rpc* const rpc = MakeRpc(path, request, is_stream);
  Submit(rpc, &state, state.connection.get());
  return rpc;
}

Client::Rpc* Client::Call(Channel channel, std::string_view path, std::string_view request,
                          OnReply on_reply) {
  ChannelState& state = channels_[static_cast<size_t>(channel)];
  Rpc* const rpc = MakeRpc(path, request, false);
  rpc->on_reply = std::move(on_reply);
  Submit(rpc, &state, (state.previous ? state.previous : state.connection).get());
  return rpc;
}

void Client::Submit(Rpc* rpc, ChannelState* state, Connection* connection) {
  if (connection != nullptr && connection->connected()) {
    connection->Start(rpc, rpc->path);
    return NoteOutput(state);
  }
  rpc->queued_ns = NowNs();
  state->waiting.push_back(rpc);
  if (connection == nullptr) next_maintenance_ns_ = 0;
}

void Client::NoteOutput(ChannelState* state) {
  if (!std::exchange(state->has_output, true)) unflushed_.push_back(state);
}

void Client::Send(Rpc* stream, std::string_view request) {
  std::string frame;
  loadgen::AppendGrpcFrame(&frame, request);
  stream->connection->Send(stream, frame);
  NoteOutput(&channels_[stream->connection->number()]);
}

void Client::Cancel(Rpc* rpc) {
  rpc->is_canceled = true;
  if (!rpc->open) return;
  rpc->connection->Reset(rpc);
  NoteOutput(&channels_[rpc->connection->number()]);
}

void Client::RetryLater(std::function<void()> retry) {
  retries_.emplace_back(NowNs() + kRetryDelayNs, std::move(retry));
}

void Client::ExpireWaitingCalls(uint64_t now_ns) {
  for (ChannelState& state : channels_) {
    while (!state.waiting.empty() && state.waiting.front()->queued_ns + kConnectionWaitNs < now_ns) {
      Rpc* const rpc = state.waiting.front();
      state.waiting.pop_front();
      rpc->grpc_status = kGrpcDeadlineExceeded;
      rpc->message = "no connection for 10 s";
      Finish(rpc);
    }
  }
}

void Client::MaintainConnections(uint64_t now_ns) {
  for (const auto& connection : retired_) connection->Flush();
  std::erase_if(retired_, [&](const auto& connection) {
    return std::ranges::none_of(
        rpcs_, [&](const Rpc& rpc) { return rpc.open && rpc.connection == connection.get(); });
  });
  auto handshakes = std::ranges::count_if(channels_, [](const ChannelState& state) {
    return state.connection && !state.connection->idle() && !state.connection->connected();
  });
  for (uint32_t index = 0; index < channels_.size() && handshakes < kHandshakesMax; ++index) {
    ChannelState& state = channels_[index];
    const bool is_wanted = !state.waiting.empty() || state.previous;
    if (!is_wanted || (state.connection && !state.connection->idle()) || now_ns < state.next_attempt_ns)
      continue;
    ++handshakes;
    loadgen::Events* const events = this;
    state.connection =
        std::make_unique<Connection>(epoll_, endpoints_[state.endpoint % endpoints_.size()], index, events);
    state.connection->Connect();
  }
}

void Client::Poll() {
  const uint64_t now_ns = NowNs();
  for (; !retries_.empty() && retries_.front().first <= now_ns; retries_.pop_front())
    retries_.front().second();
  if (now_ns >= next_maintenance_ns_) {
    next_maintenance_ns_ = now_ns + kMaintenanceIntervalNs;
    ExpireWaitingCalls(now_ns);
    MaintainConnections(now_ns);
  }
  while (!unflushed_.empty()) {
    ChannelState* const state = unflushed_.back();
    unflushed_.pop_back();
    state->has_output = false;
    if (state->previous) state->previous->Flush();
    if (state->connection) state->connection->Flush();
  }
  epoll_event events[64];
  const int count = epoll_wait(epoll_, events, std::size(events), 1);
  for (int i = 0; i < count; ++i) static_cast<Connection*>(events[i].data.ptr)->OnReady(events[i].events);
}

bool Client::PollUntil(std::string_view what, double timeout_s, const std::function<bool()>& is_done) {
  const uint64_t deadline_ns = NowNs() + static_cast<uint64_t>(timeout_s * 1e9);
  while (ok() && !is_done()) {
    if (NowNs() > deadline_ns) Fail(Outcome::kNotSustained, std::string(what).append(" timed out"));
    Poll();
  }
  return ok();
}

void Client::Fail(Outcome outcome, const std::string& reason) {
  if (!ok()) return;
  outcome_ = outcome;
  fprintf(stderr, "%s\n", reason.c_str());
}

void Client::CountFailure(const std::string& reason) {
  if (!tolerates_failures_) return Fail(Outcome::kNotSustained, reason);
  if (++failed_requests_ <= kPrintedFailuresMax) fprintf(stderr, "%s\n", reason.c_str());
}

void Client::Finish(Rpc* rpc) {
  if (rpc->half_close) --open_calls_;
  if (ok() && !rpc->is_canceled) {
    // A stream has no regular end.
    const bool is_complete =
        rpc->grpc_status == 0 && rpc->half_close && (!rpc->on_reply || rpc->body.size() >= kGrpcPrefixBytes);
    if (rpc->grpc_status < 0) {
      CountFailure(std::string(rpc->path) + " lost its connection or stream");
    } else if (!is_complete && rpc->grpc_status != kGrpcOutOfRange) {
      CountFailure(std::string(rpc->path) + " ended with status " + std::to_string(rpc->grpc_status) + ": " +
                   rpc->message);
    }
    if (is_complete && rpc->on_reply) {
      rpc->on_reply(std::string_view(rpc->body).substr(kGrpcPrefixBytes));
    } else if (rpc->on_close) {
      rpc->on_close(rpc);
    }
  }
  unused_.push_back(rpc);
}

void Client::OnConnected(Connection* connection) {
  ChannelState& state = channels_[connection->number()];
  if (state.connection.get() != connection) return;
  Retire(&state.previous);
  next_maintenance_ns_ = 0;
  for (Rpc* const rpc : std::exchange(state.waiting, {})) {
    if (rpc->is_canceled) {
      Finish(rpc);
    } else {
      Submit(rpc, &state, connection);
    }
  }
}

void Client::OnBody(loadgen::Call* call) {
  Rpc* const rpc = static_cast<Rpc*>(call);
  if (rpc->on_bytes && ok() && !rpc->is_canceled) rpc->on_bytes(&rpc->body);
}

void Client::OnClose(loadgen::Call* call, bool /*lost*/) { Finish(static_cast<Rpc*>(call)); }

void Client::OnLost(Connection* connection, const std::string& why) {
  if (!tolerates_failures_)
    Fail(Outcome::kNotSustained, "lost the connection to " + connection->endpoint() + ": " + why);
  ChannelState& state = channels_[connection->number()];
  if (state.connection.get() != connection) return;
  next_maintenance_ns_ = 0;
  // The channel pauses once it has tried every endpoint.
  if (++state.endpoint % endpoints_.size() == 0) state.next_attempt_ns = NowNs() + kRetryDelayNs;
}

}  // namespace keyway::kubeload
