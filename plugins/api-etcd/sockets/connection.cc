// SPDX-License-Identifier: Apache-2.0
//
// Reading, writing, the handshake, and finding out the protocol.
#include "sockets/connection.h"

#include <openssl/err.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>
#include <vector>

#include "http1/http1.h"
#include "http2/http2_session.h"
#include "gateway/local_client.h"
#include "sockets/tls.h"
#include "tls_socket/tls_socket.h"

namespace keyway::api_etcd {
namespace {

constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
constexpr int kReadsPerTurnMax = 32;
constexpr uint64_t kReadNsPerTurnMax = 500'000;  // Then others come first.
constexpr int kWritesPerTurnMax = 2;
// The output buffer ends a frame above kOutputBytesSoft, and grows by doubling.
constexpr size_t kSpareOutputBytesMax = 3 * kOutputBytesSoft;

}  // namespace

// A question to keyway.identity/1; outlives its connection if that closes meanwhile.
struct Connection::Identification final : Posted {
  kw_completion completion = {};
  kw_evidence evidence = {};
  kw_client client = {};
  tls::Evidence shown;
  std::string address;
  IoThread* io = nullptr;
  Connection* maybe_connection = nullptr;
  int32_t code = KW_OK;
  std::string text;

  static void Done(kw_completion* completion, int32_t code, const kw_error* error) {
    auto* const self = static_cast<Identification*>(completion->ctx);
    self->code = code;
    if (error != nullptr) self->text.assign(error->text, strnlen(error->text, sizeof error->text));
    self->io->Post(self);
  }
  static void Run(Posted* posted, IoThread* io) {
    const std::unique_ptr<Identification> self(static_cast<Identification*>(posted));
    io->RemoveOutstanding();
    if (self->maybe_connection == nullptr) return;
    self->maybe_connection->maybe_identification_ = nullptr;
    self->maybe_connection->OnIdentified(self->code, self->client, self->text);
  }
};

Arrival::~Arrival() {
  if (maybe_ssl != nullptr) SSL_free(maybe_ssl);
  if (fd < 0) return;
  place = {};
  close(fd);
  server->metrics.connections.Subtract();
}

void Arrival::Run(Posted* posted, IoThread* io) {
  const std::unique_ptr<Arrival> arrival(static_cast<Arrival*>(posted));
  io->Adopt(std::make_unique<Connection>(io, arrival.get()));
}

Connection::Connection(IoThread* io, Arrival* arrival)
    : io_(io),
      fd_(std::exchange(arrival->fd, -1)),
      is_tls_(arrival->is_tls),
      role_(arrival->role),
      place_(std::move(arrival->place)),
      ssl_(std::exchange(arrival->maybe_ssl, nullptr)),
      phase_(arrival->may_be_tls          ? Phase::kDetectTls
             : is_tls_ && ssl_ == nullptr ? Phase::kHandshake
                                          : Phase::kPreface),
      account_(new Account(io, this, std::move(arrival->address))),
      principal_(std::move(arrival->principal)),
      identity_status_(std::move(arrival->identity_status)),
      generation_(arrival->generation) {
  account_->NoteCaller(caller());
  deadline_.connection = this;
  deadline_.fire = [](TimerWheel::Timer* timer) {
    static_cast<DeadlineTimer*>(timer)->connection->OnDeadline();
  };
}

const std::string& Connection::address() const { return account_->address(); }

Connection::~Connection() {
  is_dirty = is_to_step = true;  // What ends now must not put it on the loop's lists again.
  protocol_.reset();
  maybe_local_client_.reset();
  account_->CountUnread(&counted_out_, {});
  account_->Close();
  io_->timers().Clear(&deadline_);
  if (maybe_identification_ != nullptr) maybe_identification_->maybe_connection = nullptr;
  if (ssl_ != nullptr) SSL_free(ssl_);
  if (fd_ < 0) return;  // Handed over.
  place_ = {};
  close(fd_);
  io_->server().metrics.connections.Subtract();
}

bool Connection::Start() {
  if (phase_ == Phase::kHandshake) {
    if (io_->server().tls == nullptr) return false;
  } else if (ssl_ != nullptr) {
    has_more_to_read_ = true;  // What OpenSSL may hold, epoll does not know of.
    io_->MarkDirty(this);
  }
  interest_ = EPOLLIN | EPOLLRDHUP;
  if (!io_->poller().Add(fd_, interest_, this)) return false;
  SetDeadline(io_->now_ns() + io_->server().options.handshake_timeout_ns);
  return true;
}

LocalClient& Connection::local_client() {
  if (maybe_local_client_ == nullptr) maybe_local_client_ = std::make_unique<LocalClient>(this);
  return *maybe_local_client_;
}

void Connection::SetDeadline(uint64_t at_ns) {
  has_unread_deadline_ = false;
  if (at_ns == 0) {
    io_->timers().Clear(&deadline_);
  } else {
    io_->timers().Set(&deadline_, at_ns);
  }
}

void Connection::Close() {
  if (is_closed_) return;
  is_closed_ = true;
  io_->timers().Clear(&deadline_);
  io_->Retire(this);
}

void Connection::OnDeadline() {
  if (is_in_handshake()) {
    io_->server().tls->NoteRefusal(tls::Refusal::kTimeout, address(),
                                   "the TLS handshake did not finish within handshake_timeout");
  } else if (!is_read_over_ && !has_unread_deadline_ && !io_->server().is_under_pressure()) {
    return SetDeadline(io_->now_ns() + io_->server().options.receive_timeout_ns);
  }
  Close();
}

void Connection::Evict() {
  io_->server().tls->NoteEviction();
  Close();
}

ssize_t Connection::TlsResult(int result) {
  switch (SSL_get_error(ssl_, result)) {
    case SSL_ERROR_WANT_READ:
      return 0;
    case SSL_ERROR_WANT_WRITE:
      wants_write_for_tls_ = true;
      return 0;
    default:
      ERR_clear_error();
      return -1;
  }
}
ssize_t Connection::Read(uint8_t* bytes, size_t count) {
  if (ssl_ != nullptr) {
    const int result = SSL_read(ssl_, bytes, static_cast<int>(count));
    return result > 0 ? result : TlsResult(result);
  }
  const ssize_t result = recv(fd_, bytes, count, 0);
  if (result > 0) return result;
  if (result < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)) return 0;
  return -1;
}

