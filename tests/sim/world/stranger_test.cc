// SPDX-License-Identifier: Apache-2.0
//
// Who speaks on the members' port under an id that is no member's, or that of a member which it is not. Ids of
// cluster and members and the term stand in every client's reply.
#include <gtest/gtest.h>

#include <string>

#include "kernel/auth/coding.h"
#include "kernel/raft/wire.h"
#include "kernel/replica/peers/peer_wire.h"
#include "kernel/state/proposal.h"
#include "kernel/state/store_format.h"
#include "keyway/crc32c.h"
#include "tests/sim/world/script.h"

namespace keyway::sim {
namespace {

constexpr uint64_t kStranger = 0xabcdef;

struct World {
  explicit World(size_t voters, size_t spares = 0)
      : cluster(1, Settings(voters, spares), false), script(&cluster) {
    cluster.StartAll();
    EXPECT_TRUE(script.Put(0, "k", "true"));
    Pass(kSecond);
  }
  static Swarm Settings(size_t voters, size_t spares) {
    Swarm swarm;
    swarm.voters = voters;
    swarm.spares = spares;
    return swarm;
  }
  void Pass(uint64_t ns) { cluster.RunUntil(cluster.scheduler().now_ns() + ns, nullptr); }
  const core::Core& core(size_t node) { return *cluster.node(node).core(); }
  size_t leader() {
    size_t node = 0;
    while (!cluster.IsUp(node) || core(node).raft()->role() != raft::Role::kLeader) ++node;
    return node;
  }
  uint64_t MemberAt(const std::string& url) { return core(leader()).membership().FindByPeerUrls({url})->id; }

  // A frame from `id`, whoever that is.
  void Say(size_t node, uint64_t id, core::FrameKind kind, const std::string& body, uint64_t incarnation = 77,
           uint64_t start = 0) {
    core::FrameHeader header;
    header.kind = kind;
    header.cluster_id = core(0).membership().cluster_id();
    header.from = id;
    header.to = core(node).member_id();
    header.incarnation = incarnation;
    header.start = start;
    std::string frame;
    core::EncodeFrameHeader(header, &frame);
    frame += body;
    cluster.node(node).Post([id, frame](core::Core& core) { core.OnFrame(id, frame); });
    Pass(pause_ns);
  }
  void SayRaft(size_t node, uint64_t id, raft::MessageKind kind, uint64_t term, uint64_t incarnation = 77,
               uint64_t start = 0) {
    raft::Message message;
    message.kind = kind;
    message.from = id;
    message.to = core(node).member_id();
    message.term = term;
    std::string body;
    raft::EncodeMessage(message, &body);
    Say(node, id, core::FrameKind::kRaft, body, incarnation, start);
  }
  void Propose(size_t node, uint64_t id, const std::string& proposals, uint64_t incarnation = 77,
               bool is_member_change = false) {
    std::string body;
    PutFixed64(&body, core(node).raft()->term());
    body.push_back(is_member_change ? 1 : 0);
    Say(node, id, core::FrameKind::kPropose, body + proposals, incarnation);
  }
  void ProposePut(size_t node, uint64_t id, const std::string& value) {
    const kw_op op = {.kind = KW_OP_PUT, .key = ToSlice("k"), .value = ToSlice(value)};
    const kw_txn txn = {.then_ops = &op, .then_count = 1};
    std::string proposal;
    core::EncodeTxnProposal({id, 1, {.kind = KW_CALLER_ANONYMOUS}}, txn, &proposal);
    Propose(node, id, proposal);
  }
  // All goes on, and the key has this value.
  void Expect(const std::string& value) {
    Pass(2 * kSecond);
    EXPECT_EQ(cluster.failure(), "");
    const auto found = script.ReadAll(0);
    ASSERT_TRUE(found.has_value());
    EXPECT_EQ(found->at("k"), value);
  }

