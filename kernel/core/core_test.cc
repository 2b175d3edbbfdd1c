// SPDX-License-Identifier: Apache-2.0
//
// The turn, of a member that is alone, on plugins in memory. Several of them, and what goes wrong: tests/sim.
#include "kernel/core/core.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <optional>
#include <string>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

// Keeps the values of all fields that are logged.
struct FieldLogger final : Logger {
  bool Enabled(uint32_t) const override { return true; }
  void Write(uint32_t, std::string_view, std::string_view, std::span<const kw_field> fields) override {
    for (const kw_field& field : fields) values.append(ToView(field.value)).append("\n");
  }
  std::string values;
};

class TurnTest : public testing::Test {
 protected:
  explicit TurnTest(std::vector<InitialMember> members = {{"a", {"http://a:1"}}}) : members_(std::move(members)) {
    Start();
  }
  ~TurnTest() override { Stop(); }

  void Start() {
    Load();
    Run();
  }
  void Load() {
    core_.reset();
    metrics_.emplace();
    core_.emplace(CoreConfig{.name = "a", .initial_members = members_},
                  CoreDeps{.store_plugin = store_.plugin().plugin,
                           .store = store_.plugin().table,
                           .log_plugin = log_.plugin().plugin,
                           .log = log_.plugin().table,
                           .transport_plugin = sent_.plugin(),
                           .transport = sent_.table(),
                           .executor = &lanes_,
                           .logger = &logger_,
                           .metrics = &*metrics_},
                  &inbox_);
    std::string error;
    ASSERT_TRUE(core_->Recover(&error)) << error;
    core_->Begin(now_ns_);
  }
  void Stop() {
    core_->Finish();
    lanes_.Run();
  }
  void Submit(kw_request* request) {
    auto* node = new (static_cast<void*>(request->kernel)) InboxNode;
    node->kind = static_cast<uint64_t>(InboxKind::kRequest);
    inbox_.Push(node);
  }
  bool Turn() { return core_->Turn(++now_ns_); }
  void Run() {
    while (Turn() || lanes_.waiting() != 0) lanes_.Run();
  }

  const std::vector<InitialMember> members_;
  FieldLogger logger_;
  std::optional<MetricsRegistry> metrics_;
  MemoryStore store_;
  MemoryLog log_;
  Lanes lanes_{log_.plugin()};
  SentFrames sent_;
  Inbox inbox_;
  uint64_t now_ns_ = 1'000'000'000;
  std::optional<Core> core_;
};

class NewClusterTest : public TurnTest {
 protected:
  NewClusterTest() : TurnTest({{"a", {"https://a:1"}}, {"b", {"https://b:1"}}, {"c", {"https://c:1"}}}) {}
};

// A transport without peers accepts a certificate for any host.
TEST_F(NewClusterTest, TheFirstListOfPeersHasTheInitialMembers) {
  ASSERT_FALSE(sent_.peer_counts.empty());
  EXPECT_EQ(sent_.peer_counts.front(), 2U);
}

TEST_F(TurnTest, AFrameOfANewerPeerProtocolIsRefusedByName) {
  std::string frame;
  EncodeFrameHeader({.cluster_id = core_->membership().cluster_id(), .from = 2, .to = core_->member_id()},
                    &frame);
  frame[0] = static_cast<char>(kPeerProtocol + 1);

  core_->OnFrame(2, frame);

  const std::string named = "uses peer protocol " + std::to_string(kPeerProtocol + 1);
  EXPECT_NE(logger_.values.find(named), std::string::npos) << logger_.values;
  EXPECT_TRUE(sent_.Take().empty());
  EXPECT_FALSE(core_->failed());
}

TEST_F(TurnTest, AFrameOfAnotherClusterOrOfACopyOfThisMemberIsIgnored) {
  for (const bool is_copy : {false, true}) {
    Stop();
    Start();
    const uint64_t cluster_id = core_->membership().cluster_id() + (is_copy ? 0 : 1);
    const uint64_t from = is_copy ? core_->member_id() : 2;
    std::string frame;
    EncodeFrameHeader({.cluster_id = cluster_id, .from = from, .to = core_->member_id()}, &frame);

    core_->OnFrame(from, frame);

    EXPECT_NE(logger_.values.find(is_copy ? "own ID" : "different cluster"), std::string::npos);
    EXPECT_TRUE(sent_.Take().empty());
    EXPECT_FALSE(core_->failed());
  }
}

TEST_F(TurnTest, AWriteIsAnsweredOnlyWhenTheLogHasIt) {
  AskedPut put("k");
  Submit(put.get());

  while (Turn()) {
  }
  EXPECT_EQ(put.answers, 0);
  lanes_.Run();
  Turn();

  EXPECT_TRUE(put.is_ok());
}

TEST_F(TurnTest, LeaseClocksStartWithTheLeadersFirstEntry) {
  Asked<kw_lease_request> grant(KW_REQ_LEASE_GRANT);
  grant.request.id = 7;
  grant.request.ttl_s = 10;
  Submit(grant.get());
  Run();
  ASSERT_TRUE(grant.is_ok());
  Stop();
  Load();
  while (core_->raft()->role() != raft::Role::kLeader) {
    lanes_.Run();
    Turn();
  }
  ASSERT_NE(core_->raft()->TermAt(core_->raft()->applied_index()), core_->raft()->term());

  now_ns_ += 60'000'000'000;
  Run();

  Asked<kw_lease_request> renewal(KW_REQ_LEASE_KEEP_ALIVE);
  renewal.request.id = 7;
  Submit(renewal.get());
  Run();
  ASSERT_TRUE(renewal.is_ok());
  EXPECT_EQ(renewal.reply->lease->ttl_s, 10);
}

TEST_F(TurnTest, AReadTakesOneTurnAndLeavesNothingToDo) {
  AskedRange range("k");
  Submit(range.get());

  EXPECT_FALSE(Turn());

  EXPECT_TRUE(range.is_ok());
  EXPECT_TRUE(core_->HoldsNothing());
}

TEST_F(TurnTest, WhatOneHasNoRoomForIsDoneByTheNextWithoutAnythingComing) {
  std::deque<AskedRange> ranges;
  const auto answered = [&ranges] {
    return static_cast<size_t>(std::ranges::count(ranges, 1, &AskedRange::answers));
  };
  for (int i = 0; i < 10'000; ++i) Submit(ranges.emplace_back("k").get());

  EXPECT_TRUE(Turn());
  EXPECT_GT(answered(), 0u);
  EXPECT_LE(answered(), InboxReader::kClientItemsPerTurn);
  while (Turn()) {
  }

  EXPECT_EQ(answered(), ranges.size());
}

TEST_F(TurnTest, TheEndAnswersAllThatWaitAndTheNextStartHasWhatWasWritten) {
  AskedPut written("k");
  Submit(written.get());
  Run();
  ASSERT_TRUE(written.is_ok());
  std::deque<AskedPut> waiting;
  for (int i = 0; i < 10'000; ++i) Submit(waiting.emplace_back("other").get());
  Turn();

  Stop();
  Start();

  EXPECT_TRUE(std::ranges::all_of(waiting, [](const AskedPut& put) {
    return put.answers == 1 && put.outcome == Failure(KW_DETAIL_STOPPED);
  }));
  AskedRange range("k");
  Submit(range.get());
  Run();
  EXPECT_EQ(range.found(), 1u);
}

}  // namespace
}  // namespace keyway::core
