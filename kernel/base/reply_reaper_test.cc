// SPDX-License-Identifier: Apache-2.0
#include "kernel/base/reply_reaper.h"

#include <gtest/gtest.h>

#include <memory>

#include "kernel/base/reply.h"

namespace keyway {
namespace {

Reply* MakeLargeReply() {
  Reply* const reply = Reply::New();
  reply->held.assign(kReapedRecordsMin, SharedBytes::Copy("record"));
  return reply;
}

TEST(ReplyReaper, TakesRepliesOnlyWhileItExists) {
  const ReplyPtr left(MakeLargeReply());
  std::weak_ptr<void> alive;
  {
    const ReplyReaper reaper;
    Reply* const taken = MakeLargeReply();
    alive = taken->companion = std::make_shared<int>();
    EXPECT_TRUE(ReplyReaper::TryTake(taken));
  }
  EXPECT_TRUE(alive.expired());
  EXPECT_FALSE(ReplyReaper::TryTake(left.get()));
}

TEST(ReplyReaper, LeavesAReplyWithACompanionToItsCaller) {
  const ReplyReaper reaper;
  Reply* const reply = MakeLargeReply();
  const std::weak_ptr<void> alive = reply->companion = std::make_shared<int>();
  reply->release(reply);
  EXPECT_TRUE(alive.expired());
}

}  // namespace
}  // namespace keyway
