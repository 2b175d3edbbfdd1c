// SPDX-License-Identifier: Apache-2.0
//
// What API plugins with a thread for each client are made of: ask.hpp, watches.hpp and client_threads.hpp.
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <string>
#include <thread>
#include <vector>

#include "keyway/ask.hpp"
#include "keyway/client_threads.hpp"
#include "keyway/testing/kernel.hpp"
#include "keyway/watches.hpp"

namespace keyway {
namespace {

constexpr kw_caller kSomebody = {.kind = KW_CALLER_ANONYMOUS};

// key "a", mod_revision 7, value "1"
constexpr std::string_view kRecord =
    "\x0a\x01"
    "a\x18\x07\x2a\x01"
    "1";

// There is "a" alone. "slow" is answered to who gives up only.
int32_t AnswerTo(const kw_request& request, kw_reply* reply, kw_error* error) {
  static const kw_slice records[] = {Slice(kRecord)};
  static const kw_op_result found = {KW_OP_RANGE, 0, 1, records, 1, nullptr, 0};
  static const kw_op_result none = {KW_OP_RANGE, 0, 0, nullptr, 0, nullptr, 0};
  if (request.kind != KW_REQ_RANGE) return FailDetail(error, KW_UNAVAILABLE, KW_DETAIL_NO_LEADER);
  const std::string_view key = View(reinterpret_cast<const kw_range_request&>(request).range.key);
  if (key == "slow") return KW_PENDING;
  reply->revision = 7;
  reply->results = key == "a" ? &found : &none;
  reply->result_count = 1;
  return KW_OK;
}

TEST(Asker, GivesTheReplyUntilItIsReadAndTheTextOfARefusal) {
  TestKernel kernel(AnswerTo);
  Asker asker(kernel.host(), kSomebody);
  {
    const Answer answer = asker.Range({.key = Slice("a")});
    ASSERT_TRUE(answer.ok());
    ASSERT_EQ(answer->results[0].record_count, 1u);
    EXPECT_EQ(View(RecordOf(answer->results[0].records[0]).value), "1");
    EXPECT_EQ(kernel.held(), 1);
  }
  EXPECT_EQ(kernel.held(), 0);

  const kw_op put = {.kind = KW_OP_PUT, .key = Slice("a")};
  const Answer refusal = asker.Transact({}, {&put, 1});
  EXPECT_EQ(refusal.error().code, KW_UNAVAILABLE);
  EXPECT_STREQ(refusal.text(), "etcdserver: no leader");
}

TEST(Asker, WaitsNoLongerOnceItIsCancelled) {
  TestKernel kernel(AnswerTo);
  Asker asker(kernel.host(), kSomebody);
  std::thread other([&] { asker.Cancel(); });

  EXPECT_EQ(asker.Range({.key = Slice("slow")}).error().code, KW_DEADLINE_EXCEEDED);
  EXPECT_EQ(asker.Range({.key = Slice("slow")}).error().code, KW_DEADLINE_EXCEEDED)
      << "what comes later, too";
  other.join();
}

TEST(Watches, TellOfEachChangeAndEndWithTheKernelsLastWord) {
  TestKernel kernel;
  const kw_event change = {KW_EVENT_PUT, 0, 7, Slice(kRecord), {}};
  std::vector<std::string> seen;
  {
    Watches watches(kernel.host(), kSomebody);
    EXPECT_LT(watches.event(), 0);
    std::string names[] = {"first", "second"};
    for (std::string& name : names) ASSERT_TRUE(watches.Open(Slice("a"), {}, &name));
    kernel.Tell(change);
    while (seen.size() < 2) {
      watches.Take([&](void* name, const kw_event& event) {
        seen.push_back(*static_cast<std::string*>(name) + " " +
                       std::string(View(RecordOf(event.record).key)));
      });
    }
    EXPECT_EQ(watches.open(), 2u);
  }
  EXPECT_EQ(seen, (std::vector<std::string>{"first a", "second a"}));
  EXPECT_EQ(kernel.held(), 0);
}

// Each line is a key, and answered with the number of its records.
class Client {
 public:
  struct Options {};
  static Options ReadOptions(const ConfigReader&) { return {}; }
  Client(const kw_host* host, const Options&, int socket, const kw_caller& caller)
      : stream_(socket), asker_(host, caller) {}
  void Run() {
    while (stream_.Receive()) {
      for (size_t end; (end = stream_.input().find('\n')) != std::string_view::npos; stream_.Take(end + 1)) {
        const Answer answer = asker_.Range({.key = Slice(stream_.input().substr(0, end))});
        if (answer.ok()) stream_.output() += std::to_string(answer->results[0].record_count) + "\n";
      }
      if (!stream_.Flush()) return;
    }
  }
  void End() { asker_.Cancel(); }

