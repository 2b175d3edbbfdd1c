// SPDX-License-Identifier: Apache-2.0
#include "backup/read/backup_file.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>

#include "backup/encrypted_file.h"
#include "backup/increment.h"
#include "keyway/cipher.hpp"
#include "keyway/etcd_file.hpp"
#include "keyway/key_source.hpp"

namespace keyway {
namespace {

using Checksum = BackupFile::Checksum;

std::string Version(std::string_view key, int64_t revision) {
  std::string value = "\x0a";
  value += static_cast<char>(key.size());
  value += key;
  for (const char* tag : {"\x10", "\x18"}) (value += tag) += static_cast<char>(revision);
  return value + "\x20\x01";
}

// Of keys with one version each, from one revision to another.
std::string Database(int64_t from, int64_t to, int64_t compacted = 0, std::string_view prefix = "k") {
  const auto fill = [&](EtcdFile* file) {
    for (int64_t revision = from; revision <= to; ++revision) {
      const std::string value = Version(std::string(prefix) + std::to_string(revision), revision);
      file->Add(kw_snapshot_record{.revision = revision, .record = Slice(value)});
    }
    return file->Finish({.compact_revision = compacted}, "3.7.0");
  };
  EtcdFile measure;
  EtcdFile file(fill(&measure));
  fill(&file);
  return file.output();
}

class BackupFileTest : public testing::Test {
 protected:
  std::string Write(const std::string& name, std::string content, bool has_checksum = true) {
    const std::string path = testing::TempDir() + "/backup_file_test." + std::to_string(getuid()) + name;
    if (has_checksum) content += cipher::HashSha256(content);
    std::ofstream(path, std::ios::binary) << content;
    return path;
  }
};

TEST_F(BackupFileTest, TellsWhatIsInIt) {
  BackupFile file;

  ASSERT_EQ(file.Open(Write("full", Database(2, 9, 3)), Checksum::kNeeded), "");

  EXPECT_EQ(file.summary().revision, 9);
  EXPECT_EQ(file.ComputeTotals().keys, 8u);
  EXPECT_EQ(file.summary().compact_revision, 3);
  EXPECT_EQ(file.summary().version, "3.7.0");
  int64_t next = 5;
  file.VisitRecords(4, 7, [&](const BackupRecord& record) {
    EXPECT_EQ(record.revision, next);
    EXPECT_EQ(record.key, "k" + std::to_string(next++));
  });
  EXPECT_EQ(next, 8);
}

TEST_F(BackupFileTest, AnIncrementFollowsItsBaseAlone) {
  BackupFile base, increment, stranger, gap;
  ASSERT_EQ(base.Open(Write("full", Database(2, 9)), Checksum::kNeeded), "");
  const std::string head = IncrementHead(base.id(), base.summary().end());
  ASSERT_EQ(increment.Open(Write("1", head + Database(9, 12, 9)), Checksum::kNeeded), "");
  ASSERT_EQ(stranger.Open(Write("2", head + Database(9, 12, 0, "x")), Checksum::kNeeded), "");
  ASSERT_EQ(gap.Open(Write("3", head + Database(9, 12, 10)), Checksum::kNeeded), "");

  EXPECT_EQ(increment.base_end(), 9);
  EXPECT_EQ(CheckFollows(increment, base), "");
  EXPECT_NE(CheckFollows(base, base).find("is a full backup"), std::string::npos);
  EXPECT_NE(CheckFollows(increment, increment).find("does not follow"), std::string::npos);
  EXPECT_NE(CheckFollows(stranger, base).find("another cluster"), std::string::npos);
  EXPECT_NE(CheckFollows(gap, base).find("compacted up to revision 10"), std::string::npos);
}

TEST_F(BackupFileTest, OpeningVisitsTheRecordsAfterTheBase) {
  BackupFile file;
  std::string keys;
  file.VisitWhileOpening([&](const BackupRecord& record) { keys += record.key; });

  ASSERT_EQ(file.Open(Write("1", IncrementHead(std::string(32, 'x'), 9) + Database(9, 11)), Checksum::kNeeded), "");

  EXPECT_EQ(keys, "k10k11");
}

TEST_F(BackupFileTest, AWrongChecksumIsReportedBeforeTheDamageThatParsingFinds) {
  const std::string whole = Database(2, 9);
  const std::string path = Write("zeroed", std::string(whole.size(), '\0') + cipher::HashSha256(whole), false);

  EXPECT_NE(BackupFile().Open(path, Checksum::kNeeded).find("checksum does not match"), std::string::npos);
  EXPECT_NE(BackupFile().Open(path, Checksum::kIgnored).find("not a bbolt database"), std::string::npos);
}

TEST_F(BackupFileTest, TheChecksumOfALargeFileCanBeDeferred) {
  const std::string content = Database(2, 9) + std::string(32 << 20, '\0');
  for (const bool is_intact : {true, false}) {
    const std::string checksum = cipher::HashSha256(is_intact ? std::string_view(content) : "other");
    const std::string path = Write("large", content + checksum, false);
    BackupFile file;
    uint64_t verified_bytes = 0;
    file.ReportTo([&](std::string_view, uint64_t done, uint64_t) { verified_bytes = done; });
    file.DeferChecksum();

    ASSERT_EQ(file.Open(path, Checksum::kNeeded), "");

    EXPECT_GT(verified_bytes, 0u);
    EXPECT_EQ(file.id(), checksum);
    EXPECT_EQ(file.FinishChecksum().empty(), is_intact);
    EXPECT_EQ(file.FinishChecksum().empty(), is_intact);
    EXPECT_EQ(BackupFile().Open(path, Checksum::kNeeded).empty(), is_intact);
    ::unlink(path.c_str());
  }
}

TEST_F(BackupFileTest, RefusesEveryChangedByte) {
  const std::string whole = Database(2, 40);
  for (size_t at = 0; at < whole.size(); at += 1021) {
    std::string changed = whole + cipher::HashSha256(whole);
    changed[at] = static_cast<char>(changed[at] ^ 4);
    EXPECT_NE(BackupFile().Open(Write("changed", changed, false), Checksum::kNeeded), "") << at;
    // Whatever it is taken for, nothing is read beyond it.
    (void)BackupFile().Open(Write("changed", changed, false), Checksum::kIgnored);
  }
  EXPECT_NE(BackupFile().Open(Write("bare", whole, false), Checksum::kNeeded), "");
  EXPECT_EQ(BackupFile().Open(Write("bare", whole, false), Checksum::kIfThere), "");
}

class EncryptedBackupFileTest : public BackupFileTest {
 protected:
  static constexpr size_t kChunkBytes = 64 << 10;
  static constexpr int64_t kLastRevision = 120;

