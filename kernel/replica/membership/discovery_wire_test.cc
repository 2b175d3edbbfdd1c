// SPDX-License-Identifier: Apache-2.0
#include "kernel/replica/membership/discovery_wire.h"

#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "kernel/replica/peers/peer_wire.h"

namespace keyway::core {
namespace {

template <typename Decode>
auto DecodeDiscoveryBody(std::string_view frame, Decode decode) {
  Reader reader(frame.substr(kPeerHeaderBytes));
  return decode(&reader);
}

// The whole frame must decode to itself, also with bytes from a later release behind it, and no prefix may decode.
template <typename Decode, typename Encode>
void ExpectOnlyWholeFrameDecodes(const std::string& frame, Decode decode, Encode encode) {
  EXPECT_EQ(encode(DecodeDiscoveryBody(frame + std::string(2, '\0') + "later", decode).value()), frame);
  for (size_t size = kPeerHeaderBytes; size < frame.size(); ++size) {
    EXPECT_FALSE(DecodeDiscoveryBody(frame.substr(0, size), decode).has_value()) << size;
  }
}

TEST(DiscoveryWire, ARequestNeedsANameAnIdentityAndValidUrls) {
  const DiscoveryRequest valid = {1, 2, 0, 4, true, "a", {"http://a:2380"}};
  ExpectOnlyWholeFrameDecodes(EncodeDiscoveryRequest(valid), DecodeDiscoveryRequest, EncodeDiscoveryRequest);
  DiscoveryRequest invalid[] = {valid, valid, valid, valid};
  invalid[0].name.clear();
  invalid[1].incarnation = 0;
  invalid[2].peer_urls.clear();
  invalid[3].peer_urls = {"http://a:2380/path"};
  for (const DiscoveryRequest& request : invalid) {
    EXPECT_FALSE(DecodeDiscoveryBody(EncodeDiscoveryRequest(request), DecodeDiscoveryRequest).has_value());
  }
}

TEST(DiscoveryWire, AReplyWithAnUnknownStateIsDropped) {
  DiscoveryReply reply = {1, 2, DiscoveryReply::State::kRemoved, 3, 4, 5, "why", {"http://b:1"}, {{"a", 6}}};
  ExpectOnlyWholeFrameDecodes(EncodeDiscoveryReply(reply), DecodeDiscoveryReply, EncodeDiscoveryReply);
  reply.state = static_cast<DiscoveryReply::State>(3);
  EXPECT_FALSE(DecodeDiscoveryBody(EncodeDiscoveryReply(reply), DecodeDiscoveryReply).has_value());
}

TEST(DiscoveryWire, AppendedFieldsRoundTripAndLeaveTheEarlierBytesUnchanged) {
  DiscoveryRequest request = {1, 2, 3, 0, false, "a", {"http://a:2380"}};
  request.sender = DiscoveryRequest::Sender{
      .cluster_id = 5, .offered_member = 6, .has_served = true, .reports_conflict = true};
  const std::string request_frame = EncodeDiscoveryRequest(request);
  EXPECT_EQ(EncodeDiscoveryRequest(DecodeDiscoveryBody(request_frame, DecodeDiscoveryRequest).value()),
            request_frame);

  DiscoveryReply reply;
  const std::string plain_reply = EncodeDiscoveryReply(reply);
  reply.responder = DiscoveryReply::Responder{.member_id = 1,
                                              .fingerprint = 2,
                                              .forced_at = {3, 4},
                                              .forced_from = 6,
                                              .lineage = 7,
                                              .knows_lineage = true,
                                              .unused_member = 5,
                                              .has_no_data = true,
                                              .history = "record"};
  const std::string reply_frame = EncodeDiscoveryReply(reply);
  EXPECT_TRUE(reply_frame.starts_with(plain_reply));
  EXPECT_EQ(EncodeDiscoveryReply(DecodeDiscoveryBody(reply_frame, DecodeDiscoveryReply).value()),
            reply_frame);
}

}  // namespace
}  // namespace keyway::core
