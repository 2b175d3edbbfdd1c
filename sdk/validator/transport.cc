// SPDX-License-Identifier: Apache-2.0
//
// What keyway.transport/1 promises: whole instances over loopback.
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <random>

#include "subject.h"
#include "transport_host.h"

namespace keyway::transport_test {
namespace {

class Transport : public ::testing::Test {};

}  // namespace

const kw_descriptor* transport_under_test = nullptr;
const kw_descriptor& TransportUnderTest() {
  return transport_under_test == nullptr ? validator::Provider(KW_TRANSPORT) : *transport_under_test;
}

namespace {

PROMISE(Transport, KeepsTheContract,
        "abi.h: the rules for threads, lifetimes, result codes and errors (see RULES.md)") {
  transport_under_test = &validator::CheckedProvider(KW_TRANSPORT);
  auto members = Connected(2);
  for (int i = 0; i < 100; ++i) {
    for (size_t from : {0, 1}) {
      ASSERT_TRUE(members[from]->Send(2 - from, std::string(size_t(i) * 100, 'f'),
                                      i % 2 == 0 ? KW_LANE_BULK : KW_LANE_CONTROL));
    }
  }
  for (auto& member : members) EXPECT_TRUE(member->sink().WaitForFrames(100));
  members[0]->SetPeers({});
}

PROMISE(Transport, AnotherTokenIsRefusedAndLogged,
        "listen: a connection with another token is refused and logged") {
  Member one(1, LocalUrl(FreePort()), "s3cret");
  Member two(2, LocalUrl(FreePort()), "other");
  one.SetPeers({{2, {two.url()}}});
  EXPECT_TRUE(two.host().WaitForLog(""));
  EXPECT_EQ(two.host().CountLog("s3cret"), 0)
      << "the log must not contain the peer's token, which may be another cluster's secret";
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_UP), 0);
}

PROMISE(Transport, ThreeMembersDeliverInOrderOnEachLane,
        "frames of one lane to one peer arrive in the order sent") {
  auto members = Connected(3);
  constexpr int kCount = 2000;
  for (int i = 0; i < kCount; ++i) {
    for (auto& from : members) {
      for (auto& to : members) {
        if (from == to) continue;
        ASSERT_TRUE(from->Send(to->id(), std::to_string(i), static_cast<uint32_t>(i % 2)));
      }
    }
  }
  for (auto& to : members) {
    ASSERT_TRUE(to->sink().WaitForFrames(2 * kCount));
    std::map<std::pair<uint64_t, uint32_t>, int> next;
    for (const Received& frame : to->sink().TakeFrames()) {
      EXPECT_NE(frame.peer, to->id());
      int& expected = next[{frame.peer, frame.lane}];
      ASSERT_EQ(frame.bytes, std::to_string(2 * expected + static_cast<int>(frame.lane)));
      ++expected;
    }
  }
}

PROMISE(Transport, FramesOfEverySizeArriveUnchanged,
        "a frame arrives whole and unchanged, up to frame_bytes_max") {
  auto members = Connected(2);
  std::mt19937 random(7);
  std::vector<std::string> sent;
  for (const size_t size :
       {size_t{0}, size_t{1}, size_t{65535}, size_t{1} << 20, size_t{members[0]->table()->frame_bytes_max}}) {
    std::string frame(size, '\0');
    for (char& c : frame) c = static_cast<char>(random());
    ASSERT_TRUE(members[0]->Send(2, frame));
    sent.push_back(std::move(frame));
  }
  ASSERT_TRUE(members[1]->sink().WaitForFrames(sent.size()));
  const std::vector<Received> got = members[1]->sink().TakeFrames();
  for (size_t i = 0; i < sent.size(); ++i) EXPECT_TRUE(got[i].bytes == sent[i]) << i;
}

PROMISE(Transport, FrameOverTheMaximumIsDroppedAndCounted,
        "send: an oversized frame is dropped and counted in send_failures") {
  auto members = Connected(2);
  EXPECT_TRUE(members[0]->Send(2, std::string(members[0]->table()->frame_bytes_max + 1, 'x')));
  EXPECT_TRUE(members[0]->Send(2, "next"));
  ASSERT_TRUE(members[1]->sink().WaitForFrames(1));
  EXPECT_EQ(members[1]->sink().TakeFrames()[0].bytes, "next");
  EXPECT_EQ(members[0]->Stats(2).send_failures, 1u);
}

