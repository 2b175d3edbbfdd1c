// SPDX-License-Identifier: Apache-2.0
#include "kernel/service/admission/fair_queue.h"

#include <gtest/gtest.h>

#include <array>
#include <string>

#include "kernel/base/request_weight.h"

namespace keyway::core {
namespace {

kw_request RequestFrom(std::string_view address, std::string_view user = {}, uint16_t kind = KW_REQ_TXN) {
  kw_request request{};
  request.kind = kind;
  request.caller.kind = user.empty() ? KW_CALLER_ANONYMOUS : KW_CALLER_USER;
  request.caller.name = ToSlice(user);
  request.caller.address = ToSlice(address);
  return request;
}

void PushMany(FairQueue<int>* queue, const kw_request& request, int item, int count, size_t cost = 1,
              uint32_t weight = kWeightDefault) {
  for (int i = 0; i < count; ++i) queue->Push(request, weight, cost, item);
}

// Returns how often each of the items 0 to 3 is among the next `count`.
std::array<int, 4> CountPopped(FairQueue<int>* queue, int count) {
  std::array<int, 4> counts{};
  for (int i = 0; i < count; ++i) ++counts.at(queue->Pop());
  return counts;
}

TEST(FairQueue, ClientsTakeTurnsAndEachKeepsItsOrder) {
  FairQueue<char> queue;
  for (char item : {'a', 'b', 'c', 'd'}) queue.Push(RequestFrom("greedy:1"), 1, kFairQuantumKeys, item);
  for (char item : {'1', '2'}) queue.Push(RequestFrom("other:1"), 1, kFairQuantumKeys, item);
  queue.Push(RequestFrom(""), 1, kFairQuantumKeys, '-');
  EXPECT_TRUE(queue.AnyOf([](char item) { return item == '2'; }));

  std::string order;
  while (!queue.empty()) order += queue.Pop();

  EXPECT_EQ(order, "a1-b2cd");
  EXPECT_FALSE(queue.AnyOf([](char) { return true; }));
}

TEST(FairQueue, NewClientsDoNotPassOneThatWaits) {
  FairQueue<int> queue;
  queue.Push(RequestFrom("z"), 1, 1, 0);

  for (int i = 1; i < 10; ++i) {
    queue.Push(RequestFrom(std::to_string(i)), 1, 1, i);
    EXPECT_EQ(queue.front(), i - 1);
    EXPECT_EQ(queue.Pop(), i - 1);
  }
}

TEST(FairQueue, ALightConnectionPassesAFloodFromItsOwnAddressEveryTime) {
  struct Flood {
    int in_flight;
    size_t cost;
  };
  for (const Flood flood : {Flood{50, 1}, Flood{1, 512}}) {
    FairQueue<int> queue;
    const auto address_of = [](int port) { return "127.0.0.1:" + std::to_string(port); };
    for (int port = 1; port <= 200; ++port) {
      PushMany(&queue, RequestFrom(address_of(port)), port, flood.in_flight, flood.cost);
    }
    for (int round = 0; round < 200; ++round) {
      for (int i = 0; i < 97; ++i) {
        const int port = queue.Pop();
        PushMany(&queue, RequestFrom(address_of(port)), port, 1, flood.cost);
      }
      PushMany(&queue, RequestFrom(address_of(0)), 0, 1);
      ASSERT_EQ(queue.Pop(), 0) << "round " << round << ", cost " << flood.cost;
    }
  }
}

TEST(FairQueue, SingleRequestsThatAStallHasPiledUpStillPassAFloodButNotAnotherUser) {
  FairQueue<int> queue;
  for (int port = 1; port <= 200; ++port) PushMany(&queue, RequestFrom("127.0.0.1:" + std::to_string(port)), 1, 50);
  PushMany(&queue, RequestFrom("127.0.0.1:999", "alice"), 2, 1000);
  for (int i = 0; i < 256; ++i) queue.Push(RequestFrom("127.0.0.1:0"), kWeightDefault, 1, 0, true);

  EXPECT_EQ(CountPopped(&queue, 512), (std::array{256, 0, 256, 0}));
}

TEST(FairQueue, SharesBetweenUsersThenAddressesThenConnections) {
  FairQueue<int> queue;
  PushMany(&queue, RequestFrom("10.0.0.1:1", "alice"), 0, 5000);
  PushMany(&queue, RequestFrom("[fd00::2]:1", "bob"), 1, 5000);
  PushMany(&queue, RequestFrom("[fd00::3]:0", "bob"), 2, 5000);
  for (int port = 1; port <= 3; ++port) {
    PushMany(&queue, RequestFrom("[fd00::3]:" + std::to_string(port), "bob"), 3, 5000);
  }

  EXPECT_EQ(CountPopped(&queue, 8192), (std::array{4096, 2048, 512, 1536}));
}

TEST(FairQueue, SharesByCostAndNotByRequests) {
  FairQueue<int> queue;
  PushMany(&queue, RequestFrom("10.0.0.1:1"), 0, 100, 512);
  PushMany(&queue, RequestFrom("10.0.0.2:1"), 1, 10'000);

  EXPECT_EQ(CountPopped(&queue, 10 + 5120), (std::array{10, 5120, 0, 0}));
}

TEST(FairQueue, SharesByWeightEvenOnOneConnection) {
  FairQueue<int> queue;
  PushMany(&queue, RequestFrom("10.0.0.1:1"), 0, 5000, 1, kWeightMin);
  PushMany(&queue, RequestFrom("10.0.0.1:1"), 1, 5000, 1, kWeightDefault);

  EXPECT_EQ(CountPopped(&queue, 17 * 256), (std::array{256, 16 * 256, 0, 0}));
}

TEST(FairQueue, RenewalsAndAdministrationPassEvenTheHighestWeight) {
  FairQueue<int> queue;
  PushMany(&queue, RequestFrom("10.0.0.1:1"), 0, 100, 1, kWeightMax);
  PushMany(&queue, RequestFrom("10.0.0.1:1", {}, KW_REQ_LEASE_KEEP_ALIVE), 1, 100);
  PushMany(&queue, RequestFrom("10.0.0.1:1", {}, KW_REQ_USER_DELETE), 2, 1);

  EXPECT_EQ(CountPopped(&queue, 101), (std::array{0, 100, 1, 0}));
}

TEST(FairQueue, AStreamOfCheapRequestsDoesNotStarveAnExpensiveOne) {
  FairQueue<int> queue;
  PushMany(&queue, RequestFrom("10.0.0.1:1"), 0, 1, 512);

  int passed = -1;
  do {
    PushMany(&queue, RequestFrom("10.0.0.2:1"), 1, 1);
    ASSERT_LE(++passed, 4 * 512);
  } while (queue.Pop() != 0);

  EXPECT_GE(passed, 512);
}

TEST(RequestWeight, IsTheDefaultUnlessItWasSet) {
  kw_request request{};
  request.kernel[kWeightSlot] = 200;
  EXPECT_EQ(GetRequestWeight(request), kWeightDefault);
  SetRequestWeight(&request, 200);
  EXPECT_EQ(GetRequestWeight(request), 200u);
  SetRequestWeight(&request, UINT32_MAX);
  EXPECT_EQ(GetRequestWeight(request), kWeightMax);
  SetRequestWeight(&request, 0);
  EXPECT_EQ(GetRequestWeight(request), kWeightDefault);
}

}  // namespace
}  // namespace keyway::core
