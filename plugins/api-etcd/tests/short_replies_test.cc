// SPDX-License-Identifier: Apache-2.0
//
// Replies that are sent together obey flow control and HPACK. The client ends the connection at any violation.
#include <cstdint>
#include <string>
#include <vector>

#include "api_fixture.h"

namespace keyway::api_etcd::testing {
namespace {

class ShortReplies : public ::testing::Test {
 protected:
  static constexpr size_t kKeys = 40;
  static constexpr size_t kDefaultWindowBytes = 65535;

  // The values range from empty to longer than a frame. Most are short.
  static std::string MakeValue(size_t index) {
    return std::string(index % 10 == 9 ? 500 * index : 20 * index, static_cast<char>('A' + index));
  }
  void SetUp() override {
    Client writer(api_.port());
    for (size_t i = 0; i < kKeys; ++i) ASSERT_EQ(PutKey(&writer, std::to_string(i), MakeValue(i)), 0);
  }
  // Opens a read for each key. The paused kernel completes them together after Resume().
  std::vector<int32_t> OpenReads(Client* client) {
    api_.kernel().Pause();
    std::vector<int32_t> ids;
    for (size_t i = 0; i < kKeys; ++i) {
      etcdserverpb::RangeRequest request;
      request.set_key(std::to_string(i));
      ids.push_back(client->Open("/etcdserverpb.KV/Range", {}, Frame(request.SerializeAsString()), true));
    }
    Ping(client);
    return ids;
  }
  static void ExpectValues(Client* client, const std::vector<int32_t>& ids) {
    for (size_t i = 0; i < ids.size(); ++i) {
      Client::Reply& reply = client->reply(ids[i]);
      ASSERT_TRUE(client->Until([&] { return reply.is_closed; })) << i;
      ASSERT_EQ(client->StatusOf(ids[i]), 0) << i;
      EXPECT_EQ(reply.error_code, 0u);
      EXPECT_EQ(reply.headers[":status"], "200");
      EXPECT_EQ(reply.headers["content-type"], "application/grpc");
      etcdserverpb::RangeResponse response;
      ASSERT_EQ(reply.message_count(), 1u);
      ASSERT_TRUE(response.ParseFromString(Unframe(reply.body)[0]));
      ASSERT_EQ(response.kvs_size(), 1);
      EXPECT_EQ(response.kvs(0).value(), MakeValue(i));
    }
  }
  void ReadAllKeys(Client* client) {
    const std::vector<int32_t> ids = OpenReads(client);
    api_.kernel().Resume();
    ExpectValues(client, ids);
  }
  static size_t CountBytes(Client* client, const std::vector<int32_t>& ids) {
    size_t bytes = 0;
    for (const int32_t id : ids) bytes += client->reply(id).body.size();
    return bytes;
  }

  Api api_;
};

TEST_F(ShortReplies, ObeyTheWindowsOfStreams) {
  for (const uint32_t window : {100, 400, 65535}) {
    Client client(api_.port(), window);
    ReadAllKeys(&client);
  }
}

TEST_F(ShortReplies, UseExactlyTheWindowOfTheConnection) {
  Client client(api_.port(), 0, /*auto_window=*/false);
  const std::vector<int32_t> first = OpenReads(&client);
  const std::vector<int32_t> second = OpenReads(&client);
  api_.kernel().Resume();
  const auto count_received = [&] { return CountBytes(&client, first) + CountBytes(&client, second); };
  ASSERT_TRUE(client.Until([&] { return count_received() >= kDefaultWindowBytes; }));
  Ping(&client);
  EXPECT_EQ(count_received(), kDefaultWindowBytes);

  // This would overflow the window if the server had not charged every byte to it.
  nghttp2_submit_window_update(client.raw(), NGHTTP2_FLAG_NONE, 0, NGHTTP2_MAX_WINDOW_SIZE);
  ExpectValues(&client, first);
  ExpectValues(&client, second);
  EXPECT_FALSE(client.has_goaway());
}

TEST_F(ShortReplies, FollowAChangeOfTheHeaderTableSize) {
  Client client(api_.port());
  ReadAllKeys(&client);
  const std::vector<int32_t> ids = OpenReads(&client);
  const nghttp2_settings_entry no_table = {NGHTTP2_SETTINGS_HEADER_TABLE_SIZE, 0};
  nghttp2_submit_settings(client.raw(), NGHTTP2_FLAG_NONE, &no_table, 1);
  Ping(&client);
  api_.kernel().Resume();
  ExpectValues(&client, ids);
}

TEST_F(ShortReplies, ArriveInAnyNumber) {
  Client client(api_.port());
  std::vector<std::vector<int32_t>> rounds(40);
  for (std::vector<int32_t>& ids : rounds) ids = OpenReads(&client);
  api_.kernel().Resume();
  for (const std::vector<int32_t>& ids : rounds) ExpectValues(&client, ids);
}

TEST_F(ShortReplies, SurviveResetsAtAnyMoment) {
  Client client(api_.port());
  nghttp2_session_set_local_window_size(client.raw(), NGHTTP2_FLAG_NONE, 0, 1 << 30);
  for (int round = 0; round < 20; ++round) {
    std::vector<int32_t> ids = OpenReads(&client);
    api_.kernel().Resume();
    for (; ids.size() > kKeys / 2; ids.pop_back()) client.Reset(ids.back());
    ExpectValues(&client, ids);
  }
}

}  // namespace
}  // namespace keyway::api_etcd::testing
