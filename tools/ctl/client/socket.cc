// SPDX-License-Identifier: Apache-2.0
#include "client/socket.h"

#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstddef>
#include <cstring>
#include <vector>

#include "cli/endpoint_address.h"
#include "client/tcp_dial.h"
#include "keyway/text_file.hpp"
#include "tls_socket/system_roots.h"
#include "keyway/dns/config.hpp"
#include "transport/http_proxy.h"

namespace keyway::ctl {
namespace {

constexpr size_t kReadBytes = 64 << 10;

// Reads a port number or a service name of /etc/services.
bool ParsePort(const std::string& text, uint16_t* port) {
  const auto parsed = std::from_chars(text.data(), text.data() + text.size(), *port);
  if (parsed.ptr == text.data() + text.size()) return parsed.ec == std::errc();
  servent service = {};
  servent* found = nullptr;
  char buffer[1024];
  ::getservbyname_r(text.c_str(), "tcp", &service, buffer, sizeof buffer, &found);
  if (found != nullptr) *port = ntohs(static_cast<uint16_t>(found->s_port));
  return found != nullptr;
}

// Reads a PEM file, which may be a pipe, and passes it to `use`. Returns an error text.
std::string UsePemFile(SSL_CTX* context, const std::string& path, bool (*use)(SSL_CTX*, kw_slice)) {
  constexpr size_t kBytesMax = size_t{16} << 20;
  std::string text;
  std::string error = ReadFileOrPipe(path, kBytesMax, &text);
  if (error.empty()) error = NormalizePem(&text);
  if (!error.empty()) return error;
  if (text.find("-----BEGIN ") == std::string::npos) return "the file is not in PEM format";
  ERR_clear_error();
  if (!use(context, Slice(text))) return ERR_peek_error() == 0 ? "the file has another kind of PEM" : tls::LastError();
  ERR_clear_error();  // Reading to the end of a bundle leaves an error.
  return "";
}

bool TrustCertificates(SSL_CTX* context, kw_slice pem) {
  STACK_OF(X509_INFO)* const items = PEM_X509_INFO_read_bio(tls::Memory(pem).get(), nullptr, nullptr, nullptr);
  bool has_certificate = false;
  for (int i = 0; i < sk_X509_INFO_num(items); ++i) {
    X509* const certificate = sk_X509_INFO_value(items, i)->x509;
    if (certificate == nullptr) continue;
    has_certificate |= X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate) == 1;
  }
  sk_X509_INFO_pop_free(items, X509_INFO_free);
  return has_certificate;
}

// OpenSSL prompts for the passphrase of an encrypted key.
bool UsePrivateKey(SSL_CTX* context, kw_slice pem) {
  const tls::KeyPtr key(PEM_read_bio_PrivateKey(tls::Memory(pem).get(), nullptr, nullptr, nullptr));
  return key != nullptr && SSL_CTX_use_PrivateKey(context, key.get()) == 1;
}

// What the flags name, in a context. Returns an error text.
std::string UseFiles(SSL_CTX* context, const Flags& flags) {
  if (!flags.skips_tls_verify) tls::VerifyPeers(context, /*is_required=*/true);
  if (flags.ca_file.empty()) {
    if (!flags.skips_tls_verify) TrustCertificates(context, Slice(tls::SystemRoots()));
  } else if (const std::string why = UsePemFile(context, flags.ca_file, &TrustCertificates); !why.empty()) {
    return "no usable certificate in \"" + flags.ca_file + "\": " + why;
  }
  if (flags.certificate_file.empty()) return "";
  if (flags.key_file.empty()) return "the client certificate needs its private key: give --key with --cert";
  if (const std::string why = UsePemFile(context, flags.certificate_file, &tls::SetChain); !why.empty()) {
    return "no usable certificate in \"" + flags.certificate_file + "\": " + why;
  }
  if (const std::string why = UsePemFile(context, flags.key_file, &UsePrivateKey); !why.empty()) {
    return "cannot use \"" + flags.key_file + "\" as the private key of \"" + flags.certificate_file +
           "\": " + why;
  }
  return "";
}

std::string WordsOf(const tls::Failure& failure, int reason, const Flags& flags) {
  switch (failure.refusal) {
    case tls::Refusal::kRefusedRemotely:
      if (flags.certificate_file.empty() || reason == SSL_AD_REASON_OFFSET + TLS13_AD_CERTIFICATE_REQUIRED) {
        return "the server requires a client certificate (--cert and --key): " + failure.text;
      }
      return "the server does not accept the certificate of --cert: " + failure.text;
    case tls::Refusal::kNotTls:
      return "the server does not use TLS on this port: use an http:// endpoint";
    case tls::Refusal::kOther:
      return "the connection was closed";
    default:
      return "the certificate of the server is not accepted (" + std::string(tls::Name(failure.refusal)) +
             "): " + failure.text;
  }
}

}  // namespace

