// SPDX-License-Identifier: Apache-2.0
//
// Whole instances, driven through the ABI, over loopback.
#include "transport.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <random>

#include "compression.h"
#include "sdk/validator/transport_host.h"
#include "tests/runner/run_mode.h"
#include "wire.h"

namespace keyway::transport_tcp {
using namespace transport_test;
namespace {

// A raw connection to a member's port.
class Raw {
 public:
  explicit Raw(const std::string& url) {
    Url parsed;
    std::string error;
    Address address;
    EXPECT_TRUE(ParseUrl(url, &parsed, &error) && NumericAddress(parsed, &address));
    fd_ = socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    EXPECT_EQ(connect(fd_, reinterpret_cast<sockaddr*>(&address.storage), address.size), 0);
    const timeval timeout = {30, 0};
    setsockopt(fd_, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout));
  }
  explicit Raw(int fd) : fd_(fd) {}
  ~Raw() { Close(); }
  void Close() {
    if (fd_ >= 0) close(fd_);
    fd_ = -1;
  }
  bool Write(const std::string& bytes) {
    return send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL) == static_cast<ssize_t>(bytes.size());
  }
  // How many bytes the other side takes before it stops to read for `pause_ms`.
  size_t WriteUntilItPauses(const std::string& bytes, int pause_ms) {
    const timeval timeout = {0, pause_ms * 1000};
    setsockopt(fd_, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof(timeout));
    const ssize_t sent = send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    return sent > 0 ? static_cast<size_t>(sent) : 0;
  }
  // All that comes until the other side closes.
  std::string ReadToEnd() {
    std::string all;
    char bytes[4096];
    for (ssize_t got; (got = read(fd_, bytes, sizeof(bytes))) > 0;)
      all.append(bytes, static_cast<size_t>(got));
    return all;
  }
  // Whether the other side closes, whatever it says before.
  bool WaitForEnd() {
    char bytes[4096];
    ssize_t got;
    while ((got = read(fd_, bytes, sizeof(bytes))) > 0) {
    }
    return got == 0 || errno == ECONNRESET;
  }
  std::string ReadOne() {
    char bytes[4096];
    const ssize_t got = read(fd_, bytes, sizeof(bytes));
    return std::string(bytes, got > 0 ? static_cast<size_t>(got) : 0);
  }

 private:
  int fd_ = -1;
};

