// SPDX-License-Identifier: Apache-2.0
#include "backup/read/prefix_copy.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>
#include <string>
#include <tuple>
#include <vector>

#include "keyway/cipher.hpp"
#include "keyway/etcd_file.hpp"
#include "keyway/features.h"

namespace keyway {
namespace {

class PrefixCopyTest : public testing::Test {
 protected:
  ~PrefixCopyTest() override { ::unlink(path_.c_str()); }

  // Each change takes the next revision, from 2 on. All numbers must be below 128.
  void Put(const std::string& key, char lease = 0) {
    const auto revision = static_cast<char>(records_.size() + 2);
    const std::string fields = {0x10, revision, 0x18, revision, 0x20, 1, 0x2a, 1, 'v', 0x30, lease};
    records_.emplace_back(EncodeKey(key) + fields, 0);
  }
  void Delete(const std::string& key) { records_.emplace_back(EncodeKey(key), 1); }
  void AddRule(uint32_t kind, const std::string& name, const std::string& value) {
    rules_.emplace_back(kind, name, value);
  }
  void Close(const std::string& prefix, const std::string& state = "closed") {
    AddRule(KW_RULE_CLOSED_PREFIX, prefix, state + " revision=" + std::to_string(records_.size() + 1));
  }

  absl::StatusOr<PrefixCopy> Plan(const PrefixCopyRequest& request, int64_t revision = 0) {
    EtcdFile measured;
    EtcdFile file(Fill(&measured));
    Fill(&file);
    std::ofstream(path_, std::ios::binary) << file.output() << cipher::HashSha256(file.output());
    const RestoreTarget target = {.revision = revision};
    FoundBackup found;
    const BackupOptions options = {.may_omit_keys = true, .needed_prefixes = request.prefixes};
    EXPECT_EQ(FindBackup({path_}, target, options, &found), absl::OkStatus());
    return PlanPrefixCopy(request, {path_}, target, found,
                          [](const BackupRecord&) { return absl::OkStatus(); });
  }
  testing::AssertionResult IsRefused(const std::string& text, const PrefixCopyRequest& request,
                                     int64_t revision = 0) {
    const absl::Status status = Plan(request, revision).status();
    if (absl::IsFailedPrecondition(status) && std::string(status.message()).find(text) != std::string::npos)
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << status;
  }

 private:
  static std::string EncodeKey(const std::string& key) {
    return std::string{0x0a, static_cast<char>(key.size())} + key;
  }
  bbolt::Layout Fill(EtcdFile* file) const {
    int64_t revision = 1;
    for (const auto& [bytes, is_delete] : records_)
      file->Add(kw_snapshot_record{.revision = ++revision, .is_delete = is_delete, .record = Slice(bytes)});
    for (const auto& [kind, name, value] : rules_)
      file->Add(kw_rule{.kind = kind, .name = Slice(name), .value = Slice(value)});
    return file->Finish({.size = sizeof(kw_snapshot), .cluster_version = kClusterVersionNewest}, "3.7.0");
  }

