// SPDX-License-Identifier: Apache-2.0
//
// Hostile and broken clients: each is shut out or ignored, and others are served meanwhile.
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <random>
#include <thread>

#include "api_fixture.h"
#include "http2/gzip.h"
#include "keyway/slice.hpp"
#include "options.h"
#include "tests/runner/run_mode.h"

namespace keyway::api_etcd::testing {
namespace {

namespace pb = ::etcdserverpb;

std::string RangeFrame() {
  pb::RangeRequest request;
  request.set_key("a");
  return Frame(request.SerializeAsString());
}

// Sends until the server hangs up; true if it did before `bytes_max`.
bool SendUntilClosed(int fd, const std::string& head, const std::string& repeated, size_t bytes_max) {
  std::string block;
  while (block.size() < 16384) block += repeated;
  if (send(fd, head.data(), head.size(), MSG_NOSIGNAL) < 0) return true;
  for (size_t sent = 0; sent < bytes_max; sent += block.size()) {
    // The answers are read away, so that only the flood itself can stop it.
    char drain[65536];
    while (recv(fd, drain, sizeof drain, MSG_DONTWAIT) > 0) {
    }
    size_t at = 0;
    while (at < block.size()) {
      const ssize_t count = send(fd, block.data() + at, block.size() - at, MSG_NOSIGNAL);
      if (count <= 0) return true;
      at += static_cast<size_t>(count);
    }
  }
  return false;
}

void ExpectServing(Api* api) {
  Client client(api->port());
  EXPECT_EQ(PutKey(&client, "alive", "1"), 0);
}

TEST(Abuse, GarbageIsAnsweredWith400AndClosed) {
  Api api;
  std::mt19937 random(7);
  for (int round = 0; round < 50; ++round) {
    std::string garbage(1 + random() % 300, '\0');
    for (char& byte : garbage) byte = static_cast<char>(random());
    garbage += "\r\n\r\n";
    const std::string answer = Http1(api.port(), garbage);
    EXPECT_TRUE(answer.starts_with("HTTP/1.1 400")) << answer;
  }
  ExpectServing(&api);
}

TEST(Abuse, AnEndlessHttp1HeadIsCutOff) {
  Api api;
  const int fd = Connect(api.port());
  EXPECT_TRUE(SendUntilClosed(fd, "GET / HTTP/1.1\r\n", "X-Filler: aaaaaaaaaaaaaaaa\r\n", 64 << 20));
  close(fd);
  ExpectServing(&api);
}

TEST(Abuse, GarbageAfterThePrefaceEndsTheConnection) {
  Api api;
  std::mt19937 random(8);
  for (int round = 0; round < 50; ++round) {
    std::string garbage(kMagic);
    for (int i = 0; i < 3000; ++i) garbage.push_back(static_cast<char>(random()));
    const int fd = Connect(api.port());
    send(fd, garbage.data(), garbage.size(), MSG_NOSIGNAL);
    shutdown(fd, SHUT_WR);
    ReadAll(fd);  // Until it closes.
    close(fd);
  }
  ExpectServing(&api);
}

TEST(Abuse, ATruncatedPrefaceWaitsWithoutHarm) {
  Api api;
  for (size_t bytes = 1; bytes < kMagic.size(); ++bytes) {
    const int fd = Connect(api.port());
    send(fd, kMagic.data(), bytes, MSG_NOSIGNAL);
    close(fd);
  }
  // In two parts it is a preface all the same.
  const int fd = Connect(api.port());
  send(fd, kMagic.data(), 10, MSG_NOSIGNAL);
  ExpectServing(&api);
  const std::string rest = std::string(kMagic.substr(10)) + H2Frame(4, 0, 0, "");
  send(fd, rest.data(), rest.size(), MSG_NOSIGNAL);
  const std::string answer = ReadAll(fd, [](const std::string& so_far) { return so_far.size() > 9; });
  ASSERT_GT(answer.size(), 9u);
  EXPECT_EQ(answer[3], 4);  // SETTINGS.
  close(fd);
}

TEST(Abuse, AnUnfinishedPrefaceIsClosedAfterItsDeadlineUnderPressure) {
  Api api;
  api.kernel().SetShortOfMemory();
  const int silent = Connect(api.port());
  const int partial = Connect(api.port());
  const int slow_head = Connect(api.port());
  send(partial, kMagic.data(), 10, MSG_NOSIGNAL);
  send(slow_head, "GET /", 5, MSG_NOSIGNAL);
  ExpectServing(&api);
  api.kernel().Advance(Options().handshake_timeout_ns + 1'000'000'000);
  ExpectServing(&api);
  for (const int fd : {silent, partial, slow_head}) {
    // Ends within the socket's timeout of 20 seconds because the server closes it.
    char byte = 0;
    EXPECT_EQ(recv(fd, &byte, 1, 0), 0);
    close(fd);
  }
}

// A few bytes of gzip, of which each message takes milliseconds.
TEST(Abuse, ManyMessagesThatUnpackToMillionsOfFieldsLetOthersGoFirst) {
  Api api;
  Client client(api.port());
  constexpr size_t kCount = 40;
  const auto packed = [](std::string message) {
    for (int i = 0; i < 200'000; ++i) message += std::string_view("\xa0\x06\x00", 3);  // Field 100: 0.
    Buffer bytes;
    GzipCompress(Slice(message), &bytes);
    return Frame(std::string(View(bytes.slice())), true);
  };
  pb::WatchRequest create;
  create.mutable_create_request()->set_key("a");
  const std::string one = packed(create.SerializeAsString());
  std::string all;
  for (size_t i = 0; i < kCount; ++i) all += one;

  pb::PutRequest put;
  put.set_key("b");
  api.kernel().HoldLoops();  // All three requests arrive together.
  const int32_t watches = client.Open("/etcdserverpb.Watch/Watch", {{"grpc-encoding", "gzip"}}, all, false);
  const int32_t unary =
      client.Open("/etcdserverpb.Lease/LeaseLeases", {{"grpc-encoding", "gzip"}}, packed(""), true);
  const int32_t small = client.Open("/etcdserverpb.KV/Put", {}, Frame(put.SerializeAsString()), true);
  client.Flush();
  api.kernel().ReleaseLoops();
  ASSERT_TRUE(client.Until([&] { return client.reply(small).is_closed; }));
  EXPECT_EQ(client.StatusOf(small), 0);
  EXPECT_LT(api.kernel().watches_before_put(), kCount);

  EXPECT_TRUE(client.Until([&] { return client.reply(watches).message_count() == kCount; }));
  EXPECT_TRUE(client.Until([&] { return client.reply(unary).is_closed; }));
  EXPECT_EQ(client.StatusOf(unary), 0);
}

// ---- requests that never finish arriving ----

const uint64_t kReceiveNs = Options().receive_timeout_ns;

TEST(Abuse, ARequestWhoseEndNeverComesIsEndedUnderPressure) {
  Api api;
  api.kernel().SetShortOfMemory();
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(watch.At(0).created());
  const std::vector<int32_t> ids = {
      client.Open("/etcdserverpb.KV/Put", {}, "", false),
      client.Open("/etcdserverpb.KV/Put", {}, Frame("half of a message").substr(0, 9), false),
      client.Open("/etcdserverpb.KV/RangeStream", {}, "", false),
      client.Open("/etcdserverpb.Watch/Watch", {}, Frame("half of a message").substr(0, 9), false),
  };
  Ping(&client);
  api.kernel().Advance(kReceiveNs + 1'000'000'000);
  Ping(&client);

  for (const int32_t id : ids) {
    ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; })) << id;
    EXPECT_EQ(client.StatusOf(id), KW_UNAVAILABLE);
    EXPECT_EQ(client.reply(id).headers["grpc-message"], "etcdserver: request timed out");
  }
  // A watch may rest.
  EXPECT_EQ(PutKey(&client, "a", "1"), 0);
  EXPECT_EQ(watch.At(1).events_size(), 1);
}

TEST(Abuse, ARequestToTheGatewayWhoseBodyNeverEndsIsEndedUnderPressure) {
  Api api;
  api.kernel().SetShortOfMemory();
  Client client(api.port());
  const auto open = [&](const char* path, const char* body) {
    return client.Open(path, {}, body, false, "application/json");
  };
  const std::vector<int32_t> ids = {open("/v3/kv/put", ""), open("/v3/kv/put", R"({"key": )"),
                                    open("/v3/watch", R"({"create_request": )")};
  const int32_t watch = open("/v3/watch", R"({"create_request": {"key": "YQ=="}})");
  ASSERT_TRUE(client.Until([&] { return client.reply(watch).body.find("created") != std::string::npos; }));
  const int32_t slow = open("/v3/kv/put", (R"({"key": "YQ==")" + std::string(30 << 10, ' ')).c_str());
  Ping(&client);
  api.kernel().Advance(kReceiveNs + 1'000'000'000);
  Ping(&client);

  for (const int32_t id : ids) {
    ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; })) << id;
    EXPECT_EQ(client.reply(id).headers[":status"], "503");
    EXPECT_NE(client.reply(id).body.find("request timed out"), std::string::npos);
  }
  EXPECT_FALSE(client.reply(watch).is_closed);
  client.Send(slow, "}", true);
  ASSERT_TRUE(client.Until([&] { return client.reply(slow).is_closed; }));
  EXPECT_EQ(client.reply(slow).headers[":status"], "200");
}

