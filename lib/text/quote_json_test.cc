// SPDX-License-Identifier: Apache-2.0
#include "text/quote_json.h"

#include <gtest/gtest.h>

#include <string_view>

namespace keyway {
namespace {

TEST(QuoteJson, EscapesQuotesAndControlCharacters) {
  EXPECT_EQ(QuoteJson(""), R"("")");
  EXPECT_EQ(QuoteJson("a\"\\/\n\t\x7f"), R"("a\"\\/\n\u0009\u007f")");
  EXPECT_EQ(QuoteJson(std::string_view("\0", 1)), R"("\u0000")");
}

TEST(QuoteJson, KeepsValidUtf8) {
  EXPECT_EQ(QuoteJson("\xc2\x80 \xed\x9f\xbf \xf4\x8f\xbf\xbf"),
            "\"\xc2\x80 \xed\x9f\xbf \xf4\x8f\xbf\xbf\"");
}

TEST(QuoteJson, ReplacesEachInvalidByteAndKeepsTheNextCharacter) {
  EXPECT_EQ(QuoteJson("\xe2\x82\""), R"("\ufffd\ufffd\"")");
  for (const std::string_view invalid : {"", "\x80", "\xc3", "\xc0\xaf", "\xe0\x9f\xbf", "\xed\xa0\x80",
                                         "\xf0\x8f\xbf\xbf", "\xf4\x90\x80\x80", "\xff"}) {
    EXPECT_EQ(MeasureUtf8Character(invalid), 0U) << QuoteJson(invalid);
  }
}

}  // namespace
}  // namespace keyway
