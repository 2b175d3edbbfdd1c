// SPDX-License-Identifier: Apache-2.0
#include "host/data/data_swap.h"

#include <set>

#include "host/data/unused_data.h"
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

  Config config_;
  std::vector<Options> options_;
};

TEST_F(DataFaults, TheNextStartFinishesARestore) {
  WriteText("auto-restoring/storage/file", "new store");
  WriteText("auto-restoring/log/folder/file", "new log");
  const DataSwap swap(config_, options_);
  const auto restore = [&] { return swap.CommitRestore().empty() && swap.FinishPending().empty(); };

  FailEachCall(restore, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    const bool is_committed = !std::filesystem::exists(swap.restoring_path());
    EXPECT_TRUE(has_succeeded || (is_committed ? swap.FinishPending().empty() : restore()));
    EXPECT_EQ(ReadText(root_ + "/storage/file"), "new store");
    EXPECT_EQ(ReadText(root_ + "/disk/folder/file"), "new log");
    EXPECT_EQ(ReadAllFiles().size(), 2U);
  });
}

TEST_F(DataFaults, TheDataOfARemovedMemberIsSetAsideWhole) {
  WriteText("removed-1/storage/file", "earlier store");
  WriteText("disk/removed-2/file", "earlier log");
  const std::multiset<std::string> files = ReadAllFiles();
  const DataSwap swap(config_, options_);
  std::string path;
  const auto set_aside = [&] { return swap.CommitSetAside(&path).empty() && swap.FinishPending().empty(); };

  FailEachCall(set_aside, [&](bool has_succeeded) {
    EXPECT_FALSE(has_succeeded && HasSyncFailed());
    EXPECT_TRUE(has_succeeded || swap.FinishPending().empty());
    const bool has_store = std::filesystem::exists(root_ + "/storage/file");
    EXPECT_FALSE(has_succeeded && has_store);
    EXPECT_EQ(std::filesystem::exists(root_ + "/log/file"), has_store);
    EXPECT_EQ(ReadAllFiles(), files);
  });
}

TEST_F(DataFaults, NoFailureLetsARestoreReplaceAMember) {
  const std::multiset<std::string> files = ReadAllFiles();
  WriteText("empty-node", "other files");
  const auto is_refused = [&] {
    UnusedData unused(config_, options_);
    const std::string fault = unused.BeginRestore();
    unused.EndRestore(/*is_complete=*/false);
    return !fault.empty();
  };

  FailEachCall(is_refused, [&](bool was_refused) {
    EXPECT_TRUE(was_refused);
    EXPECT_EQ(ReadAllFiles(), files);
  });
}

}  // namespace
}  // namespace keyway
