// SPDX-License-Identifier: Apache-2.0
#include "adoption/probe_server.h"

#include <cerrno>
#include <format>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

#include "keyway/tls.hpp"

namespace keyway::etcd_flags {
namespace {

class ProbeTlsStream : public http_server::Stream {
 public:
  explicit ProbeTlsStream(tls::SessionPtr session) : session_(std::move(session)) {}

  ssize_t Read(std::span<char> buffer) override {
    ERR_clear_error();
    return ConvertResult(SSL_read(session_.get(), buffer.data(), static_cast<int>(buffer.size())));
  }
  ssize_t Write(std::string_view bytes) override {
    ERR_clear_error();
    return ConvertResult(SSL_write(session_.get(), bytes.data(), static_cast<int>(bytes.size())));
  }
  void Finish() override { SSL_shutdown(session_.get()); }

 private:
  // The handshake and the response fit into the socket's buffer, so only a read can have to wait.
  [[nodiscard]] ssize_t ConvertResult(int result) const {
    if (result > 0) return result;
    errno = SSL_get_error(session_.get(), result) == SSL_ERROR_WANT_READ ? EAGAIN : EPROTO;
    return -1;
  }

  const tls::SessionPtr session_;
};

std::unique_ptr<http_server::Stream> StartProbeTls(SSL_CTX* context, int socket) {
  tls::SessionPtr session(SSL_new(context));
  if (session == nullptr || SSL_set_fd(session.get(), socket) != 1) return nullptr;
  SSL_set_accept_state(session.get());
  return std::make_unique<ProbeTlsStream>(std::move(session));
}

// A gRPC client gets the protocol that it offers, so that it sees a closed connection and no TLS error.
int SelectProbeProtocol(SSL*, const unsigned char** out, unsigned char* out_bytes,
                        const unsigned char* offered, unsigned int offered_bytes, void*) {
  static constexpr unsigned char kProtocols[] = "\x08http/1.1\x02h2";
  const int result = SSL_select_next_proto(const_cast<unsigned char**>(out), out_bytes, kProtocols,
                                           sizeof kProtocols - 1, offered, offered_bytes);
  return result == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

std::string FormatProbeResponse(bool is_ok, const char* type, const std::string& body) {
  return http_server::FormatResponse(is_ok ? "200 OK" : "503 Service Unavailable", type, body,
                                     "X-Content-Type-Options: nosniff\r\n");
}

}  // namespace

std::string AnswerProbe(const http_server::Request& request, const std::string& activity) {
  constexpr char kText[] = "text/plain; charset=utf-8", kJson[] = "application/json";
  if (request.method != "GET") return "";
  const std::string_view path = request.path;
  if (path == "/keyway/adoption") return FormatProbeResponse(true, kText, activity);
  if (path == "/livez" || path.starts_with("/livez/") || path == "/keyway/alive")
    return FormatProbeResponse(true, kText, "ok\n");
  if (path == "/readyz" || path.starts_with("/readyz/") || path == "/keyway/safe-to-stop")
    return FormatProbeResponse(false, kText, std::format("adopting etcd's data: {}\n", activity));
  if (path != "/health") return "";
  // Before etcd had /livez, liveness probes used a serializable health check.
  if (request.query.contains("serializable=true"))
    return FormatProbeResponse(true, kJson, R"({"health":"true","reason":""})");
  return FormatProbeResponse(false, kJson, R"({"health":"false","reason":"ADOPTING ETCD DATA"})");
}

absl::Status ProbeServer::Start(const std::vector<std::string>& urls, const kw_tls* maybe_tls) {
  const auto handle = [this](const http_server::Request& request) {
    const std::scoped_lock lock(mutex_);
    return AnswerProbe(request, activity_);
  };
  // Clients keep connecting to these ports, and must not crowd out the probes.
  http_server::Options options = {.thread_name = "kw-probes",
                                  .handle = handle,
                                  .backlog = 1024,
                                  .connections_max = 256,
                                  .request_bytes_max = 16384,
                                  .evicts_oldest = true,
                                  .answers_bad_requests = false,
                                  .needs_all_addresses = true};
  if (maybe_tls != nullptr) {
    std::string error;
    const std::shared_ptr<SSL_CTX> context = tls::NewContext(*maybe_tls, /*is_server=*/true, &error);
    if (context == nullptr)
      return absl::InvalidArgumentError(std::format("cannot use the client port's certificate: {}", error));
    SSL_CTX_set_alpn_select_cb(context.get(), &SelectProbeProtocol, nullptr);
    options.start_tls = [context](int socket) { return StartProbeTls(context.get(), socket); };
  }
  return server_.emplace(std::move(options)).Start(urls);
}

void ProbeServer::SetActivity(std::string text) {
  const std::scoped_lock lock(mutex_);
  activity_ = std::move(text);
}

}  // namespace keyway::etcd_flags