bool UsesTls(const EndpointAddress& address, const Flags& flags) {
  if (address.tls != EndpointAddress::Tls::kIfConfigured) return address.tls == EndpointAddress::Tls::kAlways;
  return !flags.ca_file.empty() || !flags.certificate_file.empty() || flags.skips_tls_verify ||
         !flags.is_insecure;
}

std::unique_ptr<Socket> Socket::Open(const std::string& endpoint, const Flags& flags,
                                     const std::string& protocol, Deadline deadline, std::string* why,
                                     tls::Refusal* maybe_refusal) {
  const std::optional<EndpointAddress> address = ParseEndpoint(endpoint);
  if (!address.has_value()) {
    *why = "the endpoint is not of the form HOST:PORT, http(s)://HOST:PORT or unix(s)://PATH";
    return nullptr;
  }
  const bool is_unix = !address->path.empty();
  const std::string server_name = address->host.empty() ? "localhost" : address->host;
  std::unique_ptr<Socket> socket(new Socket);
  socket->host_ = is_unix ? "localhost" : dns::TrimFinalDot(server_name);
  socket->flags_ = &flags;
  const bool is_connected =
      is_unix ? socket->ConnectUnix(address->path) : socket->Connect(address->host, address->port, deadline);
  deadline += socket->lookup_time_;
  if (is_connected &&
      (!UsesTls(*address, flags) || socket->StartTls(flags, server_name, protocol, deadline))) {
    return socket;
  }
  *why = socket->why_;
  const bool lacks_tls =
      socket->refusal_ == tls::Refusal::kNotTls || socket->refusal_ == tls::Refusal::kOther;
  if (is_connected && is_unix && lacks_tls) {
    *why = "the TLS handshake failed. If the socket has no TLS, use unix:// without --cacert, --cert and --key, "
           "or their variables";
  }
  if (maybe_refusal != nullptr) *maybe_refusal = socket->refusal_;
  return nullptr;
}

Socket::~Socket() {
  if (fd_ >= 0) ::close(fd_);
}

