// SPDX-License-Identifier: Apache-2.0
#include "adoption/etcd_copy.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "host/common/record_limit.h"
#include "kernel/base/coding.h"
#include "keyway/bbolt/writer.hpp"
#include "keyway/replace_file.hpp"

namespace keyway::etcd_flags {
namespace {

std::string NumberField(uint64_t field, uint64_t number) {
  std::string bytes;
  PutVarint(&bytes, field << 3);
  PutVarint(&bytes, number);
  return bytes;
}

std::string BytesField(uint64_t field, std::string_view value) {
  std::string bytes;
  PutVarint(&bytes, field << 3 | 2);
  PutBytes(&bytes, value);
  return bytes;
}

std::string BigEndianBytes(uint64_t number) {
  std::string bytes(sizeof number, '\0');
  WriteBigEndian64(bytes.data(), number);
  return bytes;
}

std::string MemberJson(uint64_t id, const std::string& host, const char* more = "") {
  return absl::StrCat(R"({"id":)", id, R"(,"name":")", host, R"(","peerURLs":["http://)", host, ":1\"]", more,
                      "}");
}

enum ChangeType : uint8_t { kAddNode = 0, kRemoveNode = 1, kUpdateNode = 2, kAddLearner = 3 };

// The directory of member 1, whose database has applied entry 5.
class EtcdFiles : public testing::Test {
 protected:
  void SetUp() override {
    std::filesystem::create_directories(path);
    AddRecord(1, NumberField(1, 1) + NumberField(2, 9));
    AddSnapshot({2, 5});
    AddState(2, 5);
  }
  void TearDown() override { std::filesystem::remove_all(path); }

  void AddRecord(uint64_t kind, const std::string& data) {
    checksum = kw_crc32c(checksum, data.data(), data.size());
    const std::string record = NumberField(1, kind) + NumberField(2, checksum) + BytesField(3, data);
    PutFixed64(&wal, record.size());
    wal += record;
  }
  void AddState(uint64_t term, uint64_t commit) {
    AddRecord(3, NumberField(1, term) + NumberField(3, commit));
  }
  void AddSnapshot(EtcdPosition at) { AddRecord(5, NumberField(1, at.index) + NumberField(2, at.term)); }
  void AddEntry(EtcdPosition at, const std::string& data, uint64_t type = 0) {
    AddRecord(
        2, NumberField(1, type) + NumberField(2, at.term) + NumberField(3, at.index) + BytesField(4, data));
  }
  void AddPut(EtcdPosition at, const std::string& key) { AddEntry(at, BytesField(4, BytesField(1, key))); }
  void AddChange(uint64_t index, ChangeType type, uint64_t id, const std::string& context = "") {
    AddEntry({2, index}, NumberField(2, type) + NumberField(3, id) + BytesField(4, context), 1);
  }
  void AddV2Request(uint64_t index, const std::string& method, const std::string& key,
                    const std::string& more = "") {
    AddEntry({2, index}, BytesField(2, method) + BytesField(3, "/1" + key) + more);
  }
  void AddKey(uint64_t revision, const std::string& key, const std::string& value) {
    buckets["key"][BigEndianBytes(revision) + "_" + BigEndianBytes(0)] =
        BytesField(1, key) + BytesField(5, value);
  }

