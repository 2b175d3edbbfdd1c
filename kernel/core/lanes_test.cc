// SPDX-License-Identifier: Apache-2.0
//
// The inbox, the lanes' threads and the log writer's group commit.
#include <gtest/gtest.h>

#include <chrono>
#include <future>
#include <memory>
#include <thread>

#include "kernel/base/inbox.h"
#include "kernel/core/inbox_reader.h"
#include "kernel/core/threads.h"

namespace keyway::core {
namespace {

struct Numbered : InboxNode {
  int sender = 0, number = 0;
};

TEST(Inbox, KeepsTheOrderOfEachSender) {
  constexpr int kSenders = 3, kNodes = 20000;
  std::vector<Numbered> nodes(kSenders * kNodes);
  Inbox inbox;
  std::vector<std::thread> senders;
  for (int sender = 0; sender < kSenders; ++sender) {
    senders.emplace_back([&, sender] {
      for (int i = 0; i < kNodes; ++i) {
        Numbered& node = nodes[sender * kNodes + i];
        node.sender = sender;
        node.number = i;
        inbox.Push(&node);
      }
    });
  }

  int next[kSenders] = {};
  for (int taken = 0; taken < kSenders * kNodes;) {
    inbox.Wait();
    for (InboxNode* node = inbox.Take(); node != nullptr; node = node->next, ++taken) {
      auto* numbered = static_cast<Numbered*>(node);
      ASSERT_EQ(numbered->number, next[numbered->sender]++);
    }
  }

  for (std::thread& sender : senders) sender.join();
}

TEST(InboxReader, TicksAndRenewalsPassTheRequestsThatATurnHasNoRoomForAndTheseKeepTheirOrder) {
  constexpr size_t kShare = InboxReader::kClientItemsPerTurn;
  std::vector<InboxNode> nodes(kShare + 5, {.kind = static_cast<uint64_t>(InboxKind::kRequest)});
  nodes[kShare + 1].kind = static_cast<uint64_t>(InboxKind::kClientCommand);
  nodes[kShare + 2].kind = static_cast<uint64_t>(InboxKind::kCommand);
  Inbox inbox;
  InboxReader reader(&inbox);
  std::vector<size_t> taken;
  const auto take = [&](InboxNode* node) {
    taken.push_back(static_cast<size_t>(node - nodes.data()));
    return size_t{0};
  };
  const auto is_urgent = [&](InboxNode* node) { return node == &nodes[kShare + 4]; };
  for (size_t i = 0; i < kShare + 3; ++i) inbox.Push(&nodes[i]);
  inbox.Push(&nodes[kShare + 4]);

  reader.Read(take, is_urgent);
  ASSERT_EQ(taken.size(), kShare + 2);
  EXPECT_EQ(taken[kShare], kShare + 2);
  EXPECT_EQ(taken[kShare + 1], kShare + 4);
  EXPECT_TRUE(reader.is_waiting());
  taken.clear();
  inbox.Push(&nodes[kShare + 3]);
  reader.Read(take, is_urgent);

  EXPECT_EQ(taken, (std::vector<size_t>{kShare, kShare + 1, kShare + 3}));
  EXPECT_FALSE(reader.is_waiting());
}

TEST(Inbox, AnotherItemWakesTheReceiverBehindADeferredOne) {
  constexpr uint64_t kDayNs = uint64_t{86'400} * 1'000'000'000;  // A lost wake-up hangs the test.
  constexpr Inbox::Topic kDeferred = 3;
  for (int round = 0; round < 200; ++round) {
    InboxNode nodes[2];
    Inbox inbox;
    std::thread sender([&] {
      inbox.Push(&nodes[0], kDeferred);
      inbox.Push(&nodes[1], round % 2 == 0 ? Inbox::kNoTopic : Inbox::Topic{4});
    });
    std::vector<InboxNode*> taken;
    while (taken.size() < 2) {
      inbox.WaitFor(kDayNs, kDeferred);
      for (InboxNode* node = inbox.Take(); node != nullptr; node = node->next) taken.push_back(node);
    }
    sender.join();
    ASSERT_EQ(taken, (std::vector<InboxNode*>{&nodes[0], &nodes[1]}));
  }
}

TEST(Inbox, TakesSeveralAtOnceInTheirOrder) {
  InboxNode nodes[5];
  Inbox inbox;
  nodes[2].next = &nodes[1];
  nodes[3].next = &nodes[2];

  inbox.Push(&nodes[0]);
  inbox.Push(&nodes[1], &nodes[3]);
  inbox.Push(&nodes[4]);

  InboxNode* taken = inbox.Take();
  for (InboxNode& node : nodes) {
    ASSERT_EQ(taken, &node);
    taken = taken->next;
  }
  EXPECT_EQ(taken, nullptr);
}

// A log store that remembers its calls and can be told to fail.
struct FakeLog {
  std::vector<std::vector<uint64_t>> appends;
  std::vector<uint64_t> terms;
  int fail_at = -1;

  static FakeLog* Of(kw_plugin* plugin) { return static_cast<FakeLog*>(plugin->self); }
  static int32_t Append(kw_plugin* plugin, const kw_log_entry* entries, size_t count,
                        const kw_hard_state* hard_state, kw_completion* completion) {
    FakeLog* log = Of(plugin);
    std::vector<uint64_t> indexes;
    for (size_t i = 0; i < count; ++i) indexes.push_back(entries[i].index);
    log->appends.push_back(indexes);
    log->terms.push_back(hard_state == nullptr ? 0 : hard_state->term);
    if (static_cast<int>(log->appends.size()) - 1 == log->fail_at) {
      kw_error error{};
      error.size = sizeof error;
      snprintf(error.text, sizeof error.text, "EIO");
      completion->done(completion, KW_DATA_LOSS, &error);
    } else {
      completion->done(completion, KW_OK, nullptr);
    }
    return KW_PENDING;
  }
};

LogJob AppendJob(std::vector<uint64_t> indexes, uint64_t term = 0) {
  LogJob job;
  for (uint64_t index : indexes) job.entries.push_back({.index = index, .term = 1});
  if (term != 0) job.hard_state = kw_hard_state{term, 0, 0};
  return job;
}

class LogWriterTest : public testing::Test {
 protected:
  LogWriterTest() {
    plugin_.self = &log_;
    table_.append = &FakeLog::Append;
    table_.try_append = [](kw_plugin*, const kw_log_entry*, size_t, const kw_hard_state*,
                           kw_completion*) -> int32_t { return KW_UNAVAILABLE; };
  }
  FakeLog log_;
  kw_plugin plugin_{};
  kw_log_store table_{};
  std::vector<LogJob*> done_;
  LogWriter writer_{&plugin_, &table_, [this](LogJob* job) { done_.push_back(job); }};
};

TEST_F(LogWriterTest, JoinsAppendsThatFollowEachOther) {
  LogJob a = AppendJob({1, 2}, 5), b = AppendJob({}, 6), c = AppendJob({3});

  writer_.Submit({&a, &b, &c});

  EXPECT_EQ(log_.appends, (std::vector<std::vector<uint64_t>>{{1, 2, 3}}));
  EXPECT_EQ(log_.terms, (std::vector<uint64_t>{6}));
  EXPECT_EQ(done_, (std::vector<LogJob*>{&a, &b, &c}));
  EXPECT_EQ(c.code, KW_OK);
}

TEST_F(LogWriterTest, KeepsAnAppendThatReplacesTheTailApart) {
  LogJob a = AppendJob({1, 2, 3}), b = AppendJob({2}), c = AppendJob({3});

  writer_.Submit({&a, &b, &c});

  EXPECT_EQ(log_.appends, (std::vector<std::vector<uint64_t>>{{1, 2, 3}, {2, 3}}));
}

// fsyncgate: after a failed sync nothing may be acknowledged any more.
TEST_F(LogWriterTest, FailsEverythingAfterAFailure) {
  log_.fail_at = 0;
  LogJob a = AppendJob({1}), b = AppendJob({1}), c = AppendJob({2});

  writer_.Submit({&a, &b});
  writer_.Submit({&c});

  EXPECT_EQ(a.code, KW_DATA_LOSS);
  EXPECT_EQ(b.code, KW_DATA_LOSS);
  EXPECT_EQ(c.code, KW_DATA_LOSS);
  EXPECT_EQ(c.error, "EIO");
  EXPECT_EQ(log_.appends.size(), 1u);
}

TEST_F(LogWriterTest, TriesWithoutTheThreadAndFallsBack) {
  LogJob a = AppendJob({1});

  EXPECT_FALSE(writer_.TrySubmit(&a));
  EXPECT_TRUE(done_.empty());
  table_.try_append = &FakeLog::Append;
  EXPECT_TRUE(writer_.TrySubmit(&a));
  EXPECT_EQ(done_, (std::vector<LogJob*>{&a}));
}

TEST_F(LogWriterTest, ThreadsCompleteEveryJobOnce) {
  Inbox inbox;
  constexpr int kJobs = 300;
  std::atomic<int> executed{0};
  LogWriter writer(&plugin_, &table_, [&](LogJob* job) { inbox.Push(job); });
  {
    Threads threads(&inbox, &writer);
    for (int i = 0; i < kJobs; ++i) {
      const Lane lane = i % 2 == 0 ? Lane::kRead : Lane::kStore;
      threads.Submit(lane, std::make_unique<FunctionJob>([&] { ++executed; }, [] {}));
      auto job = std::make_unique<LogJob>(AppendJob({static_cast<uint64_t>(i + 1)}));
      job->on_complete = [](LogJob*) {};
      threads.Submit(Lane::kLog, std::move(job));
    }
  }

  int completed = 0;
  for (InboxNode* node = inbox.Take(); node != nullptr; ++completed) {
    InboxNode* next = node->next;
    std::unique_ptr<Job> job(static_cast<Job*>(node));
    job->Complete();
    node = next;
  }
  EXPECT_EQ(executed.load(), kJobs);
  EXPECT_EQ(completed, 2 * kJobs);
  uint64_t expected = 1;
  for (const auto& append : log_.appends) {
    for (uint64_t index : append) EXPECT_EQ(index, expected++);
  }
}

// One client that asked for hashes in a loop kept a member from its snapshot.
TEST_F(LogWriterTest, ChunksOfSnapshotsDoNotWaitForHashes) {
  Inbox inbox;
  LogWriter writer(&plugin_, &table_, [](LogJob*) {});
  std::promise<void> chunk_read;
  bool is_read = false;
  {
    Threads threads(&inbox, &writer);
    threads.Run(
        Lane::kSweep,
        [&] {
          is_read = chunk_read.get_future().wait_for(std::chrono::seconds(30)) == std::future_status::ready;
        },
        [] {});
    threads.Run(
        Lane::kScan, [&] { chunk_read.set_value(); }, [] {});
  }
  for (InboxNode *node = inbox.Take(), *next; node != nullptr; node = next) {
    next = node->next;
    delete static_cast<Job*>(node);
  }
  EXPECT_TRUE(is_read);
}

// On a slow disk two lists kept another client from one key for 7 s.
TEST_F(LogWriterTest, OneRecordDoesNotWaitForListsAndHistory) {
  Inbox inbox;
  LogWriter writer(&plugin_, &table_, [](LogJob*) {});
  std::promise<void> record_read;
  const auto wait = [read = record_read.get_future().share()] {
    EXPECT_EQ(read.wait_for(std::chrono::seconds(20)), std::future_status::ready);
  };
  {
    Threads threads(&inbox, &writer);
    for (size_t i = 0; i < kLargeReadsMax + 1; ++i) threads.Run(Lane::kRead, wait, [] {});
    threads.Run(
        Lane::kRead, [&] { record_read.set_value(); }, [] {});
  }
  for (InboxNode *node = inbox.Take(), *next; node != nullptr; node = next) {
    next = node->next;
    delete static_cast<Job*>(node);
  }
}

}  // namespace
}  // namespace keyway::core
