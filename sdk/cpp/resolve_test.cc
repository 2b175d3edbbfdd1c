// SPDX-License-Identifier: Apache-2.0
//
// The expectations are those of Go's resolver. `make test-newest-libraries` repeats these tests with the newest c-ares.
#include "keyway/resolve.hpp"

#include <gtest/gtest.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "keyway/dns/dial_order.hpp"

namespace keyway::dns {
namespace {

using Texts = std::vector<std::string>;
using std::literals::operator""s;

constexpr uint8_t kServFail = 2, kNxDomain = 3, kRefused = 5;

struct Reply {
  uint8_t code = 0;
  Texts records = {};  // The data of records of the query's type.
  bool is_dropped = false;
  bool needs_tcp = false;
  bool is_referral = false;
  bool has_alias = false;  // The records belong to the target of a CNAME.
  size_t cut_bytes = 0;
};

Address ParseAddress(const std::string& text) {
  Address address;
  EXPECT_TRUE(NumericAddress(Url{.host = text, .port = 1}, &address)) << text;
  return address;
}

std::string EncodeIp(const std::string& text) {
  const bool is_ipv6 = text.find(':') != std::string::npos;
  std::string bytes(is_ipv6 ? 16 : 4, '\0');
  inet_pton(is_ipv6 ? AF_INET6 : AF_INET, text.c_str(), bytes.data());
  return bytes;
}

std::string EncodeName(const std::string& name) {
  std::string bytes;
  for (const std::string_view label : SplitFields(name, "."))
    bytes.append(1, static_cast<char>(label.size())).append(label);
  return bytes + '\0';
}

std::string Encode16(size_t number) { return {static_cast<char>(number >> 8), static_cast<char>(number)}; }

// Serves UDP and TCP on one loopback port. Every record has a TTL of an hour, and an unknown name gets NXDOMAIN.
class MockNameServer {
 public:
  MockNameServer() {
    Address address;
    for (bool is_bound = false; !is_bound;) {  // The port that TCP gets may be taken for UDP.
      CloseSockets();
      NumericAddress(Url{.host = "127.0.0.1"}, &address);
      auto* const raw = reinterpret_cast<sockaddr*>(&address.storage);
      tcp_ = socket(AF_INET, SOCK_STREAM, 0);
      udp_ = socket(AF_INET, SOCK_DGRAM, 0);
      is_bound = bind(tcp_, raw, address.size) == 0 && listen(tcp_, 8) == 0 &&
                 getsockname(tcp_, raw, &address.size) == 0 && bind(udp_, raw, address.size) == 0;
    }
    text_ = address.ToString();
    thread_ = std::thread([this] { Serve(); });
  }
  ~MockNameServer() {
    is_stopping_ = true;
    shutdown(udp_, SHUT_RDWR);  // This wakes the thread.
    thread_.join();
    CloseSockets();
  }
  MockNameServer(const MockNameServer&) = delete;
  MockNameServer& operator=(const MockNameServer&) = delete;

  [[nodiscard]] const std::string& text() const { return text_; }
  void Set(const std::string& name, RecordType type, Reply reply) {
    const std::lock_guard lock(mutex_);
    replies_[name][type] = std::move(reply);
  }
  void SetBoth(const std::string& name, const Reply& reply) {
    for (const RecordType type : {RecordType::kA, RecordType::kAaaa}) Set(name, type, reply);
  }
  void SetIpv4(const std::string& name, const std::string& ip) {
    Set(name, RecordType::kA, {.records = {EncodeIp(ip)}});
  }
  // Returns the names of the A queries since the last call.
  Texts TakeQueries() {
    const std::lock_guard lock(mutex_);
    return std::exchange(queries_, {});
  }

 private:
  void CloseSockets() const {
    for (const int fd : {udp_, tcp_}) {
      if (fd >= 0) close(fd);
    }
  }

