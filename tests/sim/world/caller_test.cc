// SPDX-License-Identifier: Apache-2.0
//
// Who asks, on the way through a member that does not lead.
#include "kernel/base/caller.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "kernel/replica/peers/peer_wire.h"
#include "kernel/state/proposal.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

class CallerTest : public testing::Test {
 protected:
  CallerTest() : cluster_(1, Settings(), false), script_(&cluster_) {
    cluster_.StartAll();
    EXPECT_TRUE(script_.Put(0, "k", "v"));
    while (cluster_.node(follower_).core()->raft()->role() == raft::Role::kLeader) ++follower_;
    cluster_.network().on_send = [this, before = cluster_.network().on_send](size_t slot,
                                                                             const kw_frame& frame) {
      if (slot == follower_) Note(std::string(ToView(frame.head)) + std::string(ToView(frame.body)));
      before(slot, frame);
    };
  }
  static Swarm Settings() {
    Swarm swarm;
    swarm.spares = 0;
    return swarm;
  }
  static std::string TextOf(const kw_caller& caller) {
    return std::to_string(caller.kind) + " " + std::string(ToView(caller.name));
  }
  void Note(const std::string& bytes) {
    Reader reader(bytes);
    core::FrameHeader header;
    ASSERT_TRUE(core::DecodeFrameHeader(&reader, &header));
    if (header.kind == core::FrameKind::kPropose) {
      reader.Raw(9);
      Arena arena;
      core::Proposal proposal;
      for (core::ProposalReader proposals(reader.Raw(reader.remaining())); proposals.Next(&arena, &proposal);)
        told_.push_back(TextOf(proposal.source.caller));
    }
    if (header.kind == core::FrameKind::kLeaseQuery) {
      reader.Raw(17);
      uint8_t version = 0;
      kw_caller caller{};
      ASSERT_TRUE(ReadCaller(&reader, &version, &caller));
      told_.push_back(TextOf(caller));
    }
  }
  // What the follower tells the leader when this is asked of it, and the answer.
  std::vector<std::string> Ask(Request request, const kw_caller& caller, int32_t code) {
    told_.clear();
    Unwaited asked(std::move(request));
    asked.holder.get()->caller = caller;
    cluster_.Submit(follower_, asked.holder.get());
    EXPECT_TRUE(
        cluster_.RunUntil(cluster_.scheduler().now_ns() + 5 * kSecond, [&] { return asked.is_done; }));
    EXPECT_EQ(asked.code, code);
    return told_;
  }

  Cluster cluster_;
  Script script_;
  size_t follower_ = 0;
  std::vector<std::string> told_;
};

TEST_F(CallerTest, IsToldToTheLeaderWithAWrite) {
  Request put;
  put.kind = Kind::kPut;
  put.txn.then_ops.push_back({KW_OP_PUT, 0, "k", "", "by alice"});

  EXPECT_EQ(Ask(put, {KW_CALLER_USER, 0, ToSlice("alice")}, KW_OK), std::vector<std::string>{"2 alice"});
  EXPECT_EQ(Ask(put, {KW_CALLER_ANONYMOUS, 0, {}}, KW_OK), std::vector<std::string>{"1 "});
}

TEST_F(CallerTest, IsToldToTheLeaderWithAQuestionForALease) {
  Request renewal;
  renewal.kind = Kind::kLeaseKeepAlive;
  renewal.lease = 7;

  EXPECT_EQ(Ask(renewal, {KW_CALLER_USER, 0, ToSlice("alice")}, KW_OK), std::vector<std::string>{"2 alice"});
}

TEST_F(CallerTest, IsNotLeftOpen) {
  Request read;
  read.txn.then_ops.push_back({KW_OP_RANGE, 0, "k"});

  Ask(read, {}, KW_INVALID_ARGUMENT);
  Ask(read, {KW_CALLER_USER, 0, {}}, KW_INVALID_ARGUMENT);
  Ask(read, {KW_CALLER_ANONYMOUS, 0, ToSlice("alice")}, KW_INVALID_ARGUMENT);
  Ask(read, {KW_CALLER_INTERNAL, 0, {}}, KW_OK);
}

}  // namespace
}  // namespace keyway::sim
