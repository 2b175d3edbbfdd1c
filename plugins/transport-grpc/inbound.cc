// SPDX-License-Identifier: Apache-2.0
//
// Greeting and receiving.
#include "inbound.h"

#include <grpc/byte_buffer.h>
#include <grpc/grpc_security_constants.h>

#include <utility>

namespace keyway::transport_grpc {
namespace {

constexpr size_t kFramesPerCall = 512;

}  // namespace

Inbound::Inbound(Io* io, Stream* control, std::string address, uint64_t arrival)
    : io_(io),
      address_(std::move(address)),
      arrival_(arrival),
      deadline_ns_(io->now_ns() + kGreetingTimeoutNs) {
  streams_[KW_LANE_CONTROL] = control;
  control->set_owner(this);
  io_->NoteDeadline(deadline_ns_);
}

void Inbound::Close() {
  if (auth_ticket_ != 0) io_->ForgetAuthentication(std::exchange(auth_ticket_, 0));
  for (Stream*& stream : streams_) {
    if (stream != nullptr) std::exchange(stream, nullptr)->Release();
  }
}

std::string Inbound::CheckHello(const Hello& hello) const {
  if (!hello.has_version) return "the first message is not a handshake";
  if (hello.version != kVersion) {
    return "protocol version " + std::to_string(hello.version) + "; this member speaks version " +
           std::to_string(kVersion);
  }
  const uint64_t self = io_->self_id();
  if (hello.token != io_->token()) {
    return "another cluster token: the [cluster] token of the connecting node differs from that of member " +
           Hex(self);
  }
  if (hello.target != 0 && self != 0 && hello.target != self) {
    return "this is member " + Hex(self) + ", not " + Hex(hello.target);
  }
  if (hello.sender != 0 && hello.sender == self) return "member " + Hex(self) + " is this one";
  return "";
}

// Is the certificate good, and one of a host of the member that the other end says it is?
std::string Inbound::CheckCertificate() const {
  const std::shared_ptr<const Material> material = io_->tls_server().current();
  const std::string refusal = CheckChain(*material, chain_, false, is_welcome_);
  return refusal.empty() ? io_->NameMismatch(peer_, chain_, address_) : refusal;
}

void Inbound::Greet(const Hello& hello) {
  Stream* const control = streams_[KW_LANE_CONTROL];
  const std::string refusal = CheckHello(hello);
  if (!refusal.empty()) return Refuse(refusal);
  peer_ = hello.sender;
  session_ = hello.session;
  is_tls_ =
      control->AuthProperty(GRPC_TRANSPORT_SECURITY_TYPE_PROPERTY_NAME) == GRPC_SSL_TRANSPORT_SECURITY_TYPE;
  if (!is_tls_) return Welcome(control);
  io_->WatchTls();
  leaf_pem_ = control->AuthProperty(GRPC_X509_PEM_CERT_PROPERTY_NAME);
  chain_ = PeerChain(leaf_pem_, control->AuthProperty(GRPC_X509_PEM_CERT_CHAIN_PROPERTY_NAME));
  CheckAgain();
}

void Inbound::CheckAgain() {
  if (!is_tls_ || is_ended_) return;
  if (!io_->knows_peers()) return;  // The certificate is checked against their hosts. ApplyPeers() continues.
  const std::string refusal = CheckCertificate();
  if (!refusal.empty()) return is_welcome_ ? End(false, refusal) : Refuse(refusal);
  if (auth_ticket_ != 0) io_->ForgetAuthentication(std::exchange(auth_ticket_, 0));
  const uint64_t ticket = io_->Authenticate(chain_, address_, [this](std::string, const std::string& error) {
    auth_ticket_ = 0;
    if (!error.empty()) return is_welcome_ ? End(false, error) : Refuse(error);
    if (!is_welcome_) Welcome(streams_[KW_LANE_CONTROL]);
  });
  if (!is_ended_) auth_ticket_ = ticket;
}

void Inbound::CheckName() {
  const std::string refusal = io_->NameMismatch(peer_, chain_, address_);
  if (!refusal.empty()) is_welcome_ ? End(false, refusal) : Refuse(refusal);
}

void Inbound::Believe() {
  is_believed_ = true;
  ReadBulk();
}

void Inbound::TellMine(uint64_t number) {
  if (!is_control_open_) return;  // It is told then.
  mine_ = Encode(Kind::kMine, {reinterpret_cast<const char*>(&number), sizeof(number)});
  SendAnswers();
}

void Inbound::Welcome(Stream* stream) {
  is_welcome_ = true;
  stream->Welcome({{"kw-version", std::to_string(kVersion)},
                   {"kw-member", Hex(io_->self_id())},
                   {"kw-number", Hex(arrival_)}});
}

bool Inbound::TakeBulk(Stream* stream, const Hello& hello) {
  if (!is_welcome_ || streams_[KW_LANE_BULK] != nullptr || hello.sender != peer_ ||
      hello.session != session_ || stream->AuthProperty(GRPC_X509_PEM_CERT_PROPERTY_NAME) != leaf_pem_) {
    return false;
  }
  streams_[KW_LANE_BULK] = stream;
  stream->set_owner(this);
  deadline_ns_ = kNever;
  Welcome(stream);
  return true;
}

void Inbound::OnTime(uint64_t now) {
  if (deadline_ns_ == kNever) return;
  if (now >= deadline_ns_) return End(false, "no complete handshake in time");
  io_->NoteDeadline(deadline_ns_);
}

void Inbound::OnOpened(Stream* stream) {
  if (stream->lane() == KW_LANE_CONTROL) {
    is_control_open_ = true;
    stream->Read();
    return io_->OnGreeted(this);
  }
  is_bulk_open_ = true;
  ReadBulk();
}

// What is large is read of known peers only. Until then it waits within the window of its stream.
void Inbound::ReadBulk() {
  if (!is_bulk_open_ || is_bulk_read_ || !is_of_peer()) return;
  is_bulk_read_ = true;
  streams_[KW_LANE_BULK]->Read();
}

void Inbound::OnMessage(Stream* stream, std::string_view bytes) {
  if (is_of_peer()) io_->FindPeer(peer_)->pulse.Heard(io_->now_ns());
  while (true) {
    Header header;
    std::string_view payload;
    const char* error = nullptr;
    switch (Parse(&bytes, &header, &payload, &error)) {
      case ParseResult::kEnd:
        return Deliver();
      case ParseResult::kBad:
        Deliver();
        return End(false, error);
      case ParseResult::kFrame:
        break;
    }
    const bool is_control = stream->lane() == KW_LANE_CONTROL;
    if (header.kind == Kind::kData && header.lane == stream->lane()) {
      frames_.push_back({peer_, header.lane, 0, Slice(payload), {nullptr, 0}});
      frame_bytes_ += kHeaderBytes + payload.size();
      if (frames_.size() == kFramesPerCall) Deliver();
    } else if (header.kind == Kind::kPing && is_control && payload.size() == sizeof(uint64_t)) {
      pong_ = Encode(Kind::kPong, payload);
      SendAnswers();
    } else {
      Deliver();
      return End(false, "unexpected frame type");
    }
  }
}

void Inbound::Deliver() {
  if (frames_.empty()) return;
  Peer* peer = io_->FindPeer(peer_);
  if (peer != nullptr) peer->received_bytes.Add(frame_bytes_);
  io_->sink().frames(io_->sink().self, frames_.data(), frames_.size());
  frames_.clear();
  frame_bytes_ = 0;
}

// Only the newest ping is answered while the answer before it waits.
void Inbound::SendAnswers() {
  Stream* const control = streams_[KW_LANE_CONTROL];
  if (control->is_sending() || (pong_.empty() && mine_.empty())) return;
  const std::string message = std::exchange(mine_, "") + std::exchange(pong_, "");
  grpc_slice slice = grpc_slice_from_copied_buffer(message.data(), message.size());
  control->Send(grpc_raw_byte_buffer_create(&slice, 1));
  grpc_slice_unref(slice);
}

void Inbound::OnSent(Stream*) { SendAnswers(); }

void Inbound::OnClosed(Stream*, grpc_status_code, const std::string&) {
  End(true, is_welcome_ ? "" : "closed before the handshake was answered");
}

void Inbound::Refuse(const std::string& reason) {
  streams_[KW_LANE_CONTROL]->Refuse(GRPC_STATUS_FAILED_PRECONDITION, reason.substr(0, 512));
  End(false, reason);
}

void Inbound::End(bool by_peer, const std::string& why_rejected) {
  if (is_ended_) return;
  is_ended_ = true;
  if (!why_rejected.empty()) io_->NoteRejected(address_, why_rejected);
  io_->OnInboundEnded(this, by_peer);
}

}  // namespace keyway::transport_grpc