  std::string Respond(const std::string& query, bool is_tcp) {
    std::string name;
    size_t at = 12;
    for (; query[at] != 0; at += 1 + query[at])
      name.append(name.empty() ? "" : ".").append(query, at + 1, query[at]);
    const auto type = static_cast<RecordType>(query[at + 2]);
    const std::lock_guard lock(mutex_);
    if (type == RecordType::kA) queries_.push_back(is_tcp ? name + " by TCP" : name);
    Reply reply = replies_.contains(name) ? replies_[name][type] : Reply{.code = kNxDomain};
    if (reply.is_dropped) return "";
    const bool is_truncated = reply.needs_tcp && !is_tcp;
    if (is_truncated) reply.records.clear();
    std::string message = query.substr(0, 2) + Encode16((reply.is_referral ? 0x8100 : 0x8580) |
                                                        (is_truncated ? 0x200 : 0) | reply.code);
    message += Encode16(1) + Encode16(reply.records.size() + (reply.has_alias ? 1 : 0)) + "\0\0\0\0"s;
    message += query.substr(12, at + 5 - 12);
    const auto add = [&message](const std::string& owner, size_t kind, const std::string& data) {
      message += EncodeName(owner) + Encode16(kind) + "\0\1\0\0\x0e\x10"s + Encode16(data.size()) + data;
    };
    if (reply.has_alias) add(name, 5, EncodeName("alias.test"));
    for (const std::string& data : reply.records)
      add(reply.has_alias ? "alias.test" : name, static_cast<size_t>(type), data);
    return message.substr(0, message.size() - (is_truncated ? 0 : reply.cut_bytes));
  }

  void Serve() {
    std::array<pollfd, 2> sockets = {{{udp_, POLLIN, 0}, {tcp_, POLLIN, 0}}};
    std::array<char, 1500> bytes = {};
    while (poll(sockets.data(), sockets.size(), -1) >= 0 && !is_stopping_) {
      Address from;
      from.size = sizeof from.storage;
      auto* const raw = reinterpret_cast<sockaddr*>(&from.storage);
      if (const ssize_t size = recvfrom(udp_, bytes.data(), bytes.size(), MSG_DONTWAIT, raw, &from.size);
          size > 0) {
        const std::string message = Respond({bytes.data(), static_cast<size_t>(size)}, false);
        if (!message.empty()) sendto(udp_, message.data(), message.size(), 0, raw, from.size);
      }
      if (sockets[1].revents == 0) continue;
      const int connection = accept(tcp_, nullptr, nullptr);
      if (const ssize_t size = recv(connection, bytes.data(), bytes.size(), 0); size > 2) {
        const std::string message = Respond({bytes.data() + 2, static_cast<size_t>(size) - 2}, true);
        const std::string frame = Encode16(message.size()) + message;
        send(connection, frame.data(), frame.size(), MSG_NOSIGNAL);
      }
      close(connection);
    }
  }

  int udp_ = -1, tcp_ = -1;
  std::string text_;
  std::atomic<bool> is_stopping_ = false;
  std::thread thread_;
  std::mutex mutex_;  // Guards what follows.
  std::map<std::string, std::map<RecordType, Reply>> replies_;
  Texts queries_;
};

class Resolver : public ::testing::Test {
 protected:
  Resolver() {
    std::filesystem::create_directories(directory_);
    Configure("");
  }
  ~Resolver() override { std::filesystem::remove_all(directory_); }

  static void Write(const std::string& path, const std::string& text) { std::ofstream(path) << text; }
  // The first line keeps the machine's own domain out of the search list.
  void Configure(const std::string& text) const {
    Write(sources_.resolv_conf, "search default.test\n" + text);
  }

  static std::string Describe(const HostLookup& lookup) {
    std::string text;
    for (const Address& address : lookup.ListAddresses())
      text.append(text.empty() ? "" : " ").append(address.ToString());
    return !text.empty() ? text : lookup.is_absent() ? "absent" : lookup.DescribeFailure();
  }
  [[nodiscard]] std::string LookUp(const std::string& host) const {
    HostLookup lookup(host, 1, sources_);
    lookup.Await(Deadline::max());
    return Describe(lookup);
  }

