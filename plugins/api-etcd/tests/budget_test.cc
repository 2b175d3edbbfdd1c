// SPDX-License-Identifier: Apache-2.0
//
// Clients that ask for more than they take: each gets its share and no more, and loses nothing that it reads.
#include <dlfcn.h>
#include <sys/socket.h>
#include <unistd.h>
#include <zlib.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <thread>

#include "api_fixture.h"
#include "http2/gzip.h"
#include "keyway/slice.hpp"
#include "options.h"
#include "tests/runner/run_mode.h"

// Wraps zlib's function to count the messages that the plugin decompresses.
static std::atomic<int> inflated_messages = 0;
extern "C" int inflateEnd(z_streamp stream) {
  static const auto real = reinterpret_cast<int (*)(z_streamp)>(dlsym(RTLD_NEXT, "inflateEnd"));
  ++inflated_messages;
  return real(stream);
}

namespace keyway::api_etcd::testing {
namespace {

namespace pb = ::etcdserverpb;

void FillValues(Client* client, size_t count) {
  for (size_t i = 0; i < count; ++i) {
    ASSERT_EQ(PutKey(client, "k" + std::to_string(1000 + i), std::string(kMiB, 'v')), 0);
  }
}

std::string EveryKey() {
  pb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  return Frame(request.SerializeAsString());
}

void OpenWindows(Client* client, const std::vector<int32_t>& streams) {
  nghttp2_submit_window_update(client->raw(), NGHTTP2_FLAG_NONE, 0, 1 << 30);
  for (const int32_t id : streams) {
    nghttp2_submit_window_update(client->raw(), NGHTTP2_FLAG_NONE, id, 1 << 30);
  }
}

TEST(Budget, LongAnswersThatNobodyReadsStayInTheStoreUntilTheyAreRead) {
  Api api(kLittleMemory);
  Client other(api.port());
  FillValues(&other, 6);
  Client slow(api.port(), 1, false);
  std::vector<int32_t> ids;
  for (int i = 0; i < 8; ++i) ids.push_back(slow.Open("/etcdserverpb.KV/Range", {}, EveryKey(), true));
  Ping(&slow);

  for (int i = 0; i < 50; ++i) EXPECT_EQ(PutKey(&other, "other", "1"), 0);
  EXPECT_LE(FakeKernel::held_bytes(), kBudgetBytes);

  OpenWindows(&slow, ids);
  ASSERT_TRUE(slow.Until([&] {
    return std::all_of(ids.begin(), ids.end(), [&](int32_t id) { return slow.reply(id).is_closed; });
  }));
  for (const int32_t id : ids) {
    EXPECT_EQ(slow.StatusOf(id), 0);
    EXPECT_GT(slow.reply(id).body.size(), 6 * kMiB);
  }
}

// Of a length that nobody can know before, many at a time.
TEST(Budget, ALongAnswerIsNotCollectedBeyondItsRoom) {
  Api api(kLittleMemory);
  Client client(api.port());
  FillValues(&client, 6);
  std::vector<int32_t> ids;
  for (int i = 0; i < 20; ++i) ids.push_back(client.Open("/etcdserverpb.KV/Range", {}, EveryKey(), true));

  ASSERT_TRUE(client.Until([&] {
    return std::all_of(ids.begin(), ids.end(), [&](int32_t id) { return client.reply(id).is_closed; });
  }));

  for (const int32_t id : ids) {
    EXPECT_EQ(client.StatusOf(id), 0) << client.reply(id).headers["grpc-message"];
    EXPECT_GT(client.reply(id).body.size(), 6 * kMiB);
  }
  EXPECT_GE(api.kernel().given_up(), 1u);
  EXPECT_LE(api.kernel().given_up(), 40u);
}

TEST(Budget, AListTakesNotTheRoomThatWasKeptForTheAnswerOfAWrite) {
  Api api(kLittleMemory);
  Client client(api.port());
  FillValues(&client, 10);
  pb::PutRequest put;
  put.set_key("a");
  put.set_value(std::string(100'000, 'v'));
  put.set_prev_kv(true);
  for (int round = 0; round < 3; ++round) {  // The sizes of both answers are learnt.
    api.kernel().Pause();
    const int32_t write = client.Open("/etcdserverpb.KV/Put", {}, Frame(put.SerializeAsString()), true);
    ASSERT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == 1; }));
    const int32_t list = client.Open("/etcdserverpb.KV/Range", {}, EveryKey(), true);
    ASSERT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == 2; }));
    api.kernel().Resume();

    ASSERT_TRUE(client.Until([&] { return client.reply(write).is_closed && client.reply(list).is_closed; }));
    EXPECT_EQ(client.StatusOf(write), 0) << client.reply(write).headers["grpc-message"];
  }
}

