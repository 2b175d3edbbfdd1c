// SPDX-License-Identifier: Apache-2.0
#include "kernel/plugin/library_trust.h"

#include <gtest/gtest.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <ranges>
#include <vector>

#include "kernel/plugin/loader.h"

namespace keyway::trust_test {
namespace {

namespace fs = std::filesystem;

TEST(ReadOnlyVolume, IsFoundAmongTheMountsOfAPod) {
  constexpr std::string_view kMounts =
      "1 0 0:1 / / ro,relatime master:7 - overlay overlay rw,lowerdir=/a\n"
      "2 1 8:1 /pods/1/configmap /plugins ro,relatime - ext4 /dev/sda1 rw,errors=remount-ro\n"
      "3 2 8:1 /pods/1/scratch /plugins/scratch rw,relatime - ext4 /dev/sda1 rw,errors=remount-ro\n"
      "4 1 0:2 / /my\\040secret ro shared:3 - tmpfs  rw\n"
      "5 1 0:3 / /covered ro - tmpfs tmpfs rw\n"
      "6 5 0:4 / /covered rw - tmpfs tmpfs rw\n"
      "a damaged line\n";
  for (const char* path : {"/plugins", "/plugins/a.so", "/plugins/scratch.so", "/my secret/a.so"})
    EXPECT_TRUE(IsOnReadOnlyVolume(path, kMounts)) << path;
  for (const char* path : {"/", "/opt/a.so", "/plugins2/a.so", "/plugins/scratch/a.so", "/covered/a.so"})
    EXPECT_FALSE(IsOnReadOnlyVolume(path, kMounts)) << path;
  EXPECT_FALSE(IsOnReadOnlyVolume("/plugins/a.so", ""));
}

TEST(ReadOnlyVolume, ExcludesTheReadOnlyViewOfASandbox) {
  constexpr std::string_view kMounts =
      "1 0 8:1 / / ro - ext4 /dev/sda1 rw\n"
      "2 1 8:1 /usr /usr ro - ext4 /dev/sda1 rw\n"
      "3 1 8:1 /etc /etc ro - ext4 /dev/sda1 rw\n"
      "4 1 8:2 / /opt ro shared:9 master:2 - ext4 /dev/sda2 rw\n"
      "5 1 7:0 / /image ro shared:10 master:3 - squashfs /dev/loop0 ro,errors=continue\n";
  for (const char* path : {"/srv/a.so", "/usr/local/lib/a.so", "/etc/keyway/a.so", "/opt/a.so"})
    EXPECT_FALSE(IsOnReadOnlyVolume(path, kMounts)) << path;
  EXPECT_TRUE(IsOnReadOnlyVolume("/image/a.so", kMounts));
}

// Each test has a volume that every user may write to, and a plugin in it.
class LibraryTrust : public testing::Test {
 protected:
  void SetUp() override {
    if (unshare(CLONE_NEWNS) != 0) GTEST_SKIP() << "only root can mount a volume";
    ASSERT_EQ(mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr), 0);
    std::string pattern = fs::temp_directory_path() / "keyway-trust-XXXXXX";
    ASSERT_NE(mkdtemp(pattern.data()), nullptr);
    top_ = fs::canonical(pattern);
    volume_ = MakeDirectory(top_ / "volume", 03777);
    plugin_ = volume_ / "plugin.so";
    fs::copy_file(FIXTURE_DIR "/fixture-good.so", plugin_);
  }

  void TearDown() override {
    for (const fs::path& point : std::views::reverse(mounts_)) umount2(point.c_str(), MNT_DETACH);
    if (!top_.empty()) fs::remove_all(top_);
  }

  static fs::path MakeDirectory(const fs::path& path, mode_t mode) {
    fs::create_directory(path);
    chmod(path.c_str(), mode);
    return path;
  }

  void Mount(const fs::path& point, unsigned long flags) {
    ASSERT_EQ(mount(point.c_str(), point.c_str(), nullptr, MS_BIND, nullptr), 0);
    mounts_.push_back(point);
    ASSERT_EQ(mount(nullptr, point.c_str(), nullptr, MS_REMOUNT | MS_BIND | flags, nullptr), 0);
  }

