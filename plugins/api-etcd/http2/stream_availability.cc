// SPDX-License-Identifier: Apache-2.0
//
// The behavior of an RPC while its member cannot serve: it waits, ends for lack of a leader, or sends its client elsewhere.
// See docs/concepts/failure-modes.md.
//
// A member without a leader does not redirect an RPC that requires one. The client may be isolated together with this member,
// and would then wait on a dead connection instead of getting "no leader". Only the renewal of a short lease is redirected
// (see Availability), and its client gives the lease up after the TTL.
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
// Go's lease client ignores "no leader" in a login. A stream that was ended just before its limit needs this much longer to
// log in again, and then gets the error itself.
constexpr uint64_t kLeaderlessLoginElections = kLeaderlessStreamElections + 2;
// A member that hears its leader but cannot reach it never reports "no leader". It redirects the request after this time.
constexpr uint64_t kLeaderWaitElections = kLeaderlessRequestElections + 1;
constexpr uint64_t kStartWaitElections = 7;

constexpr uint64_t kRedirectPollNs = 25'000'000;

bool IsLeaderlessFor(IoThread* io, uint64_t elections) {
  const Server& server = io->server();
  const uint64_t lost_ns = server.leader_lost_ns();
  return lost_ns != 0 && io->now_ns() > lost_ns + elections * server.options.availability.election_timeout_ns;
}

// In these states, an etcd member would accept no connections.
bool CountsAsDown(const Server& server) {
  return !server.is_serving() || server.impairment() == KW_IMPAIRED_FENCED;
}

}  // namespace

void Stream::PollMember(uint64_t delay_ns, void (*fire)(TimerWheel::Timer*)) {
  StreamTimer& timer = rare().leader_timer;
  timer.stream = this;
  timer.fire = fire;
  io()->timers().Set(&timer, io()->now_ns() + delay_ns);
}

// A starting etcd leaves connections in its listen queue, so clients expect a delay and not an error. The kernel cannot hold
// watches, nor any request before the member has joined.
bool Stream::NeedsStartedMember() {
  const Server& server = io()->server();
  if (!server.is_starting() || method() == nullptr || server.impairment() == KW_IMPAIRED_FENCED) return false;
  if (IsPrematureHealthCheck()) return true;
  if (is_redirectable()) return false;
  if (method()->rpc == Rpc::kWatch || head_.wants_leader()) return true;
  const std::string_view service = method()->service;
  return server.raft_term() == 0 && (service == "etcdserverpb.KV" || service == "etcdserverpb.Lease" ||
                                     method()->rpc == Rpc::kAuthenticate);
}

// `endpoint health` reads a key and then lists the alarms. A read can complete before the start has, so the list waits.
bool Stream::IsPrematureHealthCheck() {
  const Server& server = io()->server();
  return method()->rpc == Rpc::kAlarm && server.is_starting() && server.leader_id() != 0 &&
         server.impairment() != KW_IMPAIRED_FENCED && !server.has_no_space() && !server.is_learner();
}

