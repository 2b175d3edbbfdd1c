// SPDX-License-Identifier: Apache-2.0
//
// What the transports of this tree have in common beyond keyway.transport/1, which sdk/validator tests: their URLs, their
// words, and what the ABI leaves to them. Compiled once for each, which is linked statically.
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <random>

#include "keyway/testing/faults.hpp"
#include "sdk/validator/transport_host.h"
#include "tests/runner/run_mode.h"

namespace keyway::transport_test {

extern "C" const kw_entry* KEYWAY_TRANSPORT_ENTRY(void);  // Defined by the build.

const kw_descriptor& TransportUnderTest() { return *KEYWAY_TRANSPORT_ENTRY()->plugins[0]; }

namespace {

// Nobody closes the connection of a host that is gone.
TEST(Transport, MemberAtAnotherAddressTakesThePlaceOfItsOldConnection) {
  Member one(1, LocalUrl(FreePort())), old(2, LocalUrl(FreePort())), next(2, LocalUrl(FreePort()));
  one.SetPeers({{2, {old.url()}}});
  old.SetPeers({{1, {one.url()}}});
  WaitUntilKnown(old, one);
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));

  one.SetPeers({{2, {next.url()}}});
  next.SetPeers({{1, {one.url()}}});

  ASSERT_TRUE(next.sink().WaitForState(1, KW_PEER_UP));
  WaitUntilKnown(next, one);
  EXPECT_TRUE(one.host().WaitForLog("peer_replaced"));
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_DOWN), 0);
}

// It cost a cluster of two its majority, and with it the way to correct the URL.
TEST(Transport, WrongUrlsOfAPeerDoNotCostTheConnectionThatWorks) {
  auto members = Connected(2);
  Member &one = *members[0], &two = *members[1];
  WaitUntilKnown(one, two);
  for (const std::string& wrong : {LocalUrl(FreePort()), LocalUrl(FreePort())}) {
    one.SetPeers({{2, {wrong}}});
    ASSERT_TRUE(one.host().WaitForLog("url=" + wrong));
  }
  ASSERT_TRUE(one.Send(2, "while they are wrong"));
  one.SetPeers({{2, {LocalUrl(FreePort()), two.url()}}});
  one.SetPeers({{2, {two.url(), LocalUrl(FreePort())}}});
  ASSERT_TRUE(one.Send(2, "corrected"));

  ASSERT_TRUE(two.sink().WaitForFrames(2));
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_UP), 1);
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_DOWN) + two.sink().StateCount(1, KW_PEER_DOWN), 0);

  one.SetPeers({{2, {LocalUrl(FreePort())}}});
  one.SetPeers({});
  EXPECT_TRUE(two.sink().WaitForReport(1, KW_PEER_DOWN));  // Who is removed is not kept.
}

TEST(Transport, OnlyThePeerItselfTakesItsConnectionToANewUrl) {
  auto members = Connected(2);
  Member &one = *members[0], &two = *members[1];
  WaitUntilKnown(one, two);
  const Member three(3, LocalUrl(FreePort())), of_another(2, LocalUrl(FreePort()), "other"),
      unnamed(0, LocalUrl(FreePort()));
  const std::pair<const Member*, const char*> cases[] = {{&three, "refused: this is member 3, not 2"},
                                                         {&of_another, "refused: another cluster token"},
                                                         {&unnamed, "a node without a member id"}};
  for (const auto& [wrong, reason] : cases) {
    one.SetPeers({{2, {wrong->url()}}});
    ASSERT_TRUE(one.host().WaitForLog(reason));
    one.SetPeers({{2, {two.url()}}});
  }
  const Relay relay(two.url());
  one.SetPeers({{2, {relay.url()}}});
  ASSERT_TRUE(one.host().WaitForLog("url=" + relay.url()));

  WaitUntilKnown(one, two);
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_DOWN), 0);
}

TEST(Transport, PeerWithAWrongUrlIsFoundAgainWhereItWas) {
  auto members = Connected(2);
  const std::string url = members[1]->url();
  members[0]->SetPeers({{2, {LocalUrl(FreePort())}}});
  members[1].reset();
  ASSERT_TRUE(members[0]->sink().WaitForState(2, KW_PEER_DOWN));

  members[1] = std::make_unique<Member>(2, url);

  EXPECT_TRUE(members[0]->sink().WaitForState(2, KW_PEER_UP));
}