// Each may be of a million keys.
TEST(Budget, TheKeysOfLeasesAreCollectedForFewRequestsAtATime) {
  Api api;
  Client client(api.port());
  pb::LeaseTimeToLiveRequest request;
  request.set_id(7);
  request.set_keys(true);
  api.kernel().Pause();
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) {
    ids.push_back(
        client.Open("/etcdserverpb.Lease/LeaseTimeToLive", {}, Frame(request.SerializeAsString()), true));
  }
  Ping(&client);
  Ping(&client);

  EXPECT_GE(api.kernel().requests_waiting(), 1u);
  EXPECT_LE(api.kernel().requests_waiting(), 16u);
  api.kernel().Resume();
  EXPECT_TRUE(client.Until([&] {
    return std::all_of(ids.begin(), ids.end(), [&](int32_t id) { return client.reply(id).is_closed; });
  }));
}

TEST(Budget, ManyHashesLeavePlacesForTheOtherRequestsOfTheirConnection) {
  Api api;
  Client client(api.port());
  api.kernel().Pause();
  for (int i = 0; i < 8; ++i) client.Open("/etcdserverpb.Maintenance/HashKV", {}, Frame(""), true);
  for (int i = 0; i < 20; ++i) client.Open("/etcdserverpb.Maintenance/Status", {}, Frame(""), true);

  EXPECT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == 3 + 20; }));
  api.kernel().Resume();
}

// Each slice of another client's list came after one of each of four thousand.
TEST(Budget, OneConnectionHasFewScansInTheKernelAndAllAreAnswered) {
  Api api;
  Client client(api.port());
  pb::RangeRequest count;
  count.set_key("k");
  count.set_range_end("l");
  count.set_count_only(true);
  api.kernel().Pause();
  std::vector<int32_t> ids;
  for (int i = 0; i < 300; ++i)
    ids.push_back(client.Open("/etcdserverpb.KV/Range", {}, Frame(count.SerializeAsString()), true));
  client.Open("/etcdserverpb.Maintenance/Status", {}, Frame(""), true);
  Ping(&client);

  EXPECT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == kScansPerConnectionMax + 1; }));
  api.kernel().Resume();

  for (const int32_t id : ids) {
    ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));
    EXPECT_EQ(client.StatusOf(id), 0);
  }
}

TEST(Budget, UnfinishedRequestsAreRefusedAndOthersAreServed) {
  Api api(kLittleMemory);
  Client greedy(api.port());
  const std::string begin = Frame(std::string(kMiB, 'v')).substr(0, kMiB - 1);
  std::vector<int32_t> ids;
  for (int i = 0; i < 40; ++i) ids.push_back(greedy.Open("/etcdserverpb.KV/Put", {}, begin, false));
  ASSERT_TRUE(greedy.Until([&] {
    return std::count_if(ids.begin(), ids.end(), [&](int32_t id) { return greedy.reply(id).is_closed; }) >=
           20;
  }));

  Client other(api.port());
  EXPECT_EQ(PutKey(&other, "a", std::string(kMiB, 'v')), 0);
  EXPECT_EQ(PutKey(&greedy, "a", "small"), 0);
  for (const int32_t id : ids) {
    if (greedy.reply(id).is_closed) {
      EXPECT_EQ(greedy.StatusOf(id), KW_RESOURCE_EXHAUSTED);
    }
  }
}

