// SPDX-License-Identifier: Apache-2.0
//
// The values and positions of flags that etcdctl accepts.
#include "cli/flag_values.h"

#include <gtest/gtest.h>

#include "cli/command.h"
#include "cli/endpoint_address.h"
#include "output/output.h"
#include "output/quoting.h"

namespace keyway::ctl {
namespace {

// Scripts parse the times that `etcdctl endpoint health` and `etcdctl defrag` print.
TEST(GoValues, DurationsArePrintedAsInGo) {
  const std::pair<int64_t, const char*> cases[] = {{0, "0s"},
                                                   {999, "999ns"},
                                                   {915'000, "915\u00b5s"},
                                                   {999'999, "999.999\u00b5s"},
                                                   {1'000'000, "1ms"},
                                                   {3'074'010, "3.07401ms"},
                                                   {1'500'000'000, "1.5s"},
                                                   {60'000'000'000, "1m0s"},
                                                   {3'600'000'000'001, "1h0m0.000000001s"}};
  for (const auto& [ns, text] : cases) {
    EXPECT_EQ(FormatGoDuration(std::chrono::nanoseconds(ns)), text);
    EXPECT_EQ(EscapeControls(text), text);
  }
}

TEST(GoValues, DurationsMayBeZeroSignedOrInMicroseconds) {
  const std::pair<const char*, int64_t> cases[] = {{"0", 0},
                                                   {"0s", 0},
                                                   {"-0", 0},
                                                   {"+2ms", 2'000'000},
                                                   {"-1.5us", -1500},
                                                   {"3\u00b5s", 3000},
                                                   {"3\u03bcs", 3000},
                                                   {".5s", 500'000'000},
                                                   {"1.ms", 1'000'000},
                                                   {"5", 5'000'000'000},
                                                   {"1m30", 90'000'000'000},
                                                   {"1e3ms", 1'000'000'000},
                                                   {"1d", 86'400'000'000'000},
                                                   {"2d1h30m", 178'200'000'000'000},
                                                   {"-1.5D", -129'600'000'000'000},
                                                   {"2 min 5 s", 125'000'000'000},
                                                   {"2562047h", kNoTimeLimit.count()}};
  for (const auto& [text, expected_ns] : cases) {
    std::chrono::nanoseconds value{1};
    ASSERT_TRUE(ParseDuration(text, &value)) << text;
    EXPECT_EQ(value.count(), expected_ns) << text;
  }
  std::chrono::nanoseconds ignored{0};
  for (const char* text : {"-", "d", "1d-1h", "1dd", "999999d", "-+1s", "1s-1s", "2562048h", "inf", ".s"}) {
    EXPECT_FALSE(ParseDuration(text, &ignored)) << text;
  }
}

TEST(FlagValues, SizesMayHaveTheUnitsOfKubernetes) {
  const std::pair<const char*, int64_t> cases[] = {{"1Gi", 1 << 30},  {"1GiB", 1 << 30},  {"3Ki", 3072},
                                                   {"2M", 2'000'000}, {"2MB", 2'000'000}, {"5k", 5000}};
  int64_t bytes = 0;
  for (const auto& [text, expected] : cases) {
    ASSERT_TRUE(ParseByteSize(text, &bytes)) << text;
    EXPECT_EQ(bytes, expected) << text;
  }
  for (const char* text : {"Gi", "1Gix", "99999999Ti"}) EXPECT_FALSE(ParseByteSize(text, &bytes)) << text;
}

TEST(GoValues, IntegersTakeBasePrefixesAndUnderscores) {
  const std::pair<const char*, int64_t> cases[] = {
      {"0", 0},     {"0x1F", 31},    {"0X_1f", 31}, {"0o17", 15},   {"017", 15},
      {"0b101", 5}, {"1_000", 1000}, {"+7", 7},     {"-0x10", -16}, {"-9223372036854775808", INT64_MIN}};
  for (const auto& [text, expected] : cases) {
    int64_t value = 1;
    EXPECT_EQ(ParseIntegerLiteral(text, &value), "") << text;
    EXPECT_EQ(value, expected) << text;
  }
  int64_t ignored = 0;
  for (const char* text :
       {"", "09", "0x", "_1", "1_", "1__0", "+-1", "0x-1", "0b2", "1e3", " 1", "9223372036854775808"}) {
    EXPECT_NE(ParseIntegerLiteral(text, &ignored), "") << text;
  }
}

TEST(GoValues, BooleansHaveTwelveSpellings) {
  for (const bool expected : {true, false}) {
    for (const char* text : expected ? std::vector{"1", "t", "T", "true", "TRUE", "True"}
                                     : std::vector{"0", "f", "F", "false", "FALSE", "False"}) {
      bool value = !expected;
      EXPECT_EQ(ParseBool(text, &value), "");
      EXPECT_EQ(value, expected) << text;
    }
  }
  bool ignored = false;
  for (const char* text : {"", "yes", "tRUE"}) EXPECT_NE(ParseBool(text, &ignored), "") << text;
}

TEST(GoValues, ListItemsLoseWhitespaceAndQuotes) {
  EXPECT_EQ(SplitList(" a:1 ,\"b:2\",,c:3\r\n"), (std::vector<std::string>{"a:1", "b:2", "c:3"}));
}

TEST(Endpoints, HaveTheFormsOfEtcdsClient) {
  using Tls = EndpointAddress::Tls;
  const std::pair<const char*, EndpointAddress> cases[] = {
      {":2379", {"", "2379", "", Tls::kIfConfigured}},
      {"http://:2379", {"", "2379", "", Tls::kNever}},
      {"HTTPS://me:secret@a.example:1/v3?x=y:z", {"a.example", "1", "", Tls::kAlways}},
      {"http://[fe80::1%25eth0]:1/", {"fe80::1%eth0", "1", "", Tls::kNever}},
      {"unix:///run/etcd.sock", {"etcd.sock", "", "/run/etcd.sock", Tls::kIfConfigured}},
      {"unixs://localhost:2379", {"localhost", "", "localhost:2379", Tls::kAlways}}};
  for (const auto& [text, expected] : cases) {
    const EndpointAddress found = ParseEndpoint(text).value_or(EndpointAddress{});
    EXPECT_EQ(std::tie(found.host, found.port, found.path, found.tls),
              std::tie(expected.host, expected.port, expected.path, expected.tls))
        << text;
  }
  for (const char* text : {"", "host", "host:", "[::1]", "ftp://host:1", "http://", "unix://"}) {
    EXPECT_FALSE(ParseEndpoint(text).has_value()) << text;
  }
}

TEST(Quoting, TomlStringsEscapeControlCharactersAndReplaceInvalidUtf8) {
  EXPECT_EQ(QuoteForToml("a\"\\\n\x01\x7f\xff"), "\"a\\\"\\\\\\n\\u0001\\u007f\uFFFD\"");
}

class NestedCommands : public testing::Test {
 protected:
  NestedCommands() {
    const auto run = [](const Arguments&) { return 0; };
    root_.Add("write-out,w", &format_, "")->OfferValues({"json", "table"});
    restore_ = root_.Add("snapshot", "Snapshots")->Add("restore <file>", "Restore", run);
    restore_->Add("data-dir", &directory_, "")->Add("force", &force_, "");
    root_.Add("store", "Stores", run);
  }
  std::string Parse(const Arguments& words) { return root_.Parse(words, &found_, &arguments_); }

  Command root_{"tool"};
  Command *restore_ = nullptr, *found_ = nullptr;
  std::string format_, directory_ = "default.etcd";
  bool force_ = false;
  Arguments arguments_;
};

TEST_F(NestedCommands, FlagMayPrecedeItsCommand) {
  ASSERT_EQ(Parse({"--data-dir", "store", "--force", "snapshot", "-w", "json", "restore", "f", "-5"}), "");
  EXPECT_EQ(found_, restore_);
  EXPECT_EQ(directory_, "store");
  EXPECT_TRUE(force_);
  EXPECT_EQ(arguments_, (Arguments{"f", "-5"}));
  EXPECT_NE(restore_->HelpText().find("(default default.etcd)"), std::string::npos);
}

TEST_F(NestedCommands, FlagOfAnotherCommandIsRefused) {
  EXPECT_EQ(Parse({"--data-dir", "d", "store"}), "unknown flag: --data-dir");
  EXPECT_EQ(Parse({"--nosuch", "d", "store"}), "unknown flag: --nosuch");
}

TEST_F(NestedCommands, MisspeltNamesGetSuggestions) {
  EXPECT_NE(Parse({"snapshto"}), "");
  EXPECT_EQ(found_->Suggestions(), Arguments{"snapshot"});
  EXPECT_NE(Parse({"snapshot", "restore", "--datadir=x"}), "");
  EXPECT_EQ(found_->Suggestions(), Arguments{"--data-dir"});
}

TEST_F(NestedCommands, PreferredCommandWinsAnAmbiguousAbbreviation) {
  EXPECT_NE(Parse({"s", "r"}), "");
  root_.PreferInAbbreviations({"snapshot"});
  EXPECT_EQ(Parse({"s", "r"}), "");
  EXPECT_EQ(found_, restore_);
}

TEST_F(NestedCommands, CompletionOffersTheValuesOfAFlag) {
  EXPECT_EQ(root_.Candidates({"-w", ""}), (Arguments{"json", "table"}));
  EXPECT_EQ(root_.Candidates({"--write-out", "=", "j"}), Arguments{"json"});
  EXPECT_EQ(root_.Candidates({"--write-out=t"}), Arguments{"--write-out=table"});
  EXPECT_EQ(root_.Candidates({"snapshot", "restore", "--data-dir", ""}), Arguments{});
}

TEST(Output, ReportsEscapeWhatCouldControlTheTerminal) {
  EXPECT_EQ(EscapeControls("ä\\\x1b[2J\r\xc2\x9b\xff\n\t"), "ä\\\\x1b[2J\\x0d\\xc2\\x9b\\xff\n\t");
  Table table({"NAME"});
  table.Add({"a\nb\x07"});
  EXPECT_EQ(table.ToLines(), "a\\x0ab\\x07\n");
}

}  // namespace
}  // namespace keyway::ctl