  EncryptedBackupFileTest() { EXPECT_EQ(keys_.Parse(std::string(64, '7')), ""); }
  ~EncryptedBackupFileTest() override { ::unlink(path_.c_str()); }

  // The database has several leaves, and is followed by chunks that no scan reads.
  static std::string MakePlainText() {
    const auto fill = [](EtcdFile* file) {
      for (int64_t revision = 2; revision <= kLastRevision; ++revision) {
        // Field 5 is a value of 16 KiB.
        const std::string value = Version("k" + std::to_string(revision % 50), revision) + "\x2a\x80\x80\x01" +
                                  std::string(16 << 10, static_cast<char>(revision));
        file->Add(kw_snapshot_record{.revision = revision, .record = Slice(value)});
      }
      file->Add(kw_member{.id = 7, .name = Slice("seven")});
      return file->Finish({.compact_revision = 60}, "3.7.0");
    };
    EtcdFile measure;
    EtcdFile file(fill(&measure));
    fill(&file);
    const std::string content = file.output() + std::string(4 * kChunkBytes, '\0');
    return content + cipher::HashSha256(content);
  }
  // Returns the file without its checksum.
  std::string Encrypt(const std::string& plain) {
    BackupEncryptor encryptor(*keys_.table(), "");
    std::string file = encryptor.Add(plain);
    file += encryptor.Finish();
    return file.substr(0, file.size() - kBackupDigestBytes);
  }
  std::string Open(const std::string& content, BackupFile* file) {
    file->UseKeys(*keys_.table());
    return file->Open(path_ = Write("encrypted", content), Checksum::kNeeded);
  }

