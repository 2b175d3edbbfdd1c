// SPDX-License-Identifier: Apache-2.0
//
// Batches, slow readers, key updates and the end of a session, against OpenSSL's own socket BIO.
#include "tls_socket/tls_socket.h"

#include <gtest/gtest.h>
#include <openssl/err.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <string>
#include <string_view>

#include "keyway/testing/pki.hpp"

namespace keyway::tls_socket {
namespace {

std::string MakeText(size_t size) {
  std::string text;
  for (size_t i = 0; text.size() < size; ++i) text += std::to_string(i) + ",";
  text.resize(size);
  return text;
}

// The parameter is the TLS version. The server's end is the one under test.
class TlsSocketTest : public ::testing::TestWithParam<int> {
 protected:
  void SetUp() override {
    ASSERT_EQ(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds_.data()), 0);
    const keyway::testing::Certificate certificate("server");
    SSL_CTX* const context = SSL_CTX_new(TLS_method());
    SSL_CTX_set_max_proto_version(context, GetParam());
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                  SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_use_certificate(context, certificate.x509());
    SSL_CTX_use_PrivateKey(context, certificate.key());
    server_ = SSL_new(context);
    client_ = SSL_new(context);
    SSL_CTX_free(context);
    Attach(server_, fds_[0]);
    SSL_set_fd(client_, fds_[1]);
  }
  void TearDown() override {
    SSL_free(server_);
    SSL_free(client_);
    for (const int fd : fds_) close(fd);
    ERR_clear_error();
  }

  void Connect() {
    for (int i = 0; i < 5; ++i) {
      SSL_connect(client_);
      SSL_accept(server_);
    }
    ASSERT_TRUE(SSL_is_init_finished(client_) && SSL_is_init_finished(server_));
  }
  void LimitSocket(int bytes) {
    ASSERT_EQ(setsockopt(fds_[0], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes), 0);
  }
  // Writes `*rest` in three pieces, one of them empty, and removes the bytes that were taken.
  ssize_t WriteSome(std::string_view* rest) {
    char* const bytes = const_cast<char*>(rest->data());
    const size_t first = rest->size() / 3;
    const iovec pieces[] = {{bytes, first}, {nullptr, 0}, {bytes + first, rest->size() - first}};
    const ssize_t taken = Write(server_, pieces);
    if (taken > 0) rest->remove_prefix(static_cast<size_t>(taken));
    return taken;
  }
  // Returns the SSL_ERROR_ code of the read that returned nothing.
  int ReadAvailable() {
    std::array<char, 4096> bytes{};
    int count = 0;
    while ((count = SSL_read(client_, bytes.data(), bytes.size())) > 0) {
      received_.append(bytes.data(), static_cast<size_t>(count));
    }
    return SSL_get_error(client_, count);
  }
  void Transfer(std::string_view rest) {
    for (int i = 0; i < 10000 && (!rest.empty() || UnsentBytes(server_) != 0); ++i) {
      const ssize_t taken = WriteSome(&rest);
      ASSERT_TRUE(taken >= 0 || taken == -EAGAIN) << taken;
      ASSERT_LT(UnsentBytes(server_), kBatchBytesMax + kBatchBytesMax / 8);
      ASSERT_EQ(ReadAvailable(), SSL_ERROR_WANT_READ);
    }
  }
  // Fills the socket, and returns the part of the text that was not taken.
  std::string_view Block() {
    LimitSocket(4096);
    std::string_view rest = text_;
    EXPECT_GT(WriteSome(&rest), 0);
    EXPECT_NE(UnsentBytes(server_), 0U);
    return rest;
  }

