// SPDX-License-Identifier: Apache-2.0
#include "adoption/v2_store.h"

#include <gtest/gtest.h>

#include "absl/strings/str_join.h"
#include "kernel/base/coding.h"

namespace keyway::etcd_flags {
namespace {

// The numeric fields of etcdserverpb.Request.
enum V2Field : uint8_t {
  kV2Directory = 5,
  kV2PreviousIndex = 7,
  kV2PreviousExists = 8,
  kV2ExpiryNs = 9,
  kV2Recursive = 12,
  kV2TimeNs = 15,
  kV2Refresh = 17,
};

class V2Requests : public testing::Test {
 protected:
  // Applies the request, and returns the keys at the time `now_ns`.
  std::string Apply(const std::string& method, const std::string& key,
                    const std::map<V2Field, uint64_t>& numbers = {}, const std::string& value = "",
                    const std::string& previous_value = "") {
    std::string message;
    const std::map<uint64_t, std::string> texts = {
        {2, method}, {3, "/1" + key}, {4, value}, {6, previous_value}};
    for (const auto& [field, text] : texts) {
      PutVarint(&message, field << 3 | 2);
      PutBytes(&message, text);
    }
    for (const auto& [field, number] : numbers) {
      PutVarint(&message, uint64_t{field} << 3);
      PutVarint(&message, number);
    }
    store.Apply(message);
    return absl::StrJoin(store.ListKeys(absl::FromUnixNanos(now_ns)), " ");
  }

  V2Store store{10};
  int64_t now_ns = 1;
};

TEST_F(V2Requests, ADeletionCountsOnlyIfItsConditionHolds) {
  Apply("PUT", "/a", {}, "one");
  Apply("PUT", "/b");
  EXPECT_EQ(Apply("DELETE", "/a", {}, "", "other"), "/a /b");
  EXPECT_EQ(Apply("DELETE", "/a", {}, "", "one"), "/b");
  EXPECT_EQ(Apply("DELETE", "/b", {{kV2PreviousIndex, 11}}), "/b");
  EXPECT_EQ(Apply("DELETE", "/b", {{kV2PreviousIndex, 12}}), "");
}

TEST_F(V2Requests, AFailedWriteChangesNothing) {
  EXPECT_EQ(Apply("PUT", "/a", {{kV2PreviousExists, 1}}), "");
  EXPECT_EQ(Apply("PUT", "/a", {}, "", "one"), "");
  EXPECT_EQ(Apply("PUT", "/a", {{kV2Refresh, 1}}), "");
  EXPECT_EQ(Apply("PUT", "/a", {{kV2PreviousExists, 0}}, "one"), "/a");
  EXPECT_EQ(Apply("PUT", "/a", {{kV2PreviousExists, 0}, {kV2ExpiryNs, 1}}, "two"), "/a");
  EXPECT_EQ(Apply("PUT", "/a/below"), "/a");
  EXPECT_EQ(Apply("DELETE", "/a", {{kV2PreviousIndex, 11}}, "", "one"), "");
}

TEST_F(V2Requests, APostNamesItsKeyAfterTheIndex) {
  store.CountChanges(2);
  EXPECT_EQ(Apply("POST", "/queue"), "/queue/00000000000000000013");
  EXPECT_EQ(Apply("DELETE", "/queue", {{kV2Directory, 1}}), "/queue/00000000000000000013");
  EXPECT_EQ(Apply("DELETE", "", {{kV2Recursive, 1}}), "/queue/00000000000000000013");
  EXPECT_EQ(Apply("DELETE", "/queue/00000000000000000013"), "");
}

TEST_F(V2Requests, KeysExpireWithTheirDirectoryAndEachExpiryCounts) {
  Apply("PUT", "/dir", {{kV2Directory, 1}, {kV2ExpiryNs, 5}});
  EXPECT_EQ(Apply("PUT", "/dir/key"), "/dir/key");
  now_ns = 5;
  EXPECT_EQ(Apply("SYNC", "", {{kV2TimeNs, 4}}), "");
  Apply("SYNC", "", {{kV2TimeNs, 5}});
  EXPECT_EQ(Apply("POST", ""), "/00000000000000000014");
}

TEST_F(V2Requests, AKeyWhoseRenewalFailedByItsIndexIsListedUntilItIsDeleted) {
  Apply("PUT", "/lock", {{kV2ExpiryNs, 5}});
  now_ns = 6;
  EXPECT_EQ(Apply("PUT", "/lock", {{kV2PreviousIndex, 99}, {kV2ExpiryNs, 9}}), "/lock");
  EXPECT_EQ(Apply("SYNC", "", {{kV2TimeNs, 6}}), "/lock");
  EXPECT_EQ(Apply("DELETE", "/lock"), "");
}

}  // namespace
}  // namespace keyway::etcd_flags