  KeySource keys_;
  std::string path_;
};

TEST_F(EncryptedBackupFileTest, GivesTheSameResultsAsItsPlainText) {
  const std::string plain = MakePlainText();
  BackupFile clear, encrypted;
  ASSERT_EQ(clear.Open(Write("full", plain, false), Checksum::kNeeded), "");
  ASSERT_EQ(Open(Encrypt(plain), &encrypted), "");

  EXPECT_EQ(encrypted.summary().revision, kLastRevision);
  EXPECT_EQ(encrypted.ComputeTotals().keys, 50u);
  EXPECT_EQ(encrypted.ComputeTotals().hash, clear.ComputeTotals().hash);
  EXPECT_EQ(encrypted.HashKv(100), clear.HashKv(100));
  std::string copy;
  EXPECT_EQ(encrypted.CopyPlainText([&](std::string_view part) { return copy += part, std::string(); }), "");
  EXPECT_TRUE(copy == plain);
  EXPECT_EQ(encrypted.read_error(), "");
}

TEST_F(EncryptedBackupFileTest, OpeningRefusesAnyChangedOrMissingChunkDespiteAMatchingChecksum) {
  const std::string whole = Encrypt(MakePlainText());
  for (size_t at = kEncryptedBackupHeaderBytes; at < whole.size(); at += kChunkBytes) {
    std::string changed = whole;
    changed[at + 100] ^= 1;
    for (const std::string& bad : {changed, whole.substr(0, at)}) {
      BackupFile file;
      EXPECT_NE(Open(bad, &file).find("truncated"), std::string::npos) << at;
      EXPECT_FALSE(file.needs_key());
    }
  }
}

TEST_F(EncryptedBackupFileTest, OnlyAnIntactFileNeedsItsKey) {
  const std::string whole = Encrypt(MakePlainText());
  ASSERT_EQ(keys_.Parse(std::string(64, '8')), "");
  BackupFile intact, damaged;
  damaged.UseKeys(*keys_.table());

  EXPECT_NE(Open(whole, &intact).find("needs master key"), std::string::npos);
  EXPECT_TRUE(intact.needs_key());
  path_ = Write("encrypted", whole + std::string(kBackupDigestBytes, 'x'), false);
  EXPECT_NE(damaged.Open(path_, Checksum::kNeeded).find("checksum does not match"), std::string::npos);
  EXPECT_FALSE(damaged.needs_key());
}

TEST_F(EncryptedBackupFileTest, AChangeAfterOpeningIsReported) {
  const std::string whole = Encrypt(MakePlainText());
  BackupFile file;
  ASSERT_EQ(Open(whole, &file), "");
  const size_t at = whole.size() / 2;
  std::fstream(path_).seekp(static_cast<std::streamoff>(at)).put(static_cast<char>(whole[at] ^ 1));

  int64_t revision = 0;
  file.VisitRecords(0, kLastRevision, [&](const BackupRecord& record) { revision = record.revision; });

  EXPECT_LT(revision, kLastRevision);
  EXPECT_NE(file.read_error().find("fails authentication"), std::string::npos);
}

TEST_F(EncryptedBackupFileTest, TheMembersAreReadWithoutTheRecords) {
  const std::string plain = MakePlainText();
  for (const std::string& content : {plain, Encrypt(plain) + std::string(kBackupDigestBytes, 'x')}) {
    size_t read_bytes = 0;
    const auto read = [&](uint64_t offset, size_t count, std::string* buffer, std::string_view* out) {
      *out = *buffer = content.substr(offset, count);
      read_bytes += count;
      return std::string();
    };
    BackupFile file;
    file.UseKeys(*keys_.table());
    ASSERT_EQ(file.OpenUnverified(content.size(), read, "name"), "");
    std::string ids;
    file.Visit("members", [&](std::string_view id, std::string_view) { ids += id; });

    EXPECT_EQ(ids, "7");
    EXPECT_LT(read_bytes, 8 * kChunkBytes);
    EXPECT_GT(content.size(), 30 * kChunkBytes);
  }
}

}  // namespace
}  // namespace keyway