TEST(Abuse, ARequestOnASlowLineArrivesUnderPressure) {
  Api api;
  api.kernel().SetShortOfMemory();
  Client client(api.port());
  pb::PutRequest put;
  put.set_key("a");
  put.set_value(std::string(30 * kReceiveBytesPerSecond, 'v'));
  const std::string message = Frame(put.SerializeAsString());
  const size_t half = message.size() / 2;
  const int32_t id = client.Open("/etcdserverpb.KV/Put", {}, message.substr(0, half), false);
  Ping(&client);
  api.kernel().Advance(2 * kReceiveNs);
  Ping(&client);
  client.Send(id, message.substr(half), true);

  ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));
  EXPECT_EQ(client.StatusOf(id), 0);
}

TEST(Abuse, AHeadThatNeverEndsEndsTheConnectionUnderPressure) {
  Api api;
  api.kernel().SetShortOfMemory();
  const std::string unfinished = H2Frame(1, 0, 1, "\x82");  // HEADERS without END_HEADERS.
  const std::string http2 = std::string(kMagic) + H2Frame(4, 0, 0, "") + unfinished;
  const std::string answered = "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
  for (const std::string& bytes : {http2, answered + "GET /ver"}) {
    const int fd = Connect(api.port());
    send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    // What comes at once.
    ReadAll(fd, [](const std::string& so_far) { return so_far.size() > 9; });
    ExpectServing(&api);
    api.kernel().Advance(kReceiveNs + 1'000'000'000);
    ExpectServing(&api);
    ReadAll(fd);
    char byte = 0;
    EXPECT_EQ(recv(fd, &byte, 1, 0), 0);  // Not the end of the test's patience.
    close(fd);
  }
}

TEST(Abuse, WithoutPressureAnHttpClientMayPauseAnywhere) {
  Api api;
  const int fd = Connect(api.port());
  for (const std::string_view part :
       {"POST /v3/kv/", "put HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n{", R"("key":"YQ=="})",
        "GET /version HTTP/1.0\r\n\r\n"}) {
    ExpectServing(&api);
    api.kernel().Advance(100 * kReceiveNs);
    ExpectServing(&api);
    send(fd, part.data(), part.size(), MSG_NOSIGNAL);
  }
  const std::string responses = ReadAll(fd);
  EXPECT_NE(responses.find("revision"), std::string::npos) << responses;
  EXPECT_NE(responses.find("etcdserver"), std::string::npos) << responses;
  close(fd);
}

TEST(Abuse, WithoutPressureAGrpcRequestMayPause) {
  Api api;
  Client client(api.port());
  const std::string message = RangeFrame();
  const int32_t id = client.Open("/etcdserverpb.KV/Range", {}, message.substr(0, 3), false);
  Ping(&client);
  api.kernel().Advance(10 * kReceiveNs);
  Ping(&client);
  client.Send(id, message.substr(3), true);

  ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));
  EXPECT_EQ(client.StatusOf(id), 0);
}

