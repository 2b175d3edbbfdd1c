// SPDX-License-Identifier: Apache-2.0
//
// The responses of a member that is starting, impaired or without a leader.
#include <functional>
#include <string>

#include "api_fixture.h"
#include "keyway/plugin.hpp"

namespace keyway::api_etcd::testing {
namespace {

// The tests advance the clock by this timeout, so that real time does not matter.
constexpr uint64_t kLongElectionNs = 50'000'000'000;
ApiOptions MakeLongElection() { return {{"node_election_timeout", "50000"}}; }

int32_t StartRead(Client* client, const Headers& headers) {
  return client->Open("/etcdserverpb.KV/Range", headers, Frame("\x0a\x01k"), true);
}

// Returns the error text, which is empty after a success.
std::string AwaitError(Client* client, int32_t id) {
  EXPECT_TRUE(client->Until([&] { return client->reply(id).is_closed; }));
  return client->reply(id).headers.at("grpc-message");
}

TEST(Availability, OnlyGoClientsAreRedirected) {
  Api api;
  Client client(api.port());
  api.kernel().SetImpairment(KW_IMPAIRED_CUT_OFF);
  const Headers go = {{"client-api-version", "3.7"}};
  EXPECT_EQ(AwaitError(&client, StartRead(&client, go)), "there is no connection available");
  EXPECT_EQ(AwaitError(&client, StartRead(&client, {})), "");
  EXPECT_EQ(AwaitError(&client, client.Open("/etcdserverpb.KV/RangeStream", go, Frame("\x0a\x01k"), true)),
            "");
}

TEST(Availability, WithoutRedirectionOnlyAFencedMemberRefuses) {
  Api api(ApiOptions{{"redirect_clients", "false"}});
  Client client(api.port());
  for (const bool is_fenced : {false, true}) {
    api.kernel().SetImpairment(is_fenced ? KW_IMPAIRED_FENCED : KW_IMPAIRED_CUT_OFF);
    EXPECT_EQ(AwaitError(&client, StartRead(&client, {{"client-api-version", "3.7"}})),
              is_fenced ? "there is no connection available" : "");
    const int32_t health = client.Open("/grpc.health.v1.Health/Check", {}, Frame(""), true);
    AwaitError(&client, health);
    EXPECT_EQ(client.reply(health).body, Frame(is_fenced ? "\x08\x02" : "\x08\x01"));
  }
}

TEST(Availability, RequestsAndWatchesWaitForAStartingMember) {
  Api api(MakeLongElection());
  Client client(api.port());
  api.kernel().SetImpairment(KW_IMPAIRED_STARTING);
  const int32_t read = StartRead(&client, {});
  WatchClient watch(&client);
  watch.Create([](auto* create) { create->set_key("k"); });
  EXPECT_EQ(AwaitError(&client, client.Open("/etcdserverpb.Maintenance/Status", {}, Frame(""), true)), "");
  EXPECT_FALSE(client.reply(read).is_closed);
  EXPECT_EQ(api.kernel().open_watches(), 0U);

  api.kernel().SetImpairment(KW_IMPAIRED_NONE);
  EXPECT_EQ(AwaitError(&client, read), "");
  EXPECT_TRUE(watch.At(0).created());
}

TEST(Availability, TheAlarmListOfAHealthCheckNeverPrecedesTheStart) {
  Api api(MakeLongElection());
  Client client(api.port());
  api.kernel().SetImpairment(KW_IMPAIRED_STARTING);
  const int32_t alarms =
      client.Open("/etcdserverpb.Maintenance/Alarm", {{"client-api-version", "3.7"}}, Frame(""), true);
  EXPECT_EQ(AwaitError(&client, client.Open("/etcdserverpb.Maintenance/Status", {}, Frame(""), true)), "");
  EXPECT_FALSE(client.reply(alarms).is_closed);

  api.kernel().Advance(8 * kLongElectionNs);
  Ping(&client);
  EXPECT_EQ(AwaitError(&client, alarms), "etcdserver: member is impaired: it is still starting");
}

TEST(Availability, AClientThatRequiresALeaderGetsAsMuchTimeAsFromEtcd) {
  Api api(MakeLongElection());
  Client client(api.port());
  const Headers requires_leader = {{"hasleader", "true"}};
  api.kernel().SetLeader(0, Clock(api.kernel().host()).MonoNs());
  WatchClient watch(&client, requires_leader);
  watch.Create([](auto* create) { create->set_key("k"); });
  EXPECT_TRUE(watch.At(0).created());
  api.kernel().Advance(kLongElectionNs);
  EXPECT_EQ(AwaitError(&client, StartRead(&client, requires_leader)), "");

  api.kernel().Advance(3 * kLongElectionNs);
  Ping(&client);
  EXPECT_EQ(AwaitError(&client, StartRead(&client, requires_leader)), "etcdserver: no leader");
  EXPECT_FALSE(client.reply(watch.stream_id()).is_closed);

  api.kernel().Advance(kLongElectionNs);
  Ping(&client);
  EXPECT_EQ(AwaitError(&client, watch.stream_id()), "etcdserver: no leader");
}

// A Go client that requires a leader, on a member that has just lost it.
class RequiredLeader : public ::testing::TestWithParam<uint32_t> {
 protected:
  static constexpr const char* kTryAnother = "there is no connection available";
  static constexpr const char* kNoLeader = "etcdserver: no leader";

