// SPDX-License-Identifier: Apache-2.0
//
// No call takes long, whatever a revision changed and however many watches there are: a hub that may do ten things
// a call. Work is counted, not timed.
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "kernel/watch/watch_hub.h"
#include "kernel/watch/testing/watch_test_util.h"

namespace keyway::watch {
namespace {

class WatchHubSlices : public testing::Test {
 protected:
  void Open(uint64_t id, const WatchSpec& spec) { OpenWatch(&hub_, id, spec, receiver_); }
  std::vector<ReceivedBatch> Flush() {
    hub_.Flush(1, 2, 3);
    return std::exchange(receiver_.batches, {});
  }
  // How many more calls it took to bring all watches up to the store.
  int CatchUp() {
    int steps = 0;
    while (hub_.Step(2)) ++steps;
    return steps;
  }

  FakeStore store_;
  WatchHub hub_{&store_, 1, 10};
  Receiver receiver_;
};

TEST_F(WatchHubSlices, OneKeyThatManyRangesHaveIsMatchedInSteps) {
  for (uint64_t id = 1; id <= 100; ++id) Open(id, {.key = "a", .end = "z" + std::to_string(id)});
  Flush();
  store_.Apply({{"k", "v"}});
  hub_.Publish(store_.revision);
  for (uint64_t id = 1; id <= 100; id += 2) hub_.Close(id);  // Those that it has found, and others.
  Flush();

  EXPECT_GT(CatchUp(), 10);

  std::map<uint64_t, size_t> events;
  for (const ReceivedBatch& batch : Flush()) events[batch.watch] += batch.events.size();
  EXPECT_EQ(events.size(), 50u);
  for (uint64_t id = 2; id <= 100; id += 2) EXPECT_EQ(events[id], 1u) << id;
  EXPECT_EQ(hub_.stats().ranges, 50u);
}

// Each entry had a budget of its own.
TEST_F(WatchHubSlices, TheEntriesOfATurnShareItsWork) {
  Open(1, {.key = "k"});
  int entries = 0;
  for (; !hub_.is_behind() && entries < 100; ++entries) {
    store_.Apply({{"k", "v"}});
    hub_.Publish(store_.revision);
  }
  EXPECT_LE(entries, 10);
}

// 2000 ranges over 100,000 keys, and one delete: no write for 30 s, and 900 MB.
TEST(WatchHubCrowd, ARevisionThatManyRangesHaveHoldsUpNeitherApplyNorOtherWatches) {
  FakeStore store;
  WatchHub hub(&store, 1, 100, 1000);
  Receiver receiver;
  for (uint64_t id = 1; id <= 200; ++id)
    OpenWatch(&hub, id, {.key = "k", .end = "l" + std::to_string(id)}, receiver);
  OpenWatch(&hub, 201, {.key = "x", .end = "y"}, receiver);
  std::vector<Write> writes;
  for (int i = 1000; i < 2000; ++i) writes.push_back({"k" + std::to_string(i), "v"});
  store.Apply(writes);
  hub.Publish(store.revision);
  store.Apply({{"x", "later"}});
  hub.Publish(store.revision);

  int steps = 0, steps_behind = 0, step_of_other = 0;
  std::map<uint64_t, size_t> events;
  for (bool has_more = true; has_more; ++steps) {
    has_more = hub.Step(25);
    if (hub.is_behind()) ++steps_behind;
    hub.Flush(1, 2, 3);
    for (const ReceivedBatch& batch : std::exchange(receiver.batches, {}))
      events[batch.watch] += batch.events.size();
    if (events[201] == 0) step_of_other = steps;
  }

  for (uint64_t id = 1; id <= 200; ++id) EXPECT_EQ(events[id], 1000u) << id;
  EXPECT_EQ(events[201], 1u);
  EXPECT_EQ(hub.stats().lagging, 0u);
  EXPECT_LT(steps_behind, steps / 100);
  EXPECT_LT(step_of_other, steps / 3);
}

// 200,000 watches of one key and some hundred puts: gigabytes of batches waited for the receiver, and before them all
// other events.
TEST(WatchHubCrowd, WritesAndAWatchOfTheHistoryTogetherDoNotStarveOneThatLagsInMemory) {
  FakeStore store;
  Receiver receiver;
  for (int i = 0; i < 100; ++i) store.Apply({{"old", "v"}});
  store.Forget(store.revision + 1);
  store.Apply({{"recent", "v"}});
  WatchHub hub(&store, store.revision, /*work_per_call=*/4);
  for (uint64_t id = 100; id < 200; ++id) OpenWatch(&hub, id, {.key = "hot"}, receiver);
  OpenWatch(&hub, 1, {.key = "old", .start = 2}, receiver);
  // A put as soon as the last one is given out, and each read is back before that.
  size_t reads = 0;
  const auto turn = [&] {
    if (!hub.is_behind()) {
      store.Apply({{"hot", "v"}});
      hub.Publish(store.revision);
    }
    if (std::optional<HistoryRead> read = hub.NextHistoryRead()) {
      read->revisions_max = 1;
      int64_t reached = 0;
      std::vector<mvcc::Change> changes = store.ReadHistory(*read, &reached);
      hub.OnHistory(std::move(changes), reached);
      ++reads;
    }
    hub.Step(1);
    receiver.batches.clear();
    hub.Flush(1, 2, 3);
    return std::ranges::any_of(receiver.batches, [](const ReceivedBatch& batch) {
      return batch.watch == 2 && !batch.events.empty();
    });
  };
  turn();
  OpenWatch(&hub, 2, {.key = "recent", .start = 102}, receiver);

  for (int turns = 0; !turn(); ++turns) ASSERT_LT(turns, 100000);

  EXPECT_LE(reads, 3u);
}

TEST(WatchHubCrowd, BatchesDoNotPileUpForAReceiverThatIsSlowerThanTheWrites) {
  constexpr size_t kWatches = 200, kUnreleasedMax = 500, kPuts = 100;
  FakeStore store;
  WatchHub hub(&store, 1, kWorkPerCall, kMatchesPerSlice, kUnreleasedMax);
  Receiver slow, other;
  for (uint64_t id = 1; id <= kWatches; ++id) OpenWatch(&hub, id, {.key = "k"}, slow);
  OpenWatch(&hub, 201, {.key = "rare"}, slow);
  OpenWatch(&hub, 202, {.key = "k"}, other);
  std::map<uint64_t, size_t> events;
  size_t batches = 0;
  const auto turn = [&] {
    hub.Publish(store.revision);
    EXPECT_FALSE(hub.is_behind());
    const bool has_more = hub.Step(1000);
    hub.Flush(1, 2, 3);
    batches += slow.batches.size();
    for (Receiver* receiver : {&slow, &other}) {
      for (const ReceivedBatch& batch : std::exchange(receiver->batches, {}))
        events[batch.watch] += batch.events.size();
    }
    return has_more;
  };
  turn();
  slow.holds = true;
  batches = 0;

  for (size_t i = 0; i < kPuts; ++i) {
    store.Apply({{"k", "v"}});
    EXPECT_FALSE(turn());
  }
  store.Apply({{"rare", "v"}});
  turn();

  EXPECT_LE(batches, kUnreleasedMax + kWatches + 1);
  EXPECT_EQ(events[201], 1u);
  EXPECT_EQ(events[202], kPuts);
  slow.Release(SIZE_MAX);
  while (turn()) {
  }
  for (uint64_t id = 1; id <= kWatches; ++id) EXPECT_EQ(events[id], kPuts) << id;
  EXPECT_EQ(hub.stats().lagging, 0u);
}

// A delete of a million keys was one turn of seconds for all watches.
TEST_F(WatchHubSlices, ARevisionOfManyChangesComesWholeAfterManyCalls) {
  Open(1, {.key = "a", .end = "z"});
  Open(2, {.key = "k100"});
  Flush();
  std::vector<Write> writes;
  for (int i = 100; i < 1100; ++i) writes.push_back({"k" + std::to_string(i), "v"});
  store_.Apply(writes);
  hub_.Publish(store_.revision);
  store_.Apply({{"k100", "later"}});
  hub_.Publish(store_.revision);

  EXPECT_TRUE(hub_.is_behind());
  EXPECT_TRUE(Flush().empty());
  hub_.Progress(receiver_.sink(), std::vector<uint64_t>{1}.data(), 1, nullptr);
  Open(3, {.key = "k100"});
  EXPECT_EQ(Flush().size(), 1u);  // CREATED, and no progress ahead of the events.
  EXPECT_GE(CatchUp(), 200);

  EXPECT_FALSE(hub_.is_behind());
  std::vector<ReceivedBatch> batches = Flush();
  ASSERT_EQ(batches.size(), 5u);
  EXPECT_EQ(batches[0].watch, 2u);
  EXPECT_EQ(batches[0].events.size(), 1u);
  EXPECT_EQ(batches[1].watch, 1u);
  EXPECT_EQ(batches[1].events.size(), 1000u);
  EXPECT_EQ(batches[2].events[0].revision, 3);
  EXPECT_EQ(batches[3].events[0].revision, 3);
  EXPECT_EQ(batches[4].kind, uint32_t{KW_WATCH_PROGRESS});
  EXPECT_EQ(batches[4].revision, 3);
}

// Each change counted once, however many ranges it is in: with 2000 of them a turn took a third of a second.
TEST_F(WatchHubSlices, ManyRangesWithTheSameKeysAreMatchedInManyCalls) {
  constexpr uint64_t kRanges = 200;
  for (uint64_t id = 1; id <= kRanges; ++id) {
    Open(id, {.key = "a" + std::to_string(id), .end = "z", .start = 1000});
  }
  constexpr int kChanges = 20;
  for (int i = 0; i < kChanges; ++i) store_.Apply({{"k", "v"}});
  hub_.Publish(store_.revision);

  EXPECT_GE(CatchUp(),
            kChanges + static_cast<int>(kRanges) / 10);  // They are found, and then each is looked at.
  EXPECT_FALSE(hub_.is_behind());
}

TEST_F(WatchHubSlices, ManyWatchesOfAKeyGetItsChangeOneAfterTheOther) {
  constexpr uint64_t kWatches = 500;
  for (uint64_t id = 1; id <= kWatches; ++id) Open(id, {.key = "k"});
  Flush();
  store_.Apply({{"k", "v"}});
  hub_.Publish(store_.revision);
  size_t events = Flush().size();
  EXPECT_LE(events, 10u);
  hub_.Close(1);  // It was served; the last one takes its place in the list.
  int steps = 0;
  for (bool more = true; more; ++steps) {
    more = hub_.Step(2);
    const size_t now = Flush().size();
    EXPECT_LE(now, 10u);
    events += now;
  }

  EXPECT_GE(steps, 50);
  EXPECT_EQ(events, kWatches + 1);  // And the end of the first.
}

// One request for the progress of 20,000 watches held the thread for all.
TEST_F(WatchHubSlices, ProgressOfManyWatchesIsLookedForInSlices) {
  std::vector<uint64_t> ids;
  for (uint64_t id = 1; id <= 200; ++id) {
    Open(id, {.key = "k" + std::to_string(id)});
    ids.push_back(id);
  }
  Flush();
  auto ask = [&](uintptr_t ctx) {
    hub_.Progress(receiver_.sink(), ids.data(), ids.size(), reinterpret_cast<void*>(ctx));
  };
  ask(1000);
  ask(1001);
  EXPECT_TRUE(Flush().empty());
  EXPECT_GE(CatchUp(), 20);
  std::vector<ReceivedBatch> batches = Flush();
  ASSERT_EQ(batches.size(), 2u);
  EXPECT_EQ(batches[1].watch, 1001u);

  // The watches end, and with them whoever asked: nothing may be told after that.
  ask(1002);
  for (uint64_t id : ids) hub_.Close(id);
  CatchUp();
  for (const ReceivedBatch& batch : Flush()) {
    EXPECT_EQ(batch.kind, uint32_t{KW_WATCH_CANCELED});
  }
}

TEST_F(WatchHubSlices, ASnapshotLeavesManyWatchesBehindOneByOne) {
  constexpr uint64_t kWatches = 200;
  for (uint64_t id = 1; id <= kWatches; ++id) Open(id, {.key = "k"});
  Flush();
  store_.Apply({{"k", "1"}});
  store_.Forget(100);
  hub_.OnRestored(store_.revision);
  EXPECT_LT(hub_.stats().lagging, 20u);
  EXPECT_TRUE(hub_.is_behind());
  EXPECT_GE(CatchUp(), 20);
  EXPECT_EQ(hub_.stats().lagging, kWatches);
}

}  // namespace
}  // namespace keyway::watch
