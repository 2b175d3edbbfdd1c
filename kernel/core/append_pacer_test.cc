// SPDX-License-Identifier: Apache-2.0
#include "kernel/core/append_pacer.h"

#include <gtest/gtest.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace keyway::core {
namespace {

class AppendPacerTest : public testing::Test {
 protected:
  // Makes member 1 the leader, with its first entry committed.
  void Elect(const std::vector<raft::NodeId>& voters) {
    raft::InitialState state;
    state.configuration.voters = voters;
    raft::Options options;
    options.id = 1;
    raft_ = std::make_unique<raft::Raft>(options, std::move(state));
    raft_->Campaign();
    Drain();
    for (const auto kind : {raft::MessageKind::kPreVoteResponse, raft::MessageKind::kVoteResponse}) {
      Respond(kind, 2, 0);
      Drain();
    }
    ASSERT_EQ(raft_->role(), raft::Role::kLeader);
    for (const raft::NodeId peer : {2, 3}) Respond(raft::MessageKind::kAppendResponse, peer, 1);
    Drain();
    ASSERT_EQ(raft_->commit_index(), 1U);
  }
  void Respond(raft::MessageKind kind, raft::NodeId from, uint64_t index) {
    raft::Message message;
    message.kind = kind;
    message.from = from;
    message.to = 1;
    message.term = 1;
    message.index = index;
    raft_->Step(message);
  }
  // Takes the output that is due, and returns the appends for member 2.
  std::vector<raft::Message> Drain() {
    std::vector<raft::Message> appends;
    while (pacer_.IsDue(*raft_, now_ns_)) {
      pacer_.RecordOutput(*raft_, now_ns_);
      raft::Output output = raft_->TakeOutput();
      if (output.append.has_value()) raft_->OnDurable(output.append->seq);
      for (raft::Message& message : output.messages) {
        if (message.kind == raft::MessageKind::kAppend && message.to == 2)
          appends.push_back(std::move(message));
      }
    }
    return appends;
  }
  size_t Propose(size_t bytes = 10) {
    raft_->Propose(SharedBytes::Copy(std::string(bytes, 'x')));
    return Drain().size();
  }

  std::unique_ptr<raft::Raft> raft_;
  AppendPacer pacer_;
  uint64_t now_ns_ = 1;
};

TEST_F(AppendPacerTest, EntriesOfAnOpenRoundShareOneAppendWithTheCommitIndex) {
  Elect({1, 2, 3});
  EXPECT_EQ(Propose(), 1U);
  for (int i = 0; i < 3; ++i) EXPECT_EQ(Propose(), 0U);
  Respond(raft::MessageKind::kAppendResponse, 3, 2);
  const std::vector<raft::Message> appends = Drain();
  ASSERT_EQ(appends.size(), 1U);
  EXPECT_EQ(appends[0].entries.size(), 3U);
  EXPECT_EQ(appends[0].commit, 2U);
}

TEST_F(AppendPacerTest, ASlowRoundDelaysEntriesOnlyUntilTheDeadline) {
  Elect({1, 2, 3});
  Propose();
  Propose();
  EXPECT_EQ(pacer_.due_ns(), now_ns_ + AppendPacer::kDelayNsMax);
  now_ns_ = pacer_.due_ns() - 1;
  EXPECT_TRUE(Drain().empty());
  ++now_ns_;
  EXPECT_EQ(Drain().size(), 1U);
}

TEST_F(AppendPacerTest, ReadsAndLargeBatchesDoNotWait) {
  Elect({1, 2, 3});
  Propose();
  EXPECT_EQ(Propose(), 0U);
  raft_->ReadIndex(7);
  EXPECT_EQ(Drain().size(), 1U);
  EXPECT_EQ(Propose(1 << 18), 1U);
}

TEST_F(AppendPacerTest, ASingleVoterDoesNotWait) {
  Elect({1});
  for (int i = 0; i < 2; ++i) {
    raft_->Propose(SharedBytes::Copy("x"));
    ASSERT_TRUE(pacer_.IsDue(*raft_, now_ns_));
    pacer_.RecordOutput(*raft_, now_ns_);
    EXPECT_TRUE(raft_->TakeOutput().append.has_value());
  }
}

}  // namespace
}  // namespace keyway::core
