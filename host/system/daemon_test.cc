// SPDX-License-Identifier: Apache-2.0
//
// The clock and the logger of the daemon.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/stat.h>
#include <unistd.h>

#include <condition_variable>
#include <mutex>
#include <string>

#include "kernel/base/bytes.h"
#include "host/system/real_clock.h"
#include "host/system/stderr_logger.h"

namespace keyway {
namespace {

struct Waiter {
  Waiter() {
    completion.ctx = this;
    completion.done = [](kw_completion* self, int32_t done_code, const kw_error*) {
      auto* waiter = static_cast<Waiter*>(self->ctx);
      // Notified with the mutex held: the waiter may be destroyed as soon as it was waited for.
      std::lock_guard lock(waiter->mutex);
      waiter->code = done_code;
      waiter->is_fired = true;
      waiter->fired.notify_all();
    };
  }
  int32_t Wait() {
    std::unique_lock lock(mutex);
    fired.wait(lock, [this] { return is_fired; });
    return code;
  }
  kw_completion completion = {};
  int32_t code = KW_UNKNOWN;
  std::mutex mutex;
  std::condition_variable fired;
  bool is_fired = false;
};

TEST(RealClock, FiresAfterTheDelay) {
  RealClock clock;
  Waiter waiter;
  const uint64_t begin = clock.MonoNs();

  clock.After(2'000'000, &waiter.completion);

  EXPECT_EQ(waiter.Wait(), KW_OK);
  EXPECT_GE(clock.MonoNs() - begin, 2'000'000u);
}

TEST(RealClock, EarlierTimerOvertakes) {
  RealClock clock;
  Waiter late, early;

  clock.After(3'600'000'000'000, &late.completion);
  clock.After(1, &early.completion);

  EXPECT_EQ(early.Wait(), KW_OK);
  clock.Cancel(&late.completion);
  EXPECT_EQ(late.Wait(), KW_CANCELLED);
  clock.Cancel(&late.completion);  // It has fired already: nothing happens.
}

TEST(RealClock, FiresWhatIsLeftAtTheEnd) {
  Waiter waiter;
  {
    RealClock clock;
    clock.After(UINT64_MAX, &waiter.completion);
  }
  EXPECT_EQ(waiter.Wait(), KW_CANCELLED);
}

constexpr uint64_t kSomeNs = 1795647541'123456789;  // 2026-11-25T22:59:01.123456789Z

TEST(Logger, ConsoleLine) {
  const kw_field fields[] = {{"term", ToSlice("3")}, {"why", ToSlice("a \"b\"\n")}, {"none", ToSlice("")}};
  EXPECT_EQ(
      FormatLine(LogFormat::kConsole, kSomeNs, KW_LOG_INFO, "core/node.cc:12", "leader_elected", fields),
      "2026-11-25T22:59:01.123Z INFO leader_elected term=3 why=\"a \\\"b\\\"\\n\" none=\"\" "
      "caller=core/node.cc:12");
}

TEST(Logger, JsonLine) {
  const kw_field fields[] = {{"bytes", ToSlice("\xff\xc3\xa4\x01")}};
  EXPECT_EQ(FormatLine(LogFormat::kJson, kSomeNs, KW_LOG_WARN, "log-segmented", "slow", fields),
            "{\"level\":\"warn\",\"ts\":\"2026-11-25T22:59:01.123456Z\",\"caller\":\"log-segmented\","
            "\"msg\":\"slow\",\"bytes\":\"\\ufffd\xc3\xa4\\u0001\"}");
}

TEST(Logger, WritesWholeLinesAboveTheLevel) {
  int ends[2];
  ASSERT_EQ(pipe(ends), 0);
  RealClock clock;
  StderrLogger logger(&clock, KW_LOG_WARN, LogFormat::kConsole, ends[1]);

  Log(&logger, KW_LOG_INFO, "dropped");
  Log(&logger, KW_LOG_ERROR, "kept", {{"n", 1}});
  close(ends[1]);

  char text[512];
  const ssize_t bytes = read(ends[0], text, sizeof text);
  close(ends[0]);
  ASSERT_GT(bytes, 0);
  const std::string line(text, static_cast<size_t>(bytes));
  EXPECT_NE(line.find(" ERROR kept n=1 caller=system/daemon_test.cc:"), std::string::npos) << line;
  EXPECT_EQ(line.find('\n'), line.size() - 1);
}

// `journalctl` showed two times in each line, and `journalctl -p warning` nothing.
TEST(Logger, TheJournalGetsTheLevelAndNoSecondTime) {
  int ends[2];
  ASSERT_EQ(pipe(ends), 0);
  struct stat about;
  ASSERT_EQ(fstat(ends[1], &about), 0);
  RealClock clock;
  setenv("JOURNAL_STREAM", (std::to_string(about.st_dev) + ":" + std::to_string(about.st_ino)).c_str(), 1);
  StderrLogger console(&clock, KW_LOG_INFO, LogFormat::kConsole, ends[1]);
  StderrLogger json(&clock, KW_LOG_INFO, LogFormat::kJson, ends[1]);
  setenv("JOURNAL_STREAM", "8:1", 1);
  StderrLogger elsewhere(&clock, KW_LOG_INFO, LogFormat::kJson, ends[1]);
  unsetenv("JOURNAL_STREAM");

  Log(&console, KW_LOG_WARN, "one");
  Log(&json, KW_LOG_ERROR, "two");
  Log(&elsewhere, KW_LOG_INFO, "three");

  char text[512];
  const ssize_t bytes = read(ends[0], text, sizeof text);
  ASSERT_GT(bytes, 0);
  const std::string lines(text, static_cast<size_t>(bytes));
  EXPECT_EQ(lines.find("<4>WARN one caller="), 0u) << lines;
  EXPECT_NE(lines.find("\n<3>{\"level\":\"error\",\"ts\":"), std::string::npos) << lines;
  EXPECT_NE(lines.find("\n{\"level\":\"info\""), std::string::npos) << lines;
  close(ends[0]);
  close(ends[1]);
}

// Who reads the log has stopped, and the pipe blocks: without a bound nothing that logs would go on or end.
TEST(Logger, AReaderThatDoesNotReadCostsLinesNotTheNode) {
  int ends[2];
  ASSERT_EQ(pipe(ends), 0);
  RealClock clock;
  StderrLogger logger(&clock, KW_LOG_WARN, LogFormat::kConsole, ends[1]);
  const std::string text(1000, 'x');
  for (int i = 0; i < 2000; ++i) Log(&logger, KW_LOG_ERROR, "much", {{"text", text}});
  std::string found(1 << 20, '\0');
  ASSERT_GT(read(ends[0], found.data(), found.size()), 30'000);

  Log(&logger, KW_LOG_ERROR, "it reads again");

  found.resize(static_cast<size_t>(std::max<ssize_t>(0, read(ends[0], found.data(), found.size()))));
  EXPECT_NE(found.find("it reads again"), std::string::npos) << found;
  close(ends[0]);
  close(ends[1]);
}

// A log file on a disk that hung held up the thread that decides, and with it the node.
TEST(Logger, ADiskThatHangsCostsLinesNotTheNode) {
  int ends[2];  // A full pipe hangs in the same way.
  ASSERT_EQ(pipe(ends), 0);
  FileLines file(ends[1]);
  const std::string line(4096, 'x');
  for (int left = fcntl(ends[1], F_GETPIPE_SZ); left > 0; left -= 4096) ASSERT_TRUE(file.Write(line, 60'000));
  EXPECT_FALSE(file.Write(line, 100));
  EXPECT_FALSE(file.Write(std::string(FileLines::kQueuedBytesMax - line.size() - 1, 'x'), 100));
  EXPECT_FALSE(file.Write("queued", 100));
  EXPECT_FALSE(file.Write("dropped", 100));

  std::string found;
  const auto read_until = [&](std::string_view end) {
    for (char part[4096]; !found.ends_with(end);) {
      found.append(part, static_cast<size_t>(std::max<ssize_t>(0, read(ends[0], part, sizeof part))));
    }
  };
  read_until("queued");
  (void)file.Write(", it goes on", 60'000);
  read_until("it goes on");
  EXPECT_EQ(found.substr(found.find_first_not_of('x')), "queued, it goes on");
}

}  // namespace
}  // namespace keyway
