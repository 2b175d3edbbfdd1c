// SPDX-License-Identifier: Apache-2.0
#include "client.h"

#include <sys/epoll.h>
#include <unistd.h>

#include <cstdio>
#include <utility>

#include "../loadgen/wire.h"

namespace keyway::kubeload {

Client::Client() : epoll_(epoll_create1(EPOLL_CLOEXEC)) {}

Client::~Client() { close(epoll_); }

Connection* Client::Connect(const std::string& endpoint) {
  loadgen::Events* const events = this;
  Connection* const connection =
      connections_.emplace_back(std::make_unique<Connection>(epoll_, endpoint, 0, events)).get();
  connection->Connect();
  PollUntil("connecting", 30, [&] { return connection->connected(); });
  return connection;
}

Client::Rpc* Client::Start(Connection* connection, std::string_view path, std::string_view request,
                           bool is_stream) {
  if (unused_.empty()) unused_.push_back(&rpcs_.emplace_back());
  Rpc* const rpc = unused_.back();
  unused_.pop_back();
  rpc->path = path;
  rpc->on_reply = nullptr;
  rpc->on_bytes = nullptr;
  rpc->keep_body = true;
  rpc->half_close = !is_stream;
  rpc->request.clear();
  loadgen::AppendGrpcFrame(&rpc->request, request);
  if (!is_stream) ++open_calls_;
  if (ok()) connection->Start(rpc, path);
  return rpc;
}

void Client::Call(Connection* connection, std::string_view path, std::string_view request, OnReply on_reply) {
  Start(connection, path, request, false)->on_reply = std::move(on_reply);
}

void Client::Send(Rpc* stream, std::string_view request) {
  std::string frame;
  loadgen::AppendGrpcFrame(&frame, request);
  if (ok()) stream->connection->Send(stream, frame);
}

void Client::Poll() {
  for (const auto& connection : connections_) connection->Flush();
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

void Client::FailCall(const Rpc& rpc) {
  Fail(Outcome::kNotSustained,
       std::string(rpc.path) + " ended with status " + std::to_string(rpc.grpc_status) + ": " + rpc.message);
}

void Client::OnBody(loadgen::Call* call) {
  Rpc* const rpc = static_cast<Rpc*>(call);
  if (rpc->on_bytes && ok()) rpc->on_bytes(&rpc->body);
}

void Client::OnClose(loadgen::Call* call, bool /*lost*/) {
  Rpc* const rpc = static_cast<Rpc*>(call);
  if (rpc->half_close) --open_calls_;
  if (ok() && !rpc->on_reply) {
    rpc->on_close(rpc);
  } else if (rpc->grpc_status != 0 || rpc->body.size() < kGrpcPrefixBytes) {
    FailCall(*rpc);
  } else if (ok()) {
    rpc->on_reply(std::string_view(rpc->body).substr(kGrpcPrefixBytes));
  }
  unused_.push_back(rpc);
}

void Client::OnLost(Connection* connection, const std::string& why) {
  Fail(Outcome::kNotSustained, "lost the connection to " + connection->endpoint() + ": " + why);
}

}  // namespace keyway::kubeload
