// SPDX-License-Identifier: Apache-2.0
#include "host/data/member_directory.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <format>

#include "host/common/file_status.h"

namespace keyway {
namespace {

class MemberFiles : public testing::Test {
 protected:
  using Access = MemberDirectory::Access;

  ~MemberFiles() override { DeleteEntry(root_).IgnoreError(); }

  void Write(const std::string& name, const std::string& text = "data") const {
    std::filesystem::create_directories(std::filesystem::path(root_ + name).parent_path());
    ASSERT_EQ(WriteEntry(root_ + name, text), absl::OkStatus());
  }
  [[nodiscard]] MemberState ReadState() const {
    MemberDirectory directory(paths_);
    EXPECT_EQ(directory.Open(Access::kChange), absl::OkStatus());
    return directory.state();
  }

  const std::string root_ = std::format("{}/member-files-{}", testing::TempDir(), ::getpid());
  const MemberPaths paths_ = {root_ + "/data",
                              root_ + "/data",
                              {{"storage", root_ + "/disk/store", ""}, {"log", root_ + "/disk/log", ""}}};
};

TEST_F(MemberFiles, EachCombinationOfFilesAndMarksHasItsState) {
  EXPECT_EQ(ReadState(), MemberState::kNoFiles);
  Write("/data/restoring", "mark\n");
  EXPECT_EQ(ReadState(), MemberState::kRestoreInterrupted);
  Write("/disk/log/file");
  EXPECT_EQ(ReadState(), MemberState::kRestoreUnknown);
  Write("/disk/store/file");
  EXPECT_EQ(ReadState(), MemberState::kRestoreAbandoned);
  Write("/data/restoring", DescribeFiles(paths_.directories));
  EXPECT_EQ(ReadState(), MemberState::kRestoreInstalled);
  std::filesystem::rename(root_ + "/data/restoring", root_ + "/data/empty-node");
  EXPECT_EQ(ReadState(), MemberState::kEmptyNode);
  Write("/disk/store/file", "more data");
  EXPECT_EQ(ReadState(), MemberState::kData);
  std::filesystem::remove(root_ + "/disk/store/file");
  EXPECT_EQ(ReadState(), MemberState::kLogOnly);
}

TEST_F(MemberFiles, TheLockExistsBeforeAnyFileAndAlsoCoversTheStoreAlone) {
  MemberDirectory first(paths_);
  ASSERT_EQ(first.Open(Access::kCreate), absl::OkStatus());

  for (const MemberPaths& paths : {paths_, MemberPaths{.directories = {paths_.directories[0]}}}) {
    MemberDirectory second(paths);
    EXPECT_TRUE(std::string(second.Open(Access::kCreate).message()).contains("another process uses"));
    second.UndoCreation();
  }

  EXPECT_TRUE(std::filesystem::exists(root_ + "/disk/store"));
  first.UndoCreation();
  EXPECT_FALSE(std::filesystem::exists(root_));
}

TEST_F(MemberFiles, AFailedStartKeepsTheFilesOfADiskThatWasMountedMeanwhile) {
  MemberDirectory directory(paths_);
  ASSERT_EQ(directory.Open(Access::kCreate), absl::OkStatus());
  ASSERT_EQ(directory.BeginPlugins(), absl::OkStatus());
  std::filesystem::rename(root_ + "/disk", root_ + "/covered");
  Write("/disk/store/file");

  directory.MarkEmptyNode();
  EXPECT_FALSE(directory.DiscardEmptyNode());
  directory.UndoCreation();

  EXPECT_TRUE(std::filesystem::exists(root_ + "/disk/store/file"));
}

TEST_F(MemberFiles, AFailedStartDeletesOnlyWhatThePluginsHaveWritten) {
  MemberDirectory directory(paths_);
  ASSERT_EQ(directory.Open(Access::kCreate), absl::OkStatus());
  Write("/disk/store/moved-in");
  ASSERT_EQ(directory.BeginPlugins(), absl::OkStatus());
  Write("/disk/log/new");

  directory.UndoCreation();

  EXPECT_TRUE(std::filesystem::exists(root_ + "/disk/store/moved-in"));
  EXPECT_FALSE(std::filesystem::exists(root_ + "/disk/log"));
}

TEST_F(MemberFiles, TheFilesOfAMemberThatHasHadDataNeverCountAsThoseOfAnEmptyNode) {
  Write("/data/has-data");
  {
    MemberDirectory directory(paths_);
    ASSERT_EQ(directory.Open(Access::kCreate), absl::OkStatus());
    EXPECT_EQ(directory.history(), DataHistory::kRecorded);
    Write("/disk/store/moved-in");
    directory.MarkEmptyNode();
  }
  EXPECT_EQ(ReadState(), MemberState::kData);
}

TEST_F(MemberFiles, RootInstallsNoFilesThroughAnotherUsersLink) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can give a link away";
  Write("/private/storage/secret");
  Write("/data/has-data");
  const std::string link = root_ + "/data/auto-restored";
  std::filesystem::create_symlink(root_ + "/private", link);
  ASSERT_EQ(::lchown(link.c_str(), 65534, 65534), 0);

  EXPECT_FALSE(MemberDirectory(paths_).Open(Access::kChange).ok());

  EXPECT_FALSE(std::filesystem::exists(root_ + "/disk/store/secret"));
}

}  // namespace
}  // namespace keyway
