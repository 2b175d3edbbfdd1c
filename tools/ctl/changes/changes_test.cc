// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <algorithm>
#include <format>
#include <fstream>
#include <nlohmann/json.hpp>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "changes/key_versions.h"
#include "changes/line_diff.h"
#include "changes/secrets.h"
#include "changes/value_fields.h"
#include "changes/value_view.h"
#include "console/site.h"
#include "keyway/base64.hpp"
#include "output/output.h"

namespace keyway::ctl {
namespace {

using namespace std::string_literals;
using ViewLines = std::vector<std::string>;

// The table has one character, up to U+00FF, for each byte.
std::string DecodeLatin1(const std::string& text) {
  std::string bytes;
  for (size_t i = 0; i < text.size(); ++i) {
    const auto first = static_cast<unsigned char>(text[i]);
    bytes += static_cast<char>(first < 0x80 ? first : (first << 6) | (text[++i] & 0x3f));
  }
  return bytes;
}

nlohmann::json ReadSecretCases() { return nlohmann::json::parse(std::ifstream(KEYWAY_SECRET_CASES)); }

std::string EncodeWireField(int number, const std::string& body) {
  return std::string{static_cast<char>(number << 3 | 2), static_cast<char>(body.size())} + body;
}

std::string EncodeCoreObject(const std::string& kind, const std::string& fields) {
  return "k8s\0"s + EncodeWireField(1, EncodeWireField(1, "v1") + EncodeWireField(2, kind)) +
         EncodeWireField(2, fields);
}

ViewLines ViewDifference(const std::string& before, const std::string& after) {
  return FormatValueDifference(before, after, /*is_hex=*/false);
}

TEST(Secrets, FollowTheTableThatTheConsoleFollows) {
  const nlohmann::json cases = ReadSecretCases();
  ASSERT_GT(cases["rows"].size(), 20U);
  for (const nlohmann::json& row : cases["rows"]) {
    EXPECT_EQ(
        IsSecretVersion(row["key"].get<std::string>(), DecodeLatin1(row["value"]), cases["secret_prefixes"]),
        row["secret"].get<bool>())
        << row["name"];
  }
}

TEST(Secrets, HaveTheDefaultPrefixOfTheConsole) {
  const console::Site site({});
  EXPECT_EQ(nlohmann::json::parse(site.Route("GET", "api/config").body)["secret_prefixes"],
            nlohmann::json::array({EncodeBase64(kKubernetesSecretsPrefix)}));
}

TEST(Secrets, StayMaskedIfTheyAreTooLargeToDecode) {
  const std::string value =
      std::format(R"({{"apiVersion":"v1","data":"{}","kind":"Secret"}})", std::string(5 << 20, 'x'));
  EXPECT_TRUE(IsSecretVersion("/app/a", value, {}));
}

TEST(LineDiff, YieldsBothTextsWithTheFewestEdits) {
  const unsigned seed = std::random_device()();
  SCOPED_TRACE(seed);
  std::mt19937 random(seed);
  for (int round = 0; round < 300; ++round) {
    ViewLines before(random() % 12);
    ViewLines after(random() % 12);
    for (ViewLines* text : {&before, &after})
      std::ranges::generate(*text, [&] { return std::to_string(random() % 3); });
    std::vector common(before.size() + 1, std::vector<size_t>(after.size() + 1));
    for (size_t i = 0; i < before.size(); ++i) {
      for (size_t j = 0; j < after.size(); ++j)
        common[i + 1][j + 1] =
            before[i] == after[j] ? common[i][j] + 1 : std::max(common[i][j + 1], common[i + 1][j]);
    }
    ViewLines old_side;
    ViewLines new_side;
    const std::vector<DiffLine> lines = DiffLines(before, after);
    for (const DiffLine& line : lines) {
      if (line.mark != '+') old_side.emplace_back(line.text);
      if (line.mark != '-') new_side.emplace_back(line.text);
    }
    ASSERT_EQ(old_side, before);
    ASSERT_EQ(new_side, after);
    ASSERT_EQ(lines.size(), before.size() + after.size() - common.back().back());
  }
}

TEST(ValueDifference, ShowsTextWithContextAndWithoutControlCharacters) {
  EXPECT_EQ(ViewDifference("1\n2\n3\n4\n5\n", "1\n2\n3\n\x1b[2J\r\n5\n"),
            (ViewLines{"...", "  2", "  3", "- 4", R"(+ \x1b[2J\x0d)", "  5"}));
  EXPECT_EQ(ViewDifference("a", "a\n"), (ViewLines{"  a", "+ "}));
  EXPECT_EQ(FormatValueDifference(std::nullopt, "", false), ViewLines{"+ "});
  EXPECT_EQ(FormatValueDifference("a\n", std::nullopt, false), ViewLines{"- a"});
}

TEST(ValueDifference, ShowsTheChangedFieldsOfJson) {
  EXPECT_EQ(ViewDifference(R"({"a":{"b":[1,1.50]},"c":"x\ny","d":1})",
                           R"({"a":{"b":[1,"1.50"]},"c":"x\nz","d":1})"),
            (ViewLines{"- a.b[1]: 1.50", R"(+ a.b[1]: "1.50")", "- c| y", "+ c| z"}));
  EXPECT_EQ(ViewDifference(R"({"a":1})", R"({"a": 1})"), (ViewLines{R"(- {"a":1})", R"(+ {"a": 1})"}));
}

TEST(ValueDifference, NamesTheFieldsOfKubernetesObjects) {
  const std::string metadata = EncodeWireField(1, "web") + EncodeWireField(2, "") +
                               EncodeWireField(8, "\x08\xd0\xf0\xc6\xb2\x06") +
                               EncodeWireField(11, EncodeWireField(1, "app") + EncodeWireField(2, "shop"));
  const std::string spec = EncodeWireField(2, EncodeWireField(2, "nginx"));
  const std::string pod =
      EncodeCoreObject("Pod", EncodeWireField(1, metadata) + EncodeWireField(2, spec) + "\x78\x07");
  EXPECT_EQ(
      FormatValueDifference(std::nullopt, pod, false),
      (ViewLines{R"(+ apiVersion: "v1")", R"(+ kind: "Pod")", R"(+ metadata.name: "web")",
                 "+ metadata.creationTimestamp: 2024-05-25T10:07:12Z", R"(+ metadata.labels.app: "shop")",
                 R"(+ spec.containers[0].image: "nginx")", "+ 15: 7"}));
  EXPECT_EQ(ViewDifference("\xd9\xd9\xf7\xa1\x41n\x20", "\xd9\xd9\xf7\xbf\x41n\x9f\xf9\x3c\x00\xf5\xff\xff"s),
            (ViewLines{"- n: -1", "+ n[0]: 1", "+ n[1]: true"}));
  EXPECT_EQ(ViewDifference("k8s:enc:aescbc:v1:k:\xff", "k8s:enc:aescbc:v1:k:\xfe"),
            ViewLines{"(The Kubernetes API server has encrypted this object.)"});
}

TEST(ValueDifference, ShowsBinaryDataInHexadecimal) {
  EXPECT_EQ(ViewDifference("a\0"s, "a\xff"), (ViewLines{std::format("- 000000  {:48} a.", "61 00"),
                                                        std::format("+ 000000  {:48} a.", "61 ff")}));
}

TEST(ValueDifference, IsShortForHugeValuesAndSaysWhatItLeavesOut) {
  const std::string huge(1 << 20, 'x');
  EXPECT_TRUE(ViewDifference(huge + "a", huge + "b").back().ends_with("xb"));
  const ViewLines replaced = ViewDifference(huge, std::string(1 << 20, 'y'));
  EXPECT_LT(replaced.size(), 210U);
  EXPECT_TRUE(replaced.back().contains("more lines differ"));
  EXPECT_TRUE(std::ranges::any_of(replaced, [](const std::string& line) { return line.starts_with("+ y"); }));
}

TEST(ValueFields, AreBoundedInDepthAndSize) {
  EXPECT_FALSE(DecodeValueFields(std::string(100'000, '[') + std::string(100'000, ']')));
  EXPECT_FALSE(DecodeValueFields(std::string(kCborMagic) + std::string(100'000, '\x81') + "\x01"));
  EXPECT_FALSE(DecodeValueFields("\xd9\xd9\xf7\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01"));
  std::string wide = std::format(R"({{"{}":[)", std::string(100'000, 'n'));
  for (int i = 0; i < 10'000; ++i) wide += "0,";
  EXPECT_FALSE(DecodeValueFields(wide + "0]}"));
}

TEST(ValueDifference, ShowsEveryChangeOfADamagedValueSafely) {
  const unsigned seed = std::random_device()();
  SCOPED_TRACE(seed);
  std::mt19937 random(seed);
  const nlohmann::json cases = ReadSecretCases();
  for (const nlohmann::json& row : cases["rows"]) {
    const std::string value = DecodeLatin1(row["value"]) + (row["value"] == "" ? "x" : "");
    for (int round = 0; round < 100; ++round) {
      std::string damaged = value;
      damaged[random() % value.size()] ^= static_cast<char>(1 + (random() % 255));
      const ViewLines lines = ViewDifference(value, damaged);
      ASSERT_FALSE(lines.empty()) << Quoted(damaged);
      for (const std::string& line : lines) ASSERT_EQ(EscapeControls(line, "\t"), line);
    }
  }
}

// A version is a revision and a number, which is 0 for a deletion. The key was created at revision 2.
VersionRun MakeVersionRun(int64_t start, int64_t end,
                          const std::vector<std::pair<int64_t, int64_t>>& versions) {
  VersionRun run(start, end, /*is_from_backups=*/false, /*keeps_values=*/false);
  for (const auto& [revision, number] : versions) {
    mvccpb::KeyValue pair;
    pair.set_key("k");
    pair.set_create_revision(number == 0 ? 0 : 2);
    pair.set_mod_revision(revision);
    pair.set_version(number);
    run.Add(pair);
  }
  EXPECT_EQ(run.Finish().code, kOk);
  return run;
}

std::string FormatVersionGaps(const KeyVersions& versions) {
  std::string text;
  for (const RevisionGap& gap : versions.ListGaps()) text += std::format("{}-{};", gap.first, gap.last);
  return text;
}

TEST(KeyVersions, KeepOnlyTheVersionThatWasCurrentAtTheStartOfARun) {
  KeyVersions versions(1, 100);
  versions.AddOlder(MakeVersionRun(50, 100, {{20, 2}, {30, 3}, {60, 4}, {101, 5}}));
  EXPECT_EQ(versions.ListRevisions(true), (std::vector<int64_t>{30, 60}));
  EXPECT_EQ(FormatVersionGaps(versions), "2-29;");
  versions.AddOlder(MakeVersionRun(1, 29, {{2, 1}, {20, 2}}));
  EXPECT_EQ(FormatVersionGaps(versions), "");
}

TEST(KeyVersions, ReportAGapUnlessTheNumbersOfTheVersionsCloseIt) {
  for (const auto& [newer, gaps] : {std::pair{2, ""}, {3, "11-59;"}, {0, "11-59;"}}) {
    KeyVersions versions(1, 100);
    versions.AddOlder(MakeVersionRun(60, 100, {{60, newer}}));
    versions.AddOlder(MakeVersionRun(1, 10, {{2, 1}}));
    EXPECT_EQ(FormatVersionGaps(versions), gaps) << newer;
  }
}

TEST(KeyVersions, AreIncompleteAfterACompactionEvenWithoutAnyVersion) {
  KeyVersions versions(1, 100);
  versions.AddOlder(MakeVersionRun(50, 100, {{30, 1}, {40, 0}}));
  EXPECT_TRUE(versions.ListRevisions(true).empty());
  EXPECT_EQ(FormatVersionGaps(versions), "2-49;");
}

}  // namespace
}  // namespace keyway::ctl
