// SPDX-License-Identifier: Apache-2.0
#include "text/ambiguous_value.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <string>

namespace keyway {
namespace {

TEST(AmbiguousValue, OnlyACapitalMAloneIsAnAmbiguousUnitOfTime) {
  for (const char* const text : {"1M", "\"6M\"", "12 M", "1h30M", "1M30s", "2M ago"})
    EXPECT_TRUE(FindAmbiguousDuration(text)) << text;
  for (const char* const text : {"1m", "12Min", "5MS", "30d", "M", ""})
    EXPECT_FALSE(FindAmbiguousDuration(text)) << text;
}

TEST(AmbiguousValue, ASmallShareOfADiskNeedsAUnit) {
  constexpr char kQuotaType[] = "bytes(0..1024TiB)";
  EXPECT_NE(FindAmbiguousQuantity(kQuotaType, "8", "8").value_or("").find("8B"), std::string::npos);
  EXPECT_TRUE(FindAmbiguousQuantity(kQuotaType, "\"8192\"", "8192"));
  EXPECT_FALSE(FindAmbiguousQuantity(kQuotaType, "\"8B\"", "8"));
  EXPECT_FALSE(FindAmbiguousQuantity(kQuotaType, "0", "0"));
  EXPECT_FALSE(FindAmbiguousQuantity(kQuotaType, "8M", "8000000"));
  EXPECT_FALSE(FindAmbiguousQuantity(kQuotaType, "8589934592", "8589934592"));
  EXPECT_FALSE(FindAmbiguousQuantity("bytes(1KiB..1TiB)", "4096", "4096"));
  EXPECT_FALSE(FindAmbiguousQuantity("int(0..9)", "8", "8"));
}

TEST(AmbiguousValue, AVariableInAPathIsANameOnlyIfItExists) {
  const std::string root = testing::TempDir() + "ambiguous_value_test";
  std::filesystem::create_directories(root + "/$DISK");

  EXPECT_FALSE(FindAmbiguousPath(root + "/$DISK/new"));
  EXPECT_FALSE(FindAmbiguousPath("./~/new"));
  EXPECT_FALSE(FindAmbiguousPath("~/key", /*is_path=*/false));
  for (const std::string& path :
       {root + "/$OTHER", root + "/$DISK/${POD}", std::string("~"), std::string("$HOME/a")})
    EXPECT_TRUE(FindAmbiguousPath(path)) << path;
  EXPECT_TRUE(FindAmbiguousPath("unix://~/socket", /*is_path=*/false));
  std::filesystem::remove_all(root);
}

}  // namespace
}  // namespace keyway
