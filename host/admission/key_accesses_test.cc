// SPDX-License-Identifier: Apache-2.0
#include "host/admission/key_accesses.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "keyway/policy.hpp"

namespace keyway::admission {
namespace {

std::string DescribeAccesses(const kw_request& request, std::span<const kw_slice> lease_keys = {}) {
  KeyAccesses accesses;
  accesses.AddRequest(request, /*is_admin=*/true, lease_keys);
  std::string text;
  for (const kw_key_access& access : accesses.list()) {
    text.append(GetVerbName(access.verb)).append(" ").append(FindCommonPrefix(access));
    text.append(access.end.len == 0 ? ";" : "*;");
  }
  return text;
}

TEST(KeyAccessesTest, ATransactionHasTheVerbsOfAllItsParts) {
  const kw_range range = {.key = Slice("r/"), .end = Slice("r0"), .flags = KW_RANGE_COUNT_ONLY};
  const kw_op inner_ops[] = {{.kind = KW_OP_RANGE, .range = &range},
                             {.kind = KW_OP_DELETE, .flags = KW_DELETE_PREV_KV, .key = Slice("d")}};
  const kw_cmp cmp = {.key = Slice("c"), .end = Slice("a")};
  const kw_txn inner = {.cmps = &cmp, .else_ops = inner_ops, .cmp_count = 1, .else_count = 2};
  const kw_op ops[] = {{.kind = KW_OP_PUT, .key = Slice("p")},
                       {.kind = KW_OP_PUT, .flags = KW_PUT_IGNORE_VALUE, .key = Slice("q"), .lease = 7},
                       {.kind = KW_OP_TXN, .txn = &inner}};
  const kw_txn_request request = {
      .req = {.kind = KW_REQ_TXN},
      .txn = {.then_ops = ops, .else_ops = ops + 1, .then_count = 1, .else_count = 2}};
  EXPECT_EQ(DescribeAccesses(request.req), "put p;put q;read q;delete q;read c;read r/*;delete d;read d;");
}

TEST(KeyAccessesTest, APurgeDeletesItsPrefix) {
  kw_rule_request request = {.req = {.kind = KW_REQ_RULE_SET},
                             .rule_kind = KW_RULE_CLOSED_PREFIX,
                             .name = Slice("/p/"),
                             .value = Slice("purged")};
  EXPECT_EQ(DescribeAccesses(request.req), "delete /p/*;");
  request.value = Slice("closed");
  EXPECT_EQ(DescribeAccesses(request.req), "");
}

TEST(KeyAccessesTest, TheKeysOfALargeLeaseBecomeOneRange) {
  std::vector<std::string> keys;
  for (size_t i = 0; i <= KeyAccesses::kLeaseKeysMax; ++i) keys.push_back("/a/" + std::to_string(1000 + i));
  std::vector<kw_slice> slices;
  for (const std::string& key : keys) slices.push_back(Slice(key));
  const kw_lease_request request = {.req = {.kind = KW_REQ_LEASE_REVOKE}};
  EXPECT_EQ(DescribeAccesses(request.req, std::span(slices).first(2)), "delete /a/1000;delete /a/1001;");
  KeyAccesses accesses;
  accesses.AddRequest(request.req, /*is_admin=*/false, slices);
  ASSERT_EQ(accesses.list().size(), 1U);
  EXPECT_TRUE(IsWithinPrefix(accesses.list()[0], "/a/"));
  for (const std::string& key : keys) EXPECT_TRUE(OverlapsPrefix(accesses.list()[0], key)) << key;
}

TEST(KeyAccessesTest, AFailoverReadsOrDiscardsAnyKey) {
  kw_failover_request request = {.req = {.kind = KW_REQ_FAILOVER}};
  EXPECT_EQ(DescribeAccesses(request.req), "");
  request.action = KW_FAILOVER_READ;
  EXPECT_EQ(DescribeAccesses(request.req), "read *;");
  request.action = KW_FAILOVER_REJOIN;
  EXPECT_EQ(DescribeAccesses(request.req), "delete *;");
}

std::vector<std::string> MakeAllShortKeys(size_t length_max) {
  std::vector<std::string> keys = {""};
  for (size_t i = 0; keys[i].size() < length_max; ++i) {
    for (const char byte : {'\0', '\1', '\xfe', '\xff'}) keys.push_back(keys[i] + byte);
  }
  return keys;
}

TEST(PolicyHelpersTest, PrefixTestsAgreeWithTheKeysOfEveryRange) {
  const std::vector<std::string> bounds = MakeAllShortKeys(2), keys = MakeAllShortKeys(3);
  for (const std::string& begin : std::span(bounds).subspan(1)) {
    for (const std::string& end : bounds) {
      const bool is_open = end == std::string(1, '\0');
      if (!end.empty() && !is_open && end <= begin) continue;
      // The byte 0x80 stands for all that lie between 1 and 0xfe.
      std::vector<std::string> reached = keys;
      for (const std::string& bound : bounds) reached.push_back(bound + '\x80');
      std::erase_if(reached, [&](const std::string& key) {
        return end.empty() ? key != begin : key < begin || (!is_open && key >= end);
      });
      const kw_key_access access = {KW_VERB_READ, 0, Slice(begin), Slice(end)};
      for (const std::string& prefix : bounds) {
        const auto has_prefix = [&prefix](const std::string& key) { return key.starts_with(prefix); };
        ASSERT_EQ(IsWithinPrefix(access, prefix), std::ranges::all_of(reached, has_prefix));
        ASSERT_EQ(OverlapsPrefix(access, prefix), std::ranges::any_of(reached, has_prefix));
      }
    }
  }
}

}  // namespace
}  // namespace keyway::admission
