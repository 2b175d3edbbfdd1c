// SPDX-License-Identifier: Apache-2.0
//
// A member gets a snapshot in several chunks, and every call that it makes to its engine and its log meanwhile
// fails, or is the last one of the process. It is back by itself each time, with everything, and without a mark
// of the install.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "kernel/state/store_format.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class Install : public testing::Test {
 protected:
  // A cluster with a member that is further behind than the log reaches, but not cut off any more.
  void Begin() {
    Swarm swarm;
    swarm.spares = 0;
    swarm.log_entries_kept = 5;
    swarm.log_entries_per_truncation = 1;
    swarm.snapshot_chunk_bytes = 600;  // As many chunks as may be on their way at a time.
    swarm.segment_bytes = 16 << 10;
    cluster_ = std::make_unique<Cluster>(1, swarm, false);
    script_ = std::make_unique<Script>(cluster_.get());
    cluster_->StartAll();
    ASSERT_TRUE(script_->Put(0, "a", "0"));
    size_t leader = 0;
    while (cluster_->node(leader).core()->raft()->role() != raft::Role::kLeader) ++leader;
    behind_ = (leader + 1) % 3;
    for (int i = 0; i < 30; ++i) {
      if (i == 10) Pass(2 * kSecond);  // The engine of the one behind holds something of its own.
      if (i == 10) Cut(true);
      ASSERT_TRUE(
          script_->Put(leader, "k" + std::to_string(i % 20), std::string(50, 'v') + std::to_string(i)));
    }
    // The snapshot has neither this key nor its tombstone.
    ASSERT_TRUE(script_->Remove(leader, "a"));
    ASSERT_TRUE(script_->Put(leader, "k1", "v"));
    ASSERT_TRUE(script_->Compact(leader, script_->last_revision()));
    Pass(3 * kSecond);
    ASSERT_TRUE(script_->Put(leader, "k0", "v"));  // Nobody is there any more who would need the log.
    Pass(2 * kSecond);
    // A turn takes several chunks, and the engine gets further with them than the core has heard of.
    node().timing.turn_min_ns = node().timing.turn_max_ns = 20 * kMillisecond;
    node().timing.store_max_ns = node().timing.store_min_ns;
    Cut(false);
  }
  void Cut(bool is_cut) {
    for (size_t other = 0; other < 3; ++other) {
      if (other == behind_) continue;
      cluster_->network().Block(other, behind_, is_cut);
      cluster_->network().Block(behind_, other, is_cut);
    }
  }
  void Pass(uint64_t ns) { cluster_->RunUntil(cluster_->scheduler().now_ns() + ns, nullptr); }
  SimNode& node() { return cluster_->node(behind_); }
  bool HasMark(std::string_view mark) {
    bool found = false;
    node().store().VisitValues([&](uint32_t table, const std::string& key, std::string*) {
      found = found || (table == core::kTableMeta && key == mark);
    });
    return found;
  }
  bool IsInstalled() {
    const core::Core* core = node().core();
    return core != nullptr && core->raft() != nullptr && core->digest_is_final() &&
           core->raft()->applied_index() > 25;
  }
  // Whatever has happened: all of it is there, on all members, also after another restart.
  void ExpectWhole(const std::string& what) {
    for (int start = 0; start < 2; ++start) {
      std::string why;
      ASSERT_TRUE(cluster_->RunUntil(
          cluster_->scheduler().now_ns() + 60 * kSecond,
          [&] { return cluster_->IsUp(behind_) && IsInstalled() && cluster_->IsTogether(&why); }))
          << what << ": " << why << cluster_->failure() << node().failure();
      const auto found = script_->ReadAll(behind_);
      ASSERT_TRUE(found.has_value()) << what;
      EXPECT_EQ(script_->Missing(*found), "") << what;
      EXPECT_FALSE(found->contains("a")) << what;
      if (start == 0) cluster_->StopMachine(behind_, 10 * kMillisecond);
      Pass(2 * kSecond);
    }
    EXPECT_EQ(cluster_->failure(), "") << what;
    EXPECT_FALSE(HasMark(core::kMetaInstalling)) << what;
    EXPECT_FALSE(HasMark(core::kMetaLogReset)) << what;
    EXPECT_FALSE(HasMark(core::kMetaStaging)) << what;
  }

  std::unique_ptr<Cluster> cluster_;
  std::unique_ptr<Script> script_;
  size_t behind_ = 0;
};

constexpr Call kWrites[] = {Call::kStoreWrite, Call::kStoreSync, Call::kLogAppend, Call::kLogTryAppend,
                            Call::kLogReset};

// As on a disk that is full for a moment: the chunks behind the one that failed are queued already, and would
// be written into what the engine held before.
TEST_F(Install, SurvivesAFailureOfEachWrite) {
  for (Call call : kWrites) {
    uint64_t calls = 1;
    for (uint64_t nth = 1; nth <= calls; ++nth) {
      ASSERT_NO_FATAL_FAILURE(Begin());
      const uint64_t before = node().calls(call);
      node().FailCall(call, nth, KW_RESOURCE_EXHAUSTED);
      cluster_->RunUntil(cluster_->scheduler().now_ns() + 5 * kSecond,
                         [&] { return !cluster_->IsUp(behind_) || IsInstalled(); });
      if (cluster_->IsUp(behind_)) Pass(1500 * kMillisecond);
      if (cluster_->IsUp(behind_)) calls = node().calls(call) - before;
      if (!cluster_->IsUp(behind_)) calls = nth + 1;
      node().FailCall(call, 0, KW_OK);
      ASSERT_NO_FATAL_FAILURE(ExpectWhole(std::string(NameOf(call)) + " " + std::to_string(nth) + " fails"));
      ASSERT_LT(nth, 100u);
    }
  }
}

TEST_F(Install, SurvivesADeathAtEachCall) {
  bool has_died = true;
  for (uint64_t nth = 1; has_died; ++nth) {
    ASSERT_NO_FATAL_FAILURE(Begin());
    node().DieAtCall(nth);
    cluster_->RunUntil(cluster_->scheduler().now_ns() + 5 * kSecond,
                       [&] { return !cluster_->IsUp(behind_) || IsInstalled(); });
    has_died = !cluster_->IsUp(behind_);
    node().DieAtCall(0);
    Cut(true);
    ASSERT_TRUE(cluster_->RunUntil(cluster_->scheduler().now_ns() + 60 * kSecond,
                                   [&] { return cluster_->IsUp(behind_) && node().core()->digest_is_final(); }))
        << "the member has neither its old nor its new data after a death at call " << nth;
    Cut(false);
    ASSERT_NO_FATAL_FAILURE(ExpectWhole("death at call " + std::to_string(nth)));
    ASSERT_LT(nth, 1000u);
  }
}

// The mark says that the log may be older than the engine. While it is there, an old or a damaged log is not
// noticed.
TEST_F(Install, LeavesNoMarkOfAnOldLogBehindARestart) {
  ASSERT_NO_FATAL_FAILURE(Begin());
  ASSERT_TRUE(
      cluster_->RunUntil(cluster_->scheduler().now_ns() + 5 * kSecond, [&] { return IsInstalled(); }));
  node().Kill(true);
  ASSERT_TRUE(HasMark(core::kMetaLogReset));

  ASSERT_TRUE(cluster_->StartAlone(behind_)) << node().failure();

  EXPECT_FALSE(HasMark(core::kMetaLogReset));
  ASSERT_NO_FATAL_FAILURE(ExpectWhole("death right after the install"));
}

}  // namespace
}  // namespace keyway::sim
