// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/peers/peer_wire.h"

#include <gtest/gtest.h>

namespace keyway::core {
namespace {

Member SomeMember(uint64_t id) {
  Member member;
  member.id = id;
  member.name = "n" + std::to_string(id);
  member.peer_urls = {"http://10.0.0.1:2380"};
  member.incarnation = id * 7;
  return member;
}

Hello SomeHello() {
  Hello hello;
  hello.your_incarnation = 5;
  hello.members = {{1, SomeMember(1)}, {2, SomeMember(2)}};
  hello.your_start = 6;
  hello.applied = 100;
  hello.found = {.term = 3, .index = 99};
  hello.asks = true;
  return hello;
}

TEST(PeerWire, HeaderCarriesTheStartOfTheProcess) {
  std::string bytes;
  EncodeFrameHeader(
      {.kind = FrameKind::kRaft, .cluster_id = 1, .from = 2, .to = 3, .incarnation = 4, .start = kStartMax},
      &bytes);
  ASSERT_EQ(bytes.size(), kPeerHeaderBytes);
  Reader reader(bytes);
  FrameHeader header;

  ASSERT_TRUE(DecodeFrameHeader(&reader, &header));

  EXPECT_EQ(header.kind, FrameKind::kRaft);
  EXPECT_EQ(header.start, kStartMax);
  EXPECT_EQ(header.incarnation, 4u);
}

TEST(PeerWire, HelloRoundTrips) {
  std::string bytes;
  EncodeHello(SomeHello(), &bytes);
  Reader reader(bytes);

  const std::optional<Hello> hello = DecodeHello(&reader);

  ASSERT_TRUE(hello.has_value());
  EXPECT_EQ(hello->members, SomeHello().members);
  EXPECT_EQ(hello->your_start, 6u);
  EXPECT_EQ(hello->applied, 100u);
  EXPECT_EQ(hello->found.index, 99u);
  EXPECT_TRUE(hello->asks);
  EXPECT_FALSE(hello->joins);
}

// Without its whole report, a hello can only stand for a release below the floor.
TEST(PeerWire, AShortHelloNamesAnOldReleaseOrIsDropped) {
  constexpr size_t kReportBytes = 37;
  for (const uint32_t supported : {kClusterVersionFloor - 1, kClusterVersionFloor}) {
    Hello sent = SomeHello();
    sent.versions = {.supported = supported, .request_capacity_bytes = 1234};
    std::string bytes;
    EncodeHello(sent, &bytes);
    Reader whole(bytes);
    EXPECT_EQ(DecodeHello(&whole).value().versions.request_capacity_bytes, 1234u);

    for (size_t cut = 1; cut <= bytes.size(); ++cut) {
      Reader reader(std::string_view(bytes).substr(0, bytes.size() - cut));
      const std::optional<Hello> hello = DecodeHello(&reader);
      const bool has_version = cut <= kReportBytes - sizeof supported;
      ASSERT_EQ(hello.has_value(), has_version ? supported < kClusterVersionFloor : cut <= kReportBytes) << cut;
      if (!hello.has_value()) continue;
      EXPECT_EQ(hello->versions.supported, has_version ? supported : kClusterVersionOldest) << cut;
    }
  }
}

TEST(PeerWire, HelloWithAFalseCountIsRefused) {
  for (const uint32_t count : {3u, 1000u, UINT32_MAX}) {
    std::string bytes;
    PutFixed64(&bytes, 0);
    PutFixed32(&bytes, count);
    for (uint64_t id = 1; id <= 2; ++id) PutBytes(&bytes, EncodeMember(SomeMember(id)));
    Reader reader(bytes);
    EXPECT_FALSE(DecodeHello(&reader).has_value()) << count;
  }
}

TEST(PeerWire, RefusalNamesWhomItIsMeantFor) {
  std::string bytes, bare;
  EncodeRefusal({.reason = "why", .incarnation = 8, .start = 9, .lost_data = true}, &bytes);
  PutBytes(&bare, "not wanted");
  Reader reader(bytes), bare_reader(bare);

  const std::optional<Refusal> refusal = DecodeRefusal(&reader), nobodys = DecodeRefusal(&bare_reader);

  ASSERT_TRUE(refusal.has_value());
  EXPECT_EQ(refusal->reason, "why");
  EXPECT_EQ(refusal->incarnation, 8u);
  EXPECT_EQ(refusal->start, 9u);
  EXPECT_TRUE(refusal->lost_data);
  EXPECT_FALSE(nobodys.has_value());
}

RefusalCode CodeOf(const Refusal& refusal) {
  std::string bytes;
  EncodeRefusal(refusal, &bytes);
  Reader reader(bytes);
  return DecodeRefusal(&reader).value().code;
}

TEST(PeerWire, TheCodeOfARefusalDecidesWhateverItsTextSays) {
  EXPECT_EQ(CodeOf({.reason = "reworded", .code = RefusalCode::kRemoved}), RefusalCode::kRemoved);
  EXPECT_EQ(CodeOf({.reason = "member 1 was removed from the cluster"}), RefusalCode::kOther);
  EXPECT_EQ(ToFailureReason(CodeOf({.code = static_cast<RefusalCode>(200)})), FailureReason::kOther);
}

}  // namespace
}  // namespace keyway::core
