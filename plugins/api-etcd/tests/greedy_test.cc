// SPDX-License-Identifier: Apache-2.0
//
// Little sent, much to hold or to do: what one client may cost the node and the others.
#include <malloc.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <ctime>
#include <utility>

#include "api_fixture.h"
#include "etcd/election.pb.h"
#include "etcd/reflection.pb.h"
#include "http2/gzip.h"
#include "keyway/slice.hpp"
#include "options.h"
#include "tests/runner/run_mode.h"

namespace keyway::api_etcd::testing {
namespace {

namespace pb = ::etcdserverpb;

// Of this process: the node, and what its clients have received. 0 if a sanitizer has an allocator of its own.
size_t HeapBytes() {
  const struct mallinfo2 info = mallinfo2();
  return info.uordblks + info.hblkhd;
}

std::string Packed(const std::string& message) {
  Buffer bytes;
  GzipCompress(Slice(message), &bytes);
  return Frame(std::string(View(bytes.slice())), true);
}
const Headers kPacked = {{"grpc-encoding", "gzip"}};

size_t CountWithStatus(Client* client, const std::vector<int32_t>& ids, int status) {
  return static_cast<size_t>(std::count_if(ids.begin(), ids.end(), [&](int32_t id) {
    return client->reply(id).is_closed && client->StatusOf(id) == status;
  }));
}

void ExpectAnswers(Api* api) {
  Client other(api->port());
  EXPECT_EQ(PutKey(&other, "other", "1"), 0);
}

TEST(Greedy, ARenewalDoesNotWaitForThePlacesOfItsConnection) {
  Api api;
  Client client(api.port());
  pb::PutRequest put;
  put.set_key("a");
  api.kernel().Pause();
  for (size_t i = 0; i < kCallsPerConnectionMax + 20; ++i) {
    client.Open("/etcdserverpb.KV/Put", {}, Frame(put.SerializeAsString()), true);
  }
  ASSERT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == kCallsPerConnectionMax; }));

  client.Open("/etcdserverpb.Lease/LeaseKeepAlive", {}, Frame(""), false);

  EXPECT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == kCallsPerConnectionMax + 1; }));
  api.kernel().Resume();
}

// Each field of them comes as one byte, once HPACK has it in its table.
TEST(Greedy, RepeatedFieldsOfOpenRequestsDoNotFillTheMemory) {
  Api api(kLittleMemory);
  const Headers fields(15, {"x", std::string(3900, 'v')});
  for (const bool is_grpc : {true, false}) {
    Client client(api.port());
    Ping(&client);
    const size_t before = HeapBytes();
    std::vector<int32_t> ids;
    for (int i = 0; i < 1000; ++i) {
      ids.push_back(is_grpc ? client.Open("/v3lockpb.Lock/Lock", fields, "", false)
                            : client.Open("/v3/kv/put", fields, "", false, "application/json"));
      client.Flush();
    }
    Ping(&client);

    EXPECT_LT(HeapBytes(), before + 2 * kBudgetBytes) << (is_grpc ? "Lock" : "/v3/kv/put");
    ExpectAnswers(&api);
  }
}

// Of whatever is not of keys: here of members with long names.
TEST(Greedy, LongAnswersThatNobodyReadsAreAskedForLater) {
  Api api(kLittleMemory);
  pb::MemberAddRequest add;
  add.add_peerurls(std::string(kMiB, 'u'));
  Client other(api.port());
  ASSERT_EQ(other.Unary("/etcdserverpb.Cluster/MemberAdd", add, static_cast<pb::MemberAddResponse*>(nullptr)),
            0);
  Client client(api.port(), 1, false);
  const size_t before = HeapBytes();
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) {
    ids.push_back(client.Open("/etcdserverpb.Cluster/MemberList", {}, Frame(""), true));
  }
  Ping(&client);
  for (int i = 0; i < 20; ++i) ExpectAnswers(&api);
  EXPECT_LT(HeapBytes(), before + 3 * kBudgetBytes);

  nghttp2_submit_window_update(client.raw(), NGHTTP2_FLAG_NONE, 0, 1 << 30);
  for (const int32_t id : ids) nghttp2_submit_window_update(client.raw(), NGHTTP2_FLAG_NONE, id, 1 << 30);
  EXPECT_TRUE(client.Until([&] { return CountWithStatus(&client, ids, 0) == ids.size(); }));
}

TEST(Greedy, LongNamesOfWatchesAndElectionsCountAsLongAsTheyAreOpen) {
  Api api(kLittleMemory);
  Client client(api.port());
  const std::string name(kMiB, 'k');
  pb::WatchRequest watch;
  watch.mutable_create_request()->set_key(name);
  v3electionpb::LeaderRequest election;
  election.set_name(name);
  const std::string create = Packed(watch.SerializeAsString()),
                    observe = Packed(election.SerializeAsString());
  const size_t before = HeapBytes();
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) {
    ids.push_back(client.Open("/etcdserverpb.Watch/Watch", kPacked, create, false));
    ids.push_back(client.Open("/v3electionpb.Election/Observe", kPacked, observe, true));
  }

  EXPECT_TRUE(client.Until([&] { return CountWithStatus(&client, ids, KW_RESOURCE_EXHAUSTED) >= 150; }));
  EXPECT_LT(HeapBytes(), before + 8 * kBudgetBytes);
  ExpectAnswers(&api);
}

