// SPDX-License-Identifier: Apache-2.0
//
// The role of sdk/cpp/keyway/tls_role.hpp plus ALPN h2 and http/1.1.
#include "sockets/tls.h"

#include <string>
#include <utility>

#include "tls_socket/tls_socket.h"

namespace keyway::api_etcd {
namespace {

constexpr uint64_t kQuietNs = 1'000'000'000;

int SelectAlpn(SSL*, const unsigned char** out, unsigned char* out_bytes, const unsigned char* in,
               unsigned int in_bytes, void*) {
  static constexpr unsigned char kProtocols[] = "\x02h2\x08http/1.1";
  unsigned char* selected = nullptr;
  if (SSL_select_next_proto(&selected, out_bytes, kProtocols, sizeof kProtocols - 1, in, in_bytes) !=
      OPENSSL_NPN_NEGOTIATED) {
    return SSL_TLSEXT_ERR_ALERT_FATAL;
  }
  *out = selected;
  return SSL_TLSEXT_ERR_OK;
}

}  // namespace

int32_t TlsProvider::Start(kw_error* error) {
  role_.emplace(server_->host, server_->identity, "client-server", [](SSL_CTX* context) {
    SSL_CTX_set_alpn_select_cb(context, &SelectAlpn, nullptr);
    tls_socket::PreferAes128(context);
  });
  for (size_t i = 0; i < tls::kRefusalCount; ++i) {
    reasons_[i].count = Counter(server_->host, "keyway_tls_refusals_total",
                                "Connections refused because of their TLS handshake or certificate.",
                                {LogField("port", "client"), LogField("reason", tls::kRefusalNames[i])});
  }
  evictions_ = Counter(server_->host, "keyway_tls_handshakes_evicted_total",
                       "Unfinished TLS handshakes that were dropped to admit newer ones.",
                       {LogField("port", "client")});
  return Refresh(error);
}

int32_t TlsProvider::Refresh(kw_error* error) {
  std::string why;
  return role_->Refresh(&why) ? KW_OK : Fail(error, KW_FAILED_PRECONDITION, std::string_view(why));
}

SSL* TlsProvider::NewSession(int fd) {
  std::string why;
  tls::SessionPtr session = role_->NewSession(&why);
  if (session != nullptr) tls_socket::Attach(session.get(), fd);
  return session.release();
}

void TlsProvider::NoteRefusal(tls::Refusal refusal, std::string_view address, std::string_view text) {
  Reason& reason = reasons_[static_cast<size_t>(refusal)];
  reason.count.Add();
  // Port scans, clients without a certificate and revocations are never the member's fault.
  using enum tls::Refusal;
  if (refusal != kNotTls && refusal != kTimeout && refusal != kNoCertificate && refusal != kRevoked)
    server_->metrics.troubles.failed_handshakes.Add();
  const uint64_t now_ns = server_->clock.MonoNs();
  uint64_t suppressed = 0;
  {
    const std::lock_guard<std::mutex> lock(mutex_);
    if (now_ns < reason.quiet_until_ns) {
      ++reason.suppressed;
      return;
    }
    reason.quiet_until_ns = now_ns + kQuietNs;
    suppressed = std::exchange(reason.suppressed, 0);
  }
  server_->log.Warn(
      "client_refused",
      {{"address", address}, {"reason", tls::Name(refusal)}, {"detail", text}, {"suppressed", suppressed}});
}

void TlsProvider::NoteEviction() { evictions_.Add(); }

}  // namespace keyway::api_etcd