PROMISE(Transport, FullQueueTakesAPrefixAndGoesOnLater,
        "send: queues the frames that fit and returns how many were taken") {
  auto members = Connected(2, {{"send_buffer_bytes", "1048576"}});
  members[1]->sink().Hold();
  const std::string body(100 << 10, 'f');
  const kw_frame frame = {
      2, KW_LANE_BULK, 0, {reinterpret_cast<const uint8_t*>(body.data()), body.size()}, {}};
  const std::vector<kw_frame> batch(64, frame);
  size_t taken_total = 0;
  size_t taken = 0;
  // The sockets' buffers fill first, then the queue.
  for (int i = 0; i < 1000; ++i) {
    taken = members[0]->table()->send(members[0]->plugin(), batch.data(), batch.size());
    taken_total += taken;
    if (taken == 0) break;
  }
  EXPECT_LT(taken, batch.size());
  // Control frames have room of their own.
  EXPECT_TRUE(members[0]->Send(2, "control", KW_LANE_CONTROL));

  members[1]->sink().Release();
  ASSERT_TRUE(members[1]->sink().WaitForFrames(taken_total + 1));
  EXPECT_TRUE(members[0]->Send(2, body));
}

PROMISE(Transport, UnknownAndUnconnectedPeersDropFrames,
        "send: frames for an unknown or unconnected peer are dropped; stats: NOT_FOUND") {
  Member member(1, LocalUrl(FreePort()));
  ASSERT_EQ(member.SetPeers({{2, {LocalUrl(FreePort())}}}), KW_OK);
  EXPECT_TRUE(member.Send(9, "x"));
  EXPECT_TRUE(member.Send(2, "x"));
  EXPECT_EQ(member.Stats(2).send_failures, 1u);
  kw_transport_stats stats;
  EXPECT_EQ(member.table()->stats(member.plugin(), 9, &stats), KW_NOT_FOUND);
}

PROMISE(Transport, RestartedPeerIsConnectedAgain, "set_peers: keeps connections to all peers") {
  auto members = Connected(2);
  const std::string url = members[1]->url();
  members[1].reset();
  ASSERT_TRUE(members[0]->sink().WaitForState(2, KW_PEER_DOWN));

  members[1] = std::make_unique<Member>(2, url);
  ASSERT_EQ(members[1]->listen_code(), KW_OK) << members[1]->error();
  members[1]->SetPeers({{1, {members[0]->url()}}});

  ASSERT_TRUE(members[0]->sink().WaitForState(2, KW_PEER_UP));
  ASSERT_TRUE(members[1]->sink().WaitForState(1, KW_PEER_UP));
  EXPECT_TRUE(members[0]->Send(2, "to"));
  EXPECT_TRUE(members[1]->Send(1, "back"));
  EXPECT_TRUE(members[1]->sink().WaitForFrames(1));
  EXPECT_TRUE(members[0]->sink().WaitForFrames(1));
}

PROMISE(Transport, PeerThatClosesItsOwnConnectionIsDoubtedUntilItAnswers,
        "peer_state DOWN: reported when the peer closes its inbound connection") {
  Member one(1, LocalUrl(FreePort())), two(2, LocalUrl(FreePort()));
  auto relay = std::make_unique<Relay>(one.url());
  one.SetPeers({{2, {two.url()}}});
  two.SetPeers({{1, {relay->url()}}});
  WaitUntilKnown(one, two);
  WaitUntilKnown(two, one);

  relay.reset();  // The connection to it stays.

  ASSERT_TRUE(one.sink().WaitForReport(2, KW_PEER_DOWN));
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));
  EXPECT_EQ(one.sink().StateCount(2, KW_PEER_DOWN), 1);
  EXPECT_TRUE(one.Send(2, "still here"));
  EXPECT_TRUE(two.sink().WaitForFrames(1));
  EXPECT_EQ(one.host().CountLog("peer_lost"), 0);
}

PROMISE(Transport, KilledProcessIsDownAtOnce, "peer_state DOWN: reported when the connection is lost") {
  const std::string own_url = LocalUrl(FreePort());
  std::map<uint64_t, std::vector<std::string>> peers;
  std::map<uint64_t, pid_t> children;
  for (uint64_t id = 2; id <= 6; ++id) {
    peers[id] = {LocalUrl(FreePort())};
    children[id] = validator::ForkBeforeLoading();
    ASSERT_GE(children[id], 0);
    if (children[id] != 0) continue;
    Member member(id, peers[id][0]);
    member.SetPeers({{1, {own_url}}});
    while (true) pause();
  }
  Member member(1, own_url);
  member.SetPeers(peers);

  // A busy machine delays some reports, but only a slow transport delays all of them.
  uint64_t fastest_ns = UINT64_MAX;
  for (const auto& [id, child] : children) {
    EXPECT_TRUE(HasFailure() || member.sink().WaitForState(id, KW_PEER_UP));
    const uint64_t begin = TestHost::Now();
    kill(child, SIGKILL);
    EXPECT_TRUE(HasFailure() || member.sink().WaitForState(id, KW_PEER_DOWN));
    fastest_ns = std::min(fastest_ns, TestHost::Now() - begin);
    waitpid(child, nullptr, 0);
  }
  EXPECT_LT(fastest_ns, 200'000'000u) << "each killed peer was reported more than 200 ms late";
}

