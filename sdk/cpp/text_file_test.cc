// SPDX-License-Identifier: Apache-2.0
#include "keyway/text_file.hpp"

#include <gtest/gtest.h>

#include <string>

namespace keyway {
namespace {

using namespace std::string_literals;

std::string Normalize(std::string text) {
  const std::string error = NormalizeText(&text);
  return error.empty() ? text : "error: " + error;
}

TEST(TextFileTest, RemovesWhatEditorsAdd) {
  for (const char* saved :
       {"secret", "secret\n", "secret\r\n", "secret\r", "secret\n\n", "secret\r\n \t\r\n\r\n",
        "\xEF\xBB\xBFsecret\r\n", "\xEF\xBB\xBF\xEF\xBB\xBFsecret"}) {
    EXPECT_EQ(Normalize(saved), "secret");
  }
  EXPECT_EQ(Normalize("one\r\n\r\n\xEF\xBB\xBFtwo\r\n"), "one\n\ntwo");
  EXPECT_EQ(Normalize("\xEF\xBB\xBF\r\n\r\n"), "");
  EXPECT_EQ(Normalize(""), "");
}

TEST(TextFileTest, KeepsTheSpacesOfAPassword) {
  EXPECT_EQ(Normalize(" two words \n"), " two words ");
  EXPECT_EQ(Normalize("  \n"), "  ");
}

TEST(TextFileTest, NamesUtf16WithAndWithoutAMark) {
  for (const std::string& saved : {"\xFF\xFEp\0w\0"s, "\xFE\xFF\0p\0w"s, "p\0w\0"s, "\0p\0w"s}) {
    EXPECT_EQ(Normalize(saved), "error: the text is in UTF-16. Save it as UTF-8");
  }
  EXPECT_FALSE(IsUtf16("\x30\x82\x01\x00\x30\x81"s));  // The start of a CRL in DER.
}

}  // namespace
}  // namespace keyway