TEST(Budget, PutsThatAreFinishedWaitForTheKernelAndAreNotRefused) {
  Api api(kLittleMemory);
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", "1"), 0);
  pb::PutRequest put;
  put.set_key("a");
  put.set_value(std::string(900'000, 'v'));
  std::vector<int32_t> ids;
  for (int i = 0; i < 15; ++i) {  // One after the other, as far as the connection's window goes.
    ids.push_back(client.Open("/etcdserverpb.KV/Put", {}, Frame(put.SerializeAsString()), true));
    client.Flush();
  }
  ASSERT_TRUE(client.Until([&] {
    return std::all_of(ids.begin(), ids.end(), [&](int32_t id) { return client.reply(id).is_closed; });
  }));
  for (const int32_t id : ids) EXPECT_EQ(client.StatusOf(id), 0);
}

// Of a watch stream, until `events` events have come; each has some `event_bytes` bytes.
std::vector<pb::WatchResponse> Responses(Client* client, int32_t stream, size_t events, size_t event_bytes) {
  const std::string& body = client->reply(stream).body;
  EXPECT_TRUE(client->Until([&] { return body.size() >= events * event_bytes; })) << body.size() << " bytes";
  while (true) {
    std::vector<pb::WatchResponse> responses;
    size_t seen = 0;
    for (const std::string& message : Unframe(body)) {
      EXPECT_TRUE(responses.emplace_back().ParseFromString(message));
      seen += static_cast<size_t>(responses.back().events_size());
    }
    const size_t before = body.size();
    if (seen >= events || !client->Until([&] { return body.size() > before; })) return responses;
  }
}

// 600 watches took as much as 600 copies of each event.
TEST(Budget, SlowWatchesShareTheirEvents) {
  Api api(kLittleMemory);
  std::deque<Client> slow;
  std::deque<WatchClient> watches;
  constexpr size_t kWatches = 40;
  constexpr size_t kPuts = 3;
  for (size_t i = 0; i < kWatches; ++i) {
    watches.emplace_back(&slow.emplace_back(api.port(), 1, false)).Create([](auto* create) {
      create->set_key("a");
    });
    Ping(&slow.back());
  }
  ASSERT_TRUE(slow.back().Until([&] { return api.kernel().open_watches() == kWatches; }));
  Client other(api.port());
  for (size_t i = 0; i < kPuts; ++i) ASSERT_EQ(PutKey(&other, "a", std::string(kMiB, 'v')), 0);
  // A put is answered before its event is delivered.
  ASSERT_TRUE(other.Until([&] { return api.kernel().held_records() >= kPuts; }));
  for (Client& client : slow) Ping(&client);

  EXPECT_EQ(api.kernel().held_records(), kPuts);
  EXPECT_EQ(api.kernel().open_watches(), kWatches);  // None had to fall behind.
  for (size_t i = 0; i < kWatches; ++i) {
    OpenWindows(&slow[i], {watches[i].stream_id()});
    size_t seen = 0;
    for (const pb::WatchResponse& response : Responses(&slow[i], watches[i].stream_id(), kPuts, kMiB)) {
      for (const auto& event : response.events()) seen += event.kv().value() == std::string(kMiB, 'v');
    }
    EXPECT_EQ(seen, kPuts);
  }
  EXPECT_TRUE(other.Until([&] { return api.kernel().held_records() == 0; }));
}

TEST(Budget, AWatchThatIsNotReadFallsBehindAndLosesNothing) {
  Api api(kLittleMemory);
  Client slow(api.port(), 1, false);
  WatchClient watch(&slow);
  for (int i = 0; i < 3; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(slow.Until([&] { return api.kernel().open_watches() == 3; }));
  Client other(api.port());
  constexpr size_t kPuts = 8;
  for (size_t i = 0; i < kPuts; ++i) ASSERT_EQ(PutKey(&other, "a", std::string(kMiB, 'v')), 0);
  ASSERT_TRUE(slow.Until([&] { return api.kernel().open_watches() < 3; }));

  OpenWindows(&slow, {watch.stream_id()});
  std::map<int64_t, std::vector<int64_t>> revisions;
  for (const pb::WatchResponse& response : Responses(&slow, watch.stream_id(), 3 * kPuts, kMiB)) {
    ASSERT_FALSE(response.canceled()) << response.cancel_reason();
    for (const auto& event : response.events()) {
      revisions[response.watch_id()].push_back(event.kv().mod_revision());
    }
  }
  ASSERT_EQ(revisions.size(), 3u);
  for (const auto& [id, seen] : revisions) {
    ASSERT_EQ(seen.size(), kPuts) << id;
    for (size_t i = 0; i < kPuts; ++i) EXPECT_EQ(seen[i], static_cast<int64_t>(i) + 2) << id;
  }
}

// Each held one answer, whatever there was for all; and those who read had to wait for them.
TEST(Budget, ThoseWhoDoNotReadMakeRoomForThoseWhoDo) {
  Api api(kLittleMemory);
  Client reader(api.port());
  FillValues(&reader, 6);
  std::deque<Client> unread;
  for (int i = 0; i < 40; ++i) {
    unread.emplace_back(api.port(), 1, false)
        .Open("/etcdserverpb.KV/Range", {}, Frame([] {
                pb::RangeRequest request;
                request.set_key("k1001");
                return request.SerializeAsString();
              }()),
              true);
    Ping(&unread.back());
  }
  EXPECT_LE(FakeKernel::held_bytes(), 2 * kBudgetBytes + kMiB);

  const int32_t id = reader.Open("/etcdserverpb.KV/Range", {}, EveryKey(), true);
  Ping(&reader);
  api.kernel().Advance(kUnreadConnectionNs + 1'000'000'000);
  ASSERT_TRUE(reader.Until([&] { return reader.reply(id).is_closed; }));

  EXPECT_EQ(reader.StatusOf(id), 0);
  EXPECT_GT(reader.reply(id).body.size(), 6 * kMiB);
  EXPECT_GE(api.kernel().Lines("clients_do_not_read"), 1u);
}

TEST(Budget, ProgressIsNotToldWhileAWatchLacksEvents) {
  Api api(kLittleMemory);
  Client slow(api.port(), 1, false);
  WatchClient watch(&slow);
  for (int i = 0; i < 3; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(slow.Until([&] { return api.kernel().open_watches() == 3; }));
  Client other(api.port());
  constexpr size_t kPuts = 8;
  for (size_t i = 0; i < kPuts; ++i) {
    ASSERT_EQ(PutKey(&other, "a", std::string(kMiB, 'v')), 0);
    watch.Progress();
    Ping(&slow);
  }

  OpenWindows(&slow, {watch.stream_id()});
  std::map<int64_t, int64_t> told = {{0, 1}, {1, 1}, {2, 1}};
  for (const pb::WatchResponse& response : Responses(&slow, watch.stream_id(), 3 * kPuts, kMiB)) {
    if (!response.events().empty()) {
      told[response.watch_id()] = response.events().rbegin()->kv().mod_revision();
    } else if (response.watch_id() == -1) {
      for (const auto& [id, revision] : told) EXPECT_LE(response.header().revision(), revision) << id;
    }
  }
}

TEST(Budget, ProgressOfManyWatchesIsAskedForOnceForManyRequests) {
  Api api;
  Client client(api.port());
  WatchClient watch(&client);
  constexpr size_t kWatches = 2000;
  for (size_t i = 0; i < kWatches; ++i) watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(watch.At(kWatches - 1).created());
  api.kernel().HoldLoops();
  for (int i = 0; i < 1000; ++i) watch.Progress();
  client.Flush();
  api.kernel().ReleaseLoops();

  EXPECT_EQ(watch.At(kWatches).watch_id(), -1);
  EXPECT_LT(api.kernel().progress_questions(), 100u);
}

TEST(Budget, ACompressedMessageIsNotUnpackedForEachFrameBehindIt) {
  Api api;
  Client client(api.port());
  pb::PutRequest put;
  put.set_key("a");
  put.set_value(std::string(kMiB, 'v'));
  const std::string text = put.SerializeAsString();
  Buffer packed;
  GzipCompress(Slice(text), &packed);
  const std::string message = Frame(std::string(View(packed.slice())), true);
  inflated_messages = 0;
  const int32_t id = client.Open("/etcdserverpb.KV/Put", {{"grpc-encoding", "gzip"}}, message, false);
  client.Flush();
  const clock_t before = clock();
  for (int i = 0; i < 3000; ++i) {
    client.Send(id, "x", i == 2999);
    client.Flush();
  }
  ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));

  EXPECT_EQ(client.StatusOf(id), 0);
  EXPECT_GE(inflated_messages.load(), 1);
  EXPECT_LE(inflated_messages.load(), 2);
  if (IsTimedRun()) {
    EXPECT_LT(clock() - before, CLOCKS_PER_SEC);
  }
}

// 60 times 60 times the same value.
TEST(Budget, AnAnswerThatIsTooLongToBeToldIsRefused) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", std::string(kMiB, 'v')), 0);
  pb::TxnRequest inner;
  for (int i = 0; i < 60; ++i) inner.add_success()->mutable_request_range()->set_key("a");
  pb::TxnRequest outer;
  for (int i = 0; i < 60; ++i) *outer.add_success()->mutable_request_txn() = inner;

  EXPECT_EQ(client.Unary("/etcdserverpb.KV/Txn", outer, static_cast<pb::TxnResponse*>(nullptr)),
            KW_RESOURCE_EXHAUSTED);
  EXPECT_TRUE(client.last_message.starts_with("grpc: trying to send message larger than max ("));
}

TEST(Budget, PipelinedHttp1RequestsAreAnsweredAsTheAnswersAreRead) {
  Api api;
  api.kernel().exposition = std::string(kMiB, 'm');
  const int fd = Connect(api.port());
  constexpr size_t kCount = 200;
  std::string requests;
  for (size_t i = 0; i < kCount; ++i) requests += "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n";
  ASSERT_EQ(send(fd, requests.data(), requests.size(), MSG_NOSIGNAL), static_cast<ssize_t>(requests.size()));
  Client other(api.port());
  EXPECT_EQ(PutKey(&other, "a", "1"), 0);

  size_t bytes = 0;
  std::string piece(1 << 20, '\0');
  while (bytes < kCount * kMiB) {
    const ssize_t count = recv(fd, piece.data(), piece.size(), 0);
    ASSERT_GT(count, 0) << "after " << bytes << " bytes";
    bytes += static_cast<size_t>(count);
  }
  close(fd);
}

TEST(Budget, HttpAnswersOverHttp2ThatNobodyReadsAreRefused) {
  Api api(kLittleMemory);
  api.kernel().exposition = std::string(kMiB, 'm');
  Client slow(api.port(), 1, false);
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) ids.push_back(slow.Open("/metrics", {}, "", true, "", "GET"));
  Ping(&slow);
  OpenWindows(&slow, ids);
  ASSERT_TRUE(slow.Until([&] {
    return std::all_of(ids.begin(), ids.end(), [&](int32_t id) { return slow.reply(id).is_closed; });
  }));

  const auto count = [&](const char* status) {
    return std::count_if(ids.begin(), ids.end(),
                         [&](int32_t id) { return slow.reply(id).headers[":status"] == status; });
  };
  EXPECT_GE(count("200"), 4);
  EXPECT_LE(count("200"), 16);
  EXPECT_EQ(count("200") + count("503"), 100);
}

TEST(Budget, AForeignHostNameReadsNothingOnALoopbackAddress) {
  Api api;
  const auto get = [&](const std::string& host) {
    return Http1(api.port(), "GET /metrics HTTP/1.1\r\nHost: " + host + "\r\nConnection: close\r\n\r\n");
  };
  for (const char* own : {"localhost:1", "127.0.0.1", "10.0.0.7:2379"}) {
    EXPECT_TRUE(get(own).starts_with("HTTP/1.1 200 ")) << own;
  }
  EXPECT_TRUE(get("web.example").starts_with("HTTP/1.1 421 Misdirected Request"));
  Client client(api.port());
  client.authority = "web.example";
  const int32_t id = client.Open("/metrics", {}, "", true, "", "GET");
  ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));
  EXPECT_EQ(client.reply(id).headers[":status"], "421");
  EXPECT_EQ(PutKey(&client, "a", "1"), 0);
}

