// SPDX-License-Identifier: Apache-2.0
#include "resources/limits.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>

#include "resources/thread_times.h"

namespace keyway::resources {
namespace {

constexpr uint64_t kMiB = 1 << 20, kMachineBytes = 65536 * kMiB;

class ResourcesTest : public testing::Test {
 protected:
  void SetUp() override { ASSERT_NE(mkdtemp(root_.data()), nullptr); }
  void TearDown() override { std::filesystem::remove_all(root_); }

  void Write(const std::string& path, const std::string& text) const {
    std::filesystem::create_directories(std::filesystem::path(root_ + path).parent_path());
    std::ofstream(root_ + path) << text << "\n";
  }
  void MountUnified(const std::string& own_path, const std::string& mount_root = "/") const {
    Write("/proc/self/cgroup", "0::" + own_path);
    Write("/proc/self/mountinfo",
          "1 0 8:1 / / rw - ext4 /dev/sda rw\n2 1 0:2 " + mount_root + " /cg rw shared:4 - cgroup2 none rw");
  }
  void ExpectLimits(double cpus, uint64_t memory_bytes) const {
    const Limits limits = Cgroups(root_).Restrict({16, kMachineBytes});
    EXPECT_DOUBLE_EQ(limits.cpus, cpus);
    EXPECT_EQ(limits.memory_bytes, memory_bytes);
  }
  [[nodiscard]] const std::string& root() const { return root_; }