// The deadlines of all that a client has under way pass during a hiccup.
TEST(Abuse, TenThousandTimeOutsDoNotCloseTheConnectionWithItsWatches) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("a"); });
  EXPECT_TRUE(watch.At(0).created());
  api.kernel().Pause();
  for (int round = 0; round < 100; ++round) {
    std::vector<int32_t> ids;
    for (int i = 0; i < 100; ++i)
      ids.push_back(client.Open("/etcdserverpb.KV/Range", {}, RangeFrame(), true));
    client.Flush();
    for (const int32_t id : ids) client.Reset(id);
  }
  api.kernel().Resume();

  EXPECT_EQ(PutKey(&client, "a", "1"), 0);
  EXPECT_EQ(watch.At(1).events_size(), 1);
  EXPECT_FALSE(client.has_goaway());
}

TEST(Abuse, WhatIsResetInTheSameTurnIsNeverBegun) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);  // The settings are through.
  api.kernel().Pause();
  const int32_t id = client.Open("/etcdserverpb.KV/Range", {}, RangeFrame(), true);
  std::string frames;  // Both in one packet.
  const uint8_t* bytes = nullptr;
  for (ssize_t count; (count = nghttp2_session_mem_send(client.raw(), &bytes)) > 0;) {
    frames.append(reinterpret_cast<const char*>(bytes), static_cast<size_t>(count));
  }
  frames += H2Frame(3, 0, static_cast<uint32_t>(id), std::string("\0\0\0\x8", 4));
  frames += H2Frame(6, 0, 0, "12345678");
  ASSERT_EQ(send(client.fd(), frames.data(), frames.size(), MSG_NOSIGNAL),
            static_cast<ssize_t>(frames.size()));
  ASSERT_TRUE(client.Until([&] { return client.ping_acks() == 1; }));

  EXPECT_EQ(api.kernel().requests_waiting(), 0u);
}

