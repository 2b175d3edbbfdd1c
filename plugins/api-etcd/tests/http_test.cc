// SPDX-License-Identifier: Apache-2.0
//
// The HTTP/1.1 paths, their parser, and the same paths over HTTP/2.
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "api_fixture.h"
#include "http2/gzip.h"
#include "http1/http1.h"
#include "keyway/plugin.hpp"

namespace keyway::api_etcd::testing {
namespace {

std::string Get(int port, const std::string& target, const std::string& method = "GET") {
  return Http1(port, method + " " + target + " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
}
std::string BodyOf(const std::string& response) {
  const size_t end = response.find("\r\n\r\n");
  return end == std::string::npos ? "" : response.substr(end + 4);
}

TEST(Http, PathsAnswerAsEtcdDoes) {
  Api api;
  EXPECT_EQ(BodyOf(Get(api.port(), "/health")), "{\"health\":\"true\",\"reason\":\"\"}");
  EXPECT_EQ(BodyOf(Get(api.port(), "/livez")), "ok\n");
  EXPECT_EQ(BodyOf(Get(api.port(), "/livez?verbose")), "[+]serializable_read ok\nok\n");
  EXPECT_EQ(BodyOf(Get(api.port(), "/readyz?verbose&exclude=non_learner")),
            "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\nok\n");
  EXPECT_EQ(BodyOf(Get(api.port(), "/readyz/linearizable_read")), "ok\n");
  EXPECT_EQ(BodyOf(Get(api.port(), "/version")),
            "{\"etcdserver\":\"3.7.1\",\"etcdcluster\":\"3.7.0\",\"storage\":\"3.7.0\"}");
  EXPECT_EQ(BodyOf(Get(api.port(), "/metrics")), "fake_metric 1\n");
  EXPECT_TRUE(Get(api.port(), "/nope").starts_with("HTTP/1.1 404 Not Found\r\n"));
  EXPECT_TRUE(Get(api.port(), "/livez/nope").starts_with("HTTP/1.1 404"));
  EXPECT_TRUE(Get(api.port(), "/livezz").starts_with("HTTP/1.1 404"));
  EXPECT_TRUE(Get(api.port(), "/health", "POST").starts_with("HTTP/1.1 405"));
  EXPECT_NE(Get(api.port(), "/health", "PUT").find("\r\nAllow: GET\r\n"), std::string::npos);
}

TEST(Http, AProbeIsNoClient) {
  Api api;
  Get(api.port(), "/livez");
  EXPECT_EQ(api.kernel().last_caller(), "internal");
}

TEST(Http, HealthFailsWithoutALeaderAndReadyzOnALearner) {
  Api api;
  api.kernel().SetLeader(0, 1);
  std::string response = Get(api.port(), "/health");
  EXPECT_TRUE(response.starts_with("HTTP/1.1 503"));
  EXPECT_EQ(BodyOf(response), "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n");
  EXPECT_TRUE(Get(api.port(), "/health?serializable=true").starts_with("HTTP/1.1 200"));
  api.kernel().SetLearner(true);
  response = Get(api.port(), "/readyz");
  EXPECT_TRUE(response.starts_with("HTTP/1.1 503"));
  EXPECT_NE(response.find("[-]non_learner failed: not supported for learner\n"), std::string::npos);
}

TEST(Http, NoReadinessCheckPassesWhileTheMemberStarts) {
  Api api;
  const auto passes = [&](const char* path) { return Get(api.port(), path).starts_with("HTTP/1.1 200"); };
  api.kernel().SetImpairment(KW_IMPAIRED_STARTING);
  for (const char* path :
       {"/readyz", "/readyz/linearizable_read", "/readyz/serializable_read", "/readyz/non_learner",
        "/readyz?exclude=linearizable_read", "/health", "/health?exclude=NOSPACE"}) {
    EXPECT_FALSE(passes(path)) << path;
  }
  EXPECT_TRUE(passes("/livez"));
  EXPECT_TRUE(passes("/health?serializable=true"));

  // The other members may be started only after this check has passed.
  api.kernel().SetLeader(0, Clock(api.kernel().host()).MonoNs());
  api.kernel().Advance(60'000'000'000);
  EXPECT_TRUE(passes("/readyz?exclude=linearizable_read"));
  EXPECT_FALSE(passes("/readyz"));
  EXPECT_FALSE(passes("/health"));
}

TEST(Http, HealthAndReadyzTellOfTheAlarmCorrupt) {
  Api api;
  api.kernel().SetCorrupt(true);
  const std::string response = Get(api.port(), "/readyz");
  EXPECT_TRUE(response.starts_with("HTTP/1.1 503"));
  EXPECT_NE(response.find("[-]data_corruption failed: alarm activated: CORRUPT\n"), std::string::npos);
  EXPECT_TRUE(Get(api.port(), "/livez").starts_with("HTTP/1.1 200"));
  EXPECT_EQ(BodyOf(Get(api.port(), "/health")), "{\"health\":\"false\",\"reason\":\"ALARM CORRUPT\"}\n");
  EXPECT_TRUE(Get(api.port(), "/health?exclude=CORRUPT").starts_with("HTTP/1.1 200"));
}

TEST(Http, HealthTellsOfTheAlarmNospaceAndReadyzDoesNot) {
  Api api;
  api.kernel().SetNoSpace(true);
  EXPECT_EQ(BodyOf(Get(api.port(), "/health")), "{\"health\":\"false\",\"reason\":\"ALARM NOSPACE\"}\n");
  EXPECT_TRUE(Get(api.port(), "/health?exclude=NOSPACE").starts_with("HTTP/1.1 200"));
  EXPECT_TRUE(Get(api.port(), "/readyz").starts_with("HTTP/1.1 200"));
}

TEST(Http, KeepAliveServesPipelinedRequestsInOrder) {
  Api api;
  const int fd = Connect(api.port());
  const std::string requests =
      "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\nGET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"
      "HEAD /version HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
  send(fd, requests.data(), requests.size(), 0);
  const std::string all = ReadAll(fd);
  close(fd);

  const size_t live = all.find("ok\n");
  const size_t version = all.find("etcdserver");
  ASSERT_NE(live, std::string::npos);
  ASSERT_NE(version, std::string::npos);
  EXPECT_LT(live, version);
  EXPECT_EQ(all.find("etcdserver", version + 10), std::string::npos);  // HEAD has no body.
  EXPECT_NE(all.find("Connection: close"), std::string::npos);
}

TEST(Http, ARequestInBytesIsARequest) {
  Api api;
  const int fd = Connect(api.port());
  const std::string request = "GET /livez HTTP/1.0\r\nHost: localhost\r\n\r\n";
  for (const char byte : request) ASSERT_EQ(send(fd, &byte, 1, 0), 1);
  EXPECT_EQ(BodyOf(ReadAll(fd)), "ok\n");
  close(fd);
}

// It goes out in pieces.
TEST(Http, ALongAnswerComesWholeAndTheNextOneAfterIt) {
  Api api;
  std::string text;
  for (int i = 0; text.size() < 3'000'000; ++i) text += std::to_string(i) + "\n";
  api.kernel().exposition = text;
  const std::string get = " HTTP/1.1\r\nHost: localhost\r\n";

  const std::string answers =
      Http1(api.port(), "GET /metrics" + get + "\r\n" + "GET /version" + get + "Connection: close\r\n\r\n");

  const size_t begin = answers.find("\r\n\r\n") + 4;
  EXPECT_TRUE(answers.substr(begin, text.size()) == text);
  EXPECT_TRUE(answers.substr(begin + text.size()).starts_with("HTTP/1.1 200 OK\r\n"));
}

// Not every observer writes Prometheus' format.
TEST(Http, MetricsAreServedAsTheTypeThatTheObserverNames) {
  Api api;
  const std::string answer =
      Http1(api.port(), "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
  EXPECT_NE(answer.find("text/fake; version=7\r\n"), std::string::npos) << answer;
}

// Each scrape was 230 KB.
TEST(Http, MetricsArePackedForWhoTakesGzip) {
  Api api;
  api.kernel().exposition = std::string(100'000, 'x');
  const auto get = [&](const std::string& codings) {
    return Http1(api.port(), "GET /metrics HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: " + codings +
                                 "\r\nConnection: close\r\n\r\n");
  };

  const std::string packed = get("deflate, gzip;q=0.8");

  EXPECT_NE(packed.find("\r\nContent-Encoding: gzip\r\n"), std::string::npos);
  EXPECT_LT(packed.size(), 5000u);
  const std::string body = BodyOf(packed);
  Buffer text;
  ASSERT_EQ(GzipDecompress(Slice(body), 1 << 20, &text), Inflated::kOk);
  EXPECT_EQ(View(text.slice()), api.kernel().exposition);
  for (const char* const codings : {"deflate", "gzip;q=0", "xgzip"}) {
    EXPECT_EQ(BodyOf(get(codings)), api.kernel().exposition) << codings;
  }
}

TEST(Http, ManyWhoAskForTheMetricsAtOnceGetOneText) {
  Api api;
  constexpr int kCount = 50;
  std::string bytes = std::string(kMagic) + H2Frame(4, 0, 0, "");
  const std::string head = HeaderField(":method", "GET") + HeaderField(":scheme", "http") +
                           HeaderField(":path", "/metrics") + HeaderField(":authority", "localhost");
  for (uint32_t i = 0; i < kCount; ++i) bytes += H2Frame(1, 5, 2 * i + 1, head);
  const auto answers = [](const std::string& so_far) {
    int count = 0;
    for (size_t at = 0; (at = so_far.find("fake_metric 1\n", at)) != std::string::npos; ++at) ++count;
    return count;
  };

  const int fd = Connect(api.port());
  ASSERT_EQ(send(fd, bytes.data(), bytes.size(), MSG_NOSIGNAL), static_cast<ssize_t>(bytes.size()));
  const std::string answered =
      ReadAll(fd, [&](const std::string& so_far) { return answers(so_far) == kCount; });
  close(fd);

  EXPECT_EQ(answers(answered), kCount);
  EXPECT_EQ(api.kernel().exposition_renders, 1);
}

TEST(Http, TheSamePathsOverHttp2) {
  Api api;
  Client client(api.port());
  const int32_t version = client.Open("/version", {}, "", true, "", "GET");
  const int32_t ready = client.Open("/readyz", {}, "", true, "", "GET");
  const int32_t missing = client.Open("/nope", {}, "", true, "", "GET");
  const int32_t post = client.Open("/health", {}, "{}", true, "application/json");
  ASSERT_TRUE(client.Until([&] {
    return client.reply(version).is_closed && client.reply(ready).is_closed &&
           client.reply(missing).is_closed && client.reply(post).is_closed;
  }));

  EXPECT_EQ(client.reply(version).headers[":status"], "200");
  EXPECT_EQ(client.reply(version).headers["content-type"], "application/json");
  EXPECT_EQ(client.reply(ready).body, "ok\n");
  EXPECT_EQ(client.reply(missing).headers[":status"], "404");
  EXPECT_EQ(client.reply(post).headers[":status"], "405");
}

TEST(Http, AConnectionThatVanishesDuringAProbeIsFine) {
  Api api;
  api.kernel().Pause();
  const int fd = Connect(api.port());
  const std::string request = "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n";
  send(fd, request.data(), request.size(), 0);
  while (api.kernel().requests_waiting() == 0) usleep(1000);
  close(fd);
  while (api.kernel().Cell("keyway_client_connections") != 0) usleep(1000);
  api.kernel().Resume();
  EXPECT_EQ(BodyOf(Get(api.port(), "/livez")), "ok\n");
}

TEST(Http, UnixSocketsWork) {
  const std::string path = "api_etcd_test." + std::to_string(getpid()) + ".sock";
  Api api(ApiOptions{{"listen", "unix://" + path}});
  kw_error error = {};
  error.size = sizeof error;
  ASSERT_EQ(api.Start(&error), KW_OK) << error.text;
  const int fd = socket(AF_UNIX, SOCK_STREAM, 0);
  sockaddr_un address = {};
  address.sun_family = AF_UNIX;
  path.copy(address.sun_path, path.size());
  ASSERT_EQ(connect(fd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
  const std::string request = "GET /livez HTTP/1.0\r\n\r\n";
  send(fd, request.data(), request.size(), 0);
  EXPECT_EQ(BodyOf(ReadAll(fd)), "ok\n");
  close(fd);
  api.Stop();
  EXPECT_NE(access(path.c_str(), F_OK), 0);
}

TEST(Http1Parser, AcceptsHeadsAndRefusesWhatIsNotOne) {
  Http1Request request;
  const std::string good = "GET /a?b=c HTTP/1.1\r\nHost: x\r\nConnection: Keep-Alive\r\n\r\nrest";
  EXPECT_EQ(ParseHttp1Head(good, &request), static_cast<ssize_t>(good.size() - 4));
  EXPECT_EQ(request.method, "GET");
  EXPECT_EQ(request.target, "/a?b=c");
  EXPECT_TRUE(request.keeps_alive);
  EXPECT_GT(ParseHttp1Head("GET / HTTP/1.0\r\n\r\n", &request), 0);
  for (size_t cut = 0; cut < good.size() - 4; ++cut) {
    Http1Request partial;
    EXPECT_EQ(ParseHttp1Head(good.substr(0, cut), &partial), 0) << cut;
  }
  for (const char* bad :
       {"GET / HTTP/2.0\r\n\r\n", "GET  / HTTP/1.1\r\n\r\n", "GET x HTTP/1.1\r\n\r\n",
        "G T / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\n\n", "GET / HTTP/1.1\r\nNo colon\r\n\r\n",
        "GET / HTTP/1.1\r\n Folded: x\r\n\r\n", "GET / HTTP/1.1\r\nA : x\r\n\r\n",
        "GET / HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n", "GET / HTTP/1.1\r\n\r\n",
        "GET / HTTP/1.1\r\nHost:\r\nHost: x\r\n\r\n", "\r\n\r\n"}) {
    Http1Request refused;
    EXPECT_EQ(ParseHttp1Head(bad, &refused), -1) << bad;
  }
}

// With client_certificate = "required" no probe got an answer.
TEST(Http, ProbesHaveAPortOfTheirOwnAndNothingElse) {
  const int port = FreePort();
  Api api(ApiOptions{{"probe_listen", "http://127.0.0.1:" + std::to_string(port)}});

  EXPECT_EQ(BodyOf(Get(port, "/readyz")), "ok\n");
  EXPECT_TRUE(Get(port, "/health").starts_with("HTTP/1.1 200"));

  const std::string put =
      Http1(port, "POST /v3/kv/put HTTP/1.0\r\nContent-Length: 14\r\n\r\n{\"key\":\"YQ==\"}");
  EXPECT_TRUE(put.starts_with("HTTP/1.1 404")) << put;
  EXPECT_TRUE(Get(port, "/keyway/plugins").starts_with("HTTP/1.1 404"));
  EXPECT_EQ(Http1(port, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), "");
}

// A proxy that goes by the length would have passed on the second one as part of the first.
TEST(Http, NoSecondRequestIsHiddenInTheBodyOfTheFirst) {
  Api api;
  const std::string hidden = "0\r\n\r\nGET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
  const auto ask = [&](const std::string& encoding) {
    return Http1(api.port(),
                 "POST /v3/kv/range HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: " + encoding +
                     "\r\nContent-Length: " + std::to_string(hidden.size()) + "\r\n\r\n" + hidden);
  };
  for (const char* unknown :
       {"identity", "xchunked", "gzip", "chunked, identity", "chunked\r\nTransfer-Encoding: chunked", ""}) {
    const std::string response = ask(unknown);
    EXPECT_TRUE(response.starts_with("HTTP/1.1 501 Not Implemented\r\n")) << unknown << ": " << response;
    EXPECT_EQ(response.find("HTTP/1.1", 1), std::string::npos) << unknown << ": " << response;
  }
  const std::string response = ask("Chunked");
  EXPECT_TRUE(response.starts_with("HTTP/1.1 400 Bad Request\r\n")) << response;  // No key.
  EXPECT_EQ(response.find("HTTP/1.1", 1), std::string::npos) << response;
}

}  // namespace
}  // namespace keyway::api_etcd::testing