bool Stream::AwaitStartedMember() {
  if (!NeedsStartedMember()) return false;
  uint64_t& until_ns = rare().held_until_ns;
  if (until_ns == 0) {
    until_ns = io()->now_ns() + kStartWaitElections * io()->server().options.availability.election_timeout_ns;
  }
  if (io()->now_ns() >= until_ns) return false;
  rare().awaits_start = true;
  // The RPC goes on in the first tick of the timers after the member has become ready.
  PollMember(0, [](TimerWheel::Timer* fired) {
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
  if (!server.is_serving()) return true;
  // A keep-alive stream may replace one that this member has ended, and must not fail sooner than an open one.
  uint64_t elections = kLeaderlessRequestElections;
  if (is_redirectable() && method()->rpc == Rpc::kLeaseKeepAlive) elections = kLeaderlessStreamElections;
  if (is_redirectable() && method()->rpc == Rpc::kAuthenticate && !session_->account().user().empty()) {
    elections = kLeaderlessLoginElections;
  }
  return IsLeaderlessFor(io(), elections);
}

bool Stream::AwaitsLeader() const {
  const Server& server = session_->io()->server();
  const uint64_t impairment = server.impairment();
  return head_.wants_leader() && !CountsAsDown(server) &&
         (impairment == KW_IMPAIRED_NO_LEADER || impairment == KW_IMPAIRED_CUT_OFF);
}

bool Stream::IsStrandedLogin(std::string_view user) {
  Server& server = io()->server();
  if (!is_redirectable() || server.impairment() == KW_IMPAIRED_NONE || CountsAsDown(server)) return false;
  if (user.empty() || session_->account().user() != user) return false;
  return AwaitsLeader() || server.refusals.redirects.KeepsReturning(DescribeAttempt({}), io()->now_ns());
}

void Stream::KeepNextWatches() {
  if (AwaitsLeader()) return;  // The login has not shown that its client lacks another endpoint.
  const RedirectPacer::Attempt watches = RedirectPacer::DescribeWatches(session_->connection()->address());
  io()->server().refusals.redirects.ExpectReturn(watches, io()->now_ns());
}

bool Stream::HasLostRequiredLeader() { return IsLeaderlessFor(io(), kLeaderlessStreamElections); }

// A recipe must not be repeated as a whole after one of its steps had an effect. The Go client never repeats RangeStream.
bool Stream::is_redirectable() const {
  if (!head_.has_client_version() || session_->is_local() || method() == nullptr) return false;
  const Rpc rpc = method()->rpc;
  if (IsRecipe(rpc) || rpc == Rpc::kRangeStream || !session_->io()->server().redirects_clients())
    return false;
  if (method()->type != RpcType::kBidiStream) return true;
  return HasTokenToResume() && !(rpc == Rpc::kWatch && AwaitsLeader());
}

// A stream outlives its token, but a new stream needs a valid one. A client that was given a fixed token cannot log in.
bool Stream::HasTokenToResume() const {
  constexpr uint64_t kResumeNs = 1'000'000'000;
  const uint64_t resumed_ns = session_->io()->now_ns() + kResumeNs;
  return token_user_ == nullptr || token_user_->expires_ns > resumed_ns ||
         session_->connection()->known_tokens().CanShowToken(token_user_->principal.name, resumed_ns);
}

// All three refusals precede any change.
bool Stream::ShouldRedirect(uint32_t detail) {
  if (!head_.has_client_version() || session_->is_local()) return false;
  if (detail == KW_DETAIL_IMPAIRED) return !IsRecipe(method()->rpc);
  const Server& server = io()->server();
  const uint64_t impairment = server.impairment();
  if (detail == KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER) return impairment != KW_IMPAIRED_NONE;
  return detail == KW_DETAIL_NO_LEADER && CountsAsDown(server);
}

// The logins of one connection count as attempts of one request, and so do its watch streams.
RedirectPacer::Attempt Stream::DescribeAttempt(std::string_view request) {
  const std::string_view address = session_->connection()->address();
  const Rpc rpc = method()->rpc;
  if (rpc == Rpc::kWatch) return RedirectPacer::DescribeWatches(address);
  if (rpc == Rpc::kAuthenticate) return {.address = address, .path = method()->path};
  // The Go client sends its remaining time. A round value is a fixed limit for each attempt, as a proxy sets it.
  constexpr uint64_t kRoundTimeoutNs = 100'000'000;
  const bool has_deadline = head_.timeout_ns() % kRoundTimeoutNs != 0;
  return {.address = address,
          .path = method()->path,
          .message = request,
          .deadline_ns = has_deadline ? latency_.started_ns + head_.timeout_ns() : 0};
}

// The request has left the kernel, so it cannot take effect during the delay.
void Stream::Redirect(std::string_view request) {
  const uint64_t now_ns = io()->now_ns();
  rare().held_until_ns =
      now_ns + io()->server().refusals.redirects.RecordRefusal(DescribeAttempt(request), now_ns);
  if (AwaitsLeader() && method()->rpc != Rpc::kLeaseKeepAlive) {
    rare().held_until_ns =
        now_ns + kLeaderWaitElections * io()->server().options.availability.election_timeout_ns;
  }
  SetStatus(TryAnotherEndpoint());
  SendRedirectWhenDue();
}

void Stream::SendRedirectWhenDue() {
  if (LacksRequiredLeader() && !CountsAsDown(io()->server())) {
    rare().encoded_text =
        PercentEncode(FromDetail(KW_DETAIL_NO_LEADER).text);  // Both have the code Unavailable.
    return SendStatus();
  }
  const bool has_recovered = io()->server().impairment() == KW_IMPAIRED_NONE;
  if (has_recovered || session_->is_draining() || io()->now_ns() >= rare().held_until_ns) return SendStatus();
  PollMember(kRedirectPollNs, [](TimerWheel::Timer* fired) {
    static_cast<StreamTimer*>(fired)->stream->SendRedirectWhenDue();
  });
}

}  // namespace keyway::api_etcd
