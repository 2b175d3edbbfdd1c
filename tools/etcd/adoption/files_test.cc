// SPDX-License-Identifier: Apache-2.0
#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <nlohmann/json.hpp>

#include "adoption/adoption.h"
#include "adoption/adoption_files.h"
#include "adoption/obstacles.h"
#include "adoption/probe_server.h"
#include "keyway/replace_file.hpp"

namespace keyway::etcd_flags {
namespace {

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
    const auto prepare = [](const auto&...) { return Failure(); };
    return AdoptEtcdData(settings, {}, DataDir(path, path / "storage", "", ""), prepare, {});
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

TEST_F(AdoptedDirectory, AStartAfterTheCommitLogsItAtEveryLevel) {
  settings.given["log-level"] = {"error", "--log-level"};
  const std::filesystem::path log = path / "log.txt";
  const int saved = ::dup(STDERR_FILENO), file = ::creat(log.c_str(), 0600);
  ::dup2(file, STDERR_FILENO);
  const absl::Status status = Start();
  ::dup2(saved, STDERR_FILENO);
  for (const int descriptor : {saved, file}) ::close(descriptor);
  ASSERT_EQ(status, absl::OkStatus());
  EXPECT_EQ(nlohmann::json::parse(std::ifstream(log)).at("msg"), "adoption_committed");
}

TEST_F(AdoptedDirectory, TheLinkExistsBeforeTheWalMovesAndEachStartRestoresIt) {
  const std::filesystem::path link = path / "member/snap/db";
  Write("member/wal/removed-0", "This file stops the adoption before the WAL moves.");
  ASSERT_NE(Start(), absl::OkStatus());
  EXPECT_TRUE(std::filesystem::is_symlink(link));
  std::filesystem::remove(path / "member/wal/removed-0");
  ASSERT_EQ(Start(), absl::OkStatus());
  EXPECT_TRUE(std::filesystem::is_regular_file(path / "member/snap/removed-0/db"));
  std::filesystem::remove(link);
  ASSERT_EQ(Start(), absl::OkStatus());
  EXPECT_TRUE(std::filesystem::is_symlink(link));
}

TEST_F(AdoptedDirectory, TheAgreedTokenReplacesTheFlagOnlyAtTheFirstStart) {
  const AdoptionFiles files(path, "", "");
  AdoptionRecord record;
  ASSERT_EQ(files.Load(&record), absl::OkStatus());
  record.token = "agreed";
  ASSERT_EQ(files.Save(record), absl::OkStatus());
  ASSERT_EQ(Start(), absl::OkStatus());
  Settings later = settings;
  ASSERT_EQ(ApplyAdoptedMembers({}, &settings), absl::OkStatus());
  ASSERT_EQ(ApplyAdoptedMembers({.is_initialized = true}, &later), absl::OkStatus());
  EXPECT_EQ(settings.Value("initial-cluster-token"), "agreed");
  EXPECT_FALSE(later.IsGiven("initial-cluster-token"));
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
    ASSERT_EQ(ApplyAdoptedMembers({}, one), absl::OkStatus());
    EXPECT_EQ(one->Value("initial-cluster-state"), "existing");
  }
  EXPECT_EQ(settings.Value("initial-cluster"), "2=http://b:1,default=http://a:1");
  EXPECT_EQ(changed.Value("initial-cluster"), "default=http://new:1");
}

TEST_F(AdoptedDirectory, AMemberThatHasJoinedTakesItsOwnUrlFromTheFlag) {
  settings.given["initial-advertise-peer-urls"] = {"http://localhost:2380", "--initial-advertise-peer-urls"};
  ASSERT_EQ(Start(), absl::OkStatus());
  ASSERT_EQ(ApplyAdoptedMembers({.is_initialized = true}, &settings), absl::OkStatus());
  EXPECT_EQ(settings.Value("initial-cluster"), "2=http://b:1,default=http://localhost:2380");
}

TEST_F(AdoptedDirectory, TheRecordKeepsEveryFieldThatIsRead) {
  const auto read_record = [this] { return nlohmann::json::parse(std::ifstream(path / "adoption.json")); };
  nlohmann::json expected = read_record();
  expected["record"]["phase"] = 2;
  expected["record"]["imported_attempt"] = 0;
  for (const char* unused : {"last_write_index", "commit_index_max", "has_imported", "is_sealed"})
    expected["record"]["source"].erase(unused);
  ASSERT_EQ(Start(), absl::OkStatus());
  EXPECT_EQ(read_record(), expected);
}

TEST_F(AdoptedDirectory, OnlyDataThatIsCopiedOrReceivedNeedsSpace) {
  const ImportedData half_more_than_free = {.store_bytes = std::filesystem::space(path).available / 2 * 3};
  const AdoptionFiles in_place(path, "", path / "storage"), elsewhere(path, "", path / "other");
  EXPECT_EQ(CheckSpace(half_more_than_free, SpaceUse::kInstallImport, in_place), absl::OkStatus());
  EXPECT_TRUE(
      absl::IsResourceExhausted(CheckSpace(half_more_than_free, SpaceUse::kInstallImport, elsewhere)));
  EXPECT_TRUE(
      absl::IsResourceExhausted(CheckSpace(half_more_than_free, SpaceUse::kReceiveSnapshot, in_place)));
  EXPECT_TRUE(absl::IsResourceExhausted(CheckSpace(half_more_than_free, SpaceUse::kImport, in_place)));
}

TEST(AdoptionQuota, AFullStoreIsRefusedAndANearlyFullOneCausesAWarning) {
  const auto check = [](uint64_t store_bytes, uint64_t quota_bytes) {
    std::vector<std::string> warnings;
    const absl::Status status =
        CheckQuota({}, {.store_bytes = store_bytes}, 0, {.quota_bytes = quota_bytes}, &warnings);
    return status.ok() ? warnings.empty() ? "fits" : "warned" : "refused";
  };
  EXPECT_STREQ(check(700, 1000), "fits");
  EXPECT_STREQ(check(900, 1000), "warned");
  EXPECT_STREQ(check(990, 1000), "refused");
  EXPECT_STREQ(check(990, 0), "fits");
}

TEST(AdoptionQuota, TheHistoryThatEtcdHasHeldCausesAWarningWithAQuotaThatFits) {
  const auto check = [](const char* engine, uint64_t database_bytes, uint64_t quota_bytes) {
    const MemberSummary member = {.store_plugin = engine, .quota_bytes = quota_bytes};
    const StoreEstimate store = {.records = 100, .bytes = 430'000, .padded_bytes = 822'000};
    std::vector<std::string> warnings;
    EXPECT_EQ(CheckQuota({.config_file = "etcd.yaml"}, EstimateImport(store, member),
                         EstimateGrowth(store, database_bytes, member), member, &warnings),
              absl::OkStatus());
    return warnings.empty() ? "" : warnings[0].substr(warnings[0].find("Set "));
  };
  EXPECT_EQ(check("storage-lmdb", 54'000'000, 64'000'000),
            "Set `quota-backend-bytes: 134976355` in etcd.yaml on every member");
  EXPECT_EQ(check("storage-lmdb", 54'000'000, 134'976'355), "");
  EXPECT_EQ(check("storage-lmdb", 30'000'000, 64'000'000), "");
  EXPECT_EQ(check("storage-rocksdb", 54'000'000, 64'000'000), "");
}

TEST(AdoptionProbes, LivenessPassesReadinessFailsAndClientsGetNoResponse) {
  const auto status_of = [](const std::string& line) {
    const size_t space = line.find(' '), mark = std::min(line.find('?'), line.size());
    const std::string method = line.substr(0, space), path = line.substr(space + 1, mark - space - 1);
    const std::string query = line.substr(std::min(mark + 1, line.size()));
    return AnswerProbe({.method = method, .path = path, .query = query, .head = line}, "waiting")
        .substr(0, 12);
  };
  for (const char* line :
       {"GET /livez", "GET /livez?verbose", "GET /health?exclude=NOSPACE&serializable=true"})
    EXPECT_EQ(status_of(line), "HTTP/1.1 200") << line;
  for (const char* line :
       {"GET /readyz", "GET /readyz/linearizable_read", "GET /health", "GET /health?serializable=false"})
    EXPECT_EQ(status_of(line), "HTTP/1.1 503") << line;
  for (const char* line : {"PRI *", "POST /v3/kv/range", "GET /version", "GET /livezz"})
    EXPECT_EQ(status_of(line), "") << line;
}

TEST_F(AdoptedDirectory, RefusesANewerFormat) {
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
