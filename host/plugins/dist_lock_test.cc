// SPDX-License-Identifier: Apache-2.0
//
// What a node loads when a file changes after its start has verified all of them. tests/integration/packaging/test_dist.py has
// the rest.
#include "host/plugins/dist_lock.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <iterator>

#include "kernel/base/sha256.h"
#include "kernel/plugin/loader.h"

namespace keyway {
namespace {

namespace fs = std::filesystem;

std::string HashOf(const std::string& text) {
  Sha256 hash;
  hash.Add(text.data(), text.size());
  return hash.Hex();
}

class DistLockTest : public testing::Test {
 protected:
  DistLockTest() {
    fs::remove_all(root_);
    fs::create_directories(root_ / "share/keyway");
    fs::create_directories(root_ / "lib/keyway/plugins");
    fs::copy_file(FIXTURE_DIR "/fixture-good.so", plugin_);
    std::ifstream file(plugin_, std::ios::binary);
    const std::string bytes(std::istreambuf_iterator<char>(file), {});
    const std::string text =
        "[[file]]\npath = \"lib/keyway/plugins/fixture-good.so\"\nsize = " + std::to_string(bytes.size()) +
        "\nsha256 = \"" + HashOf(bytes) + "\"\n";
    std::ofstream(root_ / kDistLockPath) << "# sha256 of all lines below: " << HashOf(text) << "\n" << text;
    EXPECT_TRUE(lock_.Read(root_, "").ok());
    EXPECT_TRUE(lock_.FindFaults().empty());
    lock_.Enforce(&loader_);
  }
  ~DistLockTest() override { fs::remove_all(root_); }

  std::string Load(const std::string& plugin) { return std::string(loader_.Load(plugin).status().message()); }

  const fs::path root_ = fs::canonical(testing::TempDir()) / ("dist-lock-" + std::to_string(getpid()));
  const fs::path plugin_ = root_ / "lib/keyway/plugins/fixture-good.so";
  DistLock lock_;
  PluginLoader loader_{plugin_.parent_path()};
};

TEST_F(DistLockTest, LoadsWhatIsAsItWas) { EXPECT_EQ(Load("fixture-good"), ""); }

TEST_F(DistLockTest, DoesNotLoadWhatWasChangedSinceTheStart) {
  std::fstream file(plugin_, std::ios::binary | std::ios::in | std::ios::out);
  file.seekp(1000).put('!');
  file.close();

  EXPECT_NE(Load("fixture-good").find("fixture-good.so: was changed"), std::string::npos);
}

TEST_F(DistLockTest, LoadsNothingElseOfItsFolderButWhatTheOperatorHasElsewhere) {
  fs::copy_file(FIXTURE_DIR "/fixture-good.so", root_ / "lib/keyway/plugins/fixture-short.so");

  EXPECT_NE(Load("fixture-short").find("is not in share/keyway/dist.lock"), std::string::npos);
  EXPECT_EQ(Load(FIXTURE_DIR "/fixture-good.so"), "");
}

TEST_F(DistLockTest, ExplainsHowToRunAnAddedPlugin) {
  fs::copy_file(FIXTURE_DIR "/fixture-good.so", root_ / "lib/keyway/plugins/mine.so");

  const std::vector<std::string> faults = lock_.FindFaults();

  ASSERT_EQ(faults.size(), 1u);
  EXPECT_TRUE(faults[0].contains("to a directory outside " + root_.string())) << faults[0];
  EXPECT_TRUE(faults[0].ends_with("absolute path, such as plugin = \"/opt/plugins/mine.so\"")) << faults[0];
  EXPECT_EQ(Load("mine"), faults[0]);
}

// The dynamic linker looks into lib/glibc-hwcaps before lib.
TEST_F(DistLockTest, ALinkToAFolderOfOtherLibrariesIsNamed) {
  fs::create_directory_symlink(FIXTURE_DIR, root_ / "lib/glibc-hwcaps");

  const std::vector<std::string> faults = lock_.FindFaults();

  ASSERT_EQ(faults.size(), 1u);
  EXPECT_NE(faults[0].find("lib/glibc-hwcaps: is not in share/keyway/dist.lock"), std::string::npos);
}

// Other packages, and the administrator, have plugins in the same folder.
TEST_F(DistLockTest, APackageHoldsItsOwnFilesAlone) {
  const fs::path folder = std::string(root_ / kDistLockPath) + ".d";
  fs::create_directory(folder);
  fs::rename(root_ / kDistLockPath, folder / "keyway.lock");
  std::ofstream(folder / "other.lock.dpkg-new") << "not yet";
  fs::copy_file(FIXTURE_DIR "/fixture-short.so", root_ / "lib/keyway/plugins/fixture-short.so");
  DistLock lock;

  ASSERT_TRUE(lock.Read(root_, "").ok());
  EXPECT_TRUE(lock.FindFaults().empty());
  lock.Enforce(&loader_);
  EXPECT_EQ(Load("fixture-short").find("dist.lock"), std::string::npos);
  std::ofstream(plugin_, std::ios::app) << "!";
  EXPECT_EQ(lock.FindFaults().size(), 1u);
  EXPECT_NE(Load("fixture-good").find("dist.lock.d/keyway.lock: install it again"), std::string::npos);
}

// As after a copy that was not finished.
TEST_F(DistLockTest, WhoAsksIsToldThatNothingWasVerifiedWithoutALock) {
  fs::remove(root_ / kDistLockPath);

  EXPECT_TRUE(DistLock().Read(root_, "").ok()) << "a node may run from a folder that is no distribution";
  const absl::Status asked = DistLock().Read(root_, root_ / kDistLockPath);
  EXPECT_NE(asked.message().find("nothing was verified"), std::string::npos) << asked;
}

}  // namespace
}  // namespace keyway