  // The v2 store of entry 5 has member 1 at the host "moved", and the key /old.
  void WriteSnapFile() {
    using Json = nlohmann::json;
    const auto directory = [](const Json& children) { return Json{{"Children", children}}; };
    const Json member = directory({{"raftAttributes", {{"Value", R"({"peerURLs":["http://moved:1"]})"}}}});
    const Json key = {{"Path", "/1/old"}, {"ExpireTime", "0001-01-01T00:00:00Z"}, {"Children", nullptr}};
    const Json root = directory(
        {{"0", directory({{"members", directory({{"1", member}})}})}, {"1", directory({{"old", key}})}});
    const std::string contents = BytesField(1, Json{{"Root", root}}.dump());
    ASSERT_TRUE(ReplaceFile(
        path + "/0000000000000002-0000000000000005.snap",
        NumberField(1, kw_crc32c(0, contents.data(), contents.size())) + BytesField(2, contents)));
  }

  void WriteDatabase(const std::string& name) {
    const auto fill = [this](bbolt::Writer* writer) {
      for (const auto& [bucket, items] : buckets) {
        writer->Begin(bucket);
        for (const auto& [key, value] : items) writer->Add(key, value);
      }
      return writer->Finish();
    };
    bbolt::Writer measure, writer(fill(&measure));
    fill(&writer);
    ASSERT_TRUE(ReplaceFile(path + "/" + name, writer.output()));
  }

  absl::Status Open() {
    WriteDatabase("db");
    EXPECT_TRUE(ReplaceFile(path + "/0.wal", wal + std::string(4096, '\0')));
    return copy.emplace().Open({.snap_dir = path, .wal_dir = path, .peer_urls = {"http://flag:1"}});
  }

  std::string ListMembers() {
    EXPECT_EQ(Open(), absl::OkStatus());
    std::string text;
    for (const auto& [id, member] : copy->report().members)
      absl::StrAppend(&text, id, "=", member.peer_urls.at(0), member.is_learner ? "(learner) " : " ");
    return text;
  }

  bool HasInTail(const std::string& key) const {
    return std::ranges::any_of(copy->DescribeImport().entries,
                               [&](const auto& entry) { return entry.second.contains(key); });
  }

  const std::string path = testing::TempDir() + "/etcd-files-" + std::to_string(::getpid());
  EtcdBuckets buckets = {{"cluster", {{"clusterVersion", "3.6.0"}}},
                         {"key", {}},
                         {"members", {{"1", MemberJson(1, "a")}, {"2", MemberJson(2, "b")}}},
                         {"meta", {{"consistent_index", BigEndianBytes(5)}, {"term", BigEndianBytes(2)}}}};
  std::string wal;
  uint32_t checksum = 0;
  std::optional<EtcdCopy> copy;
};

TEST_F(EtcdFiles, TheTailHasEveryEntryAfterTheDatabaseThatWasNotReplaced) {
  AddPut({2, 5}, "applied");
  AddPut({2, 6}, "kept");
  AddPut({2, 7}, "replaced");
  AddPut({2, 8}, "dropped");
  AddPut({3, 7}, "uncommitted");
  AddState(4, 6);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(copy->report().last, (EtcdPosition{3, 7}));
  EXPECT_EQ(copy->report().term, 4U);
  EXPECT_TRUE(HasInTail("kept") && HasInTail("uncommitted"));
  EXPECT_FALSE(HasInTail("applied") || HasInTail("replaced") || HasInTail("dropped"));
}

TEST_F(EtcdFiles, ATornLastRecordIsDroppedAndOtherDamageIsRefused) {
  AddPut({2, 6}, "whole");
  const size_t last = wal.size();
  AddPut({2, 7}, std::string(2000, 't'));
  const std::string intact = wal;
  wal.resize(1024);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(copy->report().last.index, 6U);
  EXPECT_EQ(copy->warnings().size(), 1U);
  for (const size_t at : {last - 2, last + 3, last + 9, last + 100}) {
    wal = intact;
    wal[at] ^= 0x40;
    EXPECT_TRUE(absl::IsDataLoss(Open())) << at;
  }
}

TEST_F(EtcdFiles, AWalThatLacksEntriesIsRefused) {
  AddState(2, 6);
  EXPECT_TRUE(absl::IsDataLoss(Open())) << "entry 6 is committed";
  AddPut({2, 7}, "after a gap");
  EXPECT_TRUE(absl::IsDataLoss(Open()));
}

TEST_F(EtcdFiles, AReceivedSnapshotReplacesTheDatabaseAndTheEntriesThatContradictIt) {
  for (uint64_t index = 6; index <= 9; ++index) AddPut({2, index}, "stale");
  AddSnapshot({3, 8});
  buckets["meta"] = {{"consistent_index", BigEndianBytes(8)}, {"term", BigEndianBytes(3)}};
  WriteDatabase("0000000000000008.snap.db");
  buckets["meta"]["consistent_index"] = BigEndianBytes(5);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(copy->report().applied_index, 5U) << "etcd had not saved the hard state";
  AddState(3, 8);
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_TRUE(copy->database_path().ends_with(".snap.db"));
  EXPECT_EQ(copy->report().last, (EtcdPosition{3, 8}));
  EXPECT_FALSE(HasInTail("stale"));
}

TEST_F(EtcdFiles, MemberChangesInTheWalApplyUnlessEtcdWouldRejectThem) {
  AddChange(6, kAddLearner, 3, MemberJson(3, "c", R"(,"isLearner":true)"));
  AddChange(7, kAddLearner, 4, MemberJson(4, "d", R"(,"isLearner":true)"));
  AddChange(8, kAddNode, 5, MemberJson(5, "a"));
  AddChange(9, kUpdateNode, 1, MemberJson(1, "b"));
  EXPECT_EQ(ListMembers(), "1=http://a:1 2=http://b:1 3=http://c:1(learner) ");
  AddChange(10, kAddNode, 3, R"({"id":3,"peerURLs":null,"isPromote":true})");
  AddChange(11, kRemoveNode, 2);
  AddChange(12, kAddNode, 2, MemberJson(2, "b"));
  AddChange(13, kUpdateNode, 1, MemberJson(1, "b"));
  EXPECT_EQ(ListMembers(), "1=http://b:1 3=http://c:1 ");
}

TEST_F(EtcdFiles, AMembersOwnRemovalCountsOnlyOnceItIsCommitted) {
  AddChange(6, kRemoveNode, 1);
  EXPECT_EQ(ListMembers(), "1=http://flag:1(learner) 2=http://b:1 ");
  AddState(2, 6);
  EXPECT_EQ(Open(), absl::FailedPreconditionError(kRemovedText));
}

TEST_F(EtcdFiles, RaftsConfigurationCorrectsALostPromotion) {
  buckets["members"]["2"] = MemberJson(2, "b", R"(,"isLearner":true)");
  buckets["meta"]["confState"] = R"({"voters":[1,2,3]})";
  EXPECT_EQ(ListMembers(), "1=http://a:1 2=http://b:1 ");
}

TEST_F(EtcdFiles, Release35HasItsMembersAndV2KeysInTheSnapFileAndTheWal) {
  buckets["cluster"]["clusterVersion"] = "3.5.0";
  EXPECT_TRUE(absl::IsDataLoss(Open()));
  WriteSnapFile();
  AddV2Request(6, "PUT", "/dir/key");
  AddV2Request(7, "PUT", "/dir2");
  AddV2Request(8, "PUT", "/expired", NumberField(9, 1));
  AddV2Request(9, "DELETE", "/dir", NumberField(12, 1));
  AddV2Request(10, "DELETE", "/old", BytesField(6, "a condition"));
  EXPECT_EQ(ListMembers(), "1=http://moved:1 ");
  EXPECT_EQ(copy->v2_keys(), (std::vector<std::string>{"/dir2", "/old"}));
  EXPECT_FALSE(HasInTail("/dir"));
}

TEST_F(EtcdFiles, WarnsOfWhatIsDroppedAndRefusesACorruptAlarmAndAnOldEtcd) {
  buckets["alarm"][NumberField(1, 2) + NumberField(2, KW_ALARM_NO_SPACE)] = "";
  buckets["cluster"]["downgrade"] = R"({"target-version":"3.5.0","enabled":true})";
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(copy->warnings().size(), 2U);
  EXPECT_EQ(copy->DescribeImport().minor_version, 6U);
  EXPECT_EQ(copy->DescribeImport().full_members, std::vector<uint64_t>{2});
  buckets["alarm"][NumberField(1, 2) + NumberField(2, KW_ALARM_CORRUPT)] = "";
  EXPECT_TRUE(absl::IsFailedPrecondition(Open()));
  buckets.erase("alarm");
  buckets["meta"].erase("term");
  EXPECT_TRUE(absl::IsFailedPrecondition(Open()));
}

TEST_F(EtcdFiles, AFingerprintIgnoresTheProgressOfACompactionAndLaterRevisions) {
  const auto compute = [this] {
    EXPECT_EQ(Open(), absl::OkStatus());
    return copy->ComputeFingerprints({{.revision = 4, .compact_revision = 3}}).value().at(0);
  };
  for (uint64_t revision = 2; revision <= 4; ++revision) AddKey(revision, revision < 4 ? "a" : "b", "1");
  const StoreFingerprint expected = compute();
  buckets["key"].erase(buckets["key"].begin());
  AddKey(5, "a", "2");
  EXPECT_TRUE(compute().Matches(expected));
  AddKey(3, "a", "9");
  EXPECT_FALSE(compute().Matches(expected));
}

TEST_F(EtcdFiles, TheAuthDigestCoversGrantsButNotPasswords) {
  const auto compute = [this](const std::string& user, const std::string& role) {
    buckets["authUsers"]["u"] = user;
    buckets["authRoles"]["r"] = role;
    EXPECT_EQ(Open(), absl::OkStatus());
    return copy->report().auth_digest;
  };
  buckets["auth"]["authRevision"] = BigEndianBytes(7);
  const std::string grant = BytesField(3, "r"), one = BytesField(2, "/one"), two = BytesField(2, "/two");
  const uint64_t expected = compute(BytesField(2, "salt") + grant, one + two);
  EXPECT_EQ(copy->report().auth_revision, 7U);
  EXPECT_EQ(compute(BytesField(2, "pepper") + grant, two + one), expected);
  EXPECT_NE(compute(grant + BytesField(3, "root"), one + two), expected);
  EXPECT_NE(compute(grant, one + BytesField(2, "/twp")), expected);
}

TEST_F(EtcdFiles, AnItemThatNoSnapshotCanCarryIsNamed) {
  const auto check = [this] {
    EXPECT_EQ(Open(), absl::OkStatus());
    const absl::Status status = copy->CheckItemSizes();
    EXPECT_TRUE(status.ok() || absl::IsOutOfRange(status)) << status;
    return std::string(status.message().substr(0, status.message().find(" takes")));
  };
  for (uint64_t revision = 2; revision <= 5000; ++revision) AddKey(revision, "key", "v");
  const std::string large(kImportedItemBytesMax, 'v');
  AddKey(2050, "large", large.substr(20));
  EXPECT_EQ(check(), "");
  AddKey(2050, "large", large);
  EXPECT_EQ(check(), "the key \"large\"");
  AddKey(2050, "large", "");
  buckets["authRoles"]["r"] = BytesField(1, "r") + BytesField(2, large);
  EXPECT_EQ(check(), "the role \"r\"");
  buckets.erase("authRoles");
  const std::string put = BytesField(2, BytesField(1, "nested") + BytesField(2, large));
  AddEntry({2, 6}, BytesField(6, BytesField(3, BytesField(4, BytesField(2, put)))));
  EXPECT_EQ(check(), "the key \"nested\"");
}

TEST_F(EtcdFiles, TheRevisionAndTheEstimateComeFromAFewLeaves) {
  for (uint64_t revision = 2; revision <= 1001; ++revision) AddKey(revision, "key", std::string(4200, 'v'));
  ASSERT_EQ(Open(), absl::OkStatus());
  EXPECT_EQ(copy->report().revision, 1001);
  const StoreEstimate store = copy->EstimateStore();
  EXPECT_NEAR(static_cast<double>(store.records), 1000, 50);
  EXPECT_NEAR(static_cast<double>(store.padded_bytes), 1000 * 8192, 50 * 8192);
}

}  // namespace
}  // namespace keyway::etcd_flags
