// SPDX-License-Identifier: Apache-2.0
//
// Responses that are larger than the memory for them, and clients that leak streams.
#include <string>
#include <vector>

#include "api_fixture.h"
#include "calls/stream_budget.h"
#include "sockets/connection_places.h"

namespace keyway::api_etcd::testing {
namespace {

constexpr const char* kRangePath = "/etcdserverpb.KV/Range";
const ApiOptions kSmallResponses = {{"max_response_bytes", std::to_string(4 * kMiB)}};

// Returns a request for 2,000 small values that are followed by 60 large ones.
etcdserverpb::RangeRequest FillGrowingValues(Client* client) {
  for (size_t i = 0; i < 2060; ++i) {
    EXPECT_EQ(PutKey(client, "k" + std::to_string(1000 + i), std::string(i < 2000 ? 10 : 100'000, 'v')), 0);
  }
  etcdserverpb::RangeRequest request;
  request.set_key("k");
  request.set_range_end("l");
  return request;
}

TEST(Memory, AChunkedResponseEqualsTheWholeOne) {
  Api whole_api, chunked_api(kSmallResponses);
  Client whole_client(whole_api.port()), chunked_client(chunked_api.port());
  FillGrowingValues(&whole_client);
  etcdserverpb::RangeRequest request = FillGrowingValues(&chunked_client);
  for (const int64_t limit : {0, 2050, 2060, 5000}) {
    request.set_limit(limit);
    etcdserverpb::RangeResponse whole, chunked;
    ASSERT_EQ(whole_client.Unary(kRangePath, request, &whole), 0);
    ASSERT_EQ(chunked_client.Unary(kRangePath, request, &chunked), 0) << chunked_client.last_message;
    EXPECT_GE(whole.kvs_size(), 2050);
    EXPECT_TRUE(chunked.SerializeAsString() == whole.SerializeAsString()) << "limit " << limit;
  }
}

TEST(Memory, ALargeResponseThatCannotBeChunkedIsRefused) {
  Api api(kSmallResponses);
  Client client(api.port());
  etcdserverpb::RangeRequest request = FillGrowingValues(&client);
  request.set_sort_order(etcdserverpb::RangeRequest::DESCEND);
  etcdserverpb::RangeResponse response;
  EXPECT_EQ(client.Unary(kRangePath, request, &response), KW_RESOURCE_EXHAUSTED);
  EXPECT_NE(client.last_message.find("max_response_bytes"), std::string::npos) << client.last_message;
}

TEST(Memory, LeakedStreamsLeaveMemoryToOtherClients) {
  Api api(ApiOptions{{"stream_memory_bytes", std::to_string(2 * kMiB)}});
  Client leaker(api.port());
  int32_t last = 0;
  for (int i = 0; i < 600; ++i) last = leaker.Open("/etcdserverpb.Lease/LeaseKeepAlive", {}, "", false);
  ASSERT_TRUE(leaker.Until([&] { return leaker.reply(last).is_closed; }));
  EXPECT_EQ(leaker.StatusOf(last), KW_RESOURCE_EXHAUSTED);
  EXPECT_NE(leaker.reply(last).headers["grpc-message"].find("127.0.0.1"), std::string::npos);
  EXPECT_EQ(PutKey(&leaker, "a", std::string(kMiB, 'v')), 0);

  for (const char* const from : {"127.0.0.1", "127.0.0.2"}) {
    Client other(api.port(), 0, true, from);
    WatchClient watch(&other);
    watch.Create([](etcdserverpb::WatchCreateRequest* create) { create->set_key("a"); });
    EXPECT_TRUE(watch.At(0).created()) << from;
  }
}

size_t FillStreamBudget(StreamBudget* budget, const std::string& host, bool is_memory_short) {
  size_t bytes = 0;
  while (budget->TryAdd(host, bytes, 1024, is_memory_short)) bytes += 1024;
  return bytes;
}

TEST(Memory, SeveralLeakingAddressesLeaveAReserve) {
  StreamBudget budget;
  budget.Start(64 * kMiB);
  const size_t first_bytes = FillStreamBudget(&budget, "first", false);
  EXPECT_EQ(first_bytes, 48 * kMiB);
  for (int i = 0; i < 20; ++i) FillStreamBudget(&budget, std::to_string(i), false);
  EXPECT_GE(FillStreamBudget(&budget, "light", false), 200U << 10);

  budget.Remove("first", first_bytes);
  EXPECT_EQ(FillStreamBudget(&budget, "first", /*is_memory_short=*/true), 4 * kMiB);
}

TEST(Memory, ANewConnectionDisplacesARecentOneOfTheHeaviestAddress) {
  Api api(ApiOptions{{"stream_memory_bytes", std::to_string(kMiB)}});  // 16 connections count as many.
  std::vector<std::unique_ptr<Client>> clients;
  const auto connect = [&](const char* from) -> Client& {
    Client& client = *clients.emplace_back(std::make_unique<Client>(api.port(), 0, true, from));
    EXPECT_EQ(PutKey(&client, "a", "1"), 0);
    return client;
  };
  for (int i = 0; i < 20; ++i) connect("127.0.0.1");
  api.kernel().SetShortOfMemory();
  connect("127.0.0.2");
  Client& displaced = connect("127.0.0.1");
  for (size_t i = 1; i < ConnectionPlaces::kTemporaryMax; ++i) connect("127.0.0.1");

  EXPECT_TRUE(displaced.Until([&] { return displaced.is_dead(); }));
  for (const auto& client : clients)
    EXPECT_TRUE(client.get() == &displaced || PutKey(client.get(), "a", "2") == 0);
}

TEST(Memory, AProbeGetsInWhenAllPlacesAreTaken) {
  ConnectionPlaces places;
  places.Start(1, 1000);
  const ConnectionPlaces::Place held = places.Take("host", 10);
  EXPECT_FALSE(static_cast<bool>(places.Take("host", 11)));
  EXPECT_TRUE(static_cast<bool>(places.Take("host", 11, /*is_probe=*/true)));
}

}  // namespace
}  // namespace keyway::api_etcd::testing
