// SPDX-License-Identifier: Apache-2.0
#include "http_server/http_server.h"

#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <format>
#include <optional>
#include <vector>

#include "keyway/url.hpp"

namespace keyway::http_server {
namespace {

constexpr std::string_view kGet = "GET /a?b HTTP/1.1\r\nX-Name:  c\r\n\r\n";

// Stands in for TLS: it drops the handshake byte, and marks the end of the response.
class MarkedStream : public Stream {
 public:
  explicit MarkedStream(int socket) : socket_(socket) {
    char first = 0;
    EXPECT_EQ(::recv(socket_, &first, 1, 0), 1);
  }
  ssize_t Read(std::span<char> buffer) override { return ::recv(socket_, buffer.data(), buffer.size(), 0); }
  ssize_t Write(std::string_view bytes) override { return ::send(socket_, bytes.data(), bytes.size(), 0); }
  void Finish() override { Write("."); }

 private:
  const int socket_;
};

class HttpServerTest : public testing::Test {
 protected:
  ~HttpServerTest() override {
    for (const int socket : sockets_) ::close(socket);
    ::unlink(path_.c_str());
  }
  void Start(std::string_view scheme = "unix") {
    server_.emplace(options_);
    ASSERT_TRUE(server_->Start(std::vector{std::format("{}://{}", scheme, path_)}).ok());
  }
  int Send(std::string_view bytes) {
    Address address;
    NumericAddress({.is_unix = true, .host = path_, .text = ""}, &address);
    const int socket = sockets_.emplace_back(::socket(AF_UNIX, SOCK_STREAM, 0));
    EXPECT_EQ(::connect(socket, reinterpret_cast<const sockaddr*>(&address.storage), address.size), 0);
    ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    return socket;
  }
  static std::string ReadToEnd(int socket) {
    std::string all;
    char buffer[4096];
    for (ssize_t count = 0; (count = ::recv(socket, buffer, sizeof buffer, 0)) > 0;)
      all.append(buffer, static_cast<size_t>(count));
    return all;
  }
  std::string Ask(std::string_view request) { return ReadToEnd(Send(request)); }

  const std::string path_ = std::format("{}http-{}.sock", testing::TempDir(), ::getpid());
  const std::string large_ = std::string(8 << 20, 'x');
  std::atomic<int> now_s_ = 0;
  Options options_ = {.handle =
                          [this](const Request& request) {
                            if (request.path == "/large") return large_;
                            return std::format("{}|{}|{}|{}", request.method, request.path, request.query,
                                               request.FindHeader("x-name"));
                          },
                      .read_clock = [this] { return std::chrono::seconds(now_s_); }};
  std::vector<int> sockets_;
  std::optional<Server> server_;
};

TEST_F(HttpServerTest, ARequestMayArriveInParts) {
  Start();
  const int socket = Send(kGet.substr(0, kGet.size() - 1));
  EXPECT_EQ(Ask("HEAD / HTTP/1.0\r\n\r\n"), "HEAD|/||");
  ::send(socket, "\n", 1, MSG_NOSIGNAL);
  EXPECT_EQ(ReadToEnd(socket), "GET|/a|b|c");
}

TEST_F(HttpServerTest, BadRequestsGetAStatusOrNoResponse) {
  for (const bool answers : {true, false}) {
    options_.answers_bad_requests = answers;
    Start();
    EXPECT_EQ(Ask("PRI * HTTP/2.0\r\n\r\n").substr(0, 12), answers ? "HTTP/1.1 400" : "");
    EXPECT_EQ(Ask(std::string(options_.request_bytes_max + 1, 'x')).substr(0, 12),
              answers ? "HTTP/1.1 431" : "");
  }
}

TEST_F(HttpServerTest, TheNewestOrTheOldestConnectionGivesWayAtTheLimit) {
  options_.connections_max = 1;
  for (const bool evicts : {false, true}) {
    options_.evicts_oldest = evicts;
    Start();
    const int oldest = Send("");
    EXPECT_EQ(Ask(kGet).empty(), !evicts);
    ::send(oldest, kGet.data(), kGet.size(), MSG_NOSIGNAL);
    EXPECT_EQ(ReadToEnd(oldest).empty(), evicts);
  }
}

TEST_F(HttpServerTest, RequestsAndResponsesHaveTheirOwnDeadlines) {
  constexpr std::string_view kGetLarge = "GET /large HTTP/1.1\r\n\r\n";
  Start();
  const int silent = Send(""), slow = Send(kGetLarge), stalled = Send(kGetLarge);
  // The second response shows that the server has finished the iteration that served the first.
  const auto pass_time_until = [this](int time_s) {
    for (const int step_s : {now_s_.load(), time_s}) {
      now_s_ = step_s;
      for (int i = 0; i < 2; ++i) Ask(kGet);
    }
  };
  pass_time_until(5);
  EXPECT_EQ(ReadToEnd(silent), "");
  EXPECT_EQ(ReadToEnd(slow).size(), large_.size());
  pass_time_until(10);
  EXPECT_LT(ReadToEnd(stalled).size(), large_.size());
}

TEST_F(HttpServerTest, TheSchemeDecidesBetweenTlsAndPlainText) {
  const std::string encrypted = std::format("\x16{}", kGet);
  Start("unixs");
  EXPECT_EQ(Ask(encrypted), "");
  options_.start_tls = [](int socket) { return std::make_unique<MarkedStream>(socket); };
  Start("unixs");
  EXPECT_EQ(Ask(encrypted), "GET|/a|b|c.");
  EXPECT_EQ(Ask(kGet), "");
  Start("unix");
  EXPECT_EQ(Ask(encrypted), "");
}

TEST_F(HttpServerTest, AFailedStartNamesTheUrl) {
  EXPECT_TRUE(absl::IsInvalidArgument(Server(options_).Start(std::vector<std::string>{"ftp://a:1"})));
  const std::string url = std::format("unix://{}/socket", path_);
  EXPECT_EQ(Server(options_).Start(std::vector{url}),
            absl::UnavailableError(std::format("cannot listen on {}: No such file or directory", url)));
}

}  // namespace
}  // namespace keyway::http_server
