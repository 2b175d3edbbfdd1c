// SPDX-License-Identifier: Apache-2.0
#include "text/host_port.h"

#include <gtest/gtest.h>

namespace keyway {
namespace {

TEST(HostPort, SplitsAtTheLastColonOutsideBrackets) {
  EXPECT_EQ(SplitHostPort("[::1]:2379").host, "[::1]");
  EXPECT_EQ(SplitHostPort("[::1]:2379").port, 2379);
  EXPECT_EQ(SplitHostPort(":0").port, 0);
  EXPECT_EQ(SplitHostPort("a:http").port_text, "http");
  for (const char* text : {"", "a", "[::1]"}) EXPECT_FALSE(SplitHostPort(text).port_text) << text;
  for (const char* text : {"a:", "a:65536", "a:-1", "a:+1", "a:1x"})
    EXPECT_FALSE(SplitHostPort(text).port) << text;
}

TEST(HostPort, ANameThatResemblesLoopbackIsNotLoopback) {
  for (const char* text : {"localhost", "localhost:1", "127.8.0.1:1", "[::1]", "[::1]:1"})
    EXPECT_TRUE(SplitHostPort(text).IsLoopback()) << text;
  for (const char* text : {"", ":1", "127.0.0.1.example.com", "localhost.example.com:1", "[::]:1", "0.0.0.0"})
    EXPECT_FALSE(SplitHostPort(text).IsLoopback()) << text;
}

}  // namespace
}  // namespace keyway