bool Connection::WriteOutput() {
  ssize_t count = 0;
  if (ssl_ != nullptr) {
    const iovec piece = {out_.data(), out_.size()};
    count = tls_socket::Write(ssl_, {&piece, 1});
  } else {
    count = send(fd_, out_.data(), out_.size(), MSG_NOSIGNAL);
    if (count < 0) count = -errno;
  }
  if (count < 0 && count != -EAGAIN && count != -EINTR) {
    ERR_clear_error();
    return false;
  }
  if (count > 0) {
    out_.Consume(static_cast<size_t>(count));
    account_->load().AddTransfer(static_cast<size_t>(count));
  }
  is_write_blocked_ = output_bytes() != 0;
  return true;
}

size_t Connection::output_bytes() const {
  return out_.size() + (ssl_ == nullptr ? 0 : tls_socket::UnsentBytes(ssl_));
}

void Connection::OnEvents(uint32_t events) {
  if (is_closed_) return;
  if (phase_ == Phase::kDiscarding) return DiscardInput();
  if (phase_ == Phase::kHandshake) {
    // Nothing is computed for who has left, and not too much at once: first the ones in the queue of the
    // listener may take the slots of older ones.
    if ((events & (EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) {
      Close();
    } else if (io_->TakeHandshakeStep()) {
      OnReadable();
    }
    return;
  }
  // Not read, so that it would never be seen otherwise.
  if (is_paused_ && (events & (EPOLLHUP | EPOLLERR)) != 0) return Close();
  if ((events & EPOLLOUT) != 0) {
    is_write_blocked_ = false;
    wants_write_for_tls_ = false;
    if (has_unread_deadline_) SetDeadline(0);
    io_->MarkDirty(this);
  }
  if ((events & (EPOLLIN | EPOLLRDHUP | EPOLLHUP | EPOLLERR)) != 0) {
    OnReadable();
  }
}

void Connection::OnReadable() {
  if (phase_ == Phase::kDetectTls) DetectTls();
  if (phase_ == Phase::kHandshake) Handshake();
  if (is_closed_ || phase_ == Phase::kDetectTls || is_in_handshake()) return;
  std::vector<uint8_t>& buffer = io_->read_buffer();
  const uint64_t begin_ns = io_->server().clock.MonoNs();
  for (int i = 0; i < kReadsPerTurnMax; ++i) {
    const bool was_paused = std::exchange(is_paused_, MustPause());
    if (was_paused && !is_paused_) reading_since_ns_ = io_->now_ns();
    if (is_paused_) {
      if (!protocol_->WantsInput()) io_->StepLater(this);
      UpdateInterest();
      return;
    }
    const ssize_t count = Read(buffer.data(), buffer.size());
    if (count == 0) {
      UpdateInterest();
      return;
    }
    if (count < 0) {
      Close();
      return;
    }
    account_->load().AddTransfer(static_cast<size_t>(count));
    if (!is_read_over_) Consume(buffer.data(), static_cast<size_t>(count));
    io_->MarkDirty(this);
    if (is_closed_) return;
    // A short read has most likely taken all, and epoll tells if not: no system call just to learn that.
    const bool is_short = ssl_ == nullptr ? static_cast<size_t>(count) < buffer.size()
                                          : count < SSL3_RT_MAX_PLAIN_LENGTH && SSL_has_pending(ssl_) == 0;
    if (is_short) return;
    if (io_->server().clock.MonoNs() - begin_ns > kReadNsPerTurnMax) break;
  }
  // OpenSSL may hold bytes that epoll does not know of.
  has_more_to_read_ = ssl_ != nullptr && SSL_has_pending(ssl_) != 0;
}

void Connection::DetectTls() {
  constexpr uint8_t kTlsHandshakeRecord = 0x16;  // No HTTP request starts with this byte.
  uint8_t first = 0;
  const ssize_t count = recv(fd_, &first, 1, MSG_PEEK);
  if (count < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)) return;
  if (count <= 0) return Close();
  if (first == kTlsHandshakeRecord) return HandOver();
  phase_ = Phase::kPreface;
}

void Connection::Handshake() {
  // Made only now: one that is pushed out before its first bytes has cost no memory.
  if (ssl_ == nullptr) ssl_ = io_->server().tls->NewSession(fd_);
  if (ssl_ == nullptr) {
    Close();
    return;
  }
  ERR_clear_error();
  const int result = SSL_do_handshake(ssl_);
  if (result != 1) {
    const int error = SSL_get_error(ssl_, result);
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
      wants_write_for_tls_ = error == SSL_ERROR_WANT_WRITE;
      UpdateInterest();
      return;
    }
    const bool is_gone =
        ERR_peek_error() == 0 || ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_UNEXPECTED_EOF_WHILE_READING;
    const tls::Failure failure = tls::FailureOf(ssl_);
    if (!is_gone) io_->server().tls->NoteRefusal(failure.refusal, address(), failure.text);
    Close();
    return;
  }
  if (!has_certificate() || io_->server().identity == nullptr) {
    generation_ = io_->server().tls->generation();
    HandOver();
    return;
  }
  phase_ = Phase::kAuthenticate;
  if (AskAuthenticator()) UpdateInterest();
}

