// SPDX-License-Identifier: Apache-2.0
//
// The requests and watches of a member that has just started, and whose users may be old.
#include <gtest/gtest.h>

#include <cstdint>
#include <span>
#include <vector>

#include "kernel/service/testing/service_test_util.h"

namespace keyway::core {
namespace {

class UnconfirmedMemberTest : public testing::Test {
 protected:
  UnconfirmedMemberTest() {
    member_.service.availability.set_confirmed(false);
    read_.get()->flags = KW_REQ_SERIALIZABLE;
  }
  void HearLeader(bool is_auth_off) {
    const raft::Message heartbeat = {
        .kind = raft::MessageKind::kHeartbeat, .from = 2, .to = 1, .term = 1, .forced = is_auth_off};
    member_.service.availability.OnRaftMessage(heartbeat);
    member_.raft->Step(heartbeat);
    Run();
  }
  void Submit(kw_request* request) {
    member_.service.Submit(request);
    Run();
  }
  void OpenWatch(uint64_t id) {
    member_.service.watches.Open(id, {.size = sizeof(kw_watch),
                                      .caller = {.kind = KW_CALLER_ANONYMOUS},
                                      .key = ToSlice("k"),
                                      .sink = &sink_});
    Run();
  }
  void Run() {
    member_.Run();
    member_.service.watches.Flush();
  }

  static void Deliver(void* self, kw_delivery* delivery) {
    for (const kw_watch_batch& batch : std::span(delivery->batches, delivery->batch_count))
      static_cast<UnconfirmedMemberTest*>(self)->batches_.push_back(batch.kind);
    delivery->release(delivery);
  }

  std::vector<uint32_t> batches_;
  kw_watch_sink sink_ = {this, &Deliver};
  AskedRange read_{"k"};
  Asked<kw_request> status_{KW_REQ_STATUS}, defragment_{KW_REQ_DEFRAGMENT};
  ServingMember member_{{1, 2, 3}};
};

TEST_F(UnconfirmedMemberTest, HoldsLocalRequestsAndWatchesUntilItsStateIsConfirmed) {
  HearLeader(/*is_auth_off=*/false);
  for (kw_request* request : {read_.get(), status_.get(), defragment_.get()}) Submit(request);
  OpenWatch(1);
  member_.service.maintenance.Tick();
  EXPECT_EQ(read_.answers + status_.answers, 0);
  EXPECT_TRUE(member_.store.reclaims.empty());
  EXPECT_TRUE(batches_.empty());

  member_.service.availability.set_confirmed(true);
  Run();
  Run();

  EXPECT_TRUE(read_.is_ok() && status_.is_ok());
  EXPECT_EQ(batches_, std::vector<uint32_t>{KW_WATCH_CREATED});
  member_.store.EndReclaim(KW_OK);
}

TEST_F(UnconfirmedMemberTest, AnswersProbesAndRedirectsClientsThatHaveAChoice) {
  HearLeader(/*is_auth_off=*/false);
  read_.get()->caller.kind = KW_CALLER_INTERNAL;
  defragment_.get()->flags = KW_REQ_REDIRECTABLE;

  Submit(read_.get());
  Submit(defragment_.get());

  EXPECT_TRUE(read_.is_ok());
  EXPECT_EQ(defragment_.outcome, Failure(KW_DETAIL_IMPAIRED));
}

TEST_F(UnconfirmedMemberTest, HasNoAccessToDecideIfTheLeaderSaysThatAuthenticationIsOff) {
  Submit(read_.get());
  EXPECT_EQ(read_.answers, 0);

  HearLeader(/*is_auth_off=*/true);

  EXPECT_TRUE(read_.is_ok());
}

TEST_F(UnconfirmedMemberTest, UsesItsOwnUsersOnceItHasFoundNoLeader) {
  Submit(status_.get());
  Submit(read_.get());
  EXPECT_TRUE(status_.is_ok());

  for (uint32_t tick = 0; tick < 2 * member_.self.config.election_ticks; ++tick) {
    EXPECT_EQ(read_.answers, 0);
    member_.service.availability.Tick(/*is_applying=*/false);
    Run();
  }

  EXPECT_TRUE(read_.is_ok());
}

TEST_F(UnconfirmedMemberTest, EndsAHeldWatchThatIsClosedOrWhoseMemberStops) {
  OpenWatch(1);
  OpenWatch(2);

  member_.service.watches.Close(1);
  member_.service.EndAll();
  Run();

  EXPECT_EQ(batches_, (std::vector<uint32_t>{KW_WATCH_CANCELED, KW_WATCH_CANCELED}));
}

}  // namespace
}  // namespace keyway::core
