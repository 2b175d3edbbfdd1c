// SPDX-License-Identifier: Apache-2.0
//
// sdk/RULES.md, which is made of the table of rules.h: KEYWAY_WRITE=1 build/tests/check_host_test
#include "rules.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <string>

#include "absl/strings/str_cat.h"

namespace keyway::check {
namespace {

const std::filesystem::path kSource = KEYWAY_SOURCE_DIR;

std::string Text(const std::filesystem::path& path) {
  std::ifstream file(path);
  EXPECT_TRUE(file.good()) << path;
  return {std::istreambuf_iterator<char>(file), {}};
}

constexpr char kHead[] = R"(# The rules of the plugin ABI

These rules apply to every running plugin. A node enforces them with `[check] level = "cheap"` or `"full"`, and
`keywayctl plugin test` checks them without a node. On a violation, the process names the plugin and the rule, and exits:

    plugin storage-x broke the contract: kv-store.cursor_next returned 70 pairs for a capacity of 64 (rule count-within-capacity)

Each rule is followed by the lowest check level that detects it. The headers in `keyway/` define the functions and the
lifetimes of their arguments; start with `abi.h`. This page is generated from `plugins/check-host/rules.h`.
)";
constexpr char kOfTheHost[] = R"(
Plugins can rely on these rules. A violation is a bug in the kernel, so please report it.
)";

std::string Page() {
  std::string page = kHead;
  std::string_view section;
  for (const RuleText& rule : kRules) {
    if (section != rule.holds_in) {
      section = rule.holds_in;
      absl::StrAppend(&page, "\n## ", rule.holds_in, "\n");
      if (section == kHostKeeps) page += kOfTheHost;
      page += "\n";
    }
    constexpr const char* kFoundNames[] = {"always", "cheap", "full"};
    absl::StrAppend(&page, "- **`", rule.name, "`** (", kFoundNames[static_cast<size_t>(rule.found)], ") ",
                    rule.meaning, "\n");
    if (*rule.breaks == '\0') continue;
    absl::StrAppend(&page, "  - Violation: ", rule.breaks, "\n  - Fix: ", rule.mends, "\n");
  }
  return page;
}

TEST(RulesPage, SaysWhatTheTableSays) {
  const std::filesystem::path path = kSource / "sdk/RULES.md";
  if (std::getenv("KEYWAY_WRITE") != nullptr) std::ofstream(path) << Page();

  EXPECT_EQ(Text(path), Page()) << "regenerate it: KEYWAY_WRITE=1 build/tests/check_host_test";
}

TEST(Rules, EachIsNamedByAVerdict) {
  std::string sources = Text(kSource / "lib/supervision/faults.cc");
  for (const auto& entry : std::filesystem::directory_iterator(kSource / "plugins/check-host")) {
    if (entry.is_directory()) continue;
    const std::string name = entry.path().filename();
    if (name.find("rules") == std::string::npos && !name.ends_with("_test.cc")) sources += Text(entry.path());
  }
  for (const RuleText& rule : kRules) {
    EXPECT_NE(sources.find(absl::StrCat("\"", rule.name, "\"")), std::string::npos) << rule.name;
  }
}

// Those that no plugin of tests/mutants/plugins breaks, and why.
constexpr char kByFakes[] =
    "a fake breaks it in a unit test of this folder: a node's own traffic seldom gets there";
constexpr char kAsItsNeighbour[] =
    "found by the same code as count-within-capacity, or principal-within-bounds";
constexpr char kByTheKernel[] = "no plugin can break it";
constexpr const char* kWithoutMutant[][2] = {
    {"pairs-in-order", kByFakes},
    {"sound-slices", kByFakes},
    {"refuses-with-unavailable", kByFakes},
    {"entries-consecutive", kByFakes},
    {"at-least-one-entry", kByFakes},
    {"reset-drops-all", kByFakes},
    {"takes-what-is-offered", kByFakes},
    {"result-given", kAsItsNeighbour},
    {"credential-within-bounds", kAsItsNeighbour},
    {"serial-on-its-thread", kByTheKernel},
    {"closed-before-stop", kByTheKernel},
    {"batches-released", kByTheKernel},
    {"recover-once", kByTheKernel},
};

TEST(Rules, EachHasABrokenPluginOrSaysWhyNot) {
  const std::string mutants = Text(kSource / "tests/mutants/plugins/mutants.md");
  for (const RuleText& rule : kRules) {
    const bool is_excused =
        std::any_of(std::begin(kWithoutMutant), std::end(kWithoutMutant),
                    [&](const auto& each) { return std::string_view(each[0]) == rule.name; });
    EXPECT_TRUE(is_excused || mutants.find(rule.name) != std::string::npos)
        << rule.name << ": make a mutant, or say here why there is none";
  }
}

}  // namespace
}  // namespace keyway::check
