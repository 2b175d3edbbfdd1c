// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <filesystem>

#include "adoption/adoption.h"
#include "adoption/adoption_files.h"
#include "adoption/etcd_copy.h"
#include "keyway/bbolt/writer.hpp"
#include "keyway/replace_file.hpp"

namespace keyway::etcd_flags {
namespace {

using TestBuckets = std::map<std::string, std::map<std::string, std::string>>;

TestBuckets MakeEtcdBuckets() {
  return {{"meta", {{"consistent_index", std::string(7, '\0') + "\5"}, {"term", "2"}}},
          {"members",
           {{"1", R"({"id":1,"name":"a","peerURLs":["http://a:1"]})"},
            {"2", R"({"id":2,"name":"b","peerURLs":["http://b:1"],"isLearner":true})"}}}};
}

absl::StatusOr<Report> ReportOn(const TestBuckets& buckets, const EtcdWal& wal = {.member_id = 1}) {
  const auto fill = [&](bbolt::Writer* writer) {
    for (const auto& [name, items] : buckets) {
      writer->Begin(name);
      for (const auto& [key, value] : items) writer->Add(key, value);
    }
    return writer->Finish();
  };
  bbolt::Writer measure, writer(fill(&measure));
  fill(&writer);
  bbolt::Reader reader;
  std::string error;
  EXPECT_TRUE(reader.Open(writer.output(), &error)) << error;
  return MakeReport(reader, wal);
}

TEST(EtcdCopy, TrustsTheCommitIndexOnlyOfAClosedLog) {
  EtcdWal wal = {.member_id = 1, .last_write_index = 9, .commit_index = 5};
  EXPECT_EQ(ReportOn(MakeEtcdBuckets(), wal)->applied_index, 5U);
  EXPECT_EQ(ReportOn(MakeEtcdBuckets(), wal)->commit_index_max, 5U);
  wal.is_closed = false;
  EXPECT_EQ(ReportOn(MakeEtcdBuckets(), wal)->commit_index_max, 9U);
}

TEST(EtcdCopy, TakesOnlyPromotionsFromRaftsConfiguration) {
  TestBuckets buckets = MakeEtcdBuckets();
  EXPECT_TRUE(ReportOn(buckets)->members.at(2).is_learner);
  buckets["meta"]["confState"] = R"({"voters":[1,2,3]})";
  EXPECT_EQ(ReportOn(buckets)->members.size(), 2U);
  EXPECT_FALSE(ReportOn(buckets)->members.at(2).is_learner);
}

TEST(EtcdCopy, RefusesACorruptAlarmARemovedMemberAndAnOldEtcd) {
  TestBuckets buckets = MakeEtcdBuckets();
  buckets["alarm"]["\x08\x02\x10\x01"] = "";
  EXPECT_TRUE(ReportOn(buckets).ok());
  EXPECT_FALSE(ReportOn(buckets, {.member_id = 7}).ok());
  buckets["alarm"]["\x08\x02\x10\x02"] = "";
  EXPECT_FALSE(ReportOn(buckets).ok());
  buckets = MakeEtcdBuckets();
  buckets["meta"].erase("term");
  EXPECT_FALSE(ReportOn(buckets).ok());
}

class AdoptedDirectory : public testing::Test {
 protected:
  // This is the fixture of format 1: a source that was killed right after its commit.
  void SetUp() override {
    std::filesystem::remove_all(path);
    for (const char* name : {"member/snap/db", "member/wal/0.wal", "adopting/7/storage/data", "proxy"})
      Write(name, name);
    Write("adoption.json", R"({"format":1,"record":{"phase":1,"member_id":1,"imported_attempt":7,
      "flags_checksum":)" + std::to_string(kw_crc32c(0, " http://localhost:2380", 22)) +
                               R"(,
      "source":{"cluster_id":9,"member_id":1,"applied_index":5,"last_write_index":5,"commit_index_max":5,
        "has_imported":false,"is_sealed":false,"members":[
          [1,{"name":"default","peer_urls":["http://a:1"],"is_learner":false}],
          [2,{"name":"default","peer_urls":["http://b:1"],"is_learner":false}]]}}})");
    settings.given["data-dir"] = {path, "--data-dir"};
    settings.given["initial-cluster"] = {"", "--initial-cluster"};
  }
  void TearDown() override { std::filesystem::remove_all(path); }

  void Write(const std::string& name, const std::string& text) {
    std::filesystem::create_directories((path / name).parent_path());
    ASSERT_TRUE(ReplaceFile(path / name, text));
  }
  absl::Status Start() {
    return AdoptEtcdData(settings, {}, DataDir(path, path / "storage", "", ""), nullptr, {});
  }

  const std::filesystem::path path = testing::TempDir() + "/adoption-" + std::to_string(::getpid());
  Settings settings;
};

TEST_F(AdoptedDirectory, AStartWithoutTheOptionFinishesAfterACrashAtEachRename) {
  const std::vector<std::pair<std::string, std::string>> renames = {
      {"member/snap/db", "member/snap/removed-0/db"},
      {"member/wal/0.wal", "member/wal/removed-0/0.wal"},
      {"adopting/7", "auto-restored"}};
  for (size_t done = 0; done <= renames.size(); ++done) {
    SetUp();
    for (const auto& [from, to] : std::span(renames).first(done)) {
      std::filesystem::create_directories((path / to).parent_path());
      std::filesystem::rename(path / from, path / to);
    }
    ASSERT_EQ(Start(), absl::OkStatus());
    for (const auto& [from, to] : renames)
      EXPECT_TRUE(!std::filesystem::exists(path / from) && std::filesystem::exists(path / to)) << to;
  }
}

TEST_F(AdoptedDirectory, ACommitIsVoidOnceTheSealWasRemoved) {
  std::filesystem::remove(path / "proxy");
  ASSERT_EQ(Start(), absl::OkStatus());
  EXPECT_TRUE(std::filesystem::exists(path / "member/snap/db"));
  EXPECT_FALSE(std::filesystem::exists(path / "auto-restored"));
}

TEST_F(AdoptedDirectory, EtcdsMembersApplyUntilTheFlagsChangeAndTheMemberNeverBootstraps) {
  ASSERT_EQ(Start(), absl::OkStatus());
  Settings changed = settings;
  changed.given["initial-cluster"].value = "default=http://new:1";
  for (Settings* one : {&settings, &changed}) {
    ASSERT_EQ(ApplyAdoptedMembers(one), absl::OkStatus());
    EXPECT_EQ(one->Value("initial-cluster-state"), "existing");
  }
  EXPECT_EQ(settings.Value("initial-cluster"), "2=http://b:1,default=http://a:1");
  EXPECT_EQ(changed.Value("initial-cluster"), "default=http://new:1");
}

TEST_F(AdoptedDirectory, RefusesAFullDiskAndANewerFormat) {
  EXPECT_TRUE(absl::IsResourceExhausted(AdoptionFiles(path, "", path / "storage").Begin(UINT64_MAX)));
  Write("adoption.json", R"({"format":2})");
  EXPECT_TRUE(absl::IsFailedPrecondition(Start()));
}

TEST_F(AdoptedDirectory, TheVariableWorksBesideAConfigurationFile) {
  Write("etcd.yaml", "name: a\n");
  Settings read;
  ASSERT_EQ(ReadSettings({"--config-file", path / "etcd.yaml"}, {"ETCD_ADOPT_ETCD_DATA=1"}, &read).exit_code,
            0);
  EXPECT_TRUE(read.IsOn("adopt-etcd-data"));
}

}  // namespace
}  // namespace keyway::etcd_flags
