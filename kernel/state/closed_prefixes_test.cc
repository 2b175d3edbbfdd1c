// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/closed_prefixes.h"

#include <gtest/gtest.h>

#include <random>
#include <set>
#include <string>
#include <vector>

#include "kernel/base/bytes.h"
#include "kernel/state/key_prefix.h"

namespace keyway::core {
namespace {

kw_rule MakeClosingRule(std::string_view prefix) {
  return {.kind = KW_RULE_CLOSED_PREFIX, .name = ToSlice(prefix), .value = ToSlice("closed revision=1")};
}

// Returns all short keys of the characters around the slash.
std::vector<std::string> ListShortKeys() {
  std::vector<std::string> keys = {""};
  for (size_t i = 0; keys[i].size() < 3; ++i) {
    for (const char character : {'.', '/', '0', '\xff'}) keys.push_back(keys[i] + character);
  }
  keys.front() = std::string(1, '\0');
  return keys;
}

void CompareWithScan(const ClosedPrefixes& closed, const std::set<std::string>& model, const std::string& key,
                     const std::string& end) {
  const std::string until = end.empty() ? key + '\0' : end == std::string(1, '\0') ? "\xff\xff\xff\xff" : end;
  std::string enclosing, overlapping;
  for (const std::string& prefix : model) {
    if (until <= key) break;
    if (enclosing.empty() && prefix <= key && until <= FindPrefixEnd(prefix)) enclosing = prefix;
    if (overlapping.empty() && prefix < until && key < FindPrefixEnd(prefix)) overlapping = prefix;
  }
  ASSERT_EQ(closed.FindEnclosing(key, end), enclosing) << key << " to " << end;
  ASSERT_EQ(closed.FindOverlapping(key, end), overlapping) << key << " to " << end;
}

TEST(ClosedPrefixesTest, AgreesWithAScanWhileNestedRulesChange) {
  const std::vector<std::string> keys = ListShortKeys();
  std::mt19937 random(1);
  ClosedPrefixes closed;
  std::set<std::string> model;
  for (int round = 0; round < 400 && !HasFailure(); ++round) {
    const std::string prefix = keys[1 + random() % 20].substr(random() % 8 == 0 ? 1 : 0) + '/';
    if (model.erase(prefix) != 0) {
      closed.Remove(MakeClosingRule(prefix));
    } else {
      model.insert(prefix);
      closed.Set(MakeClosingRule(prefix));
    }
    for (const std::string& key : keys) {
      for (const std::string& end :
           {std::string(), keys[0], keys[random() % keys.size()], FindPrefixEnd(key)}) {
        CompareWithScan(closed, model, key, end);
      }
    }
  }
}

TEST(ClosedPrefixesTest, IgnoresOtherKindsAndMalformedNames) {
  ClosedPrefixes closed;
  closed.Set({.kind = KW_RULE_LIMIT, .name = ToSlice("/a/")});
  closed.Set(MakeClosingRule("/a"));
  EXPECT_TRUE(closed.empty());
  closed.Set(MakeClosingRule("/a/"));
  closed.Remove({.kind = KW_RULE_LIMIT, .name = ToSlice("/a/")});
  EXPECT_TRUE(closed.HasRule("/a/"));
}

TEST(ClosedPrefixesTest, SearchesBothBranchesOfNestedTransactions) {
  ClosedPrefixes closed;
  closed.Set(MakeClosingRule("/p/"));
  const auto find_nested = [&closed](const kw_op& op) {
    const kw_txn inner = {.else_ops = &op, .else_count = 1};
    const kw_op ops[] = {{.kind = KW_OP_TXN, .txn = &inner}, {.kind = KW_OP_PUT, .key = ToSlice("/q")}};
    return closed.FindRefusing({.then_ops = ops, .then_count = 2});
  };
  const kw_range inside = {.key = ToSlice("/p/"), .end = ToSlice("/p0")};
  const kw_range wide = {.key = ToSlice("/"), .end = ToSlice("0")};
  EXPECT_EQ(find_nested({.kind = KW_OP_PUT, .flags = KW_PUT_IGNORE_VALUE, .key = ToSlice("/p/1")}), "/p/");
  EXPECT_EQ(find_nested({.kind = KW_OP_DELETE, .key = wide.key, .end = wide.end}), "/p/");
  EXPECT_EQ(find_nested({.kind = KW_OP_RANGE, .range = &inside}), "/p/");
  EXPECT_EQ(find_nested({.kind = KW_OP_RANGE, .range = &wide}), "");
}

TEST(ClosedPrefixesTest, MessagesFitAnErrorForAnyPrefix) {
  const std::string prefix = std::string(4000, '\xff') + '/';
  EXPECT_LT(ExplainClosedPrefix(prefix).size(), sizeof(kw_error::text));
  EXPECT_LT(ExplainClosedLease(prefix).size(), sizeof(kw_error::text));
}

}  // namespace
}  // namespace keyway::core