PROMISE(Transport, UrlsAreTriedInTurn, "kw_peer.urls: tried in turn") {
  Member one(1, LocalUrl(FreePort()));
  Member two(2, LocalUrl(FreePort()));
  one.SetPeers({{2, {LocalUrl(FreePort()), "unix:///nonexistent/keyway.sock", two.url()}}});
  EXPECT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));
}

PROMISE(Transport, TakenAddressIsUnavailableByName,
        "listen: UNAVAILABLE names an address that cannot be bound") {
  Member one(1, LocalUrl(FreePort()));
  Member two(2, one.url());
  EXPECT_EQ(two.listen_code(), KW_UNAVAILABLE);
  EXPECT_NE(std::string(two.error()).find(one.url()), std::string::npos) << two.error();
}

PROMISE(Transport, LearnedIdIsUsedByNewConnections,
        "set_peers: self_id may change from 0 to the member's id") {
  Member one(1, LocalUrl(FreePort()));
  Member two(0, LocalUrl(FreePort()));
  two.SetPeers(0, {{1, {one.url()}}});
  ASSERT_TRUE(two.sink().WaitForState(1, KW_PEER_UP));
  two.Send(1, "who am I", KW_LANE_CONTROL);
  ASSERT_TRUE(one.sink().WaitForFrames(1));
  EXPECT_EQ(one.sink().TakeFrames()[0].peer, 0u);

  two.SetPeers(2, {{1, {one.url()}}});
  bool is_renamed = false;
  for (int i = 0; i < 1000 && !is_renamed; ++i) {
    two.Send(1, "now I know", KW_LANE_CONTROL);
    if (!one.sink().WaitForFrames(1, 20)) continue;
    for (const Received& frame : one.sink().TakeFrames()) is_renamed |= frame.peer == 2;
  }
  EXPECT_TRUE(is_renamed);
}

// One such URL among the members once cost each of them all of its connections.
PROMISE(Transport, UrlThatCannotBeUsedHidesNoOther,
        "set_peers: a URL that cannot be used is left out, and INVALID_ARGUMENT names it") {
  Member one(1, LocalUrl(FreePort())), two(2, LocalUrl(FreePort())), four(4, LocalUrl(FreePort()));
  EXPECT_EQ(one.SetPeers({{2, {two.url()}}, {3, {"nosuch://x"}}, {4, {"http://:7", four.url()}}}),
            KW_INVALID_ARGUMENT);
  EXPECT_NE(std::string(one.error()).find("nosuch://x"), std::string::npos) << one.error();
  for (Member* other : {&two, &four}) {
    ASSERT_TRUE(one.sink().WaitForState(other->id(), KW_PEER_UP));
    // That alone says little: a peer that was connected for a moment and then dropped is not reported DOWN.
    EXPECT_TRUE(one.Send(other->id(), "still a peer", KW_LANE_CONTROL));
    ASSERT_TRUE(other->sink().WaitForFrames(1));
  }
  EXPECT_EQ(one.SetPeers({{2, {two.url()}}}), KW_OK) << one.error();
}

PROMISE(Transport, RemovedPeerIsClosedWithoutADownReport,
        "set_peers: connections to removed peers are closed") {
  auto members = Connected(2);
  members[0]->SetPeers({});
  EXPECT_TRUE(members[1]->sink().WaitForReport(1, KW_PEER_DOWN));  // It dials anew, and is a stranger.
  EXPECT_EQ(members[0]->sink().StateCount(2, KW_PEER_DOWN), 0);
  EXPECT_TRUE(members[0]->Send(2, "dropped"));
}

// Removals meet connections that are being made, greeted and told whose they are, from both sides at once.
PROMISE(Transport, PeersThatAreRemovedAndNamedAgainAtOnceAreKnownAgain,
        "set_peers: both sides may call it at any time") {
  auto members = Connected(2);
  std::mt19937 random(11);
  for (int round = 0; round < 200; ++round) {
    const size_t who = random() % 2;
    members[who]->SetPeers({});
    if (random() % 2 == 0) members[who]->sink().WaitFor([] { return false; }, static_cast<int>(random() % 8));
    members[who]->SetPeers({{2 - who, {members[1 - who]->url()}}});
  }
  const std::string large(1 << 20, 'l');  // Read of peers only.
  EXPECT_TRUE(SendUntilItArrives(members[0].get(), members[1].get(), large, 100));
  EXPECT_TRUE(SendUntilItArrives(members[1].get(), members[0].get(), large, 100));
}

PROMISE(Transport, StopsWithOpenConnectionsAndFramesOnTheirWay, "stop: may be called at any time") {
  for (int round = 0; round < 10; ++round) {
    auto members = Connected(3);
    for (int i = 0; i < 100; ++i) {
      for (auto& from : members) {
        for (auto& to : members) {
          if (from != to) from->Send(to->id(), std::string(50000, 'x'));
        }
      }
    }
  }
}

}  // namespace
}  // namespace keyway::transport_test
