// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "keyway/testing/pki.hpp"
#include "keyway/tls.hpp"

namespace keyway {
namespace {

// Returns whether a client that trusts `ca` and expects `host` completes a handshake with the owner of `leaf`.
bool AcceptsServer(const testing::Certificate& ca, const testing::Certificate& leaf,
                   const std::string& host) {
  const tls::ContextPtr server_context(SSL_CTX_new(TLS_server_method()));
  SSL_CTX_use_certificate(server_context.get(), leaf.x509());
  SSL_CTX_use_PrivateKey(server_context.get(), leaf.key());
  const tls::ContextPtr client_context(SSL_CTX_new(TLS_client_method()));
  X509_STORE_add_cert(SSL_CTX_get_cert_store(client_context.get()), ca.x509());
  tls::VerifyPeers(client_context.get(), /*is_required=*/true);
  const std::unique_ptr<SSL, decltype(&SSL_free)> server(SSL_new(server_context.get()), SSL_free);
  const std::unique_ptr<SSL, decltype(&SSL_free)> client(SSL_new(client_context.get()), SSL_free);
  BIO* server_end = nullptr;
  BIO* client_end = nullptr;
  BIO_new_bio_pair(&server_end, 0, &client_end, 0);
  SSL_set_bio(server.get(), server_end, server_end);
  SSL_set_bio(client.get(), client_end, client_end);
  tls::ExpectHost(client.get(), host);
  SSL_connect(client.get());
  SSL_accept(server.get());
  const bool is_accepted = SSL_connect(client.get()) == 1;
  ERR_clear_error();
  return is_accepted;
}

// OpenSSL 4 cannot be told to expect "a" or "node-.example".
TEST(ExpectHost, AcceptsOnlyATrustedCertificateOfTheHost) {
  const testing::Certificate ca("ca");
  const testing::Certificate other_ca("other");
  for (const std::string host : {"node.example", "a", "node-.example"}) {
    const std::string names = "DNS:" + host;
    EXPECT_TRUE(AcceptsServer(ca, testing::Certificate("leaf", &ca, {.names = names.c_str()}), host)) << host;
    EXPECT_FALSE(AcceptsServer(ca, testing::Certificate("leaf", &ca, {.names = "DNS:b"}), host)) << host;
    EXPECT_FALSE(AcceptsServer(ca, testing::Certificate("leaf", &other_ca, {.names = names.c_str()}), host))
        << host;
  }
}

}  // namespace
}  // namespace keyway