  const std::string directory_ = ::testing::TempDir() + "resolve_test." + std::to_string(getpid());
  MockNameServer server_;
  Sources sources_ = {directory_ + "/resolv.conf", directory_ + "/hosts", directory_ + "/nsswitch.conf",
                      server_.text()};
};

TEST_F(Resolver, ReadsResolvConfAsGoDoes) {
  sources_.servers.clear();
  Write(sources_.resolv_conf,
        "# nameserver 10.0.0.9\nnameserver bad\nnameserver 10.0.0.1 # first\r\n "
        "nameserver\tfe80::1%lo\nnameserver 0.0.0.0\n"
        "nameserver 10.0.0.4\nsearch old.test\nsearch a.test. . b.test\ndomain\n"
        "options ndots:99 timeout:0 attempts:3 unknown\noptions rotate single-request use-vc");

  EXPECT_EQ(ReadConfig(sources_), (Config{.servers = {{"10.0.0.1"}, {"fe80::1%lo"}, {"127.0.0.1"}},
                                          .search = {"a.test", "b.test"},
                                          .ndots = 15,
                                          .attempts = 3,
                                          .timeout = std::chrono::seconds(1),
                                          .rotates = true,
                                          .is_sequential = true,
                                          .uses_tcp = true}));
}

TEST_F(Resolver, AMissingOrEmptyResolvConfMeansThisMachine) {
  sources_.servers.clear();
  Write(sources_.resolv_conf, "");
  const Config empty = ReadConfig(sources_);
  std::filesystem::remove(sources_.resolv_conf);

  EXPECT_EQ(ReadConfig(sources_), empty);
  EXPECT_EQ(empty.servers, (std::vector<NameServer>{{"127.0.0.1"}, {"::1"}}));
  EXPECT_EQ(empty.timeout, std::chrono::seconds(5));
  EXPECT_EQ(empty.attempts, 2);
}

TEST_F(Resolver, CandidatesFollowNdots) {
  Config config = {.search = {"a.test", "b.test"}};
  EXPECT_EQ(ListCandidates(config, "m"), (Texts{"m.a.test", "m.b.test", "m"}));
  EXPECT_EQ(ListCandidates(config, "m.x"), (Texts{"m.x", "m.x.a.test", "m.x.b.test"}));
  EXPECT_EQ(ListCandidates(config, "m."), Texts{"m"});
  config.ndots = 0;
  EXPECT_EQ(ListCandidates(config, "m"), (Texts{"m", "m.a.test", "m.b.test"}));
  for (const char* const name : {"", ".", "a..b", "-a", "a b", "1.2.3", "a.ONION."})
    EXPECT_EQ(ListCandidates(config, name), Texts{}) << name;
}

TEST_F(Resolver, AFailingSearchDomainDoesNotEndTheSearch) {
  Configure("search a.test . b.test c.test d.test e.test\noptions ndots:5");
  server_.SetBoth("m.test.a.test", {.code = kServFail});
  server_.SetBoth("m.test.b.test", {.code = kRefused});
  server_.SetBoth("m.test.c.test", {});
  server_.SetBoth("m.test.d.test", {.is_referral = true});
  server_.SetIpv4("m.test", "10.0.0.1");

  EXPECT_EQ(LookUp("m.test"), "10.0.0.1:1");
  EXPECT_EQ(server_.TakeQueries(),
            (Texts{"m.test.a.test", "m.test.a.test", "m.test.b.test", "m.test.b.test", "m.test.c.test",
                   "m.test.d.test", "m.test.d.test", "m.test.e.test", "m.test"}));
}

TEST_F(Resolver, ABareNameThatFailsIsStillSearched) {
  Configure("search a.test\noptions ndots:0");
  server_.SetBoth("m", {.code = kServFail});
  EXPECT_EQ(LookUp("m"), "the name server " + server_.text() + " responded with SERVFAIL");

  server_.SetIpv4("m.a.test", "10.0.0.1");
  EXPECT_EQ(LookUp("m"), "10.0.0.1:1");
}

TEST_F(Resolver, ASilentSearchDomainIsSkippedAfterItsTimeout) {
  Configure("search a.test\noptions timeout:1 attempts:1");
  server_.SetBoth("m.a.test", {.is_dropped = true});
  server_.SetIpv4("m", "10.0.0.1");
  EXPECT_EQ(LookUp("m"), "10.0.0.1:1");
}

TEST_F(Resolver, TheNextServerIsQueriedAfterAFailureButNotAfterADenial) {
  MockNameServer second;
  sources_.servers += "," + second.text();
  server_.SetBoth("failing.test", {.code = kRefused});
  server_.Set("damaged.test", RecordType::kA,
              {.records = {EncodeIp("10.0.0.9")}, .needs_tcp = true, .cut_bytes = 3});
  for (const char* const name : {"failing.test", "damaged.test", "denied.test"})
    second.SetIpv4(name, "10.0.0.2");

  EXPECT_EQ(LookUp("failing.test"), "10.0.0.2:1");
  EXPECT_EQ(LookUp("damaged.test"), "10.0.0.2:1");
  EXPECT_EQ(LookUp("denied.test"), "absent");
}

TEST_F(Resolver, NothingIsCached) {
  EXPECT_EQ(LookUp("m.test"), "absent");
  server_.SetIpv4("m.test", "10.0.0.1");
  EXPECT_EQ(LookUp("m.test"), "10.0.0.1:1");
  server_.SetIpv4("m.test", "10.0.0.2");
  EXPECT_EQ(LookUp("m.test"), "10.0.0.2:1");
}

TEST_F(Resolver, OneAddressFamilyIsEnough) {
  server_.SetBoth("four.test", {.code = kServFail});
  server_.SetIpv4("four.test", "10.0.0.1");
  server_.SetBoth("six.test", {.code = kNxDomain});
  server_.Set("six.test", RecordType::kAaaa, {.records = {EncodeIp("fd00::1")}, .has_alias = true});
  EXPECT_EQ(LookUp("four.test"), "10.0.0.1:1");
  EXPECT_EQ(LookUp("six.test"), "[fd00::1]:1");

  server_.Set("four.test", RecordType::kAaaa, {.is_dropped = true});
  HostLookup lookup("four.test", 1, sources_);
  while (lookup.ListAddresses().empty())
    ASSERT_FALSE(lookup.Await(std::chrono::steady_clock::now() + std::chrono::milliseconds(1)));
  EXPECT_EQ(Describe(lookup), "10.0.0.1:1");
}

TEST_F(Resolver, ATruncatedResponseIsRepeatedOverTcp) {
  server_.Set("m.test", RecordType::kA,
              {.records = {EncodeIp("10.0.0.1"), EncodeIp("10.0.0.2")}, .needs_tcp = true});
  EXPECT_EQ(LookUp("m.test"), "10.0.0.1:1 10.0.0.2:1");
  EXPECT_EQ(server_.TakeQueries(), (Texts{"m.test", "m.test by TCP"}));

  Configure("options use-vc single-request");
  EXPECT_EQ(LookUp("m.test"), "10.0.0.1:1 10.0.0.2:1");
  EXPECT_EQ(server_.TakeQueries(), Texts{"m.test by TCP"});
}

TEST_F(Resolver, TheHostsFileIgnoresCaseAndFinalDots) {
  Write(sources_.hosts,
        "fd00::1 m.test\n10.0.0.1 other M.Test. # not.test\nbad m.test\n10.0.0.2\tm.test\r\n");
  for (const char* const name : {"m.test", "m.TEST."})
    EXPECT_EQ(LookUp(name), "10.0.0.1:1 10.0.0.2:1 [fd00::1]:1");
  EXPECT_EQ(LookUp("localhost"), "127.0.0.1:1 [::1]:1");
  EXPECT_EQ(server_.TakeQueries(), Texts{});
  EXPECT_EQ(LookUp("not.test"), "absent");
  EXPECT_EQ(FindNamesInHostsFile(sources_.hosts, ParseAddress("10.0.0.1")), (Texts{"other", "M.Test"}));
}

TEST_F(Resolver, NsswitchOrdersTheSources) {
  Write(sources_.hosts, "10.0.0.1 both.test file.test\n");
  for (const char* const name : {"both.test", "dns.test"}) server_.SetIpv4(name, "10.0.0.2");
  const std::pair<const char*, const char*> cases[] = {
      {"passwd: files", "10.0.0.1:1 10.0.0.1:1 10.0.0.2:1"},
      {"hosts: files mdns4_minimal [NOTFOUND=return] dns", "10.0.0.1:1 10.0.0.1:1 10.0.0.2:1"},
      {"hosts: mymachines resolve [!UNAVAIL=return] files dns", "10.0.0.1:1 10.0.0.1:1 10.0.0.2:1"},
      {"hosts: resolve files", "10.0.0.2:1 10.0.0.1:1 10.0.0.2:1"},
      {"hosts:dns files", "10.0.0.2:1 10.0.0.1:1 10.0.0.2:1"},
      {"hosts: files [ NOTFOUND=return ] # dns", "10.0.0.1:1 10.0.0.1:1 absent"},
      {"hosts: dns", "10.0.0.2:1 absent 10.0.0.2:1"}};
  for (const auto& [line, expected] : cases) {
    Write(sources_.nsswitch, line);
    EXPECT_EQ(LookUp("both.test") + " " + LookUp("file.test") + " " + LookUp("dns.test"), expected) << line;
  }
}

TEST_F(Resolver, AWaitingLookupFollowsAChangeOfTheFiles) {
  Configure("search silent.test\noptions timeout:3600");
  server_.SetBoth("m.silent.test", {.is_dropped = true});
  server_.SetIpv4("m.new.test", "10.0.0.1");
  HostLookup lookup("m", 1, sources_);
  EXPECT_FALSE(lookup.Await({}));
  EXPECT_EQ(Describe(lookup), "the name server " + server_.text() + " has not responded");

  Configure("search new.test");
  EXPECT_TRUE(lookup.Await(std::chrono::steady_clock::now() + std::chrono::minutes(1)));
  EXPECT_EQ(Describe(lookup), "10.0.0.1:1");
}

TEST_F(Resolver, FindsServicesAndTheNamesOfAddresses) {
  server_.Set(
      "_etcd._tcp.x.test", RecordType::kSrv,
      {.records = {"\0\1\0\0\x09\x4c"s + EncodeName("b.test"), "\0\2\0\0\x09\x4b"s + EncodeName("a.test")}});
  server_.Set("7.2.0.192.in-addr.arpa", RecordType::kPtr,
              {.records = {EncodeName("a.test"), EncodeName("b.test")}});
  std::string error;
  Texts targets;
  for (const ServiceHost& one : ResolveService("_etcd._tcp.x.test.", &error, server_.text().c_str()))
    targets.push_back(one.host + ":" + std::to_string(one.port) + " " + std::to_string(one.priority));
  bool is_answered = false;

  EXPECT_EQ(targets, (Texts{"a.test:2379 2", "b.test:2380 1"})) << error;
  EXPECT_EQ(ResolveNames(ParseAddress("192.0.2.7"), &is_answered, server_.text().c_str()),
            (Texts{"a.test", "b.test"}));
  EXPECT_TRUE(is_answered);
  EXPECT_EQ(resolve_detail::FormatReverseName(ParseAddress("2001:db8::a1")),
            "1.a.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.8.b.d.0.1.0.0.2.ip6.arpa.");
}

// Each pair is a destination and its source address, which is empty without a route.
std::string OrderDestinations(const std::vector<std::pair<std::string, std::string>>& routes) {
  std::vector<Address> addresses;
  std::map<std::string, std::optional<Address>> sources;
  for (const auto& [to, from] : routes) {
    addresses.push_back(ParseAddress(to));
    if (!from.empty()) sources[addresses.back().ToString()] = ParseAddress(from);
  }
  std::string text;
  for (const Address& address :
       OrderForDialing(addresses, [&](const Address& to) { return sources[to.ToString()]; }))
    text.append(text.empty() ? "" : " ").append(address.ToString());
  return text;
}

TEST(DialOrder, FollowsRfc6724AndAlternatesTheFamilies) {
  const std::pair<std::string, std::string> four = {"10.0.0.1", "10.0.0.9"};
  EXPECT_EQ(OrderDestinations({four, {"2001:db8::1", "2001:db8::9"}}), "[2001:db8::1]:1 10.0.0.1:1");
  EXPECT_EQ(OrderDestinations({{"2001:db8::1", ""}, four}), "10.0.0.1:1 [2001:db8::1]:1");
  EXPECT_EQ(OrderDestinations({{"2001:db8::1", "fe80::9"}, four}), "10.0.0.1:1 [2001:db8::1]:1");
  EXPECT_EQ(OrderDestinations({{"2001:db8::1", "fd00::9"}, four}), "10.0.0.1:1 [2001:db8::1]:1");
  EXPECT_EQ(OrderDestinations({{"fd00::1", "fd00::9"}, four}), "10.0.0.1:1 [fd00::1]:1");
  EXPECT_EQ(OrderDestinations({{"::1", "::1"}, {"127.0.0.1", "127.0.0.1"}}), "127.0.0.1:1 [::1]:1");
  EXPECT_EQ(OrderDestinations({four, {"2001:db8:1::1", "2001:db8::9"}, {"2001:db8::1", "2001:db8::9"}}),
            "[2001:db8::1]:1 10.0.0.1:1 [2001:db8:1::1]:1");
}

}  // namespace
}  // namespace keyway::dns