// The place of a connection is free a moment after its end: as any client, who is refused tries again.
bool GetsInSoon(const std::function<bool()>& gets_in) {
  const auto end = std::chrono::steady_clock::now() + std::chrono::seconds(10);
  while (!gets_in()) {
    if (std::chrono::steady_clock::now() > end) return false;
  }
  return true;
}
bool ANewClientPutsSoon(int port) {
  return GetsInSoon([port] {
    Client next(port);
    return PutKey(&next, "a", "next") == 0;
  });
}

// A watch is never idle, so none of these makes room.
TEST(Budget, WatchesOfOneAddressOnAllConnectionsLeaveSomeForTheNext) {
  constexpr size_t kPlaces = 40;
  Api api(ApiOptions{{"max_connections", std::to_string(kPlaces)}});
  std::vector<std::unique_ptr<Client>> watching;
  const auto connect = [&](const char* from) {
    Client& client = *watching.emplace_back(std::make_unique<Client>(api.port(), 0, true, from));
    client.Open("/etcdserverpb.Watch/Watch", {}, "", false);
    nghttp2_submit_ping(client.raw(), NGHTTP2_FLAG_NONE, nullptr);
    return client.Until([&] { return client.ping_acks() == 1; });
  };
  size_t count = 0;
  while (count != kPlaces && connect("127.0.0.1")) ++count;
  EXPECT_GE(count, kPlaces * 8 / 10);  // As a proxy may, behind which everybody is.
  EXPECT_LT(count, kPlaces);

  api.kernel().Advance(2 * kIdleConnectionNs);
  EXPECT_TRUE(connect("127.0.0.2"));
  EXPECT_EQ(PutKey(watching.back().get(), "a", "1"), 0);
  EXPECT_FALSE(connect("127.0.0.1"));
  EXPECT_TRUE(connect("127.0.0.3"));
  watching.erase(watching.begin(), watching.begin() + 4);
  EXPECT_TRUE(GetsInSoon([&] {
    if (connect("127.0.0.2")) return true;
    watching.pop_back();
    return false;
  }));
}