  const std::string path_ = testing::TempDir() + "/prefix_copy_test." + std::to_string(::getpid());
  std::vector<std::pair<std::string, uint32_t>> records_;
  std::vector<std::tuple<uint32_t, std::string, std::string>> rules_;
};

TEST(PrefixChecksumTest, CoversEveryFieldButNotTheOrder) {
  const auto hash = [](const std::vector<PrefixChecksum::Key>& keys) {
    PrefixChecksum checksum;
    for (const PrefixChecksum::Key& key : keys) checksum.Add(key);
    return checksum.FormatHex();
  };
  const PrefixChecksum::Key a = {"a", "1", 2, 3, 4, 5};
  const PrefixChecksum::Key b = {"b", "2", 2, 3, 4, 5};

  EXPECT_EQ(hash({a}), "315b6ddd19f9b6c7") << "operators compare the values of different releases";
  EXPECT_EQ(hash({a, b}), hash({b, a}));
  EXPECT_NE(hash({a, b}), hash({{"a", "2", 2, 3, 4, 5}, {"b", "1", 2, 3, 4, 5}}));
  const std::set<std::string> variants = {hash({a}),
                                          hash({{"b", "1", 2, 3, 4, 5}}),
                                          hash({{"a1", "", 2, 3, 4, 5}}),
                                          hash({{"a", "1", 3, 2, 4, 5}}),
                                          hash({{"a", "1", 2, 4, 4, 5}}),
                                          hash({{"a", "1", 2, 3, 5, 5}}),
                                          hash({{"a", "1", 2, 3, 4, 0}})};
  EXPECT_EQ(variants.size(), 7U);
}

TEST_F(PrefixCopyTest, CountsEachLiveKeyOnce) {
  Put("a/b/1", 7);
  Put("a/2", 8);
  Put("a/b/1", 9);
  Put("ab/1", 10);
  Delete("a/2");
  Close("a/");
  PrefixChecksum expected;
  expected.Add({"a/b/1", "v", 4, 4, 1, 9});

  const absl::StatusOr<PrefixCopy> copy = Plan({{"a/b/", "a/", "a/"}});

  ASSERT_TRUE(copy.ok()) << copy.status();
  EXPECT_EQ(copy->checksum.FormatLine(6), expected.FormatLine(6));
  EXPECT_EQ(copy->leases, std::set<uint64_t>{9});
  EXPECT_TRUE(copy->unproven_prefixes.empty());
}

TEST_F(PrefixCopyTest, DistrustsARuleThatWasNotEnforced) {
  Put("a/1");
  Close("a/");
  Put("a/2");

  EXPECT_TRUE(IsRefused("was closed at revision 2, but has a write of revision 3", {{"a/"}}));
  EXPECT_EQ(Plan({{"a/"}, true})->unproven_prefixes, std::vector<std::string>{"a/"});
}

TEST_F(PrefixCopyTest, NeedsAnEnclosingRuleOrTheOperatorsStatement) {
  Put("a/b/1");
  Put("c/d/1");
  Close("a/");
  Close("c/d/");

  EXPECT_EQ(Plan({{"a/b/"}})->closed_at.at("a/b/"), 3);
  EXPECT_TRUE(IsRefused("\"c/\" is not closed", {{"a/", "c/"}}));
  EXPECT_EQ(Plan({{"a/", "c/"}, true})->unproven_prefixes, std::vector<std::string>{"c/"});
}

TEST_F(PrefixCopyTest, ARuleProvesNothingAboutEarlierRevisions) {
  Put("a/1");
  Put("a/2");
  Close("a/");
  Put("b/1");

  EXPECT_TRUE(IsRefused("closed at revision 3, after the restored revision 2", {{"a/"}}, 2));
  EXPECT_EQ(Plan({{"a/"}, true}, 2)->checksum.count(), 1U);
  EXPECT_EQ(Plan({{"a/"}}, 3)->checksum.count(), 2U);
}

TEST_F(PrefixCopyTest, RefusesEveryPrefixThatOverlapsAPurgedOne) {
  Put("a/1");
  Put("c/1");
  Close("a/");
  Close("a/b/", "purged");

  for (const char* prefix : {"a/", "a/b/", "a/b/c/"})
    EXPECT_TRUE(IsRefused("Use an earlier backup", {{prefix, "c/"}, true})) << prefix;
  EXPECT_TRUE(Plan({{"c/"}, true}).ok());
}

TEST_F(PrefixCopyTest, AnEmptyPrefixNeedsItsRuleAndOtherKeys) {
  Put("a/1");
  Close("a/");
  Close("b/");

  EXPECT_TRUE(IsRefused("would be empty", {{"b/"}}));
  EXPECT_TRUE(IsRefused("no key under \"c/\"", {{"a/", "c/"}, true}));
  EXPECT_EQ(Plan({{"a/", "b/"}})->warnings.size(), 1U);
}

TEST_F(PrefixCopyTest, RefusesALeaseOnlyWhileItHoldsOtherKeys) {
  Put("a/1", 7);
  Close("a/");
  Put("b/1", 7);
  Put("b/2", 7);

  EXPECT_TRUE(IsRefused("both \"a/1\", which would be copied, and \"b/1\"", {{"a/"}}));
  EXPECT_TRUE(Plan({{"a/", "b/"}, true}).ok());
  Put("b/1", 8);
  Delete("b/2");
  EXPECT_TRUE(Plan({{"a/"}}).ok());
}

TEST_F(PrefixCopyTest, KeepsOnlyTheRulesThatSuitTheNewCluster) {
  Put("t/a/1");
  Put("t/a/asked/1");
  for (const char* prefix : {"t/", "t/a/", "t/a/asked/", "t/a/moved/", "u/"}) Close(prefix);
  for (const char* name : {"backup.every", "limits.quota_bytes"}) AddRule(KW_RULE_SETTING, name, "1");
  for (const char* name : {"children:t/", "prefix:t/a/x", "prefix:t/b/"})
    AddRule(KW_RULE_QUOTA, name, "keys=1");
  AddRule(KW_RULE_LIMIT, "user=u", "requests=1");
  AddRule(KW_RULE_FAILOVER, "failovers", "");
  AddRule(KW_RULE_HISTORY, "history", EncodeHistory({Fork{.id = 5}, Fork{.id = 6}}));
  AddRule(99, "unknown", "");

  const absl::StatusOr<PrefixCopy> copy = Plan({{"t/a/", "t/a/asked/"}});

  ASSERT_TRUE(copy.ok()) << copy.status();
  std::string kept;
  for (const PrefixCopy::Rule& rule : copy->rules) kept += rule.is_kept ? rule.name + " " : "";
  EXPECT_EQ(kept, "limits.quota_bytes children:t/ prefix:t/a/x user=u t/a/moved/ unknown ");
  EXPECT_EQ(copy->source_ids, (std::set<uint64_t>{5, 6}));
  EXPECT_EQ(copy->warnings.size(), 1U);
}

}  // namespace
}  // namespace keyway
