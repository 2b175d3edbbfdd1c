// SPDX-License-Identifier: Apache-2.0
#include "host/system/log_outputs.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <system_error>
#include <thread>
#include <utility>

#include "keyway/spawn.hpp"
#include "text/calendar_time.h"

namespace keyway {
namespace {

// Returns the name that etcd gives a rotated file, such as etcd-2026-01-02T15-04-05.000.log.
std::string MakeRotatedPath(const LogOutput& output, uint64_t wall_ns) {
  const auto time_ms = static_cast<int64_t>(wall_ns / 1'000'000);
  const TimeZone zone = output.uses_local_time ? TimeZone::kLocal : TimeZone::kUtc;
  const std::string stamp =
      FormatCalendarTime("-%Y-%m-%dT%H-%M-%S", time_ms / 1000, zone) + FormatMillisecondPart(time_ms);
  const std::filesystem::path path = output.path;
  return path.parent_path() / (path.stem().string() + stamp + path.extension().string());
}

// The command reports its own failures on stderr.
void RunTidyCommand(const std::vector<std::string>& command) {
  SpawnOptions options;
  options.input = SpawnOptions::kNullDevice;
  options.blocked_signals = MakeEmptySignalSet();
  pid_t child = 0;
  if (const int error = SpawnProcess(command, options, &child); error != 0) {
    std::fprintf(stderr, "keywayd: cannot run %s, so rotated logs are not deleted or compressed: %s\n",
                 command[0].c_str(), std::strerror(error));
    return;
  }
  while (waitpid(child, nullptr, 0) < 0 && errno == EINTR) {
  }
}

}  // namespace

// A thread runs the command for as long as requests are pending.
struct LogRotator::TidyRequests {
  std::atomic<uint64_t> pending{0};
};

LogRotator::LogRotator(LogOutput output)
    : output_(std::move(output)), requests_(std::make_shared<TidyRequests>()) {
  RequestTidying();
}

absl::Status LogRotator::MakeRoom(size_t line_bytes, uint64_t wall_ns) {
  struct stat status = {};
  if (fstat(output_.fd, &status) != 0 || status.st_size == 0 ||
      static_cast<uint64_t>(status.st_size) + line_bytes <= output_.bytes_max) {
    return absl::OkStatus();
  }
  const absl::Status result = Rotate(wall_ns);
  if (result.ok()) RequestTidying();
  return std::exchange(is_failing_, !result.ok()) ? absl::OkStatus() : result;
}

absl::Status LogRotator::Rotate(uint64_t wall_ns) const {
  const std::string& path = output_.path;
  std::string rotated = MakeRotatedPath(output_, wall_ns);
  while (access(rotated.c_str(), F_OK) == 0) rotated = MakeRotatedPath(output_, wall_ns += 1'000'000);
  // A file that another program has moved or deleted only needs a successor.
  if (std::rename(path.c_str(), rotated.c_str()) != 0 && errno != ENOENT) {
    return absl::UnavailableError("cannot rename " + path + ": " + std::strerror(errno));
  }
  const int fd = open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_APPEND | O_CLOEXEC, 0600);
  if (fd < 0) {
    const std::string reason = std::strerror(errno);
    std::rename(rotated.c_str(), path.c_str());
    return absl::UnavailableError("cannot create " + path + ": " + reason);
  }
  if (struct stat old = {}; fstat(output_.fd, &old) == 0) {
    // Only root can keep another user's ownership, and the log is complete without it.
    [[maybe_unused]] const int ignored = geteuid() == 0 ? fchown(fd, old.st_uid, old.st_gid) : 0;
    fchmod(fd, old.st_mode & 0777);
  }
  dup2(fd, output_.fd);
  close(fd);
  return absl::OkStatus();
}

void LogRotator::RequestTidying() {
  if (output_.tidy_command.empty() || requests_->pending.fetch_add(1) != 0) return;
  try {
    std::thread([command = output_.tidy_command, requests = requests_] {
      for (uint64_t served = requests->pending.load(); served != 0;) {
        RunTidyCommand(command);
        served = requests->pending.fetch_sub(served) - served;
      }
    }).detach();
  } catch (const std::system_error&) {
    requests_->pending = 0;  // The next rotation tries again, and then tidies this file too.
  }
}

}  // namespace keyway