  Cluster cluster;
  Script script;
  uint64_t pause_ns = 100 * kMillisecond;  // After each frame.
};

TEST(Stranger, EndsNoMemberByRefusingIt) {
  World world(1);
  std::string bare, guessed;
  PutBytes(&bare, "not wanted");
  core::EncodeRefusal({.reason = "not wanted", .incarnation = 1, .start = 1, .lost_data = true}, &guessed);

  world.Say(0, kStranger, core::FrameKind::kRefused, bare);
  world.Say(0, kStranger, core::FrameKind::kRefused, guessed);

  world.Expect("true");
}

// Anybody who may add members can be one, and is then told the numbers that a refusal names.
TEST(Stranger, IsALearnerWhoFencesItsLeader) {
  World world(1, 1);
  core::FrameHeader leader;  // As it speaks to the learner.
  const auto before = world.cluster.network().on_send;
  world.cluster.network().on_send = [&](size_t slot, const kw_frame& frame) {
    Reader reader(ToView(frame.head));
    if (slot == 0 && !core::DecodeFrameHeader(&reader, &leader)) ADD_FAILURE();
    before(slot, frame);
  };
  ASSERT_TRUE(world.script.AddLearner(0, SimNetwork::UrlOf(1)));
  ASSERT_TRUE(world.cluster.StartAlone(1));
  world.Pass(3 * kSecond);
  ASSERT_NE(leader.start, 0u);
  std::string refusal;
  core::EncodeRefusal({"so said a learner", leader.incarnation, leader.start, /*lost_data=*/true}, &refusal);

  const uint64_t id = world.MemberAt(SimNetwork::UrlOf(1));
  const uint64_t incarnation = world.core(0).membership().Find(id)->incarnation;
  ASSERT_NE(incarnation, 0u);
  world.Say(0, id, core::FrameKind::kRefused, refusal, incarnation);
  world.Pass(kSecond);

  EXPECT_FALSE(world.cluster.node(0).is_running());
  const std::string failure = world.cluster.node(0).failure();
  EXPECT_NE(failure.find("so said a learner"), std::string::npos) << failure;
  EXPECT_EQ(failure.find("fences itself"), std::string::npos) << failure;  // Not for good.
  EXPECT_TRUE(world.cluster.StartAlone(0)) << world.cluster.node(0).failure();
}

TEST(Stranger, WritesNothing) {
  World world(1);

  world.ProposePut(0, kStranger, "false");

  world.Expect("true");
}

// An answer to such a proposal would go to a client that has asked for something else.
TEST(Stranger, IsNotTheMemberItself) {
  World world(1);

  world.ProposePut(0, world.core(0).member_id(), "false");

  world.Expect("true");
}

// Nobody knows its incarnation yet, and its id stands in every list of members. A key was overwritten like this, and a
// living voter removed.
TEST(Stranger, ChangesNothingUnderTheIdOfAMemberThatHasNotStarted) {
  World world(3, 1);
  ASSERT_TRUE(world.script.AddLearner(0, SimNetwork::UrlOf(3)));
  world.Pass(2 * kSecond);
  const size_t leader = world.leader();
  const uint64_t id = world.MemberAt(SimNetwork::UrlOf(3));
  uint64_t number = 1;
  const auto source = [&] { return core::ProposalSource{id, ++number, {.kind = KW_CALLER_ANONYMOUS}}; };
  const kw_op erase = {.kind = KW_OP_DELETE, .key = ToSlice("k")};
  const kw_op put = {.kind = KW_OP_PUT, .key = ToSlice("k"), .value = ToSlice("false")};
  std::vector<std::string> proposals(6);
  core::EncodeTxnProposal(source(), {.then_ops = &erase, .then_count = 1}, &proposals[0]);
  core::EncodeTxnProposal(source(), {.then_ops = &put, .then_count = 1}, &proposals[1]);
  core::EncodeCompactProposal(source(), world.script.last_revision(), &proposals[2]);
  core::EncodeLeaseProposal(source(), core::ProposalKind::kLeaseGrant, 7, 60, &proposals[3]);
  core::EncodeAlarmProposal(source(), KW_ALARM_ACTIVATE, {.member_id = id, .kind = KW_ALARM_NO_SPACE},
                            &proposals[4]);
  auth::Change user;
  user.kind = auth::ChangeKind::kAddUser;
  user.user = "false";
  user.no_password = true;
  core::EncodeAuthProposal(source(), auth::Encode(user), &proposals[5]);
  const uint64_t last = world.core(leader).raft()->last_index();

  world.ProposePut(leader, id, "false");
  for (const std::string& proposal : proposals) world.Propose(leader, id, proposal);
  MemberChange remove;
  remove.kind = ChangeKind::kRemove;
  remove.member.id = world.core((leader + 1) % 3).member_id();
  std::string proposal;
  core::EncodeMemberProposal(source(), core::ProposalKind::kMemberChange, EncodeMemberChange(remove),
                             &proposal);
  world.Propose(leader, id, proposal, 77, /*is_member_change=*/true);

  EXPECT_LE(world.core(leader).raft()->last_index(), last + 1);  // The leader's own mark.
  EXPECT_EQ(world.core(leader).membership().members().size(), 4u);
  world.Expect("true");
}

// With a member that was added and has not started.
struct AwaitedMember : World {
  AwaitedMember() : World(3, 1) {
    EXPECT_TRUE(script.AddLearner(0, SimNetwork::UrlOf(3)));
    Pass(2 * kSecond);
    id = MemberAt(SimNetwork::UrlOf(3));
  }
  std::string Put(uint64_t number, const std::string& key, const std::string& value) const {
    const kw_op op = {.kind = KW_OP_PUT, .key = ToSlice(key), .value = ToSlice(value)};
    std::string proposal;
    core::EncodeTxnProposal({id, number, {.kind = KW_CALLER_ANONYMOUS}}, {.then_ops = &op, .then_count = 1},
                            &proposal);
    return proposal;
  }
  uint64_t id = 0;
};

TEST(Stranger, OverwritesNoKeyThatIsInTheLogAndNotYetApplied) {
  AwaitedMember world;
  world.pause_ns = 0;
  world.Propose(world.leader(), world.id, world.Put(1, "new", "first"));
  world.Propose(world.leader(), world.id, world.Put(2, "new", "second"));
  world.Pass(kSecond);

  EXPECT_EQ(world.script.ReadAll(0).value().at("new"), "first");
}

// A million scattered ids were all that the leader keeps of a member: it then took nothing of the true one.
TEST(Stranger, DoesNotUseUpTheProposalIdsOfAMemberThatHasNotStarted) {
  AwaitedMember world;
  std::string many;
  for (uint64_t i = 1; i <= 100; ++i) many += world.Put(i << 21, "many" + std::to_string(i), "");
  world.Propose(world.leader(), world.id, many);
  for (uint64_t i = 101; i <= 200; ++i) {
    world.Propose(world.leader(), world.id, world.Put(i << 21, "one" + std::to_string(i), ""));
  }

  EXPECT_EQ(world.script.ReadAll(0).value().size(), 1u + 16u);
}

TEST(Stranger, ReplacesNoState) {
  World world(1);
  core::Applied applied;
  applied.index = 1'000'000;
  applied.term = world.core(0).raft()->term() + 1;
  std::string body;
  PutFixed64(&body, applied.term);
  PutFixed64(&body, 0);
  body.push_back(0);
  PutBytes(&body, core::EncodeApplied(applied));
  PutFixed32(&body, 0);

  world.Say(0, kStranger, core::FrameKind::kSnapshotChunk, body);

  world.Expect("true");
}

// Whose member does not matter: a member's disk may be broken.
TEST(Stranger, ATermThatNoHistoryReachesEndsNoElection) {
  World world(3);
  const uint64_t last = uint64_t{1} << 62;
  core::FrameHeader member;  // As one that is heard sends it.
  const auto before = world.cluster.network().on_send;
  world.cluster.network().on_send = [&](size_t slot, const kw_frame& frame) {
    Reader reader(ToView(frame.head));
    if (slot == 0 && !core::DecodeFrameHeader(&reader, &member)) ADD_FAILURE();
    before(slot, frame);
  };
  world.Pass(kSecond);
  ASSERT_NE(member.start, 0u);

  for (size_t node = 1; node < 3; ++node) {
    world.SayRaft(node, kStranger, raft::MessageKind::kHeartbeat, last);
    for (const auto kind : {raft::MessageKind::kHeartbeat, raft::MessageKind::kVoteResponse}) {
      world.SayRaft(node, member.from, kind, last, member.incarnation, member.start);
    }
  }
  world.cluster.node(world.leader()).Pause(world.cluster.scheduler().now_ns() + 5 * kSecond);

  world.Pass(8 * kSecond);
  world.Expect("true");
  EXPECT_LT(world.core(1).raft()->term(), 1000u);
}

TEST(Stranger, IsNotDialledNorAreThoseItNames) {
  World world(1);
  core::Hello hello;
  Member& named = hello.members[0x5151];
  named.id = 0x5151;
  named.peer_urls = {"http://elsewhere:2380"};
  hello.applied = 1000;
  hello.asks = true;
  std::string body;
  core::EncodeHello(hello, &body);
  size_t sent = 0;
  const auto before = world.cluster.network().on_send;
  world.cluster.network().on_send = [&](size_t slot, const kw_frame& frame) {
    if (frame.peer == 0x5151 || frame.peer == kStranger) ++sent;
    before(slot, frame);
  };

  world.Say(0, kStranger, core::FrameKind::kHello, body);
  world.Say(0, 0x5151, core::FrameKind::kHello, body);
  world.Pass(3 * kSecond);

  EXPECT_EQ(sent, 0u);
}

// A frame under a member's id is answered to that member: it must not take the refusal for its own.
TEST(Stranger, EndsNoMemberByClaimingItsId) {
  World world(3);
  const size_t leader = world.leader(), other = (leader + 1) % 3;

  world.SayRaft(leader, world.core(other).member_id(), raft::MessageKind::kHeartbeatResponse, 1);
  world.Say(leader, world.core(other).member_id(), core::FrameKind::kHello, std::string(12, '\0'));

  world.Expect("true");
}

// Else whoever was quicker than a new member would keep it out for good.
TEST(Stranger, DoesNotTakeThePlaceOfAMemberThatHasNotStarted) {
  World world(3, 1);
  ASSERT_TRUE(world.script.AddLearner(0, SimNetwork::UrlOf(3)));
  world.Pass(kSecond);
  const uint64_t id = world.MemberAt(SimNetwork::UrlOf(3));
  for (size_t node = 0; node < 3; ++node) {
    core::Hello hello;
    hello.asks = true;
    std::string body;
    core::EncodeHello(hello, &body);
    world.Say(node, id, core::FrameKind::kHello, body);
    world.SayRaft(node, id, raft::MessageKind::kAppendResponse, world.core(node).raft()->term());
    MemberChange change;  // Published, it would be the member's for good.
    change.kind = ChangeKind::kPublish;
    change.member.id = id;
    change.member.name = "false";
    change.member.incarnation = 77;
    std::string proposal;
    core::EncodeMemberProposal({id, 0}, core::ProposalKind::kMemberChange, EncodeMemberChange(change),
                               &proposal);
    world.Propose(node, id, proposal);
  }

  ASSERT_TRUE(world.cluster.StartAlone(3));

  EXPECT_TRUE(world.cluster.RunUntil(world.cluster.scheduler().now_ns() + 10 * kSecond, [&] {
    const Member* member = world.core(0).membership().Find(id);
    return member != nullptr && member->name == "n4";
  }));
  EXPECT_EQ(world.cluster.failure(), "");
}

TEST(Stranger, NamesNoNodeThatWaits) {
  World world(3, 1);
  ASSERT_TRUE(world.cluster.StartAlone(3));
  core::Hello hello;
  for (const auto& [id, url] :
       {std::pair(0x5151, SimNetwork::UrlOf(3)), std::pair(0x5152, SimNetwork::UrlOf(0))}) {
    Member& member = hello.members[static_cast<uint64_t>(id)];
    member.id = static_cast<uint64_t>(id);
    member.peer_urls = {url};
  }
  std::string frame;
  core::EncodeFrameHeader({.kind = core::FrameKind::kHello, .cluster_id = 9, .from = 0x5152, .to = 0x5151},
                          &frame);
  core::EncodeHello(hello, &frame);
  world.cluster.node(3).Post([frame](core::Core& core) { core.OnFrame(0x5152, frame); });
  world.Pass(kSecond);

  ASSERT_TRUE(world.script.AddLearner(0, SimNetwork::UrlOf(3)));

  EXPECT_TRUE(world.cluster.RunUntil(world.cluster.scheduler().now_ns() + 10 * kSecond, [&] {
    return world.core(3).raft() != nullptr && world.core(3).raft()->applied_index() > 1;
  }));
  EXPECT_EQ(world.cluster.failure(), "");
}

// Applied, each of them would end the members, and end them again at each start.
TEST(Stranger, AMemberForwardsNothingThatCannotBeApplied) {
  World world(1, 1);
  ASSERT_TRUE(world.script.AddLearner(0, SimNetwork::UrlOf(1)));
  ASSERT_TRUE(world.cluster.StartAlone(1));
  world.Pass(3 * kSecond);
  const uint64_t id = world.MemberAt(SimNetwork::UrlOf(1));
  const uint64_t incarnation = world.core(0).membership().Find(id)->incarnation;
  ASSERT_NE(incarnation, 0u);
  std::vector<std::string> proposals(8);
  core::EncodeMemberProposal({id, 1}, core::ProposalKind::kMemberChange, "no member change", &proposals[0]);
  core::EncodeMemberProposal({id, 1}, core::ProposalKind::kBootstrap, "no members", &proposals[1]);
  core::EncodeLeaseProposal({id, 1}, core::ProposalKind::kLeaseGrant, 7, -1, &proposals[2]);
  core::EncodeDigestVerdictProposal({.mark = 5, .agreed = true, .digest = 1}, &proposals[3]);
  core::EncodeExpireProposal(world.core(0).raft()->term(), 5, &proposals[4]);
  MemberChange change;  // Not by itself.
  change.kind = ChangeKind::kRemove;
  change.member.id = world.core(0).member_id();
  core::EncodeMemberProposal({id, 1}, core::ProposalKind::kMemberChange, EncodeMemberChange(change),
                             &proposals[5]);
  const kw_op op = {.kind = KW_OP_PUT, .value = ToSlice("without a key")};
  const kw_txn txn = {.then_ops = &op, .then_count = 1};
  core::EncodeTxnProposal({id, 1}, txn, &proposals[6]);
  core::EncodeCompactProposal({id, 1}, 1, &proposals[7]);
  proposals[7][21] = 2;  // Of a version that is yet to come.

  for (const std::string& proposal : proposals) world.Propose(0, id, proposal, incarnation);

  world.Expect("true");
}

// It knows none of those who are left, and nobody whom it knows is there any more to tell it.
TEST(Stranger, IsNoneWhoKnowsThisMember) {
  World world(3, 2);
  Cluster& cluster = world.cluster;
  const size_t away = 2;
  cluster.network().faults.tells_silence = false;  // Members are added before it is missed.
  for (size_t node = 0; node < 5; ++node) {
    cluster.network().Block(node, away, true);
    cluster.network().Block(away, node, true);
  }
  // Asks `via` until it can be done.
  const auto change = [&](size_t via, uint16_t kind, uint64_t id) {
    for (int tries = 0; tries < 100 && cluster.failure().empty(); ++tries) {
      if (world.script.ChangeMembers(via, kind, id)) return true;
      world.Pass(200 * kMillisecond);
    }
    return false;
  };
  const auto replace = [&](size_t old, size_t by, size_t via) {
    ASSERT_TRUE(world.script.AddLearner(via, SimNetwork::UrlOf(by)));
    ASSERT_TRUE(cluster.StartAlone(by));
    // Not as a leader has it: the one that is cut off may think that it still is one.
    const uint64_t id = world.core(via).membership().FindByPeerUrls({SimNetwork::UrlOf(by)})->id;
    const uint64_t old_id = world.core(old).member_id();
    ASSERT_TRUE(change(via, KW_REQ_MEMBER_PROMOTE, id)) << cluster.failure();
    cluster.AllowRemoval(old);
    ASSERT_TRUE(change(via, KW_REQ_MEMBER_REMOVE, old_id)) << cluster.failure();
    cluster.node(old).Kill(false);
  };
  replace(0, 3, 1);
  replace(1, 4, 3);

  cluster.network().HealAll();

  EXPECT_TRUE(cluster.RunUntil(cluster.scheduler().now_ns() + 10 * kSecond, [&] {
    return world.core(away).membership().members().size() == 3 &&
           world.core(away).membership().Find(world.core(3).member_id()) != nullptr;
  }));
  EXPECT_EQ(cluster.failure(), "");
}

}  // namespace
}  // namespace keyway::sim