 private:
  ClientStream stream_;
  Asker asker_;
};

class ClientThreadsTest : public ::testing::Test {
 protected:
  void SetUp() override {
    const int socket = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    socklen_t size = sizeof address_;
    address_.sin_family = AF_INET;
    address_.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    ASSERT_EQ(::bind(socket, reinterpret_cast<sockaddr*>(&address_), size), 0);
    ASSERT_EQ(::getsockname(socket, reinterpret_cast<sockaddr*>(&address_), &size), 0);
    ::close(socket);
    const std::string listen = "127.0.0.1:" + std::to_string(ntohs(address_.sin_port));
    const kw_config_item items[] = {{"listen", Slice(listen), 0, 0}, {"max_clients", Slice("2"), 0, 0}};
    server_ = std::make_unique<ClientThreads<Client>>(kernel_.host(), ConfigReader(items, 2));
    kw_error error = NoError();
    ASSERT_EQ(server_->Start(&error), KW_OK) << error.text;
  }
  void TearDown() override {
    for (const int client : clients_) ::close(client);
  }
  int Connect() {
    clients_.push_back(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    EXPECT_EQ(::connect(clients_.back(), reinterpret_cast<sockaddr*>(&address_), sizeof address_), 0);
    return clients_.back();
  }
  static void Send(int client, std::string_view text) {
    EXPECT_EQ(::send(client, text.data(), text.size(), MSG_NOSIGNAL), static_cast<ssize_t>(text.size()));
  }
  // So many bytes, or fewer if that was the end.
  static std::string Receive(int client, size_t count) {
    std::string text(count, '\0');
    const ssize_t got = ::recv(client, text.data(), count, MSG_WAITALL);
    return text.substr(0, got > 0 ? static_cast<size_t>(got) : 0);
  }

  TestKernel kernel_{AnswerTo};
  sockaddr_in address_ = {};
  std::vector<int> clients_;
  std::unique_ptr<ClientThreads<Client>> server_;
};

TEST_F(ClientThreadsTest, ServesEachClientInItsOrderAndRefusesWhoIsTooMany) {
  const int first = Connect(), second = Connect();
  Send(first, "slow\n");
  Send(second, "a\nnone\na");
  EXPECT_EQ(Receive(second, 4), "1\n0\n");
  Send(second, "\n");
  EXPECT_EQ(Receive(second, 2), "1\n");
  EXPECT_EQ(Receive(Connect(), 1), "") << "two may come";
  server_->Stop();
}

TEST_F(ClientThreadsTest, StopsWithClientsThatWaitForAnAnswer) {
  const int waits = Connect(), is_silent = Connect();
  Send(is_silent, "a\n");
  EXPECT_EQ(Receive(is_silent, 2), "1\n");
  Send(waits, "slow\n");

  server_->Stop();

  EXPECT_EQ(Receive(waits, 1), "");
  EXPECT_EQ(Receive(is_silent, 1), "");
  EXPECT_EQ(kernel_.held(), 0);
}

TEST(ClientPort, MatchesAddressesAgainstNetworks) {
  for (const char* network : {"10.1.2.3", "10.0.0.0/8", "10.1.2.2/31", "0.0.0.0/0", "::ffff:10.1.2.3"}) {
    EXPECT_TRUE(kw_port_is_in_network("10.1.2.3:7", Slice(network))) << network;
    EXPECT_TRUE(kw_port_is_in_network("[::ffff:10.1.2.3]:7", Slice(network))) << network;
  }
  for (const char* network : {"10.1.2.30", "10.1.2.0/31", "::/0", "unix", "10.1.2.3/", "10.1.2.3/33", "10.1.2.3/8x"})
    EXPECT_FALSE(kw_port_is_in_network("10.1.2.3:7", Slice(network))) << network;
  EXPECT_TRUE(kw_port_is_in_network("[fd00::1]:7", Slice("fd00::/8")));
  EXPECT_FALSE(kw_port_is_in_network("[fd00::1]:7", Slice("0.0.0.0/0")));
}

}  // namespace
}  // namespace keyway