// The socket and the session go to a thread that serves; this object ends. A socket without a session goes to the
// handshake thread first.
void Connection::HandOver() {
  auto* const arrival = new Arrival();
  arrival->run = &Arrival::Run;
  arrival->server = &io_->server();
  io_->poller().Remove(fd_);
  arrival->fd = std::exchange(fd_, -1);
  arrival->is_tls = true;
  arrival->role = role_;
  arrival->address = address();
  arrival->place = std::move(place_);
  arrival->maybe_ssl = std::exchange(ssl_, nullptr);
  arrival->principal = std::move(principal_);
  arrival->identity_status = identity_status_;
  arrival->generation = generation_;
  Close();
  (arrival->maybe_ssl == nullptr ? io_->server().handshake_thread : io_->NextServingThread())->Post(arrival);
}

// False if the answer came, and was handled, at once.
bool Connection::AskAuthenticator() {
  auto* const question = new Identification();
  generation_ = io_->server().tls->generation();
  question->shown = tls::EvidenceOf(ssl_);
  question->address = address();
  question->io = io_;
  question->maybe_connection = this;
  question->run = &Identification::Run;
  question->completion.done = &Identification::Done;
  question->completion.ctx = question;
  question->client.size = sizeof question->client;
  question->evidence.size = sizeof question->evidence;
  question->evidence.kind = KW_EVIDENCE_X509;
  question->evidence.role = Slice("client");
  question->evidence.primary = Slice(question->shown.leaf);
  question->evidence.secondary = Slice(question->shown.chain);
  question->evidence.address = Slice(question->address);
  maybe_identification_ = question;
  io_->AddOutstanding();
  const int32_t code = io_->server().identity->identify(io_->server().host, &question->evidence,
                                                        &question->client, &question->completion);
  if (code == KW_PENDING) return true;
  question->code = code;
  question->text = code == KW_OK ? "" : "the authenticator refused the client certificate";
  Identification::Run(question, io_);
  return false;
}

