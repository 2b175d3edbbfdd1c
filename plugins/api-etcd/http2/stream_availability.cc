// SPDX-License-Identifier: Apache-2.0
//
// The behavior of an RPC while its member cannot serve: it waits, ends for lack of a leader, or sends its client elsewhere.
// See docs/concepts/failure-modes.md.
#include <cstdint>
#include <string_view>

#include "http2/http2_session.h"
#include "http2/stream.h"
#include "sockets/io_thread.h"

namespace keyway::api_etcd {
namespace {

// These times are in election timeouts. Keyway notices a lost leader almost at once. etcd takes up to two timeouts, and ends
// the streams that require a leader up to three later. Clients get the longest time that etcd may give them.
constexpr uint64_t kLeaderlessRequestElections = 2, kLeaderlessStreamElections = 5;
constexpr uint64_t kStartWaitElections = 7;

constexpr uint64_t kMemberPollNs = 25'000'000;

bool IsLeaderlessFor(IoThread* io, uint64_t elections) {
  const Server& server = io->server();
  const uint64_t lost_ns = server.leader_lost_ns();
  return lost_ns != 0 && io->now_ns() > lost_ns + elections * server.options.availability.election_timeout_ns;
}

}  // namespace

void Stream::PollMember(void (*fire)(TimerWheel::Timer*)) {
  StreamTimer& timer = rare().leader_timer;
  timer.stream = this;
  timer.fire = fire;
  io()->timers().Set(&timer, io()->now_ns() + kMemberPollNs);
}

// A starting etcd leaves connections in its listen queue, so clients expect a delay and not an error. The kernel cannot hold
// watches, nor any request before the member has joined.
bool Stream::NeedsStartedMember() {
  const Server& server = io()->server();
  if (server.is_serving() || method() == nullptr || is_redirectable()) return false;
  if (server.is_corrupt() || server.impairment() == KW_IMPAIRED_FENCED) return false;
  if (method()->rpc == Rpc::kWatch || head_.wants_leader()) return true;
  const std::string_view service = method()->service;
  return server.raft_term() == 0 && (service == "etcdserverpb.KV" || service == "etcdserverpb.Lease" ||
                                     method()->rpc == Rpc::kAuthenticate);
}

bool Stream::AwaitStartedMember() {
  if (!NeedsStartedMember()) return false;
  uint64_t& until_ns = rare().held_until_ns;
  if (until_ns == 0) {
    until_ns = io()->now_ns() + kStartWaitElections * io()->server().options.availability.election_timeout_ns;
  }
  if (io()->now_ns() >= until_ns) return false;
  rare().awaits_start = true;
  PollMember([](TimerWheel::Timer* fired) {
    Stream* const stream = static_cast<StreamTimer*>(fired)->stream;
    if (stream->AwaitStartedMember()) return;
    stream->rare().awaits_start = false;
    stream->StartGrpc();
    stream->Resume();
  });
  return true;
}

bool Stream::LacksRequiredLeader() {
  const Server& server = io()->server();
  if (!head_.wants_leader() || server.leader_id() != 0) return false;
  return !server.is_serving() || IsLeaderlessFor(io(), kLeaderlessRequestElections);
}

bool Stream::HasLostRequiredLeader() { return IsLeaderlessFor(io(), kLeaderlessStreamElections); }

// A recipe must not be repeated as a whole after one of its steps had an effect. The Go client never repeats RangeStream.
bool Stream::is_redirectable() const {
  return head_.has_client_version() && !session_->is_local() && method() != nullptr &&
         !IsRecipe(method()->rpc) && method()->rpc != Rpc::kRangeStream &&
         session_->io()->server().redirects_clients();
}

// All three refusals precede any change.
bool Stream::ShouldRedirect(uint32_t detail) {
  if (!head_.has_client_version() || session_->is_local()) return false;
  if (detail == KW_DETAIL_IMPAIRED) return !IsRecipe(method()->rpc);
  const Server& server = io()->server();
  const uint64_t impairment = server.impairment();
  if (detail == KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER) return impairment != KW_IMPAIRED_NONE;
  if (detail != KW_DETAIL_NO_LEADER) return false;
  // In these states, an etcd member would accept no connections.
  if (!server.is_serving() || impairment == KW_IMPAIRED_FENCED) return true;
  if (!server.redirects_clients()) return false;
  // Clients that require a leader rely on "no leader" to notice a lost quorum. A new stream may replace one that this member
  // has ended, and so gets that error no sooner than an open one.
  if (method()->type == RpcType::kBidiStream) return server.leader_id() == 0 && !HasLostRequiredLeader();
  return impairment == KW_IMPAIRED_CUT_OFF;
}

// The request has left the kernel, so it cannot take effect during the delay.
void Stream::Redirect(std::string_view request) {
  const uint64_t now_ns = io()->now_ns();
  // The Go client sends its remaining time. A round value is a fixed limit for each attempt, as a proxy sets it.
  constexpr uint64_t kRoundTimeoutNs = 100'000'000;
  const bool has_deadline = head_.timeout_ns() % kRoundTimeoutNs != 0;
  const RedirectPacer::Attempt attempt = {.address = session_->connection()->address(),
                                          .path = method()->path,
                                          .message = request,
                                          .deadline_ns = has_deadline ? started_ns_ + head_.timeout_ns() : 0};
  rare().held_until_ns = now_ns + io()->server().refusals.redirects.RecordRefusal(attempt, now_ns);
  SetStatus(TryAnotherEndpoint());
  SendRedirectWhenDue();
}

void Stream::SendRedirectWhenDue() {
  const bool has_recovered = io()->server().impairment() == KW_IMPAIRED_NONE;
  if (has_recovered || session_->is_draining() || io()->now_ns() >= rare().held_until_ns) return SendStatus();
  PollMember(
      [](TimerWheel::Timer* fired) { static_cast<StreamTimer*>(fired)->stream->SendRedirectWhenDue(); });
}

}  // namespace keyway::api_etcd
