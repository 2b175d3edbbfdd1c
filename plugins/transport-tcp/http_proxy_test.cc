// SPDX-License-Identifier: Apache-2.0
//
// The expectations are those of Go's net/http.
#include "transport/http_proxy.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <optional>
#include <string>

namespace keyway::http_proxy {
namespace {

class ProxyChoice : public ::testing::Test {
 protected:
  ProxyChoice() { ClearVariables(); }
  ~ProxyChoice() override { ClearVariables(); }

  static void ClearVariables() {
    for (const char* const name :
         {"HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"})
      unsetenv(name);
  }
  static std::string Choose(const std::string& text) {
    Url target;
    std::string error;
    EXPECT_TRUE(ParseUrl(text, &target, &error)) << error;
    const std::optional<Proxy> proxy = FindProxy(target);
    return proxy.has_value() ? proxy->url.text : "direct";
  }
};

TEST_F(ProxyChoice, FollowsTheSchemeAndSparesThisMachine) {
  setenv("http_proxy", "plain.test", 1);
  EXPECT_EQ(Choose("http://m.test:1"), "http://plain.test:80");
  EXPECT_EQ(Choose("https://m.test:1"), "direct");
  setenv("HTTPS_PROXY", "http://user:secret@[fd00::1]:3128/", 1);
  EXPECT_EQ(Choose("https://m.test:1"), "http://[fd00::1]:3128");
  for (const char* const url :
       {"http://localhost:1", "http://127.1.2.3:1", "https://[::1]:1", "unix://socket"})
    EXPECT_EQ(Choose(url), "direct") << url;
  setenv("HTTP_PROXY", "socks5://other.test:1080", 1);
  EXPECT_EQ(Choose("http://m.test:1"), "direct");
}

TEST_F(ProxyChoice, NoProxyHasDomainsAddressesNetworksAndPorts) {
  setenv("HTTP_PROXY", "proxy.test:1", 1);
  setenv("no_proxy",
         "A.test, .b.test,*.c.test,d.test:2,10.1.0.0/17,fd00::/8,10.9.9.9,[2001:db8::1]:2,1.2.3.4/99", 1);
  for (const char* const host : {"a.test:1", "x.a.test:1", "x.b.test:1", "x.c.test:1", "d.test:2",
                                 "10.1.127.1:1", "[fd12::1]:1", "10.9.9.9:1", "[2001:db8::1]:2"}) {
    EXPECT_EQ(Choose(std::string("http://") + host), "direct") << host;
  }
  for (const char* const host :
       {"xa.test:1", "b.test:1", "c.test:1", "d.test:1", "10.1.128.1:1", "[2001:db8::1]:1", "1.2.3.4:1"}) {
    EXPECT_NE(Choose(std::string("http://") + host), "direct") << host;
  }
  setenv("NO_PROXY", "*", 1);
  EXPECT_EQ(Choose("http://xa.test:1"), "direct");
}

TEST_F(ProxyChoice, ATunnelNeedsASuccessfulResponse) {
  setenv("HTTP_PROXY", "http://u:p%40@proxy.test:1", 1);
  const Url target = {.host = "fd00::1", .port = 2};
  EXPECT_EQ(
      FormatTunnelRequest(FindProxy(target).value_or(Proxy{}), target),
      "CONNECT [fd00::1]:2 HTTP/1.1\r\nHost: [fd00::1]:2\r\nProxy-Authorization: Basic dTpwQA==\r\n\r\n");
  EXPECT_EQ(FindTunnelRefusal("HTTP/1.0 200 Connection established\r\nVia: x\r\n\r\n"), std::nullopt);
  EXPECT_EQ(FindTunnelRefusal("HTTP/1.1 403 Forbidden\r\n\r\n"), "status 403 in response to CONNECT");
  for (const char* const response : {"", "HTTP/1.1 200 OK\r\n", "SSH-2.0 200\r\n\r\n"})
    EXPECT_EQ(FindTunnelRefusal(response), "no valid response to CONNECT") << response;
}

}  // namespace
}  // namespace keyway::http_proxy
