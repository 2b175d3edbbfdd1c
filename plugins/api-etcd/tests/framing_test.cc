// SPDX-License-Identifier: Apache-2.0
//
// Clients depend on etcd's division of a stream into frames and chunks.
#include <sys/socket.h>
#include <unistd.h>

#include <set>
#include <string>

#include "api_fixture.h"

namespace keyway::api_etcd::testing {
namespace {

constexpr char kWatchFromStart[] = R"({"create_request":{"key":"aw==","start_revision":1}})";

std::set<size_t> FindFrameEnds(const Client::Reply& reply) {
  std::set<size_t> ends;
  size_t end = 0;
  for (const size_t bytes : reply.frame_sizes) ends.insert(end += bytes);
  return ends;
}

// Returns the response up to `last`.
std::string ExchangeUntil(int port, const std::string& request, const std::string& last) {
  const int fd = Connect(port);
  EXPECT_EQ(send(fd, request.data(), request.size(), MSG_NOSIGNAL), static_cast<ssize_t>(request.size()));
  std::string response = ReadAll(fd, [&](const std::string& so_far) { return so_far.ends_with(last); });
  close(fd);
  return response;
}

std::string MakeWebSocketRequest(const std::string& path, const std::string& message) {
  return "GET " + path +
         " HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n\r\n\x81" +
         static_cast<char>(0x80 | message.size()) + std::string(4, '\0') + message;
}

TEST(Framing, EachGrpcMessageBeginsAFrame) {
  constexpr size_t kWatchCount = 20;
  for (const uint32_t window : {1000U, 1U << 24}) {
    Api api;
    Client client(api.port(), window);
    WatchClient watch(&client);
    for (size_t i = 0; i < kWatchCount; ++i) watch.Create([](auto* create) { create->set_key("k"); });
    size_t count = kWatchCount;
    watch.At(count - 1);
    for (const size_t bytes : {1U, 3000U, 40'000U, 1U}) {
      ASSERT_EQ(PutKey(&client, "k", std::string(bytes, 'v')), 0);
      watch.At((count += kWatchCount) - 1);
    }
    const Client::Reply& reply = client.reply(watch.stream_id());
    const std::set<size_t> frame_ends = FindFrameEnds(reply);
    size_t end = 0;
    for (const std::string& message : Unframe(reply.body)) {
      ASSERT_TRUE(frame_ends.contains(end += Frame(message).size())) << end;
    }
  }
}

TEST(Framing, EachJsonMessageIsAFrameOverHttp2) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "k", "v"), 0);
  const Client::Reply& reply =
      client.reply(client.Open("/v3/watch", {}, kWatchFromStart, true, "application/json"));
  ASSERT_TRUE(client.Until([&] { return reply.body.ends_with("]}}\n"); }));
  EXPECT_EQ(FindFrameEnds(reply), (std::set{reply.body.find('\n') + 1, reply.body.size()}));
}

TEST(Framing, ALargeEventIsOneChunkOrOneWebSocketFrame) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "k", std::string(1'400'000, 'v')), 0);
  const std::string body = kWatchFromStart;
  const std::string chunks = ExchangeUntil(api.port(),
                                           "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: " +
                                               std::to_string(body.size()) + "\r\n\r\n" + body,
                                           "]}}\n\r\n");
  const size_t begin = chunks.rfind("{\"result\"");
  ASSERT_EQ(chunks.find('\r', begin), chunks.size() - 2);
  const std::string event = chunks.substr(begin, chunks.size() - begin - 3);
  EXPECT_GT(event.size(), 1'400'000U);
  EXPECT_TRUE(ExchangeUntil(api.port(), MakeWebSocketRequest("/v3/watch", body), "]}}").ends_with(event));
}

TEST(Framing, AWebSocketServesACallWithOneRequest) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "k", "v"), 0);
  const std::string response =
      ExchangeUntil(api.port(), MakeWebSocketRequest("/v3/kv/range", R"({"key":"aw=="})"), "\x03\xe8");
  EXPECT_NE(response.find(R"("value":"dg==")"), std::string::npos) << response;
}

TEST(Framing, ARequestMayHaveBareLineFeedsOrAnAbsoluteUrl) {
  Api api;
  for (const char* request :
       {"GET /health HTTP/1.0\n\n", "GET /health HTTP/1.1\nHost: localhost\n\n",
        "GET http://localhost:1/health HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"}) {
    const std::string response = ExchangeUntil(api.port(), request, "}");
    EXPECT_TRUE(response.starts_with("HTTP/1.1 200")) << response;
    EXPECT_NE(response.find("Connection: close"), std::string::npos) << response;
  }
}

}  // namespace
}  // namespace keyway::api_etcd::testing
