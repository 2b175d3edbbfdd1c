// SPDX-License-Identifier: Apache-2.0
//
// Accepting, greeting and receiving.
#include "inbound.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "wire.h"

namespace keyway::transport_tcp {
namespace {

constexpr size_t kSpareBytesMax = 4 << 20;
constexpr uint64_t kAcceptPauseNs = 100'000'000;
constexpr int kAcceptsPerTurn = 64;
constexpr size_t kGreetingBufferBytes = kHeaderBytes + kGreetingBytesMax;
constexpr size_t kReadBytes = 256u << 10;
constexpr size_t kKeptBufferBytes = 1u << 20;
constexpr int kReadsPerTurn = 4;
constexpr size_t kExpandedBytesPerRead = 2u << 20;
constexpr size_t kFramesPerCall = 512;
constexpr size_t kStrangerReadBytes = 64u << 10;
constexpr int kStrangerRecordsMax = 256;
constexpr uint64_t kStrangerRestNs = 100'000'000;
constexpr uint64_t kStrangerLargeNs = 5'000'000'000;
constexpr const char* kNeedsTls =
    "this port needs TLS from every sender that is not a member with an http:// peer URL. Give the sender a peer "
    "certificate, and https:// URLs for the other members";

}  // namespace

Listener::Listener(Io* io, int fd, bool is_tls, std::string unix_path)
    : io_(io), fd_(fd), is_tls_(is_tls), unix_path_(std::move(unix_path)) {}

Listener::~Listener() {
  close(fd_);
  if (!unix_path_.empty()) unlink(unix_path_.c_str());
}

void Listener::Start() { io_->loop().Add(fd_, EPOLLIN, this); }

void Listener::OnEvents(uint32_t) {
  for (int i = 0; i < kAcceptsPerTurn; ++i) {
    const int fd = accept4(fd_, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
      io_->OnAccepted(fd, is_tls_);
      continue;
    }
    if (errno == EMFILE || errno == ENFILE || errno == ENOMEM || errno == ENOBUFS) {
      // The listener stays readable: without a pause the thread would spin.
      io_->loop().Remove(fd_);
      paused_until_ns_ = io_->loop().now_ns() + kAcceptPauseNs;
      io_->loop().NoteDeadline(paused_until_ns_);
      io_->NoteRejected("listener", "out of file descriptors or memory");
      return;
    }
    if (errno == EAGAIN || errno == EWOULDBLOCK) return;
  }
}

void Listener::OnTime(uint64_t now_ns) {
  if (paused_until_ns_ == 0) return;
  if (now_ns >= paused_until_ns_) {
    paused_until_ns_ = 0;
    Start();
  } else {
    io_->loop().NoteDeadline(paused_until_ns_);
  }
}

Inbound::Inbound(Io* io, std::unique_ptr<Stream> stream, std::string address, uint64_t arrival)
    : io_(io),
      stream_(std::move(stream)),
      address_(std::move(address)),
      arrival_(arrival),
      is_tls_port_(stream_->is_tls()),
      state_(is_tls_port_ ? State::kAccepted : State::kGreeting),
      deadline_ns_(io->loop().now_ns() + (stream_->is_tls() ? tls::kHandshakeTimeoutNs : kGreetingTimeoutNs)),
      buffer_(kGreetingBufferBytes) {
  io_->loop().NoteDeadline(deadline_ns_);
}

void Inbound::OnTime(uint64_t now_ns) {
  if (state_ == State::kGreeted && rest_until_ns_ != 0) {
    if (now_ns < rest_until_ns_) return io_->loop().NoteDeadline(rest_until_ns_);
    rest_until_ns_ = 0;
    io_->loop().Change(fd(), EPOLLIN | EPOLLRDHUP, this);
    if (HandleMessages() && rest_until_ns_ == 0) ReadAll();  // The buffer may hold whole messages.
    return;
  }
  if (state_ == State::kGreeted || state_ == State::kEnded) return;
  if (now_ns >= deadline_ns_ && (state_ == State::kAccepted || state_ == State::kTls)) {
    io_->NoteRefused(address_, tls::Refusal::kTimeout, "no TLS handshake in time");
    End(false, "");
  } else if (now_ns >= deadline_ns_) {
    End(false, "no handshake in time");
  } else {
    io_->loop().NoteDeadline(deadline_ns_);
  }
}

void Inbound::OnEvents(uint32_t events) {
  if (state_ == State::kAuthenticating && (events & (EPOLLERR | EPOLLHUP)) != 0) {
    return End(true, "closed before the handshake");
  }
  if (rest_until_ns_ != 0) return End(true, "");  // Nothing else is asked for.
  if (state_ == State::kAccepted) DetectProtocol();
  if (state_ == State::kTls && io_->TakeHandshakeStep()) AdvanceTls();
  if (state_ == State::kGreeting || state_ == State::kGreeted) ReadAll();
}

void Inbound::DetectProtocol() {
  if (io_->HasClearTextPeers() && !stream_->DetectClearText()) return;
  state_ = stream_->is_tls() ? State::kTls : State::kGreeting;
}

void Inbound::AdvanceTls() {
  const int result = stream_->Handshake();
  if (result == -EAGAIN) {
    io_->loop().Change(fd(), EPOLLIN | EPOLLRDHUP | (stream_->wants_write() ? EPOLLOUT : 0u), this);
    return;
  }
  if (result != 0) {
    if (stream_->refusal() == tls::Refusal::kOther) return End(false, stream_->error());
    io_->NoteRefused(address_, stream_->refusal(), stream_->error());
    return End(false, "");
  }
  shown_ = tls::EvidenceOf(stream_->maybe_ssl());
  // Nothing is read until the authenticator has answered, so nothing has to be kept.
  state_ = State::kAuthenticating;
  io_->loop().Change(fd(), 0, this);
  auth_generation_ = io_->tls_server().generation();
  const uint64_t ticket =
      io_->Authenticate(shown_, address_, [this](std::string principal, const std::string& error) {
        auth_ticket_ = 0;
        if (!error.empty()) return End(false, "");
        principal_ = std::move(principal);
        state_ = State::kGreeting;
        io_->loop().Change(fd(), EPOLLIN | EPOLLRDHUP, this);
        ReadAll();
      });
  if (state_ == State::kAuthenticating) auth_ticket_ = ticket;
}

void Inbound::Reauthenticate() {
  if (!is_greeted() || shown_.leaf.empty() || auth_ticket_ != 0) return;
  auth_generation_ = io_->tls_server().generation();
  const uint64_t ticket = io_->Authenticate(shown_, address_, [this](std::string, const std::string& error) {
    auth_ticket_ = 0;
    if (!error.empty()) return End(false, "");
    if (auth_generation_ != io_->tls_server().generation()) Reauthenticate();
  });
  if (ticket != 0) auth_ticket_ = ticket;
}

bool Inbound::HasName(uint64_t id, std::string* why) const {
  *why = io_->NameMismatch(id, shown_, address_);
  return why->empty();
}

void Inbound::CheckName() {
  if (IsClearTextOnTlsPort() && !io_->MayUseClearText(peer_)) return End(false, kNeedsTls);
  std::string why;
  if (HasName(peer_, &why)) return;
  io_->NoteRefused(address_, tls::Refusal::kNameMismatch, why);
  End(false, "");
}

void Inbound::Believe() {
  is_believed_ = true;
  if (IsClearTextOnTlsPort()) io_->NoteClearText(peer_);
  if (has_zstd_ && !Send(Encode(Kind::kAllowZstd, ""))) return End(false, "the sender does not read responses");
  if (rest_until_ns_ == 0) return;
  rest_until_ns_ = io_->loop().now_ns();  // What waits is read in this turn.
  io_->loop().NoteDeadline(rest_until_ns_);
}

void Inbound::TellMine(uint64_t number) {
  if (!Send(EncodeNumber(Kind::kMine, number))) End(false, "the sender does not read responses");
}

void Inbound::ReadAll() {
  for (int reads = 0; reads < kReadsPerTurn || stream_->has_buffered(); ++reads) {
    if (is_greeted() && !is_of_peer()) return ReadStranger();
    const size_t held = buffer_.bytes().size();
    size_t room = 1;  // Of the greeting: the buffer holds the largest one.
    if (is_greeted()) {
      stream_->ReadAhead();
      room = buffer_.capacity() < kReadBytes ? kReadBytes - held : kReadBytes / 4;
      // A large message grows the buffer by doubling, as its bytes come.
      Message next;
      const char* ignored;
      if (Parse(buffer_.bytes(), kFrameBytesMax, &next, &ignored) == ParseResult::kNeedMore &&
          next.bytes > buffer_.capacity()) {
        room = std::min(next.bytes - held, std::max(kReadBytes, buffer_.capacity()));
      }
    }
    size_t size;
    char* to = buffer_.Room(room, &size);
    const ssize_t got = stream_->Read(to, size);
    if (got == -EAGAIN) return;
    if (got <= 0) {
      return End(true, state_ == State::kGreeting ? "closed before the handshake" : "");
    }
    buffer_.Filled(static_cast<size_t>(got));
    if (!HandleMessages()) return;
    if (Peer* peer = io_->FindPeer(peer_); peer != nullptr) {
      peer->pulse.Heard(io_->loop().now_ns());
      peer->is_sending_part = HasPart();
    }
    buffer_.ShrinkTo(kKeptBufferBytes);
    if (rest_until_ns_ != 0) return;
    if (static_cast<size_t>(got) < size && !stream_->has_buffered()) return;  // Epoll tells of more.
  }
}

// Who is not known to be a peer has little to say: who it is. Small pieces with pauses between them take
// neither memory nor time from the peers, however many such senders there are. A frame that is large waits in
// its socket, until set_peers() names the sender, and the sender this connection.
void Inbound::ReadStranger() {
  Message next;
  const char* ignored;
  size_t frame_bytes = 0;
  for (const std::string& part : parts_) frame_bytes += part.size();
  if (Parse(buffer_.bytes(), kFrameBytesMax, &next, &ignored) == ParseResult::kNeedMore)
    frame_bytes += next.bytes;
  if (frame_bytes > kHeaderBytes + kStrangerFrameBytesMax || AwaitsBelief()) {
    const uint64_t now = io_->loop().now_ns();
    if (large_until_ns_ == 0) large_until_ns_ = now + kStrangerLargeNs;
    if (now < large_until_ns_) return Rest(kStrangerRestNs);
    return End(false, AwaitsBelief() ? "clear text from a sender that the member at its peer URL has not confirmed"
                                     : "large frame from a sender that is not a known member");
  }
  large_until_ns_ = 0;
  size_t size;
  char* to = buffer_.Room(kStrangerReadBytes, &size);
  size = std::min(size, kStrangerReadBytes);
  ssize_t got = stream_->Read(to, size);
  if (got == -EAGAIN) return;
  if (got <= 0) return End(true, "");
  // TLS returns one record for each call, and the sender writes a record for each message. An error shows again at the
  // next read.
  for (int records = 1; stream_->is_tls() && records < kStrangerRecordsMax; ++records) {
    const size_t filled = static_cast<size_t>(got);
    const ssize_t more = filled < size ? stream_->Read(to + filled, size - filled) : 0;
    if (more <= 0) break;
    got += more;
  }
  buffer_.Filled(static_cast<size_t>(got));
  if (!HandleMessages()) return;
  buffer_.ShrinkTo(kGreetingBufferBytes);
  Rest(kStrangerRestNs);
}

void Inbound::Rest(uint64_t duration_ns) {
  rest_until_ns_ = io_->loop().now_ns() + duration_ns;
  io_->loop().NoteDeadline(rest_until_ns_);
  io_->loop().Change(fd(), 0, this);
}

// False if the connection has ended.
bool Inbound::HandleMessages() {
  const std::string_view bytes = buffer_.bytes();
  size_t at = 0;
  size_t expanded_bytes = 0;
  while (expanded_bytes < kExpandedBytesPerRead && !AwaitsBelief()) {
    Message message;
    const char* error = nullptr;
    const ParseResult result =
        Parse(bytes.substr(at), is_greeted() ? kFrameBytesMax : kGreetingBytesMax, &message, &error);
    if (result == ParseResult::kNeedMore) break;
    if (result == ParseResult::kBad) {
      Deliver();
      End(false, error);
      return false;
    }
    at += message.bytes;
    if (!is_greeted()) {
      if (!HandleHello(message.header, message.payload)) return false;
      continue;
    }
    const Kind kind = message.header.kind;
    if (kind == Kind::kData || kind == Kind::kPart || kind == Kind::kZstd) frame_bytes_ += message.bytes;
    error = kind == Kind::kZstd ? HandleCompressed(message, &expanded_bytes) : HandleMessage(message);
    if (error != nullptr) {
      Deliver();
      End(false, error);
      return false;
    }
  }
  Deliver();
  buffer_.Consume(at);
  // A few bytes can expand to megabytes, so the other connections get a turn before the rest of the buffer.
  if (expanded_bytes >= kExpandedBytesPerRead) Rest(0);
  return true;
}

const char* Inbound::HandleMessage(const Message& message) {
  const Kind kind = message.header.kind;
  if (kind == Kind::kData || kind == Kind::kPart) return HandleFrame(message);
  if (kind != Kind::kPing) return "unexpected message type";
  return Send(Encode(Kind::kPong, message.payload)) ? nullptr : "the sender does not read ping responses";
}

const char* Inbound::HandleCompressed(const Message& message, size_t* expanded_bytes) {
  if (!is_believed_ || !has_zstd_) return "compressed message from a sender that was not allowed to compress";
  Deliver();  // Frames may point into the previous batch, which the next one overwrites.
  std::string_view batch;
  const char* error = decompressor_.Expand(message.payload, &batch);
  *expanded_bytes += batch.size();
  for (Message inner; error == nullptr && !batch.empty();) {
    const ParseResult result = Parse(batch, kFrameBytesMax, &inner, &error);
    if (result == ParseResult::kNeedMore) return "a compressed batch ends within a message";
    if (result == ParseResult::kBad) return error;
    batch.remove_prefix(inner.bytes);
    error = HandleMessage(inner);
  }
  return error;
}

const char* Inbound::HandleFrame(const Message& message) {
  if (message.header.lane >= parts_.size()) return "a frame of an unknown lane";
  std::string& part = parts_[message.header.lane];
  std::string_view frame = message.payload;
  if (message.header.kind == Kind::kPart || !part.empty()) {
    if (part.size() + frame.size() > kFrameBytesMax) return "message over the size limit";
    if (part.empty()) part = std::exchange(spare_, {});
    part += frame;
    if (message.header.kind == Kind::kPart) return nullptr;
    frame = joined_.emplace_back(std::exchange(part, {}));
  }
  frames_.push_back({peer_,
                     message.header.lane,
                     0,
                     {reinterpret_cast<const uint8_t*>(frame.data()), frame.size()},
                     {nullptr, 0}});
  if (frames_.size() == kFramesPerCall) Deliver();
  return nullptr;
}

void Inbound::Deliver() {
  if (frames_.empty()) return;
  Peer* peer = io_->FindPeer(peer_);
  if (peer != nullptr) peer->received_bytes.Add(frame_bytes_);
  io_->sink().frames(io_->sink().self, frames_.data(), frames_.size());
  frames_.clear();
  if (!joined_.empty() && joined_.back().capacity() <= kSpareBytesMax) {
    spare_ = std::move(joined_.back());
    spare_.clear();
  }
  joined_.clear();
  frame_bytes_ = 0;
}

bool Inbound::HandleHello(const Header& header, std::string_view payload) {
  Hello hello;
  if (header.version != kVersion) {
    Refuse("protocol version " + std::to_string(header.version) + "; this member speaks version " +
           std::to_string(kVersion));
    return false;
  }
  if (header.kind != Kind::kHello || !DecodeHello(payload, &hello)) {
    End(false, "the first message is not a handshake");
    return false;
  }
  const uint64_t self = io_->self_id();
  if (IsClearTextOnTlsPort() && !io_->MayUseClearText(hello.sender)) {
    Refuse(kNeedsTls);
    return false;
  }
  if (!io_->AdmitToken(hello.token)) {
    Refuse("another cluster token: the [cluster] token of the connecting node differs from that of member " +
           Hex(self));
    return false;
  }
  if (hello.target != 0 && self != 0 && hello.target != self) {
    Refuse("this is member " + Hex(self) + ", not " + Hex(hello.target));
    return false;
  }
  if (hello.sender != 0 && hello.sender == self) {
    Refuse("member " + Hex(self) + " is this one");
    return false;
  }
  std::string why;
  if (!HasName(hello.sender, &why)) {
    io_->NoteRefused(address_, tls::Refusal::kNameMismatch, why);
    Send(EncodeRefusal(self, "name_mismatch: " + why));
    shutdown(fd(), SHUT_WR);
    End(false, "");
    return false;
  }
  if (!Send(EncodeWelcome(self, arrival_))) {
    End(false, "the handshake response could not be sent");
    return false;
  }
  peer_ = hello.sender;
  has_zstd_ = (header.lane & kFeatureZstd) != 0;
  state_ = State::kGreeted;
  io_->OnGreeted(this);
  if (auth_generation_ != io_->tls_server().generation()) Reauthenticate();
  return state_ == State::kGreeted;
}

// These messages are few and tiny: a socket that cannot take one at once belongs to a broken peer. If the peer has
// closed the connection, who reads it is about to see that.
bool Inbound::Send(const std::string& message) {
  const iovec piece = {const_cast<char*>(message.data()), message.size()};
  const ssize_t taken = stream_->Write(&piece, 1);
  if (taken < 0) return taken != -EAGAIN;
  return taken == static_cast<ssize_t>(message.size()) && !stream_->has_pending();
}

void Inbound::Refuse(const std::string& reason) {
  Send(EncodeRefusal(io_->self_id(), reason));
  shutdown(fd(), SHUT_WR);
  End(false, reason);
}

bool Inbound::HasPart() const {
  const auto has_begun = [](const std::string& part) { return !part.empty(); };
  return !buffer_.bytes().empty() || std::any_of(parts_.begin(), parts_.end(), has_begun);
}

void Inbound::End(bool by_peer, const std::string& why_rejected) {
  if (state_ == State::kEnded) return;
  if (Peer* peer = io_->FindPeer(peer_); peer != nullptr) peer->is_sending_part = false;
  if (auth_ticket_ != 0) io_->ForgetAuthentication(std::exchange(auth_ticket_, 0));
  if (!why_rejected.empty()) io_->NoteRejected(address_, why_rejected);
  io_->loop().Remove(fd());
  io_->OnInboundEnded(this, by_peer);
  state_ = State::kEnded;
}

}  // namespace keyway::transport_tcp