// Plays member 2 towards a real member 1, which believes `sender`.
struct ScriptedPeer {
  ScriptedPeer(Member* member, uint8_t features) : sender(member->url()) {
    const std::string url = LocalUrl(FreePort());
    Url parsed;
    std::string error;
    Address address;
    EXPECT_TRUE(ParseUrl(url, &parsed, &error) && NumericAddress(parsed, &address));
    pollfd listener = {OpenListener(address, &error), POLLIN, 0};
    member->SetPeers({{2, {url}}});
    EXPECT_EQ(poll(&listener, 1, 30'000), 1) << error;
    receiver = std::make_unique<Raw>(accept4(listener.fd, nullptr, nullptr, SOCK_CLOEXEC));
    close(listener.fd);
    EXPECT_NE(receiver->ReadOne(), "");

    sender.Write(Encode(Kind::kHello, EncodeHello("token", 2, 1).substr(kHeaderBytes), kVersion, features));
    uint64_t acceptor = 0, number = 0;
    EXPECT_TRUE(DecodeWelcome(sender.ReadOne().substr(kHeaderBytes), &acceptor, &number));
    receiver->Write(Encode(Kind::kWelcome, EncodeWelcome(2, 0).substr(kHeaderBytes), kVersion, features) +
                    EncodeNumber(Kind::kMine, number));
  }
  // Returns the kZstd message for `batch`.
  std::string Compress(std::string batch) {
    const iovec piece = {batch.data(), batch.size()};
    EXPECT_TRUE(compressor.Compress({&piece, 1}));
    std::string message(compressor.unsent());
    compressor.MarkSent(message.size());
    return message;
  }

  Raw sender;
  std::unique_ptr<Raw> receiver;
  Compressor compressor;
};

TEST(Transport, OnlyTheMemberWithTheOptionCompresses) {
  Member one(1, LocalUrl(FreePort()), "token", nullptr, {{"compression", "zstd"}});
  Member two(2, LocalUrl(FreePort()));
  one.SetPeers({{2, {two.url()}}});
  two.SetPeers({{1, {one.url()}}});
  WaitUntilKnown(one, two);
  WaitUntilKnown(two, one);
  EXPECT_TRUE(one.host().WaitForLog("compression=zstd"));
  EXPECT_TRUE(two.host().WaitForLog("compression=none"));

  // One read expands to more than a turn may take, so the receiver must come back for the rest.
  const std::string frame(16 << 20, 'x');
  ASSERT_TRUE(SendUntilItArrives(&one, &two, frame, 25'000));
  ASSERT_TRUE(SendUntilItArrives(&two, &one, frame, 25'000));

  EXPECT_TRUE(two.sink().TakeFrames()[0].bytes == frame);
  EXPECT_GT(one.host().Metric("keyway_peer_sent_uncompressed_bytes_total{To=2}"), frame.size());
  EXPECT_LT(one.host().Metric("etcd_network_peer_sent_bytes_total{To=2}"), frame.size() / 2);
  EXPECT_LT(two.host().Metric("etcd_network_peer_received_bytes_total{From=1}"), frame.size() / 2);
  EXPECT_GT(one.host().Metric("etcd_network_peer_received_bytes_total{From=2}"), frame.size());
}

TEST(Transport, PeerOfAnEarlierReleaseGetsNoNewMessageKind) {
  Member member(1, LocalUrl(FreePort()), "token", nullptr, {{"compression", "zstd"}});
  ScriptedPeer peer(&member, 0);
  // Only a believed sender gets a frame of this size through.
  ASSERT_TRUE(peer.sender.Write(Encode(Kind::kData, std::string(1 << 20, 'k'))));
  ASSERT_TRUE(member.sink().WaitForFrames(1));

  ASSERT_TRUE(peer.sender.Write(peer.Compress(Encode(Kind::kData, "frame"))));

  EXPECT_EQ(peer.sender.ReadToEnd(), "");
  EXPECT_TRUE(member.host().WaitForLog("was not allowed to compress"));
}

TEST(Transport, UnknownSenderMayNotCompress) {
  Member member(1, LocalUrl(FreePort()));
  Raw raw(member.url());
  ASSERT_TRUE(raw.Write(EncodeHello("token", 2, 1)));
  ASSERT_NE(raw.ReadOne(), "");
  ASSERT_TRUE(raw.Write(Encode(Kind::kZstd, "anything")));
  EXPECT_EQ(raw.ReadToEnd(), "");
  EXPECT_TRUE(member.host().WaitForLog("was not allowed to compress"));
}

TEST(Transport, InvalidCompressedMessageClosesTheConnection) {
  const std::string frame = Encode(Kind::kData, "frame");
  const std::pair<std::string, std::string> cases[] = {
      {"", "the zstd stream is damaged"},
      {frame.substr(0, 18), "a compressed batch ends within a message"},
      {frame.substr(0, 20) + "!", "wrong checksum"},
      {Encode(Kind::kZstd, "nested"), "unexpected message type"}};
  for (const auto& [batch, reason] : cases) {
    Member member(1, LocalUrl(FreePort()));
    ScriptedPeer peer(&member, kFeatureZstd);
    ASSERT_EQ(peer.sender.ReadOne(), Encode(Kind::kAllowZstd, ""));
    ASSERT_TRUE(peer.sender.Write(peer.Compress(frame)));

    ASSERT_TRUE(peer.sender.Write(batch.empty() ? Encode(Kind::kZstd, "\xff\xff\xff") : peer.Compress(batch)));

    EXPECT_TRUE(peer.sender.WaitForEnd());
    EXPECT_TRUE(member.host().WaitForLog(reason)) << reason;
    EXPECT_EQ(member.sink().TakeFrames().size(), 1u);
  }
}

// Some router between two members had forgotten a connection. The follower had no leader for a minute.
TEST(Transport, HalfOpenConnectionIsGivenUpWhileThePeerIsHeard) {
  Member one(1, LocalUrl(FreePort()), "token", nullptr, {{"keepalive_interval", "100"}});
  Member two(2, LocalUrl(FreePort()));
  Relay relay(two.url());
  one.SetPeers({{2, {relay.url()}}});
  two.SetPeers({{1, {one.url()}}});
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));
  ASSERT_TRUE(two.sink().WaitForState(1, KW_PEER_UP));

  relay.Forget();

  ASSERT_TRUE(one.host().WaitForLog("no response to a ping"));
  EXPECT_TRUE(SendUntilItArrives(&one, &two, "through a new one"));
}

// Three megabytes at one a second, where a connection without a pong ends after one second.
TEST(Transport, SlowLinkIsNotGivenUp) {
  Member one(1, LocalUrl(FreePort()), "token", nullptr, {{"keepalive_interval", "100"}});
  Member two(2, LocalUrl(FreePort()));
  Relay relay(two.url(), 1000);
  one.SetPeers({{2, {relay.url()}}});
  two.SetPeers({{1, {one.url()}}});  // It reads large frames of peers only.
  ASSERT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));

  EXPECT_TRUE(SendUntilItArrives(&one, &two, std::string(3 << 20, 's')));
}

// Ids stand in the replies to every client, so anybody can greet with one.
TEST(Transport, StrangersUnderAPeersIdNeitherEndItsConnectionNorReportItDown) {
  auto members = Connected(2);
  WaitUntilKnown(*members[1], *members[0]);
  std::vector<std::unique_ptr<Raw>> strangers;
  for (size_t i = 0; i < kStrangersMax + 10; ++i) {
    strangers.push_back(std::make_unique<Raw>(members[0]->url()));
    ASSERT_TRUE(strangers.back()->Write(EncodeHello("token", 2, 1)));
    ASSERT_NE(strangers.back()->ReadOne(), "");
  }
  EXPECT_TRUE(strangers.front()->WaitForEnd());  // There are not as many places.

  strangers.clear();

  WaitUntilKnown(*members[1], *members[0]);
  EXPECT_EQ(members[0]->sink().StateCount(2, KW_PEER_DOWN), 0);
  EXPECT_EQ(members[1]->sink().StateCount(1, KW_PEER_DOWN), 0);
}

TEST(Transport, FrozenPeerIsSilentAlsoWhileAStrangerSpeaksUnderItsId) {
  auto members = Connected(2);
  members[1]->sink().Hold();
  ASSERT_TRUE(members[0]->Send(2, "holds its thread", KW_LANE_CONTROL));
  Raw stranger(members[0]->url());
  ASSERT_TRUE(stranger.Write(EncodeHello("token", 2, 1)));

  bool is_silent = false;
  for (int i = 0; i < 2500 && !is_silent; ++i) {
    ASSERT_TRUE(stranger.Write(EncodeNumber(Kind::kPing, 1)));
    is_silent = members[0]->sink().WaitForState(2, KW_PEER_SILENT, 10);
  }
  EXPECT_TRUE(is_silent);
}

TEST(Transport, AnotherProtocolVersionIsRefusedByName) {
  Member member(1, LocalUrl(FreePort()));
  Raw raw(member.url());
  ASSERT_TRUE(raw.Write(Encode(Kind::kHello, "from the future", 7)));
  const std::string answer = raw.ReadToEnd();
  Message message;
  const char* error = nullptr;
  uint64_t acceptor = 0;
  std::string_view reason;
  ASSERT_EQ(Parse(answer, 0, &message, &error), ParseResult::kMessage);
  ASSERT_TRUE(DecodeRefusal(message.payload, &acceptor, &reason));
  EXPECT_EQ(reason, "protocol version 7; this member speaks version 1");
  EXPECT_EQ(acceptor, 1u);
}

TEST(Transport, GarbageClosesTheConnectionAndHarmsNobody) {
  const uint64_t begin_ns = TestHost::Now();
  auto members = Connected(2);
  const uint32_t seed = 42;
  std::mt19937 random(seed);
  for (int i = 0; i < 300; ++i) {
    Raw raw(members[0]->url());
    std::string bytes;
    if (i % 3 != 0) bytes = EncodeHello("token", 3, 1);
    if (i % 3 == 2) bytes += Encode(Kind::kData, std::string(random() % 100, 'x'));
    // Some bytes of a right message are changed, or noise follows it.
    std::string noise(random() % 200, '\0');
    for (char& c : noise) c = static_cast<char>(random());
    if (i % 2 == 0 && !bytes.empty()) bytes[random() % bytes.size()] ^= static_cast<char>(1 + random() % 255);
    raw.Write(bytes + noise + "GET / HTTP/1.1\r\n\r\n");
    raw.Close();
  }
  Raw http(members[0]->url());
  http.Write("GET / HTTP/1.1\r\n\r\n");
  EXPECT_EQ(http.ReadToEnd(), "");

  EXPECT_TRUE(members[1]->Send(1, "alive"));
  bool is_alive = false;
  while (!is_alive && members[0]->sink().WaitForFrames(1)) {
    for (const Received& frame : members[0]->sink().TakeFrames())
      is_alive |= frame.bytes == "alive" && frame.peer == 2;
  }
  EXPECT_TRUE(is_alive);
  const int line_count = members[0]->host().CountLog("connection_rejected");
  EXPECT_GE(line_count, 1);
  EXPECT_LE(line_count, 1 + static_cast<int>((TestHost::Now() - begin_ns) / 10'000'000'000));  // One line an interval.
  EXPECT_EQ(members[0]->sink().StateCount(2, KW_PEER_DOWN), 0);
}

TEST(Transport, OversizeFrameOfAPeerClosesItsConnection) {
  Member member(1, LocalUrl(FreePort()));
  Raw raw(member.url());
  ASSERT_TRUE(raw.Write(EncodeHello("token", 2, 1)));
  ASSERT_NE(raw.ReadOne(), "");
  char header[kHeaderBytes];
  WriteHeader({kVersion, Kind::kData, 0, kFrameBytesMax + 1}, header);
  ASSERT_TRUE(raw.Write(std::string(header, kHeaderBytes)));
  EXPECT_EQ(raw.ReadToEnd(), "");
  EXPECT_TRUE(member.host().WaitForLog("message over the size limit"));
}

// Whoever knows the token can begin as many frames as it likes, under the id of a member too. What never ends
// stays in the sockets.
TEST(Transport, FramesThatStrangersLeaveUnfinishedAreNotKept) {
  auto members = Connected(2);
  std::string unfinished(kFrameBytesMax, 'u');
  WriteHeader({kVersion, Kind::kData, 0, kFrameBytesMax}, unfinished.data());
  std::vector<std::unique_ptr<Raw>> strangers;
  for (const uint64_t id : {2, 2, 2, 2, 100, 101, 102, 103}) {
    strangers.push_back(std::make_unique<Raw>(members[0]->url()));
    ASSERT_TRUE(strangers.back()->Write(EncodeHello("token", id, 1)));
    ASSERT_NE(strangers.back()->ReadOne(), "");
    EXPECT_LT(strangers.back()->WriteUntilItPauses(unfinished, 250), unfinished.size());
  }
  // The largest frame of a member gets through.
  EXPECT_TRUE(members[1]->Send(1, std::string(kFrameBytesMax, 'm')));
  EXPECT_TRUE(members[0]->sink().WaitForFrames(1));
}

TEST(Transport, NewerStrangersTakeThePlacesOfOlderOnes) {
  constexpr size_t kOver = 5;
  auto members = Connected(2);
  std::vector<std::unique_ptr<Raw>> strangers;
  WaitUntilKnown(*members[1], *members[0]);
  for (uint64_t i = 0; i < 1 + kStrangersMax + kOver;
       ++i) {  // One place is for a peer that is not known yet.
    strangers.push_back(std::make_unique<Raw>(members[0]->url()));
    ASSERT_TRUE(strangers.back()->Write(EncodeHello("token", 100 + i, 1)));
    ASSERT_NE(strangers.back()->ReadOne(), "");
  }
  const uint64_t before = TestHost::Now();
  for (size_t i = 0; i < kOver; ++i) EXPECT_TRUE(strangers[i]->WaitForEnd());
  if (IsTimedRun()) {
    EXPECT_LT(TestHost::Now() - before, 5'000'000'000u);
  }
  ASSERT_TRUE(strangers.back()->Write(Encode(Kind::kData, "who I am")));
  EXPECT_TRUE(members[0]->sink().WaitForFrames(1));
  EXPECT_EQ(members[0]->sink().StateCount(2, KW_PEER_DOWN), 0);
}

TEST(Transport, HalfOpenConnectionsAreBounded) {
  constexpr size_t kOver = 10;
  Member member(1, LocalUrl(FreePort()));
  member.host().FreezeClock(TestHost::Now());  // No handshake times out.
  std::vector<std::unique_ptr<Raw>> open;
  for (size_t i = 0; i < kHalfOpenMax + kOver; ++i) open.push_back(std::make_unique<Raw>(member.url()));
  // The oldest ones end in favour of the newer ones, so a member gets in whoever holds connections.
  const uint64_t before = TestHost::Now();
  for (size_t i = 0; i < kOver; ++i) {
    EXPECT_EQ(open[i]->ReadToEnd(), "");
    ASSERT_TRUE(open[i]->WaitForEnd());
  }
  if (IsTimedRun()) {
    EXPECT_LT(TestHost::Now() - before, kGreetingTimeoutNs / 2);
  }
  EXPECT_EQ(member.host().Metric("keyway_tls_handshakes_evicted_total{port=peer}"), kOver);
  Raw next(member.url());
  next.Write(EncodeHello("token", 2, 1));
  EXPECT_FALSE(next.ReadOne().empty());
}

TEST(Transport, UnresolvableNameDoesNotHoldUpOtherPeers) {
  // A name server that never answers.
  const int dns = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  sockaddr_in address = {};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof(address);
  ASSERT_EQ(bind(dns, reinterpret_cast<sockaddr*>(&address), size), 0);
  getsockname(dns, reinterpret_cast<sockaddr*>(&address), &size);
  TestHost host;
  TestSink sink;
  Options options;
  options.name_servers = "127.0.0.1:" + std::to_string(ntohs(address.sin_port));
  Transport transport(host.get(), options);
  kw_error error = NoError();
  ASSERT_EQ(transport.Start(&error), KW_OK) << error.text;
  const std::string own = LocalUrl(FreePort());
  const char* own_urls[] = {own.c_str()};
  ASSERT_EQ(transport.Listen(1, "token", own_urls, 1, sink.get(), &error), KW_OK) << error.text;
  Member other(3, LocalUrl(FreePort()));
  const std::string named = "http://localhost:" + other.url().substr(other.url().rfind(':') + 1);
  const char* bad_urls[] = {"http://keyway-test.invalid:2380"};
  const char* good_urls[] = {named.c_str()};
  const kw_peer peers[] = {{2, bad_urls, 1}, {3, good_urls, 1}};

  ASSERT_EQ(transport.SetPeers(1, peers, 2, &error), KW_OK) << error.text;

  EXPECT_TRUE(sink.WaitForState(3, KW_PEER_UP, IsTimedRun() ? 1000 : kEventTimeoutMs));
  EXPECT_TRUE(host.WaitForLog("name \"keyway-test.invalid\": the name server " + options.name_servers, 15000));
  transport.Stop();
  close(dns);
}

TEST(Transport, UnixSocketsWorkAndAreTakenOverAfterACrash) {
  const std::string path = ::testing::TempDir() + "kw-" + std::to_string(getpid()) + ".sock";
  const std::string url = "unix://" + path;
  Url parsed;
  std::string error;
  Address address;
  ASSERT_TRUE(ParseUrl(url, &parsed, &error) && NumericAddress(parsed, &address));
  const int stale = OpenListener(address, &error);
  ASSERT_GE(stale, 0) << error;
  close(stale);  // The path stays, as after a crash.

  Member one(1, LocalUrl(FreePort()));
  Member two(2, url);
  ASSERT_EQ(two.listen_code(), KW_OK) << two.error();
  one.SetPeers({{2, {url}}});
  EXPECT_TRUE(one.sink().WaitForState(2, KW_PEER_UP));
  EXPECT_TRUE(one.Send(2, "hello"));
  EXPECT_TRUE(two.sink().WaitForFrames(1));
}

TEST(Transport, MetricsAndRoundTripAreMeasured) {
  auto members = Connected(2);
  members[0]->Send(2, std::string(1000, 'x'));
  ASSERT_TRUE(members[1]->sink().WaitForFrames(1));
  const auto sent_bytes = [&] {
    return members[0]->host().Metric("etcd_network_peer_sent_bytes_total{To=2}");
  };
  // The sender counts after the write, by when the frame may have arrived.
  for (int i = 0; i < 2500 && sent_bytes() < 1016; ++i) members[0]->sink().WaitFor([] { return false; }, 10);
  EXPECT_GE(sent_bytes(), 1016u);
  EXPECT_EQ(members[1]->host().Metric("etcd_network_peer_received_bytes_total{From=1}"), 1016u);
  for (int i = 0; i < 2500 && members[0]->Stats(2).round_trip_ns == 0; ++i) {
    members[0]->sink().WaitFor([] { return false; }, 10);
  }
  EXPECT_GT(members[0]->Stats(2).round_trip_ns, 0u);
  if (IsTimedRun()) {
    EXPECT_LT(members[0]->Stats(2).round_trip_ns, 1'000'000'000u);
  }
}

}  // namespace
}  // namespace keyway::transport_tcp