// Not a test: what the process that is killed below runs. A fork alone would share the transport's
// descriptors with the test.
TEST(Child, DISABLED_IsAMemberUntilItIsKilled) {
  Member member(2, getenv("KEYWAY_CHILD_URL"));
  member.SetPeers({{1, {getenv("KEYWAY_CHILD_PEER")}}});
  pause();
}

pid_t StartChild(const std::string& url, const std::string& peer_url) {
  const std::string own = "KEYWAY_CHILD_URL=" + url;
  const std::string peer = "KEYWAY_CHILD_PEER=" + peer_url;
  const char* arguments[] = {"child", "--gtest_also_run_disabled_tests",
                             "--gtest_filter=Child.DISABLED_IsAMemberUntilItIsKilled", nullptr};
  const char* environment[] = {own.c_str(), peer.c_str(), nullptr};
  const pid_t child = fork();
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    execve("/proc/self/exe", const_cast<char**>(arguments), const_cast<char**>(environment));
    _exit(127);
  }
  return child;
}

// Its connections stay, and the kernel answers for it.
TEST(Transport, FrozenProcessIsSilentSoon) {
  const std::string urls[] = {LocalUrl(FreePort()), LocalUrl(FreePort())};
  const pid_t child = StartChild(urls[1], urls[0]);
  ASSERT_GE(child, 0);
  Member member(1, urls[0]);
  member.SetPeers({{2, {urls[1]}}});
  const bool is_up = member.sink().WaitForState(2, KW_PEER_UP);

  const uint64_t begin = TestHost::Now();
  kill(child, SIGSTOP);
  const bool is_told = is_up && member.sink().WaitForState(2, KW_PEER_SILENT);
  if (IsTimedRun()) {
    EXPECT_LT(TestHost::Now() - begin, 400'000'000u);
  }
  kill(child, SIGKILL);
  waitpid(child, nullptr, 0);
  EXPECT_TRUE(is_told);
}

TEST(Transport, AnotherTokenIsRefusedAndLoggedOnBothSides) {
  Member one(1, LocalUrl(FreePort()), "s3cret");
  Member two(2, LocalUrl(FreePort()), "other");
  one.SetPeers({{2, {two.url()}}});
  EXPECT_TRUE(one.host().WaitForLog("peer_unreachable peer=2"));
  EXPECT_TRUE(one.host().WaitForLog("refused: another cluster token"));
  EXPECT_TRUE(
      two.host().WaitForLog("reason=another cluster token: the [cluster] token of the connecting node"));
  // It may be the secret of another cluster.
  EXPECT_EQ(two.host().CountLog("s3cret"), 0);
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_UP), 0);
}

TEST(Transport, WrongMemberAtTheAddressIsRefused) {
  Member one(1, LocalUrl(FreePort()));
  Member two(2, LocalUrl(FreePort()));
  one.SetPeers({{3, {two.url()}}});
  EXPECT_TRUE(one.host().WaitForLog("refused: this is member 2, not 3"));
}

TEST(Transport, HttpsWithoutMaterialIsRefusedWithTheReason) {
  Member member(1, "https://127.0.0.1:" + std::to_string(FreePort()));
  EXPECT_EQ(member.listen_code(), KW_UNAVAILABLE);
  EXPECT_NE(std::string(member.error()).find("https:// needs TLS material"), std::string::npos)
      << member.error();
  EXPECT_NE(std::string(member.error()).find("[auth] plugin"), std::string::npos) << member.error();
}

TEST(Transport, SaysThatItsAddressIsInUse) {
  Member one(1, LocalUrl(FreePort()));
  Member two(2, one.url());
  EXPECT_NE(std::string(two.error()).find("in use"), std::string::npos) << two.error();
}

TEST(Transport, SaysWhichUrlOfWhichPeerItCannotUse) {
  Member one(1, LocalUrl(FreePort()));
  EXPECT_EQ(one.SetPeers({{3, {"nosuch://x"}}}), KW_INVALID_ARGUMENT);
  EXPECT_EQ(std::string(one.error()).find("peer 3: URL \"nosuch://x\": "), 0u) << one.error();
}

