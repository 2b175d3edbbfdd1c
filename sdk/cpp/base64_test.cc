// SPDX-License-Identifier: Apache-2.0
#include "keyway/base64.hpp"

#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "keyway/jwt/base64.hpp"
#include "keyway/key_source.hpp"

namespace keyway {
namespace {

TEST(Base64, MatchesTheVectorsOfRfc4648) {
  const std::pair<std::string, std::string> vectors[] = {
      {"", ""}, {"f", "Zg=="}, {"fo", "Zm8="}, {"foo", "Zm9v"}, {"foobar", "Zm9vYmFy"}, {"\xff\xfe", "//4="}};
  for (const auto& [bytes, text] : vectors) {
    EXPECT_EQ(EncodeBase64(bytes), text);
    EXPECT_EQ(DecodeBase64(text), bytes);
  }
  EXPECT_EQ(EncodeBase64Url("\xfb\xff"), "-_8");
}

TEST(Base64, KeepsEveryByteInEveryPosition) {
  std::string bytes;
  for (int i = 0; i < 3 * 256; ++i) bytes += static_cast<char>(i);
  EXPECT_EQ(DecodeBase64(EncodeBase64(bytes)), bytes);
  EXPECT_EQ(DecodeUnpaddedBase64(EncodeBase64Url(bytes), kBase64Url), bytes);
}

TEST(Base64, RefusesMalformedText) {
  for (const char* text : {"Z", "Zg", "Zg=", "Z===", "====", "Z=g=", "Zg==Zg==", "Zm9 ", "-_8=", "Zm9\xff"}) {
    EXPECT_EQ(DecodeBase64(text), std::nullopt) << text;
  }
  for (const char* text : {"Zm9vY", "Zg==", "+/8"}) {
    EXPECT_EQ(DecodeUnpaddedBase64(text, kBase64Url), std::nullopt) << text;
  }
}

TEST(Base64, OnlyTokensMustBeCanonical) {
  EXPECT_EQ(DecodeBase64("Zh=="), "f");
  EXPECT_EQ(jwt::FromBase64("Zg"), "f");
  EXPECT_EQ(jwt::FromBase64("Zh"), std::nullopt);
}

TEST(Base64, MasterKeysHaveOptionalPaddingOrHexadecimalDigits) {
  const std::string key(KW_KEY_BYTES, '\xff'), padded = EncodeBase64(key);
  for (const std::string& line :
       {padded, padded.substr(0, 43), std::string(32, 'f') + std::string(32, 'F')}) {
    KeySource source;
    ASSERT_EQ(source.Parse(line), "") << line;
    const kw_slice parsed = source.table()->keys[0];
    EXPECT_EQ(std::string(reinterpret_cast<const char*>(parsed.ptr), parsed.len), key);
  }
  for (const std::string& line : {padded + "=", std::string(63, 'f') + "g", "-1" + std::string(62, 'f')}) {
    EXPECT_NE(KeySource().Parse(line), "") << line;
  }
}

}  // namespace
}  // namespace keyway
