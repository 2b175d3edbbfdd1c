// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/joining.h"

#include <gtest/gtest.h>

#include "kernel/replica/recovery.h"
#include "kernel/replica/testing/replica_test_util.h"

namespace keyway::core {
namespace {

// A new node "c", configured with a and b, that the cluster has as member 3.
class JoiningTest : public testing::Test {
 protected:
  static CoreConfig Config() {
    CoreConfig config;
    config.name = "c";
    config.join_existing = true;
    config.initial_members = {{"a", {"http://1:1"}}, {"b", {"http://2:1"}}, {"c", {"http://3:1"}}};
    return config;
  }
  explicit JoiningTest(const CoreConfig& config = Config()) : node_(0, config) {
    node_.self.identity = {.incarnation = 13};
  }

  // A hello that names this node `id`. `heard`: the start of the process that it answers.
  void Hear(uint64_t from, uint64_t id, uint64_t heard = 0, uint64_t applied = 10) {
    Hello hello{.your_start = heard, .applied = applied};
    for (uint64_t member : {uint64_t{1}, uint64_t{2}, id}) {
      const std::string url = member == id ? "http://3:1" : TestMember::UrlOf(member);
      hello.members[member] = {.id = member, .peer_urls = {url}};
    }
    std::string body;
    EncodeHello(hello, &body);
    Reader reader(body);
    joining_.OnFrame(Header(FrameKind::kHello, from, id), &reader);
    node_.Run();
  }
  void Refuse(uint64_t from, uint64_t id) {
    std::string body;
    EncodeRefusal({"no", 13, node_.self.start, false}, &body);
    Reader reader(body);
    joining_.OnFrame(Header(FrameKind::kRefused, from, id), &reader);
  }
  static FrameHeader Header(FrameKind kind, uint64_t from, uint64_t to) {
    return {.kind = kind, .cluster_id = 100, .from = from, .to = to, .incarnation = 10 + from, .start = 5};
  }

  TestMember node_;
  int named_ = 0;
  Roster roster_{&node_.self, node_.raft, &node_.state.members};
  Farewells farewells_{&node_.self, node_.raft, &node_.state};
  Incarnations incarnations_{&roster_, &node_.state, &node_.engine};
  Peers peers_{{&node_.self, node_.raft, &roster_, &farewells_, &incarnations_, &node_.port}};
  Joining joining_{{&node_.self, &roster_, &peers_, &node_.engine}, [this] { ++named_; }};
};

TEST_F(JoiningTest, TriesTheNameThatItIsToldAndTakesItWhenAMemberAnswers) {
  Hear(1, 3);
  EXPECT_EQ(named_, 0);
  EXPECT_EQ(node_.self.name().member_id, 3u);
  EXPECT_EQ(node_.self.identity.member_id, 0u);

  Hear(2, 3, node_.self.start);

  EXPECT_EQ(named_, 1);
  EXPECT_EQ(node_.self.identity.member_id, 3u);
  const MemoryStore::Table& meta = node_.store.tables[kTableMeta];
  EXPECT_EQ(DecodeIdentity(meta.find(kMetaIdentity)->second)->member_id, 3u);
}

// A stranger that knows the URLs of the new node, and names members nobody has configured.
TEST_F(JoiningTest, TriesNoNameOfAClusterThatItWasNotConfiguredWith) {
  Hello hello{.applied = 10};
  hello.members[3] = {.id = 3, .peer_urls = {"http://3:1"}};
  hello.members[8] = {.id = 8, .peer_urls = {"http://evil:1"}};
  std::string body;
  EncodeHello(hello, &body);
  Reader reader(body);

  joining_.OnFrame(Header(FrameKind::kHello, 8, 3), &reader);

  EXPECT_EQ(node_.self.name().member_id, 0u);
}

class JoiningAloneTest : public JoiningTest {
 protected:
  static CoreConfig Alone() {
    CoreConfig config = Config();
    config.initial_members = {{"c", {"http://3:1"}}};
    return config;
  }
  JoiningAloneTest() : JoiningTest(Alone()) {}
};

// It called whoever a stranger had named, and told them the cluster's token.
TEST_F(JoiningAloneTest, CallsNobodyWhomItWasNotConfiguredWith) {
  Hear(1, 3);

  EXPECT_EQ(node_.self.name().member_id, 0u);
  EXPECT_TRUE(node_.sent.Take().empty());
  EXPECT_TRUE(node_.sent.peers.empty());
}

// The directory of member 1 was emptied, it was replaced since, and has begun again with the first configuration.
TEST_F(JoiningTest, AMemberThatBeganAnewBesideItsClusterNamesNobody) {
  Hear(1, 3, 0, kBootstrapIndex);
  EXPECT_EQ(node_.self.name().member_id, 0u);

  Hear(2, 4);
  Hear(1, 4, node_.self.start, kBootstrapIndex);
  EXPECT_EQ(named_, 0);

  Hear(2, 4, node_.self.start);
  EXPECT_EQ(node_.self.identity.member_id, 4u);
}

// The node tried one name at a time, and its transport turned away whoever called it by another.
TEST_F(JoiningTest, IsNotKeptOutByNamesThatSomebodyInvents) {
  for (uint64_t name = 1000; name < 1100; ++name) Hear(2, name);
  node_.sent.Take();

  Hear(1, 3);
  const std::vector<SentFrames::Frame> asked = node_.sent.Take();
  Hear(2, 1100);
  EXPECT_EQ(node_.sent.self_id, 0u);
  Hear(1, 3, node_.self.start);

  ASSERT_FALSE(asked.empty());
  EXPECT_EQ(asked[0].header().from, 3u);
  EXPECT_EQ(node_.self.identity.member_id, 3u);
}

// A member that lags tells the name of who was at this address before.
TEST_F(JoiningTest, AnotherMemberMayKnowABetterName) {
  Hear(1, 4);
  Refuse(2, 4);
  EXPECT_EQ(node_.self.name().member_id, 0u);

  Hear(2, 3);

  EXPECT_EQ(node_.self.name().member_id, 3u);
  EXPECT_FALSE(node_.self.failed());
}

TEST_F(JoiningTest, EndsWhenNobodyKnowsABetterName) {
  Hear(1, 4);
  Refuse(2, 4);
  joining_.Tick();
  EXPECT_FALSE(node_.self.failed());

  node_.Pass(5000);
  joining_.Tick();

  EXPECT_TRUE(node_.self.failed());
}

}  // namespace
}  // namespace keyway::core
