// SPDX-License-Identifier: Apache-2.0
#include "wire.h"

#include <gtest/gtest.h>

namespace keyway::transport_tcp {
namespace {

TEST(Wire, HelloComesBackAsItWasEncoded) {
  const std::string bytes = EncodeHello("etcd-cluster", 0x1234, 0xabcd);
  Message message;
  const char* error = nullptr;
  Hello hello;

  ASSERT_EQ(Parse(bytes, kFrameBytesMax, &message, &error), ParseResult::kMessage);
  ASSERT_TRUE(DecodeHello(message.payload, &hello));

  EXPECT_EQ(message.header.kind, Kind::kHello);
  EXPECT_EQ(message.bytes, bytes.size());
  EXPECT_EQ(hello.sender, 0x1234u);
  EXPECT_EQ(hello.target, 0xabcdu);
  EXPECT_EQ(hello.token, "etcd-cluster");
}

TEST(Wire, WelcomeWithoutANumberIsOneToo) {
  uint64_t acceptor = 0, number = 7;
  EXPECT_TRUE(DecodeWelcome(std::string("\x05\0\0\0\0\0\0\0", 8), &acceptor, &number));
  EXPECT_EQ(acceptor, 5u);
  EXPECT_EQ(number, 0u);
  EXPECT_TRUE(DecodeWelcome(EncodeWelcome(5, 6).substr(kHeaderBytes), &acceptor, &number));
  EXPECT_EQ(number, 6u);
}

TEST(Wire, EveryPrefixNeedsMore) {
  const std::string bytes = Encode(Kind::kData, "some payload");
  for (size_t size = 0; size < bytes.size(); ++size) {
    Message message;
    const char* error = nullptr;
    EXPECT_EQ(Parse(std::string_view(bytes).substr(0, size), kFrameBytesMax, &message, &error),
              ParseResult::kNeedMore);
    EXPECT_EQ(message.bytes, size < kHeaderBytes ? kHeaderBytes : bytes.size());
  }
}

TEST(Wire, EveryFlippedBitIsNoticed) {
  const std::string bytes = Encode(Kind::kData, "some payload");
  for (size_t bit = 0; bit < bytes.size() * 8; ++bit) {
    std::string flipped = bytes;
    flipped[bit / 8] = static_cast<char>(flipped[bit / 8] ^ (1 << (bit % 8)));
    Message message;
    const char* error = nullptr;
    // A larger size waits for bytes that never come; all else is wrong at once.
    EXPECT_NE(Parse(flipped, kFrameBytesMax, &message, &error), ParseResult::kMessage) << "bit " << bit;
  }
}

TEST(Wire, MessageOverTheLimitIsRefusedByItsHeader) {
  char header[kHeaderBytes];
  WriteHeader({kVersion, Kind::kData, 0, kFrameBytesMax + 1}, header);
  Message message;
  const char* error = nullptr;

  EXPECT_EQ(Parse({header, kHeaderBytes}, kFrameBytesMax, &message, &error), ParseResult::kBad);
  EXPECT_STREQ(error, "message over the size limit");

  WriteHeader({kVersion, Kind::kPing, 0, kGreetingBytesMax + 1}, header);
  EXPECT_EQ(Parse({header, kHeaderBytes}, kFrameBytesMax, &message, &error), ParseResult::kBad);
}

TEST(Wire, AnotherProtocolIsToldByItsFirstByte) {
  Message message;
  const char* error = nullptr;
  EXPECT_EQ(Parse("G", kFrameBytesMax, &message, &error), ParseResult::kBad);
  EXPECT_STREQ(error, "not the Keyway peer protocol");
  for (const char* greeting : {"\x16", "\x16\x03\x01", "\x15\x03\x03 a whole header and more"}) {
    EXPECT_EQ(Parse(greeting, kFrameBytesMax, &message, &error), ParseResult::kBad);
    EXPECT_EQ(std::string_view(error).substr(0, 13), "received TLS ");
  }
}

}  // namespace
}  // namespace keyway::transport_tcp
