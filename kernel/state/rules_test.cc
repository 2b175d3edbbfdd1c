// SPDX-License-Identifier: Apache-2.0
#include "kernel/state/rules.h"

#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "kernel/base/limits.h"
#include "kernel/state/state.h"

namespace keyway::core {
namespace {

kw_rule MakeRule(uint32_t kind, std::string_view name, std::string_view value = "") {
  return {.kind = kind, .name = ToSlice(name), .value = ToSlice(value)};
}

TEST(Rules, TheStoredLayoutIsFixed) {
  const kw_rule rule = MakeRule(KW_RULE_SETTING, "a.b", "8GiB");
  EXPECT_EQ(EncodeRule(rule), std::string("\1\0\0\0\3a.b\4"
                                          "8GiB",
                                          13));
  EXPECT_EQ(MakeRuleKey(rule),
            std::string("\xb4\xa9\xf8\xa4\x2f\x37\x1b\x62\x3d\x03\x8c\x83\x97\x1b\x0b\xe8", 16));
}

TEST(Rules, TheDigestDependsOnlyOnTheResult) {
  State changed({}), restored({});
  const uint64_t empty_digest = changed.digest();
  const std::string binary_name("a\0\xff", 3);
  const kw_rule setting = MakeRule(KW_RULE_SETTING, binary_name, "new");
  const kw_rule of_unknown_kind = MakeRule(900, binary_name);
  ASSERT_TRUE(changed.SetRule(MakeRule(KW_RULE_SETTING, binary_name, "old")).ok());
  ASSERT_TRUE(changed.SetRule(setting).ok());
  ASSERT_TRUE(changed.SetRule(of_unknown_kind).ok());
  changed.RemoveRule(MakeRule(KW_RULE_SETTING, "absent"));
  for (const kw_rule& rule : {of_unknown_kind, setting}) {
    ASSERT_TRUE(restored.Restore(kTableRules, MakeRuleKey(rule), EncodeRule(rule), nullptr, nullptr));
  }
  EXPECT_EQ(restored.rules.by_kind(), changed.rules.by_kind());
  EXPECT_EQ(restored.digest(), changed.digest());
  EXPECT_NE(changed.digest(), empty_digest);

  changed.RemoveRule(MakeRule(KW_RULE_SETTING, binary_name));
  changed.RemoveRule(of_unknown_kind);
  EXPECT_EQ(changed.digest(), empty_digest);
}

TEST(Rules, DamagedItemsAreRefused) {
  const kw_rule rule = MakeRule(KW_RULE_SETTING, "name", "value");
  const std::string key = MakeRuleKey(rule), value = EncodeRule(rule);
  EXPECT_TRUE(DecodeRule(key, value).has_value());
  EXPECT_FALSE(DecodeRule(MakeRuleKey(MakeRule(2, "name")), value).has_value());
  EXPECT_FALSE(DecodeRule(key, value + "x").has_value());
  EXPECT_FALSE(DecodeRule(key, value.substr(0, value.size() - 1)).has_value());
}

TEST(Rules, AFullTableStillAllowsReplacingAndRemoving) {
  Rules rules;
  for (size_t i = 0; i < kRulesMax; ++i) ASSERT_TRUE(rules.Set(MakeRule(2, std::to_string(i))).ok());
  EXPECT_EQ(rules.Set(MakeRule(KW_RULE_SETTING, "more")), Failure(KW_DETAIL_TOO_MANY_RULES));
  EXPECT_TRUE(rules.Set(MakeRule(2, "0", "value")).ok());
  rules.Remove(MakeRule(2, "0"));
  EXPECT_TRUE(rules.Set(MakeRule(KW_RULE_SETTING, "more")).ok());
}

TEST(Rules, TheTotalSizeIsLimited) {
  Rules rules;
  const std::string value(KW_RULE_VALUE_BYTES_MAX - 1, 'v');
  // The record of the history and the rules of a restore do not count.
  for (uint32_t kind = 1; kind <= (kRulesBytesMax / KW_RULE_VALUE_BYTES_MAX) + 2; ++kind) {
    ASSERT_TRUE(rules.Set(MakeRule(kind, "n", value)).ok());
  }
  EXPECT_EQ(rules.Set(MakeRule(1, "n", value + "v")), Failure(KW_DETAIL_TOO_MANY_RULES));
  EXPECT_EQ(rules.OfKind(1).at("n"), value);
  EXPECT_TRUE(rules.Set(MakeRule(1, "n")).ok());
  EXPECT_TRUE(rules.Set(MakeRule(1, "other")).ok());
}

}  // namespace
}  // namespace keyway::core
