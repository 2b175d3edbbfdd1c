// SPDX-License-Identifier: Apache-2.0
//
// What the engines of this tree have in common beyond keyway.kv-store/1, which sdk/validator tests: their directory, and
// what they say.
#include <gtest/gtest.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <random>

#include "keyway/testing/faults.hpp"
#include "sdk/validator/store.h"

extern "C" const kw_entry* kw_plugin_entry_storage_lmdb(void);
extern "C" const kw_entry* kw_plugin_entry_storage_rocksdb(void);

namespace keyway::validator {
namespace {

namespace fs = std::filesystem;

class EngineTest : public ::testing::TestWithParam<const kw_entry* (*)()> {
 protected:
  EngineTest() {
    char name[] = "/tmp/keyway-kv-XXXXXX";
    root_ = ::mkdtemp(name);
    directory_ = root_ + "/store";
  }
  ~EngineTest() override {
    store_.Stop();
    fs::remove_all(root_);
  }
  static const kw_descriptor& engine() { return *GetParam()()->plugins[0]; }
  int32_t Open() { return store_.Open(engine(), {{"dir", directory_}}); }

  std::string root_, directory_;
  Store store_;
};

// What all clients store is closed to others, whatever the directory was. The umask is the daemon's.
TEST_P(EngineTest, ItsFilesAreClosedToOthers) {
  const mode_t mask = ::umask(077);
  fs::create_directory(directory_);
  ASSERT_EQ(::chmod(directory_.c_str(), 0777), 0);
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ASSERT_EQ(store_.Write(Batch().Put(0, "key", "value")), KW_OK);
  ASSERT_EQ(store_.Sync(), KW_OK);
  ::umask(mask);

  EXPECT_EQ(fs::status(directory_).permissions(), fs::perms::owner_all);
  constexpr fs::perms kOthers = fs::perms::group_all | fs::perms::others_all;
  for (const fs::directory_entry& entry : fs::recursive_directory_iterator(directory_)) {
    EXPECT_EQ(entry.status().permissions() & kOthers, fs::perms::none) << entry.path();
  }
}

TEST_P(EngineTest, RefusesWhatIsOutOfLimits) {
  ASSERT_EQ(Open(), KW_OK);
  const uint32_t longest = store_.table->key_bytes_max;

  EXPECT_EQ(store_.Write(Batch().Put(0, "ok", "x").Put(0, "", "x")), KW_INVALID_ARGUMENT);
  EXPECT_EQ(store_.Write(Batch().Put(0, "ok", "x").Put(0, std::string(longest + 1, 'k'), "x")),
            KW_INVALID_ARGUMENT);
  EXPECT_EQ(store_.Write(Batch().Put(0, "ok", "x").Put(KW_KV_TABLE_COUNT, "k", "x")), KW_INVALID_ARGUMENT);
  const Batch two = Batch().Put(0, "ok", "x").Put(0, "k", "x");
  std::vector<kw_kv_op> ops = two.Ops();
  ops[1].kind = 77;
  EXPECT_EQ(store_.table->write(store_.plugin(), ops.data(), ops.size(), &store_.error), KW_INVALID_ARGUMENT);
  EXPECT_EQ(store_.table->write(store_.plugin(), nullptr, 0, &store_.error), KW_OK);

  kw_kv_view* view = store_.OpenView();
  EXPECT_TRUE(store_.Scan(view, 0).empty());
  using Values = std::vector<std::optional<std::string>>;
  EXPECT_EQ(store_.Get(view, 0, {"", std::string(6000, 'k')}), (Values{{}, {}}));
  store_.Get(view, KW_KV_TABLE_COUNT, {"k"});
  EXPECT_EQ(store_.code, KW_INVALID_ARGUMENT);
  store_.Scan(view, KW_KV_TABLE_COUNT);
  EXPECT_EQ(store_.code, KW_INVALID_ARGUMENT);
  store_.CloseView(view);
}

TEST_P(EngineTest, SaysWhichDiskIsFull) {
  std::signal(SIGXFSZ, SIG_IGN);
  rlimit before, small;
  ::getrlimit(RLIMIT_FSIZE, &before);
  small = before;
  small.rlim_cur = 2 << 20;
  ASSERT_EQ(Open(), KW_OK) << store_.error.text;
  ::setrlimit(RLIMIT_FSIZE, &small);
  std::mt19937_64 random(9);
  std::string value(3000000, 0);
  for (char& c : value) c = static_cast<char>(random());
  int32_t code = KW_OK;
  for (int i = 0; i < 10 && code == KW_OK; ++i) {
    code = store_.Write(Batch().Put(1, std::to_string(i), value));
    if (code == KW_OK) code = store_.Sync();
  }
  ::setrlimit(RLIMIT_FSIZE, &before);

  EXPECT_EQ(code, KW_RESOURCE_EXHAUSTED) << store_.error.text;
  EXPECT_EQ(store_.error.detail, static_cast<uint32_t>(KW_DETAIL_NO_SPACE)) << store_.error.text;
  EXPECT_NE(std::string(store_.error.text).find(directory_), std::string::npos) << store_.error.text;
}

TEST_P(EngineTest, RefusesASecondOpener) {
  ASSERT_EQ(Open(), KW_OK);

  Store second;
  EXPECT_EQ(second.Open(engine(), {{"dir", directory_}}), KW_FAILED_PRECONDITION);
  EXPECT_NE(std::string(second.error.text).find("another process uses"), std::string::npos);
}

TEST_P(EngineTest, DirectoryThatCannotBeOneIsToldBeforeTheStart) {
  std::ofstream(root_ + "/file") << "x";
  EXPECT_EQ(FaultsOf(engine(), {{"dir", root_ + "/file/store"}}),
            "dir: \"" + root_ + "/file\" is not a directory: use an existing directory or a new path\n");
  EXPECT_EQ(FaultsOf(engine(), {{"dir", root_ + "/new/store"}}), "");
}

// Else a configuration that names the other engine would look like a member that has lost its data.
TEST_P(EngineTest, RefusesTheDirectoryOfAnotherEngine) {
  for (const auto entry : {kw_plugin_entry_storage_lmdb, kw_plugin_entry_storage_rocksdb}) {
    if (entry == GetParam()) continue;
    const kw_descriptor& other = *entry()->plugins[0];
    Store first;
    ASSERT_EQ(first.Open(other, {{"dir", directory_}}), KW_OK) << first.error.text;
    ASSERT_EQ(first.Write(Batch().Put(0, "k", "v")), KW_OK);
    first.Stop();

    EXPECT_EQ(Open(), KW_FAILED_PRECONDITION);
    EXPECT_NE(std::string(store_.error.text).find("this plugin did not write"), std::string::npos)
        << store_.error.text;
    EXPECT_EQ(FaultsOf(engine(), {{"dir", directory_}}).rfind("dir: " + directory_ + ": holds \"", 0), 0u);
    EXPECT_EQ(first.Open(other, {{"dir", directory_}}), KW_OK) << first.error.text;
  }
}

// A new engine is one more line here.
INSTANTIATE_TEST_SUITE_P(Engines, EngineTest,
                         ::testing::Values(kw_plugin_entry_storage_lmdb, kw_plugin_entry_storage_rocksdb),
                         [](const auto& info) { return info.index == 0 ? "lmdb" : "rocksdb"; });

}  // namespace
}  // namespace keyway::validator
