// SPDX-License-Identifier: Apache-2.0
#include "host/policy/autopilot.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "host/policy/policy_host.h"
#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

constexpr uint64_t kPromote = 100, kRemove = 300;  // Ticks.

// Member 1 leads in term 5, the others are there. The log grows by an entry a tick, and all have it.
struct Watched {
  explicit Watched(size_t voters) {
    for (uint64_t id = 2; id <= voters; ++id) look.others.push_back({.id = id});
  }
  MemberWatch::Other& member(uint64_t id) {
    for (MemberWatch::Other& other : look.others) {
      if (other.id == id) return other;
    }
    return look.others.emplace_back(MemberWatch::Other{.id = id});
  }
  void Remove(uint64_t id) {
    std::erase_if(look.others, [id](const MemberWatch::Other& other) { return other.id == id; });
  }
  // What is due after so many ticks: "promote 4", "remove 3", "keep 3".
  std::string Pass(uint64_t ticks) {
    std::string due;
    for (uint64_t i = 0; i < ticks; ++i) {
      ++look.last_index;
      for (MemberWatch::Other& other : look.others) {
        if (other.is_there && !is_disk_hung) other.match_index = look.last_index - 1;
      }
      due.clear();
      for (const MemberWatch::Step& step : watch.OnTick(look)) {
        const char* const what = step.kind == ChangeKind::kPromote ? "promote " : "remove ";
        due += (due.empty() ? "" : ", ") + std::string(step.why_not.empty() ? what : "keep ") +
               std::to_string(step.member);
      }
    }
    return due;
  }

  MemberWatch watch{{.promote_ticks = kPromote, .remove_ticks = kRemove, .election_ticks = 10}};
  MemberWatch::Look look{.term = 5, .last_index = 1000, .others = {}};
  bool is_disk_hung = false;  // Of all others.
};

TEST(MemberWatch, PromotesALearnerThatHasKeptUpForTheWholeTime) {
  Watched cluster(3);
  cluster.member(4).is_learner = true;

  EXPECT_EQ(cluster.Pass(kPromote), "");
  EXPECT_EQ(cluster.Pass(2), "promote 4");
}

TEST(MemberWatch, DoesNotPromoteALearnerThatComesAndGoes) {
  Watched cluster(3);
  cluster.member(4).is_learner = true;

  for (int i = 0; i < 20; ++i) {
    EXPECT_EQ(cluster.Pass(kPromote - 10), "");
    cluster.member(4).is_there = false;
    EXPECT_EQ(cluster.Pass(1), "");
    cluster.member(4).is_there = true;
  }
}

// It answers heartbeats all the time.
TEST(MemberWatch, DoesNotPromoteALearnerWhoseDiskHangs) {
  Watched cluster(3);
  cluster.member(4).is_learner = true;

  cluster.Pass(kPromote / 2);
  cluster.is_disk_hung = true;

  EXPECT_EQ(cluster.Pass(10 * kPromote), "");
  cluster.is_disk_hung = false;
  EXPECT_EQ(cluster.Pass(kPromote - 1), "");
  EXPECT_EQ(cluster.Pass(3), "promote 4");
}

TEST(MemberWatch, RemovesAMemberThatWasAwayForTheWholeTime) {
  Watched cluster(5);
  cluster.member(3).is_there = false;

  EXPECT_EQ(cluster.Pass(kRemove - 1), "");
  EXPECT_EQ(cluster.Pass(1), "remove 3");
  cluster.member(3).is_there = true;
  EXPECT_EQ(cluster.Pass(1), "");
  cluster.member(3).is_there = false;
  EXPECT_EQ(cluster.Pass(kRemove - 1), "");
}

TEST(MemberWatch, CountsAnewAfterEachElection) {
  Watched cluster(5);
  cluster.member(3).is_there = false;
  cluster.Pass(kRemove - 1);

  ++cluster.look.term;
  EXPECT_EQ(cluster.Pass(kRemove - 1), "");
  cluster.look.term = 0;
  EXPECT_EQ(cluster.Pass(2 * kRemove), "");
  cluster.look.term = 6;

  EXPECT_EQ(cluster.Pass(kRemove - 1), "");
  EXPECT_EQ(cluster.Pass(1), "remove 3");
}

TEST(MemberWatch, RemovesTheNextOneOnlyAfterAllTheTimeAgain) {
  Watched cluster(7);
  cluster.member(3).is_there = cluster.member(4).is_there = false;
  ASSERT_EQ(cluster.Pass(kRemove), "remove 3, remove 4");

  cluster.Remove(3);

  EXPECT_EQ(cluster.Pass(kRemove), "");
  EXPECT_EQ(cluster.Pass(1), "remove 4");
}