void Connection::Reauthenticate() {
  if (is_closed_ || maybe_identification_ != nullptr || !has_certificate()) return;
  AskAuthenticator();
}

void Connection::OnIdentified(int32_t code, const kw_client& client, std::string_view text) {
  if (is_closed_) return;
  const bool is_first = phase_ == Phase::kAuthenticate;
  if (code == KW_OK) {
    principal_ = {client.kind, std::string(client.name, client.len)};
    identity_status_ = {};
  } else {
    identity_status_ = {code, std::string(text)};
    io_->server().tls->NoteRefusal(tls::RefusalOfText(text), address(), text);
  }
  if (is_first) {
    HandOver();
  } else if (code != KW_OK) {
    Close();
  } else if (generation_ != io_->server().tls->generation()) {
    io_->QueueReauthentication(this);
  }
}

void Connection::Consume(const uint8_t* bytes, size_t count) {
  if (phase_ == Phase::kServing) {
    if (!protocol_->Receive(bytes, count)) EndReading();
    return;
  }
  // Until the first bytes tell HTTP/2 from HTTP/1.1.
  preface_.Append(bytes, count);
  const size_t compared = std::min(preface_.size(), kPreface.size());
  const bool matches = std::memcmp(preface_.data(), kPreface.data(), compared) == 0;
  if (matches && compared < kPreface.size()) return;
  phase_ = Phase::kServing;
  SetDeadline(0);
  // With TLS, ALPN offers HTTP/2 on every port. The session refuses gRPC where the role excludes it.
  if (matches && role_ == PortRole::kProbes && !is_tls_) return Close();
  if (matches) {
    protocol_ = std::make_unique<Http2Session>(this);
  } else {
    protocol_ = std::make_unique<Http1>(this);
  }
  if (!protocol_->Receive(preface_.data(), preface_.size())) EndReading();
  preface_.Reset(0);
}

// What is in the output still goes out, if the peer takes it soon.
void Connection::EndReading() {
  if (is_read_over_) return;
  is_read_over_ = true;
  SetDeadline(io_->now_ns() + kHttp1DeadlineNs);
}

// A peer that does not read what it asked for is not read either.
bool Connection::MustPause() const {
  if (is_write_blocked_ && (is_output_full_ || out_.size() >= kOutputBytesSoft)) return true;
  return protocol_ != nullptr && !protocol_->WantsInput();
}

bool Connection::Step() {
  if (is_closed_) return false;
  account_->Step();
  const bool is_full = is_paused_ && protocol_ != nullptr && !protocol_->WantsInput();
  if (is_paused_ && !is_full) io_->MarkDirty(this);
  if (account_->has_waiting() && !account_->has_unread()) io_->MakeRoom();
  return account_->has_waiting() || is_full;
}