// Resets take a request out of the count of open streams, but not its work out of the kernel.
TEST(Abuse, ResetsDoNotPileUpWorkInTheKernel) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);
  api.kernel().Pause();
  size_t acks = 0;
  for (size_t begun = 0; begun < 2 * kCallsPerConnectionMax; begun += 500) {
    std::vector<int32_t> ids;
    for (int i = 0; i < 500; ++i)
      ids.push_back(client.Open("/etcdserverpb.KV/Range", {}, RangeFrame(), true));
    nghttp2_submit_ping(client.raw(), NGHTTP2_FLAG_NONE, nullptr);
    ++acks;
    ASSERT_TRUE(client.Until([&] { return client.ping_acks() == acks; }));  // They are with the kernel.
    for (const int32_t id : ids) client.Reset(id);
  }
  EXPECT_LE(api.kernel().requests_waiting(), kCallsPerConnectionMax);
  EXPECT_GE(api.kernel().requests_waiting(), 100u);  // Its share of the places, at least.

  api.kernel().Resume();
  EXPECT_EQ(PutKey(&client, "a", "1"), 0);  // It waits for the others.
  EXPECT_FALSE(client.has_goaway());
}

// Begins requests and resets them at once, as fast as the server reads.
void ResetRapidly(int port, const std::atomic<bool>* is_over, std::atomic<uint64_t>* resets) {
  const int fd = Connect(port);
  // After the first request, HPACK has an index for each of its fields.
  const std::string first = "\x83\x86" + HeaderField(":path", "/etcdserverpb.KV/Range", true) +
                            HeaderField(":authority", "x", true) +
                            HeaderField("content-type", "application/grpc", true);
  std::string frames = std::string(kMagic) + H2Frame(4, 0, 0, "") + H2Frame(1, 5, 1, first);
  send(fd, frames.data(), frames.size(), MSG_NOSIGNAL);
  constexpr uint32_t kCount = 500;
  uint32_t next_id = 3;
  const auto reset_at_once = [](uint32_t id) {
    return H2Frame(1, 4, id, "\x83\x86\xc0\xbf\xbe") + H2Frame(0, 1, id, RangeFrame()) +
           H2Frame(3, 0, id, std::string("\0\0\0\x8", 4));
  };
  while (!*is_over) {
    frames.clear();
    for (uint32_t i = 0; i < kCount; ++i, next_id += 2) frames += reset_at_once(next_id);
    char drain[65536];
    while (recv(fd, drain, sizeof drain, MSG_DONTWAIT) > 0) {
    }
    if (send(fd, frames.data(), frames.size(), MSG_NOSIGNAL) != static_cast<ssize_t>(frames.size())) break;
    *resets += kCount;
  }
  close(fd);
}