// Each kept 16 KiB, in which its first message had been unpacked.
TEST(Greedy, WatchesThatRestKeepNoBuffers) {
  Api api;
  Client client(api.port());
  pb::WatchRequest watch;
  watch.mutable_create_request()->set_key("a");
  const std::string create = Packed(watch.SerializeAsString());
  const size_t before = HeapBytes();
  constexpr size_t kStreams = 2000;
  for (size_t i = 0; i < kStreams; ++i) client.Open("/etcdserverpb.Watch/Watch", kPacked, create, false);
  ASSERT_TRUE(client.Until([&] { return api.kernel().open_watches() == kStreams; }));
  Ping(&client);

  EXPECT_LT(HeapBytes(), before + kStreams * (12 << 10));
}

TEST(Greedy, UnreadAnswersOfReflectionCount) {
  Api api(kLittleMemory);
  Client client(api.port(), 1, false);
  grpc::reflection::v1::ServerReflectionRequest request;
  request.set_file_containing_symbol("etcdserverpb.KV");
  std::string questions;
  for (int i = 0; i < 60; ++i) questions += Frame(request.SerializeAsString());
  std::vector<int32_t> ids;
  for (int i = 0; i < 200; ++i) {
    ids.push_back(
        client.Open("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", {}, questions, false));
  }
  const size_t before = HeapBytes();
  Ping(&client);
  for (int i = 0; i < 20; ++i) ExpectAnswers(&api);

  EXPECT_LT(HeapBytes(), before + 2 * kBudgetBytes);
}

// A copy of all that the windows allow was made at once, before anything was written.
TEST(Greedy, ALongAnswerIsCopiedAsItIsWritten) {
  Api api;
  Client client(api.port(), (1U << 31) - 1);
  for (int i = 0; i < 60; ++i) ASSERT_EQ(PutKey(&client, "k" + std::to_string(i), std::string(kMiB, 'v')), 0);
  nghttp2_submit_window_update(client.raw(), NGHTTP2_FLAG_NONE, 0, 1 << 30);
  Ping(&client);
  pb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  const size_t before = HeapBytes();
  const int32_t id = client.Open("/etcdserverpb.KV/Range", {}, Frame(request.SerializeAsString()), true);
  client.Flush();  // Nothing is read.
  for (int i = 0; i < 20; ++i) ExpectAnswers(&api);
  EXPECT_LT(HeapBytes(), before + 30 * kMiB);

  ASSERT_TRUE(client.Until([&] { return client.reply(id).is_closed; }));
  EXPECT_EQ(client.StatusOf(id), 0);
  EXPECT_GT(client.reply(id).body.size(), 60 * kMiB);
}

