// SPDX-License-Identifier: Apache-2.0
#include <set>

#include "host/data/member_directory.h"
#include "tests/io_faults/io_faults.h"

namespace keyway {
namespace {

// The store's directory can be renamed. The log's is a link, so its files are moved or copied one by one.
class DataFaults : public IoFaults {
 protected:
  DataFaults() {
    config_.data_dir = root_;
    WriteText("storage/file", "old store");
    WriteText("disk/file", "old log");
    std::filesystem::create_directory_symlink("disk", root_ + "/log");
    for (const char* kind : {"storage", "log"}) {
      config_.plugins.emplace_back().kind = kind;
      options_.emplace_back().list.push_back({.key = "dir", .values = {root_ + "/" + kind}});
    }
  }

  [[nodiscard]] std::multiset<std::string> ReadAllFiles() const {
    std::multiset<std::string> texts;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(root_)) {
      if (entry.path().filename() == "file") texts.insert(ReadText(entry.path()));
    }
    return texts;
  }

  [[nodiscard]] MemberPaths paths() const { return MemberPaths::Of(config_, options_); }
  [[nodiscard]] absl::Status Open() const {
    return MemberDirectory(paths()).Open(MemberDirectory::Access::kChange);
  }
  [[nodiscard]] DataHistory ReadHistory() const {
    MemberDirectory directory(paths());
    EXPECT_EQ(directory.Open(MemberDirectory::Access::kRead), absl::OkStatus());
    return directory.history();
  }

  Config config_;
  std::vector<Options> options_;
};

TEST_F(DataFaults, TheNextStartFinishesARestore) {
  WriteText("auto-restoring/storage/file", "new store");
  WriteText("auto-restoring/log/folder/file", "new log");
  const auto restore = [&] { return CommitAutomaticRestore(paths()).ok() && Open().ok(); };

  FailEachCall(restore, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    const bool is_committed = !std::filesystem::exists(root_ + "/auto-restoring");
    EXPECT_TRUE(has_succeeded || (is_committed ? Open().ok() : restore()));
    EXPECT_EQ(ReadText(root_ + "/storage/file"), "new store");
    EXPECT_EQ(ReadText(root_ + "/disk/folder/file"), "new log");
    EXPECT_EQ(ReadAllFiles().size(), 2U);
  });
}

TEST_F(DataFaults, TheDataOfARemovedMemberIsSetAsideWhole) {
  WriteText("removed-1/storage/file", "earlier store");
  WriteText("disk/removed-2/file", "earlier log");
  const std::multiset<std::string> files = ReadAllFiles();
  const auto set_aside = [&] { return CommitSetAside(paths()).ok() && Open().ok(); };

  FailEachCall(set_aside, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    EXPECT_TRUE(has_succeeded || Open().ok());
    const bool has_store = std::filesystem::exists(root_ + "/storage/file");
    EXPECT_FALSE(has_succeeded && has_store);
    EXPECT_EQ(std::filesystem::exists(root_ + "/log/file"), has_store);
    EXPECT_EQ(ReadAllFiles(), files);
  });
}

TEST_F(DataFaults, ASwapReplacesBothDirectoriesAndTheTokenOrNothing) {
  WriteText("cluster-token", "old token");
  const auto replace = [&] {
    DirectorySwap swap(ListPluginDirectories(config_, options_), root_);
    if (!swap.Begin({}).ok()) return false;
    const std::string root = std::getenv("KEYWAY_IO_ROOT");
    ::unsetenv("KEYWAY_IO_ROOT");
    for (const std::string kind : {"storage", "log"})
      WriteText(DirectorySwap::GetNewPath(kind) + "/file", "new " + kind);
    ::setenv("KEYWAY_IO_ROOT", root.c_str(), 1);
    return swap.Commit({.command = "test", .keeps_old_files = true, .sets_token_aside = true}).ok();
  };

  FailEachCall(replace, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    EXPECT_EQ(Open(), absl::OkStatus());
    const bool is_new = ReadText(root_ + "/storage/file") == "new storage";
    EXPECT_TRUE(is_new || !has_succeeded);
    EXPECT_EQ(ReadText(root_ + "/log/file"), is_new ? "new log" : "old log");
    EXPECT_EQ(ReadText(root_ + (is_new ? "/storage/removed-1/file" : "/storage/file")), "old store");
    EXPECT_EQ(ReadText(root_ + (is_new ? "/log/removed-1/file" : "/log/file")), "old log");
    EXPECT_EQ(ReadText(root_ + (is_new ? "/cluster-token.removed-1" : "/cluster-token")), "old token");
    EXPECT_EQ(ReadAllFiles().size(), is_new ? 4U : 2U);
  });
}

TEST_F(DataFaults, ACommittedSwapWaitsForTheRightLogAndTheRightStore) {
  WriteText("storage/removed-00/committed", "format 1\ncommand test\ndirectory storage \ndirectory log \n");
  WriteText("storage/removed-00/new/file", "new store");
  WriteText("disk/removed-00/ready/file", "new log");
  std::filesystem::create_directory(root_ + "/storage/removed-00/old");
  std::filesystem::create_directory(root_ + "/disk/removed-00/old");
  std::filesystem::rename(root_ + "/disk/file", root_ + "/disk/removed-00/old/file");
  const std::multiset<std::string> files = ReadAllFiles();
  const PluginDirectory store = {"storage", root_ + "/storage", ""}, log = {"log", root_ + "/log", ""};

  EXPECT_FALSE(DirectorySwap({store, {"log", root_ + "/other", ""}}).CleanUp().ok());
  EXPECT_FALSE(DirectorySwap({{"storage", root_ + "/other", ""}, log}).CleanUp().ok());
  EXPECT_EQ(ReadAllFiles(), files);

  EXPECT_TRUE(DirectorySwap({store, log}).CleanUp().ok());
  EXPECT_EQ(ReadText(root_ + "/storage/file") + ", " + ReadText(root_ + "/log/file"), "new store, new log");
}

TEST_F(DataFaults, TheNextStartFinishesARestoreThatRelease07HalfInstalled) {
  WriteText("storage/file", "new store");
  WriteText("auto-restored/log/file", "new log");

  EXPECT_EQ(Open(), absl::OkStatus());

  EXPECT_EQ(ReadAllFiles(), (std::multiset<std::string>{"new store", "new log"}));
  EXPECT_EQ(ReadText(root_ + "/log/file"), "new log");
}

TEST_F(DataFaults, DataThatRelease07SetAsideForARestoreCountsAsEarlierData) {
  WriteText("disk/removed-0/file", "the WAL of an adopted etcd");
  EXPECT_EQ(ReadHistory(), DataHistory::kNone);
  WriteText("storage/removed-1/file", "earlier store");
  EXPECT_EQ(ReadHistory(), DataHistory::kSetAside);
}

TEST_F(DataFaults, NoFailureLetsARestoreReplaceAMember) {
  const std::multiset<std::string> files = ReadAllFiles();
  WriteText("empty-node", "other files");
  const auto is_refused = [&] {
    MemberDirectory directory(paths());
    return !directory.Open(MemberDirectory::Access::kCreate).ok() || directory.state() == MemberState::kData;
  };

  FailEachCall(is_refused, [&](bool was_refused) {
    EXPECT_TRUE(was_refused);
    EXPECT_EQ(ReadAllFiles(), files);
  });
}

}  // namespace
}  // namespace keyway
