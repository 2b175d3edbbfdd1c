// SPDX-License-Identifier: Apache-2.0
//
// What is left of a journal after a crash, a damage and a rewrite.
#include "keyway/journal.hpp"

#include <gtest/gtest.h>
#include <sys/syscall.h>

#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

static thread_local std::filesystem::path unsyncable_path;

extern "C" int fsync(int file) {
  std::error_code absent;
  if (!std::filesystem::equivalent("/proc/self/fd/" + std::to_string(file), unsyncable_path, absent)) {
    return static_cast<int>(::syscall(SYS_fsync, file));
  }
  errno = EIO;
  return -1;
}

namespace keyway {
namespace {

namespace fs = std::filesystem;

class JournalTest : public testing::Test {
 protected:
  JournalTest() : folder_(fs::path(testing::TempDir()) / ("journal-" + std::to_string(getpid()))) {
    fs::remove_all(folder_);
  }
  ~JournalTest() override {
    unsyncable_path.clear();
    fs::remove_all(folder_);
  }

  int32_t Open() {
    found_.clear();
    return journal_.Open(
        folder_ / "of/its/own", [&](std::string_view record) { found_.emplace_back(record); }, &error_);
  }
  fs::path file() const { return folder_ / "of/its/own/journal"; }

  const fs::path folder_;
  Journal journal_;
  std::vector<std::string> found_;
  kw_error error_ = NoError();
};
using Records = std::vector<std::string>;

TEST_F(JournalTest, HasWhatWasAppendedInOrder) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (const char* record : {"one", "", "three"}) ASSERT_EQ(journal_.Append(record, &error_), KW_OK);
  ASSERT_EQ(journal_.Sync(&error_), KW_OK);
  journal_.Close();

  ASSERT_EQ(Open(), KW_OK) << error_.text;

  EXPECT_EQ(found_, (Records{"one", "", "three"}));
  EXPECT_EQ(journal_.bytes(), fs::file_size(file()));
}

TEST_F(JournalTest, IsNotWrittenThroughALinkNorLeftOpenToOthers) {
  fs::create_directories(file().parent_path());
  fs::create_symlink(folder_ / "victim", file().string() + ".new");
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  EXPECT_FALSE(fs::exists(folder_ / "victim"));
  journal_.Close();

  for (const fs::path& path : {file(), file().parent_path()}) {
    fs::permissions(path, fs::perms::all);
    ASSERT_EQ(Open(), KW_OK) << error_.text;
    EXPECT_EQ(fs::status(path).permissions(), fs::perms::owner_all);
    journal_.Close();
    if (geteuid() != 0) continue;  // Only root can give one away.
    ASSERT_EQ(chown(path.c_str(), 65534, 0), 0);
    EXPECT_EQ(Open(), KW_OK) << error_.text;
    journal_.Close();
    ASSERT_EQ(chown(path.c_str(), 0, 0), 0);
  }
}

// Every length that a crash can leave of records that were not flushed.
TEST_F(JournalTest, CutsOffARecordThatIsNotWhole) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  ASSERT_EQ(journal_.Append("kept", &error_), KW_OK);
  ASSERT_EQ(journal_.Sync(&error_), KW_OK);
  const uint64_t durable = journal_.bytes();
  ASSERT_EQ(journal_.Append("torn", &error_), KW_OK);
  const uint64_t whole = journal_.bytes();
  for (uint64_t left = whole - 1; left >= durable; --left) {
    journal_.Close();
    fs::resize_file(file(), left);

    ASSERT_EQ(Open(), KW_OK) << error_.text;

    EXPECT_EQ(found_, Records{"kept"});
    EXPECT_EQ(fs::file_size(file()), durable);
    ASSERT_EQ(journal_.Append("torn", &error_), KW_OK);
  }
}

TEST_F(JournalTest, SaysWhereItIsDamaged) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  for (const char* record : {"one", "two"}) ASSERT_EQ(journal_.Append(record, &error_), KW_OK);
  ASSERT_EQ(journal_.Sync(&error_), KW_OK);
  journal_.Close();
  std::fstream(file()).seekp(16 + 8 + 3 + 8).put('T');

  EXPECT_EQ(Open(), KW_DATA_LOSS);

  EXPECT_NE(std::string(error_.text).find("damaged at byte 27"), std::string::npos) << error_.text;
}

TEST_F(JournalTest, HasWhatItWasRewrittenWithAndWhatCameThen) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  ASSERT_EQ(journal_.Append("old", &error_), KW_OK);
  const auto fill = [](const auto& add) { return add("new"); };
  ASSERT_EQ(journal_.Rewrite(fill, &error_), KW_OK) << error_.text;
  ASSERT_EQ(journal_.Append("next", &error_), KW_OK);
  journal_.Close();

  ASSERT_EQ(Open(), KW_OK) << error_.text;

  EXPECT_EQ(found_, (Records{"new", "next"}));
}

// Otherwise a power cut could bring the old file back, without the records that were synced since.
TEST_F(JournalTest, OpensOnlyOnceTheRenameOfAnInterruptedRewriteIsDurable) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  unsyncable_path = file().parent_path();
  ASSERT_EQ(journal_.Rewrite([](const auto& add) { return add("new"); }, &error_), KW_DATA_LOSS);
  journal_.Close();

  ASSERT_EQ(Open(), KW_DATA_LOSS);

  unsyncable_path.clear();
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  EXPECT_EQ(found_, Records{"new"});
}

TEST_F(JournalTest, SyncsTheParentOfEachNewDirectory) {
  for (const char* parent : {".", "of", "of/its"}) {
    fs::remove_all(folder_);
    unsyncable_path = folder_ / parent;
    ASSERT_EQ(Open(), KW_DATA_LOSS) << parent;
  }
}

TEST_F(JournalTest, StartsBesideTheEntriesOfTheHost) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  journal_.Close();
  fs::rename(file(), file().parent_path() / "LOCK");
  fs::create_directory(file().parent_path() / "removed-1");

  EXPECT_EQ(Open(), KW_OK) << error_.text;
}

TEST_F(JournalTest, HoldsTheLockFileUntilItIsClosed) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  const int lock = ::open((file().parent_path() / "LOCK").c_str(), O_RDONLY | O_CLOEXEC);
  ASSERT_GE(lock, 0);
  EXPECT_NE(::flock(lock, LOCK_EX | LOCK_NB), 0);
  journal_.Close();
  EXPECT_EQ(::flock(lock, LOCK_EX | LOCK_NB), 0);

  EXPECT_EQ(Open(), KW_FAILED_PRECONDITION);
  EXPECT_EQ(error_.detail, uint32_t{KW_DETAIL_DIRECTORY_LOCKED});
  ::close(lock);
}

TEST_F(JournalTest, RefusesADirectoryWithFilesOfSomethingElseOrInUse) {
  ASSERT_EQ(Open(), KW_OK) << error_.text;
  Journal other;
  EXPECT_EQ(other.Open(
                file().parent_path(), [](std::string_view) {}, &error_),
            KW_FAILED_PRECONDITION);
  journal_.Close();
  fs::rename(file(), file().parent_path() / "data.mdb");

  EXPECT_EQ(Open(), KW_FAILED_PRECONDITION);
}

}  // namespace
}  // namespace keyway