TEST(Greedy, OfManyAnswersAtOnceOnlySomeAreCompressed) {
  Api api;
  Client client(api.port());
  ASSERT_EQ(PutKey(&client, "a", std::string(200'000, 'v')), 0);
  pb::RangeRequest request;
  request.set_key("a");
  api.kernel().Pause();
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) {
    ids.push_back(client.Open("/etcdserverpb.KV/Range", kPacked, Frame(request.SerializeAsString()), true));
  }
  ASSERT_TRUE(client.Until([&] { return api.kernel().requests_waiting() == ids.size(); }));
  api.kernel().HoldLoops();
  api.kernel().Resume();
  api.kernel().ReleaseLoops();
  ASSERT_TRUE(client.Until([&] { return CountWithStatus(&client, ids, 0) == ids.size(); }));

  size_t packed = 0;
  for (const int32_t id : ids) {
    const std::string& body = client.reply(id).body;
    ASSERT_FALSE(body.empty());
    if (body[0] == 0) {
      EXPECT_GT(body.size(), 200'000u);
    } else {
      ++packed;
    }
  }
  EXPECT_GE(packed, 1u);
  EXPECT_LE(packed, 50u);
}

// The most watches that were opened between two looks at the clock: a loop looks once a turn at least.
class TurnCounter {
 public:
  // Before the plugin starts.
  explicit TurnCounter(const kw_host* host) {
    auto* const kernel = static_cast<kw_kernel*>(const_cast<void*>(host->get(host, KW_KERNEL)));
    auto* const clock = static_cast<kw_clock*>(const_cast<void*>(host->get(host, KW_CLOCK)));
    open_ = std::exchange(kernel->watch_open, [](const kw_host* self, const kw_watch* watch) {
      most_ = std::max<size_t>(most_, ++count_);
      return open_(self, watch);
    });
    now_ = std::exchange(clock->mono_ns, [](const kw_host* self) {
      count_ = 0;
      return now_(self);
    });
  }
  static size_t most() { return most_; }

 private:
  static inline decltype(kw_kernel::watch_open) open_ = nullptr;
  static inline decltype(kw_clock::mono_ns) now_ = nullptr;
  static inline std::atomic<size_t> count_ = 0, most_ = 0;
};

// They wait for the user of their token, and were then all opened while others waited.
TEST(Greedy, ManyWatchesOfOneStreamAreOpenedInSeveralTurns) {
  const int port = FreePort();
  Api api(ApiOptions{{"listen", "http://127.0.0.1:" + std::to_string(port)}});
  const TurnCounter turns(api.kernel().host());
  kw_error error = {};
  error.size = sizeof error;
  ASSERT_EQ(api.Start(&error), KW_OK) << error.text;
  Client client(port);
  Ping(&client);
  api.kernel().Pause();
  constexpr size_t kWatches = 20'000;
  pb::WatchRequest create;
  create.mutable_create_request()->set_key("a");
  std::string all;
  for (size_t i = 0; i < kWatches; ++i) all += Frame(create.SerializeAsString());
  client.Open("/etcdserverpb.Watch/Watch", {{"token", "alice@7@key"}}, all, false);
  client.Flush();
  Ping(&client);
  api.kernel().Resume();
  ASSERT_TRUE(client.Until([&] { return api.kernel().open_watches() == kWatches; }));

  EXPECT_LE(turns.most(), kHandledBytesPerTurn / kMessageBytes + 1);
}

// How long threads have worked, and the longest without a look at the clock, which each turn begins with.
class TurnTimer {
 public:
  // Before the plugin starts.
  explicit TurnTimer(const kw_host* host) {
    auto* const clock = static_cast<kw_clock*>(const_cast<void*>(host->get(host, KW_CLOCK)));
    all_ns_ = longest_ns_ = 0;
    clock_reads_ = 0;
    now_ = std::exchange(clock->mono_ns, [](const kw_host* self) {
      thread_local int64_t before_ns = WorkedNs();
      const int64_t worked_ns = WorkedNs() - std::exchange(before_ns, WorkedNs());
      ++clock_reads_;
      all_ns_ += worked_ns;
      if (worked_ns > longest_ns_) longest_ns_ = worked_ns;
      return now_(self);
    });
  }
  static size_t clock_reads() { return clock_reads_; }
  static int64_t all_ns() { return all_ns_; }
  static int64_t longest_ns() { return longest_ns_; }

 private:
  static int64_t WorkedNs() {
    timespec worked = {};
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &worked);
    return worked.tv_sec * 1'000'000'000 + worked.tv_nsec;
  }
  static inline decltype(kw_clock::mono_ns) now_ = nullptr;
  static inline std::atomic<int64_t> all_ns_ = 0, longest_ns_ = 0;
  static inline std::atomic<size_t> clock_reads_ = 0;
};

// Sends `empty_count` empty JSON objects and then a watch on one stream. Returns the answer once the watch exists.
std::string WatchAfterEmptyObjects(int port, size_t empty_count) {
  std::string body;
  for (size_t i = 0; i < empty_count; ++i) body += "{}";
  body += R"({"create_request":{"key":"YQ=="}})";
  const std::string request =
      "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: " + std::to_string(body.size()) +
      "\r\n\r\n" + body;
  const int fd = Connect(port);
  EXPECT_EQ(send(fd, request.data(), request.size(), 0), static_cast<ssize_t>(request.size()));
  std::string answer =
      ReadAll(fd, [](const std::string& seen) { return seen.find("\"created\":true") != std::string::npos; });
  close(fd);
  return answer;
}

// All that came at once was translated at once: each 16 KB of it took 25 ms.
TEST(Greedy, AStreamOfManySmallJsonObjectsLetsOthersGoFirst) {
  // A process loads the descriptors of a message on their first use, which takes as long as ten turns.
  ASSERT_TRUE(WatchAfterEmptyObjects(Api().port(), 1).starts_with("HTTP/1.1 200"));
  const int port = FreePort();
  Api api(ApiOptions{{"listen", "http://127.0.0.1:" + std::to_string(port)}});
  const TurnTimer turns(api.kernel().host());
  kw_error error = {};
  error.size = sizeof error;
  ASSERT_EQ(api.Start(&error), KW_OK) << error.text;
  constexpr size_t kObjects = 100'000;

  const std::string answer = WatchAfterEmptyObjects(port, kObjects);

  EXPECT_TRUE(answer.starts_with("HTTP/1.1 200")) << answer;
  // A turn translates its share and leaves one more object to the translation thread. A busy machine only adds turns.
  EXPECT_GE(turns.clock_reads(), kObjects / (kPackedBytesPerTurn / kPackedMessageBytes + 1));
  RecordProperty("clock_reads", static_cast<int>(turns.clock_reads()));
  if (IsTimedRun()) {
    EXPECT_LT(turns.longest_ns() * 40, turns.all_ns());
  }
}

}  // namespace
}  // namespace keyway::api_etcd::testing