 private:
  std::string root_ = testing::TempDir() + "resources-XXXXXX";
};

TEST_F(ResourcesTest, WithoutCgroupsTheMachineIsTheLimit) { ExpectLimits(16, kMachineBytes); }

TEST_F(ResourcesTest, AContainerSeesItsCgroupAtTheMountPoint) {
  MountUnified("/");
  Write("/cg/cpu.max", "50000 100000");
  Write("/cg/memory.max", "268435456");
  Write("/cg/memory.high", "max");
  ExpectLimits(0.5, 256 * kMiB);
}

TEST_F(ResourcesTest, TheTightestAncestorApplies) {
  MountUnified("/pods/a:b/c");
  Write("/cg/pods/cpu.max", "150000 50000");
  Write("/cg/pods/cpu.stat", "nr_periods 90\nnr_throttled 7");
  Write("/cg/pods/memory.max", "4294967296");
  Write("/cg/pods/a:b/cpu.max", "max 100000");
  Write("/cg/pods/a:b/memory.high", "1073741824");
  Write("/cg/pods/a:b/c/cpu.max", "400000 100000");
  Write("/cg/pods/a:b/c/cpu.stat", "nr_periods 90\nnr_throttled 20");
  Write("/cg/pods/a:b/c/memory.max", "2147483648");
  Write("/cg/pods/sibling/memory.max", "1048576");
  ExpectLimits(3, 1024 * kMiB);
  const CpuQuota quota = Cgroups(root()).ReadCpuQuota();
  EXPECT_EQ(quota.throttled_periods, 7U);
  EXPECT_DOUBLE_EQ(quota.period_seconds, 0.05);
}

TEST_F(ResourcesTest, LimitsAboveTheMachineChangeNothing) {
  MountUnified("/");
  Write("/cg/cpu.max", "6400000 100000");
  Write("/cg/memory.max", "9223372036854771712");
  ExpectLimits(16, kMachineBytes);
}

TEST_F(ResourcesTest, AHybridLayoutUsesEachControllersOwnHierarchy) {
  Write("/proc/self/cgroup", "5:cpuset:/other\n4:cpu,cpuacct:/docker/x\n0::/service");
  Write("/proc/self/mountinfo",
        "2 1 0:2 / /set rw - cgroup cgroup rw,cpuset\n"
        "3 1 0:3 /docker/x /my\\040cpu rw - cgroup cgroup rw,cpu,cpuacct\n"
        "4 1 0:4 / /unified rw - cgroup2 cgroup2 rw");
  Write("/set/cpu.cfs_quota_us", "1000");
  Write("/set/cpu.cfs_period_us", "100000");
  Write("/my cpu/cpu.cfs_quota_us", "250000");
  Write("/my cpu/cpu.cfs_period_us", "100000");
  Write("/unified/service/memory.max", "536870912");
  ExpectLimits(2.5, 512 * kMiB);
  Write("/my cpu/cpu.cfs_quota_us", "-1");
  ExpectLimits(16, 512 * kMiB);
}

TEST_F(ResourcesTest, Version1ReportsTheLimitOfHiddenAncestors) {
  Write("/proc/self/cgroup", "4:memory:/pod/x");
  Write("/proc/self/mountinfo", "3 1 0:3 /pod/x /memory rw - cgroup cgroup rw,memory");
  Write("/memory/memory.limit_in_bytes", "1073741824");
  ExpectLimits(16, 1024 * kMiB);
  Write("/memory/memory.stat", "cache 5\nhierarchical_memory_limit 536870912");
  ExpectLimits(16, 512 * kMiB);
}

TEST_F(ResourcesTest, LockedPagesCountOnlyAsFarAsTheyCanBeResident) {
  const std::string resident = "VmRSS:\t 9216 kB\nRssAnon:\t 4096 kB\nRssFile:\t 5120 kB\nRssShmem:\t 0 kB";
  Write("/status", "VmLck:\t 2048 kB\n" + resident);
  const MemoryMeter meter(root() + "/status");
  EXPECT_EQ(meter.Read().anonymous_bytes, 4 * kMiB);
  EXPECT_EQ(meter.Read().locked_bytes, 2 * kMiB);
  Write("/status", "VmLck:\t 999999 kB\n" + resident);
  EXPECT_EQ(meter.Read().locked_bytes, 5 * kMiB);
}

TEST_F(ResourcesTest, OnlyMountsThatContainTheProcessCount) {
  Write("/cg/memory.max", "268435456");
  MountUnified("/pod-2/x", "/pod");
  ExpectLimits(16, kMachineBytes);
  MountUnified("/../sibling");
  ExpectLimits(16, kMachineBytes);
  MountUnified("/", "/../..");
  ExpectLimits(16, 256 * kMiB);
}

TEST_F(ResourcesTest, MalformedFilesSetNoLimit) {
  MountUnified("/a");
  Write("/cg/memory.max", "1073741824");
  std::filesystem::create_directories(root() + "/cg/a/memory.high");
  for (const char* text : {"", "0", "0 0", "-5 100", "12abc 100", "99999999999999999999999 1", "max"}) {
    SCOPED_TRACE(text);
    Write("/cg/a/cpu.max", text);
    Write("/cg/a/memory.max", text);
    ExpectLimits(16, 1024 * kMiB);
  }
  for (const char* text : {"50000", "50000 0"}) {
    Write("/cg/a/cpu.max", text);
    ExpectLimits(16, 1024 * kMiB);
  }
  Write("/proc/self/mountinfo", " - cgroup2 \n1 2 3 /\\ /\\9 - cgroup2 x");
  ExpectLimits(16, kMachineBytes);
  Write("/proc/self/cgroup", "nonsense\n:\n");
  ExpectLimits(16, kMachineBytes);
}

TEST_F(ResourcesTest, ThreadTimesFallBackToClockTicks) {
  Write("/7/comm", "kw-core");
  Write("/7/schedstat", "5000 300 2");
  Write("/8/comm", "a) \"b\xff");
  Write("/8/stat", "8 (a) \"b) S 1 1 1 0 -1 0 0 0 0 0 " + std::to_string(sysconf(_SC_CLK_TCK)) + " 0 9 9");
  Write("/9/comm", "exited");
  const auto threads = ThreadTimesReader(root()).Read();
  ASSERT_EQ(threads.size(), 2U);
  EXPECT_EQ(threads.at(7).name, "kw-core");
  EXPECT_EQ(threads.at(7).cpu_ns, 5000U);
  EXPECT_EQ(threads.at(7).wait_ns, 300U);
  EXPECT_EQ(threads.at(8).name, "a___b_");
  EXPECT_EQ(threads.at(8).cpu_ns, 1'000'000'000U);
}

TEST_F(ResourcesTest, OnlyAThreadThatHasRunIsReadAgain) {
  static uint64_t stamp;
  stamp = 100;
  ThreadTimesReader reader(root(), [](uint64_t /*thread_id*/) { return stamp; });
  Write("/7/comm", "keywayd");
  Write("/7/schedstat", "5000 300 2");
  EXPECT_EQ(reader.Read().at(7).cpu_ns, 5000U);
  Write("/7/comm", "kw-core");
  Write("/7/schedstat", "6000 400 3");
  EXPECT_EQ(reader.Read().at(7).cpu_ns, 5000U);

  ++stamp;
  const ThreadTimes later = reader.Read().at(7);

  EXPECT_EQ(later.name, "kw-core");
  EXPECT_EQ(later.cpu_ns, 6000U);
  EXPECT_EQ(later.wait_ns, 400U);
}

TEST_F(ResourcesTest, AReusedThreadIdGetsItsNewName) {
  static uint64_t stamp;
  ThreadTimesReader reader(root(), [](uint64_t /*thread_id*/) { return stamp; });
  Write("/7/comm", "old");
  Write("/7/schedstat", "5000 300 2");
  for (stamp = 100; stamp < 110; ++stamp) EXPECT_EQ(reader.Read().at(7).name, "old");
  Write("/7/comm", "new");
  stamp = 1;
  EXPECT_EQ(reader.Read().at(7).name, "new");
}

}  // namespace
}  // namespace keyway::resources
