// SPDX-License-Identifier: Apache-2.0
//
// A client that sends its whole request before it reads must still get a response that was sent early.
#include <gtest/gtest.h>
#include <nghttp2/nghttp2.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cstdint>
#include <string>
#include <utility>

#include "api_fixture.h"
#include "options.h"

namespace keyway::api_etcd::testing::early_response_test {
namespace {

bool SendWhole(int fd, const std::string& bytes) {
  return send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(bytes.size());
}

std::string MakePost(const std::string& path, const std::string& fields, const std::string& body) {
  return "POST " + path + " HTTP/1.1\r\nHost: localhost\r\n" + fields + "\r\n\r\n" + body;
}

TEST(EarlyResponse, Http1ClientCanSendItsWholeRequest) {
  Api api;
  const std::string body(12 * kMiB, ' ');
  const std::string length = "Content-Length: " + std::to_string(body.size());
  const std::string chunks = "c00000\r\n" + body + "\r\n0\r\n\r\n";
  const std::pair<std::string, std::string> requests[] = {
      {"429", MakePost("/v3/kv/put", length, body)},
      {"429", MakePost("/v3/kv/put", "Transfer-Encoding: chunked", chunks)},
      {"400", MakePost("/v3/kv/put", "Transfer-Encoding: chunked", "no chunk\r\n" + body)},
      {"501", MakePost("/v3/kv/put", "Transfer-Encoding: gzip", body)},
      {"403", MakePost("/v3/kv/put", length + "\r\nOrigin: http://foreign.example", body)},
      {"431", MakePost("/v3/kv/put", length + "\r\nX: " + std::string(20'000, 'x'), body)},
      {"404", MakePost("/nowhere", length, body)},
      {"405", MakePost("/health", length, body)},
  };
  for (const auto& [status, request] : requests) {
    const int fd = Connect(api.port());

    EXPECT_TRUE(SendWhole(fd, request)) << status;

    EXPECT_EQ(ReadAll(fd).substr(0, 12), "HTTP/1.1 " + status);
    close(fd);
  }
}

TEST(EarlyResponse, Http1InputIsDiscardedOnlyUntilTheDeadline) {
  Api api;
  const int fd = Connect(api.port());
  ASSERT_TRUE(SendWhole(fd, MakePost("/nowhere", "Content-Length: 1000000000000", "")));
  ASSERT_TRUE(ReadAll(fd).starts_with("HTTP/1.1 404"));
  const std::string part(20 * kMiB, ' ');
  EXPECT_TRUE(SendWhole(fd, part));

  api.kernel().Advance(kDiscardDeadlineNs + 1'000'000'000);
  Client other(api.port());
  Ping(&other);
  Ping(&other);

  EXPECT_FALSE(SendWhole(fd, part) && SendWhole(fd, part));
  close(fd);
}

TEST(EarlyResponse, Http2StreamIsResetOnlyAtTheDeadline) {
  Api api;
  Client client(api.port());
  const auto open = [&] {
    const int32_t id = client.Open("/v3/kv/put", {}, std::string(9 * kMiB, ' '), false, "application/json");
    EXPECT_TRUE(client.Until([&] { return !client.reply(id).body.empty(); }));
    EXPECT_EQ(client.reply(id).headers[":status"], "429");
    Ping(&client);
    EXPECT_FALSE(client.reply(id).is_closed);
    return id;
  };

  const int32_t complete = open();
  client.Send(complete, "}", true);
  EXPECT_TRUE(client.Until([&] { return client.reply(complete).is_closed; }));

  const int32_t endless = open();
  api.kernel().Advance(kDiscardDeadlineNs + 1'000'000'000);
  Ping(&client);
  EXPECT_TRUE(client.Until([&] { return client.reply(endless).is_closed; }));
  EXPECT_EQ(client.reply(endless).error_code, uint32_t{NGHTTP2_NO_ERROR});
}

// RFC 9113, section 6.1.
TEST(EarlyResponse, InvalidPaddingAfterItEndsTheConnection) {
  Api api;
  Client client(api.port());
  const int32_t id = client.Open("/", {}, "", false, "text/plain");
  ASSERT_TRUE(client.Until([&] { return !client.reply(id).body.empty(); }));

  ASSERT_TRUE(SendWhole(client.fd(), H2Frame(NGHTTP2_DATA, NGHTTP2_FLAG_PADDED, id, "\x06Test")));

  client.Until([&] { return client.has_goaway(); });
  EXPECT_EQ(client.goaway_code(), uint32_t{NGHTTP2_PROTOCOL_ERROR});
}

}  // namespace
}  // namespace keyway::api_etcd::testing::early_response_test
