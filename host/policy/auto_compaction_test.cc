// SPDX-License-Identifier: Apache-2.0
#include "host/policy/auto_compaction.h"

#include <gtest/gtest.h>

#include <string>

#include "host/policy/policy_host.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

constexpr uint64_t kMinuteMs = 60'000;

// One revision a minute, from now on.
struct WrittenMember : ServingMember {
  explicit WrittenMember(CoreConfig config) : ServingMember({1}, 1, std::move(config)) {
    service.SetHost(std::make_unique<PolicyHost>(Kernel(&service), nullptr));
    Lead();
  }
  void PassMinutes(int minutes) {
    for (int i = 0; i < minutes; ++i) {
      service.Tick();
      Run();
      Pass(kMinuteMs);
      AskedPut put("k");
      service.Submit(put.get());
      Run();
    }
    service.Tick();
    Run();
  }
  int64_t kept() const { return state.mvcc->revision() - state.mvcc->compact_revision(); }
};

// Source: etcd, server/etcdserver/api/v3compactor/periodic_test.go.
TEST(AutoCompaction, KeepsTheHistoryOfATime) {
  WrittenMember member(CoreConfig{{.history_kept_ms = 10 * kMinuteMs}});

  member.PassMinutes(9);
  EXPECT_EQ(member.state.mvcc->compact_revision(), 0);
  member.PassMinutes(1);
  EXPECT_EQ(member.kept(), 10);
  member.PassMinutes(10);
  EXPECT_EQ(member.kept(), 11);
}

TEST(AutoCompaction, OfALongTimeIsDoneEveryHour) {
  WrittenMember member(CoreConfig{{.history_kept_ms = 300 * kMinuteMs}});

  member.PassMinutes(299);
  EXPECT_EQ(member.state.mvcc->compact_revision(), 0);
  member.PassMinutes(1);
  const int64_t first = member.state.mvcc->compact_revision();
  member.PassMinutes(59);
  EXPECT_EQ(member.state.mvcc->compact_revision(), first);
  member.PassMinutes(1);

  EXPECT_EQ(first, 1);
  EXPECT_GE(member.state.mvcc->compact_revision(), first + 54);
}

TEST(AutoCompaction, KeepsANumberOfRevisions) {
  WrittenMember member(CoreConfig{{.revisions_kept = 8}});

  member.PassMinutes(5);
  EXPECT_EQ(member.state.mvcc->compact_revision(), 0);
  member.PassMinutes(5);
  EXPECT_EQ(member.kept(), 8);
  member.PassMinutes(4);
  EXPECT_EQ(member.kept(), 12);
}

TEST(AutoCompaction, FollowsANewRetention) {
  WrittenMember member(CoreConfig{});
  member.PassMinutes(20);
  member.self.SetLiveOptions({.history_kept_ms = 10 * kMinuteMs});
  member.PassMinutes(10);
  EXPECT_EQ(member.kept(), 10);

  const int64_t compacted = member.state.mvcc->compact_revision();
  member.self.SetLiveOptions({.history_kept_ms = 60 * kMinuteMs});
  member.PassMinutes(59);
  EXPECT_EQ(member.state.mvcc->compact_revision(), compacted);
  member.self.SetLiveOptions({});
  member.PassMinutes(70);
  EXPECT_EQ(member.state.mvcc->compact_revision(), compacted);
}

TEST(AutoCompaction, IsTheLeadersAlone) {
  ServingMember member({1, 2}, 1, CoreConfig{{.revisions_kept = 1}});
  member.service.SetHost(std::make_unique<PolicyHost>(Kernel(&member.service), nullptr));
  member.Follow(5);
  for (int i = 0; i < 10; ++i) member.Put("k");

  for (int i = 0; i < 10; ++i) {
    member.Pass(kMinuteMs);
    member.self.host->OnTick();
  }
  member.service.proposals.Flush();

  EXPECT_TRUE(member.sent.Take().empty());
}

}  // namespace
}  // namespace keyway::core
