// SPDX-License-Identifier: Apache-2.0
//
// Dialing, greeting, and noticing that a connection is gone.
#include "dialer.h"

#include <linux/sockios.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "wire.h"

namespace keyway::transport_tcp {
namespace {

constexpr uint64_t kBackoffMinNs = 10'000'000;
constexpr uint64_t kBackoffMaxNs = 1'000'000'000;
constexpr uint64_t kStableNs = 1'000'000'000;
// A proxy may accept a connection before the peer listens, and then never forward it. So the wait for a response starts
// short, and doubles after each timeout.
constexpr uint64_t kFirstResponseTimeoutNs = 2'000'000'000;
constexpr uint64_t kUnreachableLogNs = 30'000'000'000;
constexpr uint64_t kOtherReasonLogNs = 5'000'000'000;
constexpr uint64_t kRoundTripsMax = 3;  // Without a pong.
constexpr int kBusyBytes = 64 << 10;    // Sent, and not acknowledged by the peer's kernel.
constexpr uint32_t kReadEvents = EPOLLIN | EPOLLRDHUP;

bool IsMeantForTls(const Url& url) { return url.text.starts_with("https://") || url.text.starts_with("unixs://"); }

}  // namespace

Dialer::Dialer(Io* io, std::shared_ptr<Peer> peer)
    : io_(io),
      peer_(std::move(peer)),
      id_text_(Hex(peer_->id)),
      response_timeout_ns_(kFirstResponseTimeoutNs),
      random_(static_cast<uint32_t>(io->loop().ReadClock() ^ peer_->id)),
      lookups_({.servers = io->options().name_servers}),
      errors_(io->host(), peer_->id) {}

Dialer::~Dialer() { CloseStream(); }

void Dialer::SetUrls(std::vector<Url> urls) {
  if (urls == urls_) return;
  urls_ = std::move(urls);
  const bool is_kept = std::find(urls_.begin(), urls_.end(), url()) != urls_.end();
  if (state_ == State::kWaiting) {
    if (!urls_.empty()) WaitBeforeRound(true);
  } else if (!is_kept && state_ == State::kUp) {
    Lose("the URL was removed from the member");
  } else if (state_ != State::kUp) {
    Restart();
  }
}

void Dialer::Restart() {
  if (state_ == State::kUp) return Lose("this member's id has changed");
  lookups_.Clear();
  CloseStream();
  addresses_.clear();
  WaitBeforeRound(true);
}

void Dialer::SetDeadline(uint64_t delay_ns) {
  deadline_ns_ = io_->loop().ReadClock() + delay_ns;
  io_->loop().NoteDeadline(deadline_ns_);
}

void Dialer::WaitBeforeRound(bool at_once) {
  state_ = State::kWaiting;
  if (urls_.empty()) {
    deadline_ns_ = Loop::kNever;
    return;
  }
  if (at_once) {
    backoff_ns_ = 0;
    return SetDeadline(0);
  }
  backoff_ns_ = std::clamp(backoff_ns_ * 2, kBackoffMinNs, kBackoffMaxNs);
  SetDeadline(backoff_ns_ / 2 + random_() % (backoff_ns_ / 2));
}

void Dialer::OnTime(uint64_t now_ns) {
  if (now_ns < deadline_ns_ && state_ != State::kUp) {  // Traffic moves the deadline of a connection that is up.
    if (deadline_ns_ != Loop::kNever) io_->loop().NoteDeadline(deadline_ns_);
    return;
  }
  switch (state_) {
    case State::kWaiting:
      return BeginRound();
    case State::kResolving:
      if (Resolve()) Advance();
      return;
    case State::kConnecting:
      return Fail("connect: timed out");
    case State::kTunneling:
    case State::kTls:
    case State::kAuthenticating:
    case State::kGreeting:
      response_timeout_ns_ = std::min(2 * response_timeout_ns_, tls::kHandshakeTimeoutNs);
      return Fail("no response to the handshake in time");
    case State::kUp:
      return CheckPulse();
  }
}

void Dialer::BeginRound() {
  attempts_.clear();
  for (const Url& url : urls_) {
    const auto add_attempts = [&](const std::optional<http_proxy::Proxy>& proxy) {
      if (!url.is_tls && io_->HasOnlyTlsPorts()) attempts_.push_back({url, true, proxy});
      attempts_.push_back({url, false, proxy});
    };
    const auto proxy = io_->options().uses_proxy ? http_proxy::FindProxy(url) : std::nullopt;
    if (proxy.has_value()) add_attempts(proxy);
    add_attempts(std::nullopt);
  }
  std::ranges::reverse(attempts_);
  addresses_.clear();
  errors_.BeginUrl();
  Advance();
}

// Goes on until something has to be waited for.
void Dialer::Advance() {
  while (true) {
    if (!addresses_.empty()) {
      const Address address = addresses_.back();
      addresses_.pop_back();
      if (StartAddress(address)) return;
      continue;
    }
    if (attempts_.empty()) return OnRoundFailed(errors_.Describe());
    if (attempts_.back().url != url()) errors_.BeginUrl();
    attempt_ = std::move(attempts_.back());
    attempts_.pop_back();
    if (!Resolve()) return;
  }
}

bool Dialer::Resolve() {
  const Url& target = attempt_.proxy.has_value() ? attempt_.proxy->url : url();
  if (Address address; NumericAddress(target, &address)) {
    addresses_ = {address};
    return true;
  }
  const std::optional<peer_transport::NameLookups::Result> result = lookups_.Poll(target);
  state_ = result.has_value() ? State::kWaiting : State::kResolving;
  if (!result.has_value()) {
    SetDeadline(lookups_.poll_delay_ns());
    return false;
  }
  addresses_.assign(result->addresses.rbegin(), result->addresses.rend());
  if (addresses_.empty()) NoteFailure(result->error);
  return true;
}

void Dialer::NoteFailure(const std::string& reason) {
  if (attempt_.is_upgrade) return;  // Its failure is expected, and the attempt in clear text follows.
  errors_.Add(attempt_.proxy.has_value() ? "through the proxy " + attempt_.proxy->url.text + ": " + reason : reason);
}

void Dialer::OnRoundFailed(const std::string& reason) {
  WaitBeforeRound(false);
  errors_.Export();
  LogUnreachable(reason);
}

void Dialer::StopDialing() {
  CloseStream();
  urls_.clear();
  WaitBeforeRound(false);
}

bool Dialer::StartAddress(const Address& address) {
  address_text_ = address.ToString();
  std::string error;
  const int fd = StartConnect(address, io_->dead_after_ms(), &error);
  if (fd < 0) {
    NoteFailure(error);
    return false;
  }
  tls::SessionPtr ssl;
  if (url().is_tls || attempt_.is_upgrade) {
    ssl = NewTlsSession(&io_->tls_client(), FindCertificateHost(url()), &error);
    if (ssl == nullptr) {
      Stream discarded(fd, nullptr);
      NoteFailure(error);
      return false;
    }
    if (io_->options().peer_name_check == tls::PeerNameCheck::kOff) tls::AllowUriNames(ssl.get());
  }
  stream_ = std::make_unique<Stream>(fd, std::move(ssl));
  state_ = State::kConnecting;
  received_.clear();
  principal_.clear();
  shown_ = {};
  io_->loop().Add(fd, EPOLLOUT | EPOLLRDHUP, this);
  SetDeadline(io_->options().connect_timeout_ns);
  return true;
}

void Dialer::OnEvents(uint32_t events) {
  switch (state_) {
    case State::kWaiting:
    case State::kResolving:
      return;
    case State::kConnecting:
      return OnConnected();
    case State::kTunneling:
      return ReadTunnelResponse();
    case State::kTls:
      return AdvanceTls();
    case State::kAuthenticating:
      if ((events & (EPOLLERR | EPOLLHUP)) != 0) Fail("closed during the TLS handshake");
      return;
    case State::kGreeting:
      return ReadAnswer();
    case State::kUp:
      if ((events & ~static_cast<uint32_t>(EPOLLOUT)) != 0) ReadAnswers();
      if (state_ == State::kUp && (events & EPOLLOUT) != 0) {
        const int result = peer_->outbox.FlushFromIo();
        if (result < 0) Lose(stream_->error());
      }
      return;
  }
}

void Dialer::OnConnected() {
  int code = 0;
  socklen_t size = sizeof(code);
  getsockopt(stream_->fd(), SOL_SOCKET, SO_ERROR, &code, &size);
  if (code != 0) {
    char text[128];
    return Fail(std::string("connect: ") + strerror_r(code, text, sizeof(text)));
  }
  SetDeadline(response_timeout_ns_);
  if (!attempt_.proxy.has_value()) return BeginHandshake();
  const std::string request = http_proxy::FormatTunnelRequest(*attempt_.proxy, url());
  if (send(stream_->fd(), request.data(), request.size(), MSG_NOSIGNAL) != std::ssize(request))
    return Fail("the CONNECT request could not be sent");
  state_ = State::kTunneling;
  io_->loop().Change(stream_->fd(), kReadEvents, this);
}

// The peer sends nothing before the handshake, so all of these bytes are the proxy's.
void Dialer::ReadTunnelResponse() {
  char bytes[1024];
  const ssize_t got = recv(stream_->fd(), bytes, sizeof bytes, 0);
  if (got < 0 && errno == EAGAIN) return;
  if (got > 0) received_.append(bytes, static_cast<size_t>(got));
  const size_t end = received_.find(http_proxy::kResponseEnd);
  if (got > 0 && end == std::string::npos && received_.size() < http_proxy::kResponseBytesMax) return;
  if (end != std::string::npos) received_.resize(end + http_proxy::kResponseEnd.size());
  const std::optional<std::string> refusal = http_proxy::FindTunnelRefusal(std::exchange(received_, ""));
  if (refusal.has_value()) return Fail(*refusal);
  BeginHandshake();
}

void Dialer::BeginHandshake() {
  if (stream_->is_tls()) {
    state_ = State::kTls;
    return AdvanceTls();
  }
  SendHello();
}

void Dialer::AdvanceTls() {
  const int result = stream_->Handshake();
  if (result == -EAGAIN) {
    io_->loop().Change(stream_->fd(), kReadEvents | (stream_->wants_write() ? EPOLLOUT : 0u), this);
    return;
  }
  if (result != 0) {
    if (stream_->refusal() != tls::Refusal::kOther) {
      io_->NoteRefused(address_text_, stream_->refusal(), stream_->error());
    }
    return Fail(stream_->error());
  }
  SetDeadline(tls::kHandshakeTimeoutNs);
  shown_ = tls::EvidenceOf(stream_->maybe_ssl());
  state_ = State::kAuthenticating;
  io_->loop().Change(stream_->fd(), 0, this);
  auth_generation_ = io_->tls_client().generation();
  const uint64_t ticket =
      io_->Authenticate(shown_, address_text_, [this](std::string principal, const std::string& error) {
        auth_ticket_ = 0;
        if (!error.empty()) return Fail(error);
        principal_ = std::move(principal);
        SendHello();
      });
  if (state_ == State::kAuthenticating) auth_ticket_ = ticket;
}

void Dialer::Reauthenticate() {
  if (state_ != State::kUp || shown_.leaf.empty() || auth_ticket_ != 0) return;
  auth_generation_ = io_->tls_client().generation();
  const uint64_t ticket =
      io_->Authenticate(shown_, address_text_, [this](std::string, const std::string& error) {
        auth_ticket_ = 0;
        if (!error.empty()) return Lose(error);
        if (auth_generation_ != io_->tls_client().generation()) Reauthenticate();
      });
  if (ticket != 0) auth_ticket_ = ticket;
}

void Dialer::SendHello() {
  const uint64_t target = peer_->id < KW_PEER_ALIAS_MIN ? peer_->id : 0;
  const std::string hello = EncodeHello(io_->token().Offer(peer_->id), io_->self_id(), target);
  const iovec piece = {const_cast<char*>(hello.data()), hello.size()};
  if (stream_->Write(&piece, 1) != static_cast<ssize_t>(hello.size()) || stream_->has_pending()) {
    return Fail("the handshake could not be sent");
  }
  state_ = State::kGreeting;
  io_->loop().Change(stream_->fd(), kReadEvents, this);
  if (stream_->is_tls()) ReadAnswer();
}

void Dialer::ReadAnswer() {
  char bytes[kHeaderBytes + kGreetingBytesMax];
  const ssize_t got = stream_->Read(bytes, sizeof(bytes));
  if (got == -EAGAIN) return;
  if ((got == 0 || got == -ECONNRESET) && !stream_->is_tls()) {
    return Fail(IsMeantForTls(url())
                    ? "closed during the handshake; the member needs TLS, and this one has no peer certificate"
                    : "closed during the handshake; the member may be listening on https://");
  }
  if (got <= 0) return Fail(got == 0 ? "closed without a response to the handshake" : stream_->error());
  received_.append(bytes, static_cast<size_t>(got));
  Message message;
  const char* error = nullptr;
  const ParseResult result = Parse(received_, kGreetingBytesMax, &message, &error);
  if (result == ParseResult::kNeedMore) return;
  if (result == ParseResult::kBad) return Fail(std::string("response to the handshake: ") + error);
  uint64_t acceptor = 0;
  uint64_t number = 0;
  std::string_view reason;
  if (message.header.kind == Kind::kRefuse && DecodeRefusal(message.payload, &acceptor, &reason)) {
    return Fail("refused: " + std::string(reason));
  }
  if (message.header.version != kVersion) {
    return Fail("the peer speaks protocol version " + std::to_string(message.header.version));
  }
  if (message.header.kind != Kind::kWelcome || !DecodeWelcome(message.payload, &acceptor, &number)) {
    return Fail("unexpected message in response to the handshake");
  }
  if (acceptor != 0 && peer_->id < KW_PEER_ALIAS_MIN && acceptor != peer_->id) {
    return Fail("member " + Hex(acceptor) + " is at this address");
  }
  received_.erase(0, message.bytes);
  OnWelcome(acceptor, number);
}

void Dialer::OnWelcome(uint64_t acceptor, uint64_t number) {
  if (acceptor == 0 && io_->IsReachedElsewhere(this))
    return Fail("a node without a member id is at this address");
  io_->OnTokenAccepted(peer_->id);
  GoUp(number);
  if (state_ == State::kUp) HandleAnswers();
}

void Dialer::GoUp(uint64_t number) {
  state_ = State::kUp;
  number_ = number;
  // First: if it comes before the end of an older connection, the peer does not take that for a sign.
  if (number != 0) io_->TellMine(peer_->id, number);
  io_->TakeOver(this);
  up_since_ns_ = io_->loop().ReadClock();
  asked_count_ = 0;
  doubted_since_ns_ = 0;
  next_unreachable_log_ns_ = 0;
  logged_failure_.clear();
  response_timeout_ns_ = kFirstResponseTimeoutNs;
  lookups_.Clear();
  errors_.Withdraw();
  peer_->outbox.Open(io_->loop().epoll_fd(), static_cast<Pollable*>(this), stream_.get());
  // A probe of a URL is never allowed to compress.
  const char* compression = peer_->outbox.is_zstd_enabled() && peer_->id < KW_PEER_ALIAS_MIN ? "zstd" : "none";
  io_->log().Write(KW_LOG_INFO, "peer_connected",
                   {{"peer", id_text_}, {"url", url().text}, {"address", address_text_}, {"compression", compression}});
  if (!url().is_tls && IsMeantForTls(url())) io_->NoteClearText(peer_->id);
  ReportState(KW_PEER_UP);
  SendPing();
  if (auth_generation_ != io_->tls_client().generation()) Reauthenticate();
  peer_->pulse.Heard(io_->loop().now_ns());
  if (state_ == State::kUp) CheckPulse();
}

// Whether this connection has taken pings for too long without a pong. The peer may be heard all the same, over
// the one that it opened to us; and TCP may be content: what forwards the connection has forgotten its other half.
bool Dialer::IsUnanswered(uint64_t now_ns) {
  if (asked_count_ < Pulse::kAskedMin) return false;  // It may be this thread that was late.
  // On a slow link the pings wait behind what the socket has not sent yet.
  int unsent_bytes = 0;
  if (ioctl(stream_->fd(), SIOCOUTQNSD, &unsent_bytes) == 0 && unsent_bytes > 0) asked_since_ns_ = now_ns;
  const uint64_t dead_after_ns = static_cast<uint64_t>(io_->dead_after_ms()) * 1'000'000;
  const uint64_t round_trip_ns = peer_->round_trip_ns.load(std::memory_order_relaxed);
  return now_ns >= asked_since_ns_ + std::max(dead_after_ns, kRoundTripsMax * round_trip_ns);
}

// Whether large messages are on their way, to the peer or from it.
bool Dialer::IsLinkBusy() const {
  int unacknowledged_bytes = 0;
  const bool is_known = ioctl(stream_->fd(), SIOCOUTQ, &unacknowledged_bytes) == 0;
  return peer_->is_sending_part || (is_known && unacknowledged_bytes >= kBusyBytes);
}

void Dialer::CheckPulse() {
  const uint64_t now = io_->loop().now_ns();
  if (IsUnanswered(now)) return Lose("no response to a ping");
  peer_->pulse.SetYielding(io_->self_id() > peer_->id);
  const Pulse::Beat beat = peer_->pulse.OnTime(now, peer_->round_trip_ns.load(std::memory_order_relaxed),
                                               io_->options().keepalive_interval_ns, IsLinkBusy());
  if (beat.is_silent && is_reported_up_) {
    io_->sink().peer_state(io_->sink().self, peer_->id, KW_PEER_SILENT, Slice(principal_));
  }
  if (beat.must_ask) SendPing();
  if (state_ == State::kUp) SetDeadline(beat.next_ns - now);
}

void Dialer::SendPing() {
  const uint64_t now = io_->loop().ReadClock();
  if (asked_count_++ == 0) asked_since_ns_ = now;
  peer_->outbox.Append(Kind::kPing, KW_LANE_CONTROL, {reinterpret_cast<const uint8_t*>(&now), sizeof(now)},
                       {nullptr, 0});
  if (peer_->outbox.FlushFromIo() < 0) Lose(stream_->error());
}

void Dialer::ReadAnswers() {
  // Little comes this way: a turn reads more than a peer that behaves can have sent.
  for (int reads = 0; reads < 16 && state_ == State::kUp; ++reads) {
    char bytes[kHeaderBytes + kGreetingBytesMax];
    const ssize_t got = peer_->outbox.Read(bytes, sizeof(bytes));
    if (got == -EAGAIN) return;
    if (got <= 0) return Lose(got == 0 ? "closed by the peer" : stream_->error());
    peer_->pulse.Heard(io_->loop().now_ns());
    asked_count_ = 0;
    received_.append(bytes, static_cast<size_t>(got));
    HandleAnswers();
  }
}

// Pongs, and which connection to us is the peer's own.
void Dialer::HandleAnswers() {
  size_t at = 0;
  while (true) {
    Message message;
    const char* error = nullptr;
    const ParseResult result = Parse(std::string_view(received_).substr(at), 0, &message, &error);
    if (result == ParseResult::kNeedMore) break;
    if (result == ParseResult::kBad) return Lose(error);
    at += message.bytes;
    const Kind kind = message.header.kind;
    if (kind == Kind::kAllowZstd) {
      peer_->outbox.AllowZstd();
      continue;
    }
    uint64_t number;
    if ((kind != Kind::kPong && kind != Kind::kMine) || !DecodeNumber(message.payload, &number)) {
      return Lose("unexpected message type");
    }
    if (kind == Kind::kMine) {
      io_->OnMine(peer_->id, number);
    } else {
      OnPong(number);
    }
  }
  received_.erase(0, at);
}

void Dialer::OnPong(uint64_t sent_ns) {
  const uint64_t now = io_->loop().ReadClock();
  if (sent_ns <= now)
    peer_->round_trip_ns.store(std::max<uint64_t>(now - sent_ns, 1), std::memory_order_relaxed);
  if (doubted_since_ns_ == 0 || sent_ns < doubted_since_ns_) return;
  doubted_since_ns_ = 0;
  ReportState(KW_PEER_UP);
}

void Dialer::OnInboundLost() {
  if (state_ != State::kUp || !is_reported_up_) return;
  // Either the peer died, and this connection's end is about to arrive, or it only dialed anew, and
  // will answer a ping. Closing ours could make both sides close in turn without an end.
  ReportState(KW_PEER_DOWN);
  doubted_since_ns_ = io_->loop().ReadClock();
  SendPing();
}

void Dialer::OnInboundGreeted() {
  if (state_ == State::kWaiting && !urls_.empty()) SetDeadline(0);
}

void Dialer::Fail(const std::string& reason) {
  NoteFailure(reason);
  CloseStream();
  Advance();
}

void Dialer::Lose(const std::string& why) {
  const std::string reason = why;  // `why` may lie in the stream.
  const bool was_stable = io_->loop().ReadClock() - up_since_ns_ >= kStableNs;
  CloseStream();
  io_->log().Write(KW_LOG_WARN, "peer_lost",
                   {{"peer", id_text_}, {"address", address_text_}, {"reason", reason}});
  if (is_reported_up_) ReportState(KW_PEER_DOWN);
  WaitBeforeRound(was_stable);
}

void Dialer::CloseStream() {
  if (auth_ticket_ != 0) io_->ForgetAuthentication(std::exchange(auth_ticket_, 0));
  if (stream_ == nullptr) return;
  if (state_ == State::kUp) peer_->send_failures.Add(peer_->outbox.Close());
  io_->loop().Remove(stream_->fd());
  stream_.reset();
  number_ = 0;
  state_ = State::kWaiting;
  deadline_ns_ = Loop::kNever;
}

void Dialer::ReportState(uint32_t state) {
  is_reported_up_ = state == KW_PEER_UP;
  io_->sink().peer_state(io_->sink().self, peer_->id, state, Slice(principal_));
}

void Dialer::LogUnreachable(const std::string& reason) {
  // A member probes URLs that it has reported already under a member ID, or that belong to no member.
  if (peer_->id >= KW_PEER_ALIAS_MIN && io_->self_id() != 0) return;
  const uint64_t now = io_->loop().ReadClock();
  // Another reason is news, though not each time that two of them alternate.
  const uint64_t early_ns = reason == logged_failure_ ? 0 : kUnreachableLogNs - kOtherReasonLogNs;
  if (now + early_ns < next_unreachable_log_ns_) return;
  logged_failure_ = reason;
  next_unreachable_log_ns_ = now + kUnreachableLogNs;
  io_->log().Write(KW_LOG_WARN, "peer_unreachable",
                   {{"peer", id_text_}, {"url", url().text}, {"reason", reason}});
}

}  // namespace keyway::transport_tcp