TEST(Budget, AnIdleHttp1ConnectionMakesRoomForANewOne) {
  Api api(ApiOptions{{"max_connections", "1"}});
  const int idle = Connect(api.port());
  const std::string request = "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
  const auto is_answered = [&] {
    send(idle, request.data(), request.size(), MSG_NOSIGNAL);
    return ReadAll(idle, [](const std::string& so_far) { return so_far.ends_with('}'); }).ends_with('}');
  };
  ASSERT_TRUE(is_answered());
  EXPECT_EQ(Http1(api.port(), request), "");
  ASSERT_TRUE(is_answered()) << "it was not idle for long";

  api.kernel().Advance(2 * kIdleConnectionNs);
  const int refused = Connect(api.port());
  EXPECT_EQ(ReadAll(refused), "");
  EXPECT_EQ(ReadAll(idle), "");
  for (const int fd : {refused, idle}) close(fd);
  EXPECT_TRUE(ANewClientPutsSoon(api.port()));
}

TEST(Budget, IdleConnectionsMakeRoomForNewOnes) {
  Api api(ApiOptions{{"max_connections", "3"}});
  Client watching(api.port());
  WatchClient watch(&watching);
  watch.Create([](auto* create) { create->set_key("a"); });
  ASSERT_TRUE(watch.At(0).created());
  Client idle(api.port());
  ASSERT_EQ(PutKey(&idle, "a", "1"), 0);
  Client asking(api.port());
  api.kernel().Advance(2 * kIdleConnectionNs);
  ASSERT_EQ(PutKey(&asking, "a", "1"), 0);
  const int refused = Connect(api.port());
  EXPECT_EQ(ReadAll(refused), "");
  close(refused);

  ASSERT_TRUE(idle.Until([&] { return idle.is_dead(); }));
  EXPECT_TRUE(idle.has_goaway());
  EXPECT_TRUE(ANewClientPutsSoon(api.port()));
  EXPECT_EQ(PutKey(&asking, "a", "3"), 0);
  EXPECT_EQ(watch.At(4).events_size(), 1);
}

}  // namespace
}  // namespace keyway::api_etcd::testing