bool Socket::WaitFor(short events, Deadline deadline) {
  while (true) {
    const auto left =
        std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now());
    pollfd polled[] = {{fd_, events, 0}, {wake_, POLLIN, 0}};
    const int count =
        ::poll(polled, 2, static_cast<int>(std::clamp<int64_t>(left.count(), 0, 1'000'000'000)));
    if (count < 0 ? errno == EINTR : count == 0 && std::chrono::steady_clock::now() < deadline) continue;
    is_woken_ = polled[1].revents != 0;
    return count > 0 && !is_woken_;
  }
}

bool Socket::ConnectUnix(const std::string& path) {
  sockaddr_un address = {};
  address.sun_family = AF_UNIX;
  if (path.size() >= sizeof address.sun_path) {
    why_ = "the socket path is longer than " + std::to_string(sizeof address.sun_path - 1) + " bytes";
    return false;
  }
  path.copy(address.sun_path, path.size());
  if (path.starts_with('@')) address.sun_path[0] = '\0';  // Go's spelling of an abstract socket.
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());
  fd_ = ::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (::connect(fd_, reinterpret_cast<const sockaddr*>(&address), size) != 0) {
    why_ = std::strerror(errno);
    return false;
  }
  ::fcntl(fd_, F_SETFL, O_NONBLOCK);
  return true;
}

bool Socket::Connect(const std::string& host, const std::string& port, Deadline deadline) {
  // gRPC, and therefore etcdctl, uses HTTPS_PROXY for endpoints without TLS too.
  Url target = {.is_tls = true, .host = host};
  if (!ParsePort(port, &target.port)) {
    why_ = "the port \"" + port + "\" is not a number in 1..65535";
    return false;
  }
  const std::optional<http_proxy::Proxy> proxy = http_proxy::FindProxy(target);
  if (!proxy.has_value()) return ConnectDirectly(target, deadline);
  const auto now = std::chrono::steady_clock::now();
  const Deadline proxy_deadline = now + (deadline - now) * 3 / 4;
  if (ConnectDirectly(proxy->url, proxy_deadline)) {
    // The proxy looks the name up, so its response has the time of a lookup.
    const auto start = std::chrono::steady_clock::now();
    const bool is_open = OpenTunnel(http_proxy::FormatTunnelRequest(*proxy, target), start + flags_->lookup_timeout);
    lookup_time_ += std::chrono::steady_clock::now() - start;
    if (is_open) return true;
  }
  // The variable is often set for the internet only, on a machine that reaches the cluster by itself.
  const std::string proxy_failure = "; through the proxy " + proxy->url.text + " of HTTPS_PROXY: " + why_;
  if (ConnectDirectly(target, deadline)) return true;
  why_ += proxy_failure;
  return false;
}

bool Socket::ConnectDirectly(const Url& target, Deadline deadline) {
  if (fd_ >= 0) ::close(fd_);
  const absl::StatusOr<int> fd =
      DialTcp(target.host, target.port, deadline + lookup_time_, flags_->lookup_timeout, &lookup_time_);
  fd_ = fd.value_or(-1);
  why_ = std::string(fd.status().message());
  return fd.ok();
}

// The response is read byte by byte, because the server's first frame may follow it at once.
bool Socket::OpenTunnel(const std::string& request, Deadline deadline) {
  std::string response;
  bool is_open = ::send(fd_, request.data(), request.size(), MSG_NOSIGNAL) == std::ssize(request);
  while (is_open && !response.ends_with(http_proxy::kResponseEnd) && response.size() < http_proxy::kResponseBytesMax) {
    char byte = 0;
    is_open = WaitFor(POLLIN, deadline) && ::recv(fd_, &byte, 1, 0) == 1;
    response.push_back(byte);
  }
  why_ = http_proxy::FindTunnelRefusal(response).value_or("");
  return why_.empty();
}

void Socket::NoteRefusal() {
  const int reason = ERR_GET_REASON(ERR_peek_last_error());
  // Nobody asked whether the server's certificate is good, so it is not what the connection ended for.
  if (flags_->skips_tls_verify) SSL_set_verify_result(ssl_.get(), X509_V_OK);
  const tls::Failure failure = tls::FailureOf(ssl_.get());
  refusal_ = failure.refusal;
  why_ = WordsOf(failure, reason, *flags_);
}

short Socket::EventsAfter(int result) const {
  const int error = SSL_get_error(ssl_.get(), result);
  return error == SSL_ERROR_WANT_READ ? POLLIN : error == SSL_ERROR_WANT_WRITE ? POLLOUT : 0;
}

bool Socket::StartTls(const Flags& flags, const std::string& server_name, const std::string& protocol,
                      Deadline deadline) {
  context_.reset(SSL_CTX_new(TLS_client_method()));
  tls::ApplyDefaultProtocol(context_.get());
  SSL_CTX_set_mode(context_.get(), SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  why_ = UseFiles(context_.get(), flags);
  if (!why_.empty()) {
    refusal_ = tls::Refusal::kBadCertificate;
    return false;
  }
  ssl_.reset(SSL_new(context_.get()));
  SSL_set_fd(ssl_.get(), fd_);
  if (!flags.skips_tls_verify) tls::ExpectHost(ssl_.get(), server_name);
  const std::string offer = static_cast<char>(protocol.size()) + protocol;
  SSL_set_alpn_protos(ssl_.get(), reinterpret_cast<const unsigned char*>(offer.data()),
                      static_cast<unsigned>(offer.size()));
  while (true) {
    ERR_clear_error();
    const int result = SSL_connect(ssl_.get());
    if (result == 1) return true;
    const short events = EventsAfter(result);
    if (events != 0 && WaitFor(events, deadline)) continue;
    why_ = "no answer in time";
    if (events == 0) NoteRefusal();
    return false;
  }
}

Socket::Moved Socket::Move(std::string* out, std::string* in, Deadline deadline) {
  while (true) {
    bool has_moved = false;
    short events = POLLIN;
    if (!out->empty()) {
      ERR_clear_error();
      const ssize_t sent = is_tls() ? SSL_write(ssl_.get(), out->data(), static_cast<int>(out->size()))
                                    : ::send(fd_, out->data(), out->size(), MSG_NOSIGNAL);
      if (sent > 0) {
        out->erase(0, static_cast<size_t>(sent));
        has_moved = true;
      }
      if (!out->empty()) events |= POLLOUT;
    }
    const size_t size = in->size();
    in->resize(size + kReadBytes);
    ERR_clear_error();
    const ssize_t got = is_tls() ? SSL_read(ssl_.get(), in->data() + size, kReadBytes)
                                 : ::recv(fd_, in->data() + size, kReadBytes, 0);
    const int error = errno;
    in->resize(size + static_cast<size_t>(std::max<ssize_t>(got, 0)));
    if (got > 0 || has_moved) return Moved::kSome;
    const bool may_come =
        is_tls() ? EventsAfter(static_cast<int>(got)) != 0 : got < 0 && (error == EAGAIN || error == EINTR);
    if (!may_come) {
      why_ = got == 0 ? "the connection was closed" : std::strerror(error);
      if (is_tls()) NoteRefusal();
      return Moved::kEnded;
    }
    if (!WaitFor(events, deadline)) return is_woken_ ? Moved::kWoken : Moved::kNothingInTime;
  }
}

}  // namespace keyway::ctl
