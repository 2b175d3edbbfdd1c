// SPDX-License-Identifier: Apache-2.0
#include "kernel/watch/progress_followers.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

#include "kernel/watch/testing/watch_test_util.h"
#include "kernel/watch/watch_hub.h"

namespace keyway::watch {
namespace {

class FollowersTest : public testing::Test {
 protected:
  using Notices = std::vector<std::pair<uint64_t, int64_t>>;  // The watch, and the revision.
  static constexpr uint32_t kFollows = KW_WATCH_FOLLOWS_PROGRESS;
  static constexpr uint64_t kPauseNs = ProgressFollowers::kPauseNsMin;

  void Open(uint64_t id, const WatchSpec& spec) { OpenWatch(&hub_, id, spec, receiver_); }
  void Follow(const std::vector<uint64_t>& ids) { hub_.Follow(ids, now_ns_); }
  void Put(const std::string& key) {
    store_.Apply({{key, "v"}});
    hub_.Publish(store_.revision);
  }
  // Ends a turn so much later, and returns its notifications.
  Notices EndTurn(uint64_t after_ns = kPauseNs) {
    now_ns_ += after_ns;
    hub_.NotifyFollowers(now_ns_);
    hub_.Flush(1, 2, 3);
    Notices notices;
    for (const ReceivedBatch& batch : std::exchange(receiver_.batches, {})) {
      EXPECT_NE(batch.kind, uint32_t{KW_WATCH_GROUP_PROGRESS});
      if (batch.kind == KW_WATCH_PROGRESS) notices.emplace_back(batch.watch, batch.revision);
    }
    return notices;
  }

  uint64_t now_ns_ = 1000;
  FakeStore store_;
  WatchHub hub_{&store_, 1};
  Receiver receiver_;
};

TEST_F(FollowersTest, OnlyAWatchThatAllowsItAndWhoseClientAskedIsNotified) {
  Open(1, {.key = "a", .flags = kFollows});
  Open(2, {.key = "a"});
  Open(3, {.key = "a", .flags = kFollows});
  Follow({1, 2});
  EXPECT_EQ(EndTurn(), Notices());

  Put("other");

  EXPECT_EQ(EndTurn(), (Notices{{1, 2}}));
  EXPECT_EQ(EndTurn(), Notices());
}

TEST_F(FollowersTest, TheLastWriteOfABurstIsAnnouncedWhenThePauseEnds) {
  Open(1, {.key = "a", .flags = kFollows});
  Follow({1});
  Put("other");
  ASSERT_EQ(EndTurn(0), (Notices{{1, 2}}));
  EXPECT_EQ(hub_.followers_due_ns(), 0U);

  Put("other");
  Put("other");

  EXPECT_EQ(hub_.followers_due_ns(), now_ns_ + kPauseNs);
  EXPECT_EQ(EndTurn(kPauseNs - 1), Notices());
  EXPECT_EQ(EndTurn(1), (Notices{{1, 4}}));
}

TEST_F(FollowersTest, ThePeriodEndsUnlessTheClientAsksAgain) {
  Open(1, {.key = "a", .flags = kFollows});
  Open(2, {.key = "a", .flags = kFollows});
  Follow({1, 2});
  EndTurn(ProgressFollowers::kFollowNs - 1);
  Follow({2});

  Put("other");

  EXPECT_EQ(EndTurn(1), (Notices{{2, 2}}));
}

TEST_F(FollowersTest, NoWatchIsNotifiedPastItsEventsOrWithoutCredit) {
  Put("a");
  Open(1, {.key = "a", .start = 2, .flags = kFollows});
  Open(2, {.key = "a", .start = 100, .flags = kFollows});
  Open(3, {.key = "a", .flags = kFollows});
  Open(4, {.key = "b", .flags = kFollows});
  hub_.WithholdCredit(3, 1000);
  Follow({1, 2, 3, 4});

  Put("b");

  EXPECT_EQ(EndTurn(), Notices());
}

TEST_F(FollowersTest, AStreamWithManyWatchesDoesNotFollow) {
  for (uint64_t id = 1; id <= 5; ++id) Open(id, {.key = "a", .flags = kFollows});
  Follow({1, 2, 3, 4, 5});

  Put("other");

  EXPECT_EQ(EndTurn(), Notices());
}

}  // namespace
}  // namespace keyway::watch