void Connection::Flush() {
  if (is_closed_ || phase_ == Phase::kDiscarding) return;
  if (has_more_to_read_ || (is_paused_ && !MustPause())) {
    has_more_to_read_ = false;
    OnReadable();
    if (is_closed_) return;
  }
  if (maybe_local_client_ != nullptr) maybe_local_client_->Pump();
  if (out_.capacity() == 0) out_.Swap(io_->spare_output());
  int writes = 0;
  for (; writes < kWritesPerTurnMax && !is_write_blocked_; ++writes) {
    // Appending to the rest of a full buffer would move that rest to a larger buffer.
    if (protocol_ != nullptr && (!is_output_full_ || out_.empty())) {
      protocol_->Produce();
      is_output_full_ = out_.size() >= kOutputBytesSoft;
    }
    if (output_bytes() == 0) break;
    if (!WriteOutput()) return Close();
  }
  if (writes == kWritesPerTurnMax) io_->MarkDirty(this);  // There may be more, but others come first.
  EndFlush();
}

void Connection::EndFlush() {
  const size_t unsent_bytes = protocol_ == nullptr ? 0 : protocol_->unsent_bytes();
  account_->CountUnread(&counted_out_, {.own = output_bytes() + unsent_bytes});
  if (out_.empty()) {
    // One large buffer serves all connections whose peers read.
    if (out_.capacity() > io_->spare_output().capacity()) out_.Swap(io_->spare_output());
    io_->spare_output().Reset(kSpareOutputBytesMax);
    out_.Reset(0);
  }
  if (output_bytes() == 0 && !is_output_full_) {
    const bool is_over =
        protocol_ == nullptr ? is_draining_ || is_read_over_ : protocol_->IsFinished() || is_read_over_;
    if (is_over) return CloseAfterOutput();
  } else if (!is_write_blocked_) {
    io_->MarkDirty(this);  // More to do, but others come first.
  }
  if (is_write_blocked_ && !deadline_.is_set()) {
    SetDeadline(io_->now_ns() + kUnreadDeadlineNs);
    has_unread_deadline_ = true;
  }
  if (has_more_to_read_) io_->MarkDirty(this);
  UpdateInterest();
}

void Connection::CloseAfterOutput() {
  if (protocol_ == nullptr) return Close();
  if (ssl_ != nullptr) SSL_shutdown(ssl_);
  if (is_draining_ || !protocol_->CountDiscarded(0) || shutdown(fd_, SHUT_WR) != 0) return Close();
  phase_ = Phase::kDiscarding;
  is_read_over_ = true;
  is_paused_ = is_write_blocked_ = wants_write_for_tls_ = false;
  SetDeadline(io_->now_ns() + kDiscardDeadlineNs);
  UpdateInterest();
}

// TLS records are discarded without being decrypted. One read in each iteration leaves time for the other connections.
void Connection::DiscardInput() {
  std::vector<uint8_t>& buffer = io_->read_buffer();
  const ssize_t count = recv(fd_, buffer.data(), buffer.size(), 0);
  if (count < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)) return;
  if (count <= 0) return Close();
  account_->load().AddTransfer(static_cast<size_t>(count));
  if (!protocol_->CountDiscarded(static_cast<size_t>(count))) Close();
}

void Connection::Drain() {
  if (is_closed_) return;
  if (phase_ == Phase::kDiscarding) return Close();
  is_draining_ = true;
  if (protocol_ != nullptr) protocol_->Drain();
  if (maybe_local_client_ != nullptr) maybe_local_client_->Drain();
  io_->MarkDirty(this);
}

void Connection::UpdateInterest() {
  uint32_t interest = 0;
  if (phase_ != Phase::kAuthenticate && !is_paused_) interest |= EPOLLIN | EPOLLRDHUP;
  if (is_write_blocked_ || wants_write_for_tls_) interest |= EPOLLOUT;
  if (interest == interest_) return;
  interest_ = interest;
  io_->poller().Modify(fd_, interest, this);
}

}  // namespace keyway::api_etcd
