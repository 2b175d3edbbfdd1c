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
  void FindNoLeader(uint32_t elections) {
    for (uint32_t tick = 0; tick < elections * member_.self.config.election_ticks; ++tick) {
      member_.service.availability.Tick(/*is_applying=*/false);
      Run();
    }
  }
  void PassSeconds(uint64_t seconds) {
    member_.self.now_ns += seconds * 1'000'000'000;
    member_.service.Tick();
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

TEST_F(UnconfirmedMemberTest, ServesOnlyDiagnosisHoweverLongItFindsNoLeader) {
  Asked<kw_request> who(KW_REQ_WHO_AM_I), users(KW_REQ_USER_LIST), leases(KW_REQ_LEASE_LIST);
  Asked<kw_snapshot_request> backup(KW_REQ_SNAPSHOT);
  who.get()->flags = users.get()->flags = KW_REQ_SERIALIZABLE;
  for (kw_request* request : {status_.get(), who.get(), read_.get(), users.get(), leases.get(), backup.get()})
    Submit(request);
  OpenWatch(1);
  EXPECT_TRUE(status_.is_ok());
  EXPECT_EQ(who.answers, 0);

  FindNoLeader(/*elections=*/100);
  PassSeconds(1);

  EXPECT_TRUE(who.is_ok());
  EXPECT_EQ(read_.answers + users.answers + leases.answers + backup.answers, 0);
  EXPECT_TRUE(batches_.empty());
  member_.service.EndAll();
  Run();
}

TEST_F(UnconfirmedMemberTest, EndsHeldRequestsAndWatchesIfNoLeaderAppears) {
  Submit(read_.get());
  OpenWatch(1);
  FindNoLeader(/*elections=*/2);

  PassSeconds(20);
  EXPECT_EQ(read_.outcome, Failure(KW_DETAIL_TIMEOUT));
  EXPECT_TRUE(batches_.empty());

  PassSeconds(10);
  EXPECT_EQ(batches_, std::vector<uint32_t>{KW_WATCH_CANCELED});
}

TEST_F(UnconfirmedMemberTest, RedirectsClientsThatHaveAChoiceOnceItHasFoundNoLeader) {
  FindNoLeader(/*elections=*/2);
  read_.get()->flags |= KW_REQ_REDIRECTABLE;

  Submit(read_.get());

  EXPECT_EQ(read_.outcome, Failure(KW_DETAIL_IMPAIRED));
  EXPECT_TRUE(member_.service.availability.RefusesWatch(/*is_redirectable=*/true));
  EXPECT_FALSE(member_.service.availability.RefusesWatch(/*is_redirectable=*/false));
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
