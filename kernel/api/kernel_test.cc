// SPDX-License-Identifier: Apache-2.0
#include "kernel/api/kernel.h"

#include <gtest/gtest.h>

#include <type_traits>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

static_assert(!std::is_constructible_v<Kernel, KernelView>, "a view must not lead to the operations");

TEST(KernelApi, AProposalChangesTheStateOnlyThroughTheLog) {
  ServingMember member;
  Kernel kernel(&member.service);
  const KernelView view = kernel;
  member.Lead();
  AskedPut put("k");
  member.service.Submit(put.get());
  member.Run();
  const uint64_t index = view.raft().applied_index();

  kernel.ProposeCompaction(2);
  EXPECT_EQ(view.keys().compact_revision(), 0);
  member.Run();
  EXPECT_EQ(view.keys().compact_revision(), 2);
  EXPECT_EQ(view.raft().applied_index(), index + 1);
}

TEST(KernelApi, AViewFollowsAReplacedState) {
  ServingMember member;
  const KernelView view = Kernel(&member.service);
  member.Put("k");
  EXPECT_EQ(view.keys().key_count(), 1U);

  const std::shared_ptr<void> old_keys = member.state.ClearKeys();
  EXPECT_EQ(view.keys().key_count(), 0U);
}

TEST(KernelApi, BlockingWorkDoesNotCompleteOnAStoppedMember) {
  ServingMember member;
  Kernel kernel(&member.service);
  int done_count = 0;
  kernel.RunBlocking([] {}, [&] { ++done_count; });
  member.lanes.Run();
  EXPECT_EQ(done_count, 1);

  kernel.RunBlocking([] {}, [&] { ++done_count; });
  member.self.End();
  member.lanes.Run();
  EXPECT_EQ(done_count, 1);
}

}  // namespace
}  // namespace keyway::core
