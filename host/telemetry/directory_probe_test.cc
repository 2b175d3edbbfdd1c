// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/directory_probe.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>

namespace keyway {
namespace {

class DirectoryProbeTest : public testing::Test {
 protected:
  static constexpr char kLost[] = "files that the member has open were deleted or replaced";

  void SetUp() override {
    std::filesystem::create_directories(directory_);
    file_ = open(path_.c_str(), O_CREAT | O_RDWR | O_CLOEXEC, 0600);
    ASSERT_EQ(ftruncate(file_, 100), 0);
    ASSERT_EQ(ProbeThreeTimes(), "");
  }
  void TearDown() override {
    close(file_);
    std::filesystem::remove_all(root_);
  }
  std::string ProbeThreeTimes() {
    probe_.FindFault();
    probe_.FindFault();
    return probe_.FindFault();
  }

  const std::filesystem::path root_ = testing::TempDir() + "/directory-probe-" + std::to_string(getpid());
  const std::filesystem::path directory_ = root_ / "store", path_ = directory_ / "data";
  DirectoryProbe probe_{directory_};
  int file_ = -1;
};

TEST_F(DirectoryProbeTest, FindsADeletedDirectory) {
  EXPECT_EQ(std::filesystem::remove_all(directory_), 2U);  // The probe has left no file.
  EXPECT_EQ(ProbeThreeTimes(), "cannot create a file: No such file or directory");
}

TEST_F(DirectoryProbeTest, FindsADirectoryThatACopyHasReplaced) {
  std::filesystem::rename(directory_, root_ / "old");
  std::filesystem::copy(root_ / "old", directory_);
  EXPECT_EQ(ProbeThreeTimes(), kLost);
  std::filesystem::rename(root_ / "old/data", path_);
  EXPECT_EQ(probe_.FindFault(), "");
}

TEST_F(DirectoryProbeTest, AcceptsAFileThatThePluginRenamesOrReplaces) {
  std::filesystem::rename(path_, directory_ / "next");
  EXPECT_EQ(ProbeThreeTimes(), "");
  const std::ofstream successor(path_);
  std::filesystem::rename(path_, directory_ / "next");
  EXPECT_EQ(ProbeThreeTimes(), "");
}

TEST_F(DirectoryProbeTest, AcceptsADeletedFileOnlyWhileItShrinks) {
  std::filesystem::remove(path_);
  for (off_t bytes = 90; bytes > 0; bytes -= 10) {
    ASSERT_EQ(ftruncate(file_, bytes), 0);
    EXPECT_EQ(probe_.FindFault(), "");
  }
  EXPECT_EQ(ProbeThreeTimes(), kLost);
}

}  // namespace
}  // namespace keyway