  void LoseLeader() {
    api_.kernel().SetLeader(0, Clock(api_.kernel().host()).MonoNs());
    api_.kernel().SetImpairment(GetParam());
  }
  void Advance(uint64_t ns) {
    api_.kernel().Advance(ns);
    Ping(&client_);
  }
  int32_t StartPut() { return client_.Open("/etcdserverpb.KV/Put", go_, Frame("\x0a\x01k"), true); }
  int32_t StartLogin(const std::string& user) {
    etcdserverpb::AuthenticateRequest request;
    request.set_name(user);
    request.set_password("password");
    return client_.Open("/etcdserverpb.Auth/Authenticate", go_, Frame(request.SerializeAsString()), true);
  }
  // Repeats a call as the Go client does, and returns its last result.
  std::string Repeat(const std::function<std::string()>& call) {
    std::string result = call();
    for (int attempt = 1; result == kTryAnother && attempt < 20; ++attempt) {
      Advance(25'000'000);
      result = call();
    }
    return result;
  }

  Api api_{MakeLongElection()};
  Client client_{api_.port()};
  Headers go_ = {{"client-api-version", "3.7"}, {"hasleader", "true"}};
};

TEST_P(RequiredLeader, ARequestStaysUntilItGetsTheError) {
  LoseLeader();
  Advance(kLongElectionNs);
  const int32_t ids[] = {StartPut(), StartLogin("alice")};
  Advance(kLongElectionNs / 2);
  for (const int32_t id : ids) EXPECT_FALSE(client_.reply(id).is_closed);

  Advance(kLongElectionNs);
  for (const int32_t id : ids) EXPECT_EQ(AwaitError(&client_, id), kNoLeader);
  EXPECT_EQ(AwaitError(&client_, StartPut()), kNoLeader);
  EXPECT_EQ(AwaitError(&client_, client_.Open("/etcdserverpb.KV/RangeStream", go_, Frame("\x0a\x01k"), true)),
            kNoLeader);
}

TEST_P(RequiredLeader, ARefusedRequestIsRepeatedIfTheLeaderReturns) {
  LoseLeader();
  const int32_t id = StartPut();
  const Headers without_requirement = {go_[0]};
  ASSERT_EQ(AwaitError(&client_, StartRead(&client_, without_requirement)), kTryAnother);
  EXPECT_FALSE(client_.reply(id).is_closed);

  api_.kernel().SetLeader(8, 0);
  api_.kernel().SetImpairment(KW_IMPAIRED_NONE);
  EXPECT_EQ(AwaitError(&client_, id), kTryAnother);
}

TEST_P(RequiredLeader, ARedirectedKeepAliveLogsInAgainAndGetsTheErrorOnItsStream) {
  go_.emplace_back("token", "alice@7@key");
  ASSERT_EQ(AwaitError(&client_, StartPut()), "");
  const auto renew = [this] {
    return AwaitError(&client_,
                      client_.Open("/etcdserverpb.Lease/LeaseKeepAlive", go_, Frame("\x08\x05"), false));
  };
  LoseLeader();
  Advance(4 * kLongElectionNs);
  EXPECT_EQ(renew(), kTryAnother);

  Advance(2 * kLongElectionNs);
  EXPECT_EQ(AwaitError(&client_, StartLogin("alice")), "");
  EXPECT_EQ(renew(), kNoLeader);
  Advance(2 * kLongElectionNs);
  EXPECT_EQ(AwaitError(&client_, StartLogin("alice")), kNoLeader);
}

TEST_P(RequiredLeader, OnlyTheConnectionsUserLogsInWithoutAQuorum) {
  go_ = {go_[0], {"token", "alice@7@key"}};
  ASSERT_EQ(AwaitError(&client_, StartPut()), "");
  LoseLeader();
  EXPECT_EQ(AwaitError(&client_, StartLogin("alice")), kTryAnother);
  EXPECT_EQ(Repeat([this] { return AwaitError(&client_, StartLogin("bob")); }), kTryAnother);
  EXPECT_EQ(Repeat([this] { return AwaitError(&client_, StartLogin("alice")); }), "");
}

INSTANTIATE_TEST_SUITE_P(, RequiredLeader, ::testing::Values(KW_IMPAIRED_CUT_OFF, KW_IMPAIRED_NO_LEADER));

}  // namespace
}  // namespace keyway::api_etcd::testing