// Source: HashiCorp Consul, autopilot's min_quorum, for which it recommends 3.
TEST(MemberWatch, LeavesThreeVotersAtLeast) {
  Watched cluster(3);
  cluster.member(3).is_there = false;
  EXPECT_EQ(cluster.Pass(kRemove), "keep 3");

  Watched with_learner(3);
  with_learner.member(4).is_learner = true;
  with_learner.member(4).is_there = false;
  EXPECT_EQ(with_learner.Pass(kRemove), "remove 4");
}

// A copy that is away may be the one that is needed.
TEST(MemberWatch, RemovesNobodyWhileTooFewOfTheRestAreSound) {
  Watched cluster(5);
  cluster.member(4).is_there = cluster.member(5).is_there = false;
  cluster.member(3).is_sound = false;

  EXPECT_EQ(cluster.Pass(kRemove), "keep 4, keep 5");
  cluster.member(3).is_sound = true;
  EXPECT_EQ(cluster.Pass(1), "remove 4, remove 5");
}

TEST(MemberWatch, AwaitsAMemberThatHasNeverStarted) {
  Watched cluster(5);
  cluster.member(3).is_there = cluster.member(3).has_started = false;

  EXPECT_EQ(cluster.Pass(10 * kRemove), "");
}

TEST(MemberWatch, DoesNothingThatIsNotConfigured) {
  MemberWatch watch({});
  MemberWatch::Look look{.term = 1, .last_index = 1, .others = {}};
  look.others = {
      {.id = 2, .is_there = false}, {.id = 3}, {.id = 4}, {.id = 5, .match_index = 1, .is_learner = true}};

  for (int i = 0; i < 10'000; ++i) EXPECT_TRUE(watch.OnTick(look).empty());
}

// ---- with a member -------------------------------------------------------------------------------------------

// The only voter, and a learner that has been there once.
struct Leader : ServingMember {
  explicit Leader(CoreConfig config) : ServingMember({1}, 1, std::move(config)) {
    service.SetHost(std::make_unique<PolicyHost>(Kernel(&service), nullptr));
    Lead();
    const Member learner{.id = 2, .peer_urls = {UrlOf(2)}};
    KW_CHECK(state.members.Apply({.kind = ChangeKind::kAddLearner, .member = learner}).ok());
    KW_CHECK(
        state.members.Apply({.kind = ChangeKind::kPublish, .member = {.id = 2, .incarnation = 12}}).ok());
    raft->ApplyConfiguration(state.members.Configuration());
  }
  // The learner answers, or does not.
  void PassTicks(int ticks, bool is_answered) {
    for (int i = 0; i < ticks; ++i) {
      raft->Tick();
      if (is_answered) {
        raft->Step({.kind = raft::MessageKind::kAppendResponse,
                    .from = 2,
                    .to = 1,
                    .term = raft->term(),
                    .index = raft->durable_index()});
      }
      service.Tick();
      Run();
    }
  }
};

TEST(Autopilot, RemovesALearnerThatIsGone) {
  Leader member({.policy = {.remove_after_ms = 5000}});

  member.PassTicks(50, false);
  EXPECT_NE(member.state.members.Find(2), nullptr);
  member.PassTicks(30, false);

  EXPECT_TRUE(member.state.members.IsRemoved(2));
  EXPECT_EQ(*member.registry.Counter("keyway_autopilot_removals_total", ""), 1u);
}

// The clock alone makes nobody late: this process may have stood still.
TEST(Autopilot, DoesNotCountTheTimeInWhichItStoodStill) {
  Leader member({.policy = {.remove_after_ms = 5000}});
  member.PassTicks(30, false);

  member.Pass(3'600'000);
  member.PassTicks(10, false);

  EXPECT_NE(member.state.members.Find(2), nullptr);
}

TEST(Autopilot, PromotesALearnerThatKeepsUp) {
  Leader member({.policy = {.promote_after_ms = 3000}});

  member.PassTicks(29, true);
  EXPECT_TRUE(member.state.members.Find(2)->is_learner);
  member.PassTicks(10, true);

  EXPECT_FALSE(member.state.members.Find(2)->is_learner);
  EXPECT_EQ(*member.registry.Counter("keyway_autopilot_promotions_total", ""), 1u);
}

TEST(MemberWatchOfSites, NeitherPromotesNorRemovesRemoteMembers) {
  MemberWatch watch({.promote_ticks = 2, .remove_ticks = 2});
  const MemberWatch::Look look = {.term = 1,
                                  .others = {{.id = 2},
                                             {.id = 3},
                                             {.id = 4, .is_learner = true, .is_remote = true},
                                             {.id = 5, .is_learner = true, .is_there = false, .is_remote = true},
                                             {.id = 6, .is_there = false, .is_remote = true}}};
  for (int tick = 0; tick < 20; ++tick) EXPECT_TRUE(watch.OnTick(look).empty());
}

}  // namespace
}  // namespace keyway::core
