// SPDX-License-Identifier: Apache-2.0
#include "supervision/watchdog.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <future>
#include <string>

namespace keyway::supervision {
namespace {

constexpr PluginLabel kInner{"inner", "1.2.3"}, kOuter{"outer", "2.0.0"};
constexpr Function kAdmit{.name = "admission.admit"};
constexpr Function kWrite{.name = "kv-store.write", .thread = KW_THREAD_STORE, .is_storage = true};
constexpr Function kStats{.name = "kv-store.stats", .is_storage = true};
constexpr Function kReclaim{.name = "kv-store.reclaim", .is_long = true, .is_storage = true};
constexpr Function kStart{.name = "kw_plugin.start", .thread = KW_THREAD_CONTROL};
constexpr pid_t kThread = 7, kOtherThread = 8;
constexpr int kNever = -1;

OpenCall MakeCall(const PluginLabel& plugin, const Function& function, pid_t thread = kThread) {
  return {.key = &plugin, .sequence = 1, .plugin = &plugin, .function = &function, .thread = thread};
}

class CallTimerTest : public ::testing::Test {
 protected:
  // Takes one sample a second, for at most an hour. Returns the second of the stop.
  int RunUntilStop(std::vector<OpenCall> calls, const std::function<void(OpenCall*)>& change = nullptr) {
    verdict_.clear();
    CallTimer timer(deadlines_,
                    {.warn = [this](const SlowCall& call) { warnings_ += call.plugin->id; },
                     .stop = [this](const Fault& fault) { verdict_ = DescribeFault(fault).text(); },
                     .find_disk_waits = [this] { return disk_waits_; }});
    for (int second = 0; second < 3600; ++second) {
      timer.AddSample(calls, 1'000'000'000);
      if (!verdict_.empty()) return second;
      if (change) change(calls.data());
    }
    return kNever;
  }

  Deadlines deadlines_{.stops_only_hangs = true};
  DiskWaits disk_waits_;
  std::string warnings_, verdict_;
};

TEST_F(CallTimerTest, AHangStopsTheProcessAtTheDeadlineOfItsFunction) {
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kAdmit)}), 60);
  EXPECT_EQ(verdict_,
            "plugin inner broke the contract: admission.admit has not returned for 60000 ms "
            "(rule within-the-deadline); plugin version 1.2.3");
  EXPECT_EQ(warnings_, "inner");
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite)}), 600);
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kStats)}), 600);
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite, 0)}), 600);
}

TEST_F(CallTimerTest, TheInnermostCallIsAtFault) {
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite), MakeCall(kOuter, kAdmit)}), 600);
  EXPECT_TRUE(verdict_.starts_with("plugin inner ")) << verdict_;
  EXPECT_EQ(warnings_, "inner");
}

TEST_F(CallTimerTest, AStalledDiskStopsNothing) {
  for (const pid_t waiting : {kThread, kOtherThread}) {
    disk_waits_ = {{waiting, 5}};
    EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite)}), kNever);
    EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite, 0)}), kNever);
    EXPECT_EQ(RunUntilStop({MakeCall(kInner, kAdmit)}), kNever);
  }
}

TEST_F(CallTimerTest, ABusyDiskExcusesOnlyCallsThatMayBlock) {
  const auto finish_fsync = [this](OpenCall*) { ++disk_waits_[kOtherThread]; };
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite)}, finish_fsync), kNever);
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kAdmit)}, finish_fsync), 60);
}

TEST_F(CallTimerTest, LongWorkIsNoHang) {
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kAdmit)}, [](OpenCall* call) { ++call->sequence; }), kNever);
  EXPECT_EQ(RunUntilStop({MakeCall(kOuter, kStart)}, [](OpenCall* call) { ++call->nested_sequence; }),
            kNever);
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kReclaim, 0)}), kNever);
}

TEST_F(CallTimerTest, WithPluginChecksTheDeadlinesApplyToAStalledDisk) {
  deadlines_.stops_only_hangs = false;
  disk_waits_ = {{kThread, 5}};
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kWrite)}), 600);
  EXPECT_EQ(RunUntilStop({MakeCall(kInner, kStats)}), 60);
}

// Samples the completions of one function once a second. Returns the second of the first warning.
int FindFirstWarning(const std::function<std::vector<uint64_t>(int second)>& list_open, bool may_queue,
                     int* warning_count = nullptr) {
  static constexpr Function kAuthenticate{.name = "authenticator.authenticate", .is_timed_by_host = true};
  static const std::array<char, 2000> kSlots{};
  int second = 0, first = kNever;
  CallTimer timer({},
                  {.warn =
                       [&](const SlowCall&) {
                         if (first == kNever) first = second;
                         if (warning_count != nullptr) ++*warning_count;
                       },
                   .stop = [](const Fault&) { ADD_FAILURE() << "a call with a deadline stopped the node"; }});
  for (; second < 700; ++second) {
    std::vector<OpenCall> calls;
    for (const uint64_t id : list_open(second)) {
      calls.push_back(
          {.key = &kSlots.at(id), .plugin = &kInner, .function = &kAuthenticate, .may_queue = may_queue});
    }
    timer.AddSample(calls, 1'000'000'000);
  }
  return first;
}

std::vector<uint64_t> ListRange(uint64_t begin, uint64_t end) {
  std::vector<uint64_t> ids;
  for (uint64_t id = begin; id < end; ++id) ids.push_back(id);
  return ids;
}

TEST(CompletionTimerTest, ManyLostCompletionsCauseOneWarningAndNoStop) {
  for (const bool may_queue : {false, true}) {
    int count = 0;
    EXPECT_EQ(FindFirstWarning([](int) { return ListRange(0, 50); }, may_queue, &count), 5);
    EXPECT_EQ(count, 1);
  }
}

TEST(CompletionTimerTest, OnlyAQueueThatMakesProgressExcusesItsCalls) {
  const auto drain = [](int second) { return ListRange(second, 60); };
  EXPECT_EQ(FindFirstWarning(drain, /*may_queue=*/true), kNever);
  EXPECT_EQ(FindFirstWarning(drain, /*may_queue=*/false), 5);
  const auto stall = [](int second) { return ListRange(std::min(second, 30), 60); };
  EXPECT_EQ(FindFirstWarning(stall, /*may_queue=*/true), 35);
}

TEST(CompletionTimerTest, QuickCallsDoNotExcuseALostOne) {
  const auto overtake = [](int second) {
    return std::vector<uint64_t>{0, static_cast<uint64_t>(second) + 1};
  };
  EXPECT_EQ(FindFirstWarning(overtake, /*may_queue=*/true), 5);
}

// Opening a FIFO blocks in the same system call as opening a file on a stalled file system.
TEST(DiskWaitsTest, FindsAThreadThatWaitsInAFileCall) {
  const std::string path = ::testing::TempDir() + "/disk-waits-" + std::to_string(getpid());
  ASSERT_EQ(mkfifo(path.c_str(), 0600), 0);
  std::promise<pid_t> started;
  std::thread reader([&] {
    started.set_value(gettid());
    close(open(path.c_str(), O_RDONLY | O_CLOEXEC));
  });
  const pid_t thread = started.get_future().get();
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
  bool is_found = false;
  while (!is_found && std::chrono::steady_clock::now() < deadline)
    is_found = FindDiskWaits().contains(thread);
  close(open(path.c_str(), O_WRONLY | O_CLOEXEC));
  reader.join();
  unlink(path.c_str());
  EXPECT_TRUE(is_found);
}

}  // namespace
}  // namespace keyway::supervision