  void ExpectRefusalOf(const fs::path& place) const {
    const absl::Status status = CheckLibraryTrust(plugin_);
    EXPECT_TRUE(absl::IsPermissionDenied(status)) << status;
    EXPECT_TRUE(std::string(status.message()).contains(place.string() + " is writable by other users"))
        << status;
  }

  fs::path top_;
  fs::path volume_;
  fs::path plugin_;
  std::vector<fs::path> mounts_;
};

TEST_F(LibraryTrust, LoadsFromAConfigMapOnlyIfItIsReadOnly) {
  const fs::path version = MakeDirectory(volume_ / "..2027_01_10", 02777);
  fs::rename(plugin_, version / "plugin.so");
  chmod((version / "plugin.so").c_str(), 0666);
  fs::create_directory_symlink("..2027_01_10", volume_ / "..data");
  fs::create_symlink("..data/plugin.so", plugin_);
  Mount(volume_, 0);
  ExpectRefusalOf(version);

  Mount(volume_, MS_RDONLY);

  const auto loaded = PluginLoader("/nowhere").Load(plugin_);
  EXPECT_TRUE(loaded.ok()) << loaded.status();
}

TEST_F(LibraryTrust, AcceptsTheFilesOfAnotherUserOnAReadOnlyVolume) {
  if (chown(plugin_.c_str(), 12345, 12345) != 0) GTEST_SKIP() << "only root can give a file away";
  std::ofstream(MakeDirectory(volume_ / "lib", 0777) / "libneeded.so.1") << "code";
  Mount(volume_, MS_RDONLY);

  EXPECT_EQ(CheckLibraryTrust(plugin_), absl::OkStatus());
}

TEST_F(LibraryTrust, RefusesAWritableDirectoryAboveTheVolume) {
  Mount(volume_, MS_RDONLY);
  chmod(top_.c_str(), 0777);
  ExpectRefusalOf(top_);

  chmod(top_.c_str(), 01777);
  EXPECT_EQ(CheckLibraryTrust(plugin_), absl::OkStatus());
}

TEST_F(LibraryTrust, RefusesAReadOnlyFileInAWritableDirectory) {
  Mount(plugin_, MS_RDONLY);

  ExpectRefusalOf(volume_);
}

TEST_F(LibraryTrust, RefusesAWritableFileThatIsMountedIntoTheVolume) {
  chmod(plugin_.c_str(), 0666);
  Mount(volume_, MS_RDONLY);
  Mount(plugin_, 0);

  ExpectRefusalOf(plugin_);
}

TEST_F(LibraryTrust, RefusesALinkThatLeavesTheVolume) {
  const fs::path outside = MakeDirectory(top_ / "outside", 01777);
  fs::rename(plugin_, outside / "plugin.so");
  fs::create_symlink("../outside/plugin.so", plugin_);
  Mount(volume_, MS_RDONLY);

  ExpectRefusalOf(outside);
}

TEST_F(LibraryTrust, RefusesALibraryBesideThePluginThatLeavesTheVolume) {
  const fs::path outside = MakeDirectory(top_ / "outside", 01777);
  fs::create_symlink(outside / "libneeded.so.1", MakeDirectory(volume_ / "lib", 0755) / "libneeded.so.1");
  Mount(volume_, MS_RDONLY);
  ExpectRefusalOf(outside);

  std::ofstream(outside / "libneeded.so.1") << "code";
  ExpectRefusalOf(outside);

  chmod(outside.c_str(), 0755);
  EXPECT_EQ(CheckLibraryTrust(plugin_), absl::OkStatus());
}

TEST_F(LibraryTrust, RefusesAWritableLibraryDirectoryBesideTheVolume) {
  const fs::path libraries = MakeDirectory(top_ / "lib", 0777);
  Mount(volume_, MS_RDONLY);

  ExpectRefusalOf(libraries);
}

}  // namespace
}  // namespace keyway::trust_test
