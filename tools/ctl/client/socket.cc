// SPDX-License-Identifier: Apache-2.0
#include "client/socket.h"

#include <fcntl.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/tcp.h>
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
#include "keyway/resolve.hpp"
#include "keyway/text_file.hpp"
#include "tls_socket/system_roots.h"

namespace keyway::ctl {
namespace {

constexpr size_t kReadBytes = 64 << 10;

bool UsesTls(const EndpointAddress& address, const Flags& flags) {
  if (address.tls != EndpointAddress::Tls::kIfConfigured) return address.tls == EndpointAddress::Tls::kAlways;
  return !flags.ca_file.empty() || !flags.certificate_file.empty() || flags.skips_tls_verify ||
         !flags.is_insecure;
}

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
  if (!use(context, Slice(text)))
    return ERR_peek_error() == 0 ? "the file has another kind of PEM" : tls::LastError();
  ERR_clear_error();  // Reading to the end of a bundle leaves an error.
  return "";
}

bool TrustCertificates(SSL_CTX* context, kw_slice pem) {
  STACK_OF(X509_INFO)* const items =
      PEM_X509_INFO_read_bio(tls::Memory(pem).get(), nullptr, nullptr, nullptr);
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

// A bundled OpenSSL looks for CAs where the build machine has them, which may not be where this system has them.
void TrustSystemRoots(SSL_CTX* context) {
  SSL_CTX_set_default_verify_paths(context);
  if (::access(X509_get_default_cert_file(), R_OK) != 0)
    TrustCertificates(context, Slice(tls::SystemRoots()));
}

// What the flags name, in a context. Returns an error text.
std::string UseFiles(SSL_CTX* context, const Flags& flags) {
  if (!flags.skips_tls_verify) tls::VerifyPeers(context, /*is_required=*/true);
  if (flags.ca_file.empty()) {
    if (!flags.skips_tls_verify) TrustSystemRoots(context);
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

// The addresses of HOST:PORT. Empty: `*why` says why.
std::vector<Address> AddressesOf(const std::string& host, const std::string& port, std::string* why) {
  Url url = {.host = host.substr(0, host.find('%'))};
  if (!ParsePort(port, &url.port)) {
    *why = "the port \"" + port + "\" is not a number in 1..65535";
    return {};
  }
  if (host.empty()) {  // An endpoint without a host is on this machine.
    std::vector<Address> loopback(2);
    NumericAddress(Url{.host = "127.0.0.1", .port = url.port}, &loopback[0]);
    NumericAddress(Url{.host = "::1", .port = url.port}, &loopback[1]);
    return loopback;
  }
  std::vector<Address> numeric(1);
  if (!NumericAddress(url, &numeric[0])) return ResolveHost(host, url.port, why);
  if (url.host.size() < host.size() && numeric[0].storage.ss_family == AF_INET6) {  // fe80::1%eth0
    reinterpret_cast<sockaddr_in6*>(&numeric[0].storage)->sin6_scope_id =
        ::if_nametoindex(host.c_str() + url.host.size() + 1);
  }
  return numeric;
}

}  // namespace

std::unique_ptr<Socket> Socket::Open(const std::string& endpoint, const Flags& flags,
                                     const std::string& protocol, Deadline deadline, std::string* why,
                                     tls::Refusal* maybe_refusal) {
  const std::optional<EndpointAddress> address = ParseEndpoint(endpoint);
  if (!address.has_value()) {
    *why = "the endpoint is not of the form HOST:PORT, http(s)://HOST:PORT or unix(s)://PATH";
    return nullptr;
  }
  const bool is_unix = !address->path.empty();
  std::string server_name = address->host.empty() ? "localhost" : address->host;
  if (server_name.ends_with('.')) server_name.pop_back();  // Certificates name hosts without the root's dot.
  std::unique_ptr<Socket> socket(new Socket);
  socket->host_ = is_unix ? "localhost" : server_name;
  socket->flags_ = &flags;
  const bool is_connected =
      is_unix ? socket->ConnectUnix(address->path) : socket->Connect(address->host, address->port, deadline);
  if (is_connected &&
      (!UsesTls(*address, flags) || socket->StartTls(flags, server_name, protocol, deadline))) {
    return socket;
  }
  *why = socket->why_;
  const bool lacks_tls =
      socket->refusal_ == tls::Refusal::kNotTls || socket->refusal_ == tls::Refusal::kOther;
  if (is_connected && is_unix && lacks_tls) {
    *why =
        "the TLS handshake failed. If the socket has no TLS, use unix:// without --cacert, --cert and --key, "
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

// Tries each address of the host. None takes the time of those behind it: it may be silent.
bool Socket::Connect(const std::string& host, const std::string& port, Deadline deadline) {
  const std::vector<Address> addresses = AddressesOf(host, port, &why_);
  if (!addresses.empty() && std::chrono::steady_clock::now() >= deadline) {
    why_ = "the DNS lookup took longer than --dial-timeout";
    return false;
  }
  std::string reasons;
  for (size_t at = 0; at < addresses.size(); ++at) {
    const sockaddr_storage& address = addresses[at].storage;
    const auto now = std::chrono::steady_clock::now();
    if (fd_ >= 0) ::close(fd_);
    fd_ = ::socket(address.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    const bool is_there =
        fd_ >= 0 && ::connect(fd_, reinterpret_cast<const sockaddr*>(&address), addresses[at].size) == 0;
    int error = is_there ? 0 : errno;
    if (error == EINPROGRESS && WaitFor(POLLOUT, now + (deadline - now) / (addresses.size() - at))) {
      socklen_t size = sizeof error;
      ::getsockopt(fd_, SOL_SOCKET, SO_ERROR, &error, &size);
    }
    const int is_on = 1;
    ::setsockopt(fd_, IPPROTO_TCP, TCP_NODELAY, &is_on, sizeof is_on);
    if (error == 0) return true;
    reasons += (at == 0 ? "" : "; ") + (addresses.size() == 1 ? "" : addresses[at].ToString() + ": ") +
               (error == EINPROGRESS ? "no answer in time" : std::strerror(error));
  }
  if (!reasons.empty()) why_ = reasons;
  return false;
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