TEST(Transport, SaysWhichUrlItCannotUseAndWhy) {
  Member member(1, LocalUrl(FreePort()));
  kw_error error = {};
  error.size = sizeof(error);
  const auto check = [&](const char* url) { return member.table()->check_url(member.plugin(), url, &error); };
  for (const char* url :
       {"http://10.0.0.1:2380", "http://node.example:1", "http://[::1]:2380", "unix:///run/keyway.sock"}) {
    EXPECT_EQ(check(url), KW_OK) << error.text;
  }
  for (const char* url :
       {"", "x", "unixs://", "unix://", "http://:7", "http://host", "http://host:0", "http://host:70000",
        "http://[::1:2380", "ftp://host:1", "https://:2380"}) {
    EXPECT_EQ(check(url), KW_INVALID_ARGUMENT) << url;
    EXPECT_EQ(std::string(error.text).find("URL \"" + std::string(url) + "\": "), 0u) << error.text;
  }
}

TEST(Transport, UrlThatCannotBeUsedIsToldBeforeTheStart) {
  EXPECT_EQ(FaultsOf(TransportUnderTest(), {{"listen_urls", "http://0.0.0.0:2380"},
                                            {"listen_urls", "http://0.0.0.0"},
                                            {"member_urls", "https://[::1]:2380"},
                                            {"member_urls", "ftp://x"}}),
            "listen_urls: URL \"http://0.0.0.0\": has no port (http://host:port)\n"
            "member_urls: URL \"ftp://x\": the scheme is not one of http, tcp, https, unix, unixs\n");
}

// Anybody who knows the token may be one, so what is large is read of peers only.
TEST(Transport, LargeFrameOfAnUnknownSenderWaitsUntilItIsAPeer) {
  Member one(1, LocalUrl(FreePort())), two(2, LocalUrl(FreePort()));
  one.SetPeers({{2, {two.url()}}});
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));
  ASSERT_TRUE(one.Send(2, "who I am", KW_LANE_CONTROL));
  ASSERT_TRUE(two.sink().WaitForFrames(1));
  const std::string large(12 << 20, 'l');
  ASSERT_TRUE(one.Send(2, large));
  EXPECT_FALSE(two.sink().WaitForFrames(2, 500));

  two.SetPeers({{1, {one.url()}}});

  ASSERT_TRUE(two.sink().WaitForFrames(2));
  EXPECT_TRUE(two.sink().TakeFrames()[1].bytes == large);
}

// Nobody has said yet which connection is the peer's own.
TEST(Transport, PeerThatIsRemovedBeforeItIsKnownIsClosedToo) {
  Member one(1, LocalUrl(FreePort())), two(2, LocalUrl(FreePort()));
  one.SetPeers({{2, {LocalUrl(FreePort())}}});
  ASSERT_TRUE(one.host().WaitForLog("peer_unreachable peer=2"));
  two.SetPeers({{1, {one.url()}}});
  ASSERT_TRUE(two.sink().WaitForState(1, KW_PEER_UP));

  one.SetPeers({});

  EXPECT_TRUE(two.sink().WaitForReport(1, KW_PEER_DOWN));
}

// It was the answer to a ping that found the connection closed, and the end counted as this side's.
TEST(Transport, PeerThatClosesItsOwnConnectionIsDoubtedAlsoWhenPingsWaitInIt) {
  Member one(1, LocalUrl(FreePort())), two(2, LocalUrl(FreePort()));
  auto relay = std::make_unique<Relay>(two.url());
  one.SetPeers({{2, {relay->url()}}});
  two.SetPeers({{1, {one.url()}}});
  WaitUntilKnown(one, two);
  ASSERT_TRUE(two.sink().WaitForState(1, KW_PEER_UP));
  two.sink().Hold();
  ASSERT_TRUE(one.Send(2, "holds its thread", KW_LANE_CONTROL));
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_SILENT));  // It was asked several times.
  relay.reset();
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_DOWN));

  two.sink().Release();

  EXPECT_TRUE(two.sink().WaitForReport(1, KW_PEER_DOWN));
}

}  // namespace
}  // namespace keyway::transport_test