TEST(Abuse, RapidResetsDoNotTakeTheServerFromOthers) {
  Api api;
  std::atomic<bool> is_over = false;
  std::atomic<uint64_t> resets = 0;
  std::vector<std::thread> attackers;
  for (int i = 0; i < 4; ++i) attackers.emplace_back([&] { ResetRapidly(api.port(), &is_over, &resets); });
  Client client(api.port());
  std::chrono::nanoseconds worst{0};
  for (int i = 0; i < 30 || resets <= 10'000u; ++i) {
    const auto begin = std::chrono::steady_clock::now();
    EXPECT_EQ(PutKey(&client, "a", "1"), 0);
    worst = std::max<std::chrono::nanoseconds>(worst, std::chrono::steady_clock::now() - begin);
  }
  is_over = true;
  for (std::thread& attacker : attackers) attacker.join();

  EXPECT_GT(resets, 10'000u);
  if (IsTimedRun()) {
    EXPECT_LT(worst, std::chrono::seconds(1));
  }
  std::printf("%llu resets; another client waited for %.1f ms at most\n",
              static_cast<unsigned long long>(resets), static_cast<double>(worst.count()) / 1e6);
}

TEST(Abuse, PingAndSettingsFloodsAreBounded) {
  Api api;
  for (const std::string& frame : {H2Frame(6, 0, 0, "12345678"), H2Frame(4, 0, 0, "")}) {
    const int fd = Connect(api.port());
    const std::string head = std::string(kMagic) + H2Frame(4, 0, 0, "");
    EXPECT_TRUE(SendUntilClosed(fd, head, frame, 256 << 20));
    close(fd);
  }
  ExpectServing(&api);
}

TEST(Abuse, AContinuationFloodIsBounded) {
  Api api;
  const int fd = Connect(api.port());
  const std::string head =
      std::string(kMagic) + H2Frame(4, 0, 0, "") + H2Frame(1, 0, 1, "\x82");  // HEADERS without END_HEADERS.
  EXPECT_TRUE(SendUntilClosed(fd, head, H2Frame(9, 0, 1, ""), 64 << 20));
  close(fd);
  ExpectServing(&api);
}

TEST(Abuse, OversizedHeadersAreRefused) {
  Api api;
  Client client(api.port());
  Headers headers;
  for (int i = 0; i < 6; ++i) {
    headers.emplace_back("x-" + std::to_string(i), std::string(14000, 'h'));
  }
  const int32_t id = client.Open("/etcdserverpb.KV/Range", headers, RangeFrame(), true);
  client.Until([&] { return client.reply(id).is_closed || client.is_dead(); });
  EXPECT_NE(client.StatusOf(id), 0);
  ExpectServing(&api);
}

TEST(Abuse, ConnectionsAboveTheLimitAreClosedAtOnce) {
  Api api(ApiOptions{{"max_connections", "2"}});
  Client first(api.port());
  Client second(api.port());
  ASSERT_EQ(PutKey(&first, "a", "1"), 0);
  ASSERT_EQ(PutKey(&second, "a", "1"), 0);
  const int fd = Connect(api.port());
  EXPECT_EQ(ReadAll(fd), "");
  close(fd);
  EXPECT_EQ(api.kernel().Cell("keyway_client_connections_refused_total"), 1u);
  EXPECT_EQ(api.kernel().Cell("keyway_client_connections"), 2u);
}

TEST(Abuse, StreamsAboveTheLimitAreRefused) {
  Api api(ApiOptions{{"max_concurrent_streams", "2"}});
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);  // The settings have arrived.
  const int32_t first = client.Open("/etcdserverpb.Watch/Watch", {}, "", false);
  const int32_t second = client.Open("/etcdserverpb.Watch/Watch", {}, "", false);
  client.Open("/etcdserverpb.KV/Range", {}, RangeFrame(), true);  // Queued by the client.
  client.Reset(first);
  ASSERT_TRUE(client.Until([&] { return client.reply(first).is_closed; }));
  EXPECT_FALSE(client.reply(second).is_closed);
}

}  // namespace
}  // namespace keyway::api_etcd::testing