  const std::string text_ = MakeText(2'000'003);
  std::string received_;
  std::array<int, 2> fds_ = {-1, -1};
  SSL* server_ = nullptr;
  SSL* client_ = nullptr;
};

TEST_P(TlsSocketTest, LargeWritesArriveIntact) {
  Connect();
  Transfer(text_);
  EXPECT_TRUE(received_ == text_);
  EXPECT_EQ(Write(server_, {}), 0);
}

TEST_P(TlsSocketTest, ASlowReaderHoldsOneRecord) {
  Connect();
  std::string_view rest = Block();
  const size_t unsent = UnsentBytes(server_);
  EXPECT_LE(unsent, size_t{SSL3_RT_MAX_PACKET_SIZE});
  EXPECT_EQ(WriteSome(&rest), -EAGAIN);
  EXPECT_EQ(Write(server_, {}), -EAGAIN);
  EXPECT_EQ(UnsentBytes(server_), unsent);
  Transfer(rest);
  EXPECT_TRUE(received_ == text_);
}

TEST_P(TlsSocketTest, ShortRecordsMayOverflowABatch) {
  SSL_set_tlsext_max_fragment_length(client_, TLSEXT_max_fragment_length_512);
  Connect();
  // Each part fits into the socket, so the batch grows to its full size.
  for (size_t at = 0; at < text_.size(); at += kBatchBytesMax) {
    const std::string part = text_.substr(at, kBatchBytesMax);
    Transfer(part);
  }
  Transfer(text_);
  EXPECT_TRUE(received_ == text_ + text_);
}

TEST_P(TlsSocketTest, TheCloseAlertFollowsTheUnsentRecords) {
  Connect();
  const size_t taken = text_.size() - Block().size();
  ReadAvailable();
  EXPECT_EQ(SSL_get_error(server_, SSL_shutdown(server_)), SSL_ERROR_WANT_WRITE);
  Transfer({});
  EXPECT_GE(SSL_shutdown(server_), 0);
  EXPECT_EQ(ReadAvailable(), SSL_ERROR_ZERO_RETURN);
  EXPECT_TRUE(received_ == text_.substr(0, taken));
  std::string_view more = "more";
  EXPECT_EQ(WriteSome(&more), -EPROTO);
}

// SIGPIPE would end this program.
TEST_P(TlsSocketTest, AClosedPeerIsAnError) {
  Connect();
  std::string_view rest = Block();
  shutdown(fds_[1], SHUT_RDWR);
  EXPECT_EQ(WriteSome(&rest), -EPIPE);
  EXPECT_EQ(Write(server_, {}), -EPIPE);
}

INSTANTIATE_TEST_SUITE_P(Versions, TlsSocketTest, ::testing::Values(TLS1_2_VERSION, TLS1_3_VERSION));

using Tls13SocketTest = TlsSocketTest;

TEST_P(Tls13SocketTest, KeysAreUpdatedWhileRecordsAreUnsent) {
  Connect();
  const std::string_view rest = Block();
  ASSERT_EQ(SSL_key_update(client_, SSL_KEY_UPDATE_REQUESTED), 1);
  ASSERT_EQ(SSL_write(client_, "x", 1), 1);
  char byte = 0;
  ASSERT_EQ(SSL_read(server_, &byte, 1), 1);
  EXPECT_EQ(byte, 'x');
  Transfer(rest);
  EXPECT_TRUE(received_ == text_);
}

INSTANTIATE_TEST_SUITE_P(Versions, Tls13SocketTest, ::testing::Values(TLS1_3_VERSION));

TEST(PreferAes128, ChangesOnlyTheDefaultList) {
  const auto first_choice = [](const char* suites) {
    SSL_CTX* const context = SSL_CTX_new(TLS_server_method());
    SSL_CTX_set_ciphersuites(context, suites);
    PreferAes128(context);
    std::string name = SSL_CIPHER_get_name(sk_SSL_CIPHER_value(SSL_CTX_get_ciphers(context), 0));
    SSL_CTX_free(context);
    return name;
  };
  EXPECT_EQ(first_choice(OSSL_default_ciphersuites()), "TLS_AES_128_GCM_SHA256");
  EXPECT_EQ(first_choice("TLS_AES_256_GCM_SHA384"), "TLS_AES_256_GCM_SHA384");
  EXPECT_EQ(first_choice("TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256"), "TLS_AES_256_GCM_SHA384");
}

}  // namespace
}  // namespace keyway::tls_socket
