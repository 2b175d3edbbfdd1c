// SPDX-License-Identifier: Apache-2.0
#include "log_files.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zlib.h>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <functional>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "flag_values.h"
#include "layout/disk_files.h"
#include "layout/programs.h"
#include "text/calendar_time.h"

namespace keyway::etcd_flags {
namespace {

constexpr int64_t kRotationNumberMax = int64_t{1} << 40;
constexpr int64_t kSecondsPerDay = 86'400;
constexpr std::string_view kStampExample = "2006-01-02T15-04-05.000";

// Returns the time in the name of a rotated file of `log`, as text. Returns nothing for any other file.
std::optional<std::string> FindStamp(const std::filesystem::path& log, std::string_view name) {
  const std::string prefix = log.stem().string() + "-", suffix = log.extension();
  if (!name.starts_with(prefix) || name.size() < prefix.size() + kStampExample.size()) return std::nullopt;
  const std::string_view stamp = name.substr(prefix.size(), kStampExample.size());
  const std::string_view rest = name.substr(prefix.size() + stamp.size());
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const bool is_stamp = std::ranges::equal(stamp, kStampExample, [&](char one, char model) {
    return is_digit(model) ? is_digit(one) : one == model;
  });
  if (!is_stamp || (rest != suffix && rest != suffix + ".gz")) return std::nullopt;
  return std::string(stamp);
}

bool IsExpired(const std::string& stamp, const LogRotation& rotation, std::time_t now) {
  const TimeZone zone = rotation.uses_local_time ? TimeZone::kLocal : TimeZone::kUtc;
  int64_t time = 0;
  return rotation.age_max_days != 0 &&
         ParseCalendarTime("%Y-%m-%dT%H-%M-%S", stamp.c_str(), &time, zone) != nullptr &&
         now - time > rotation.age_max_days * kSecondsPerDay;
}

bool CopyCompressed(int source, int target) {
  gzFile packed = gzdopen(dup(target), "wb");
  if (packed == nullptr) return false;
  std::vector<char> buffer(size_t{1} << 16);
  ssize_t count = 0;
  while ((count = read(source, buffer.data(), buffer.size())) > 0) {
    if (gzwrite(packed, buffer.data(), static_cast<unsigned>(count)) != count) break;
  }
  return gzclose(packed) == Z_OK && count == 0 && fsync(target) == 0;
}

// The original is deleted last, so a later run repeats an interrupted compression.
std::string CompressFile(const std::string& path) {
  const std::string packed = path + ".gz";
  const layout::OpenFile source(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  struct stat status = {};
  int target = -1;
  if (source.get() >= 0 && fstat(source.get(), &status) == 0) {
    unlink(packed.c_str());
    target = open(packed.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  }
  if (target >= 0) {
    // Only root can keep another user's ownership, and the log is complete without it.
    [[maybe_unused]] const int ignored = fchown(target, status.st_uid, status.st_gid);
    fchmod(target, status.st_mode & 0777);
  }
  const bool is_done = target >= 0 && CopyCompressed(source.get(), target);
  std::string error = is_done ? "" : "cannot compress " + path + ": " + std::strerror(errno);
  if (target >= 0) unlink((is_done ? path : packed).c_str());
  if (target >= 0) close(target);
  return error;
}

std::string TidyDirectory(const std::filesystem::path& log, const LogRotation& rotation, std::time_t now) {
  std::map<std::string, std::vector<std::filesystem::path>, std::greater<>> newest_first;
  std::error_code failure;
  for (std::filesystem::directory_iterator it(log.parent_path(), failure), end; !failure && it != end;
       it.increment(failure)) {
    const std::optional<std::string> stamp = FindStamp(log, it->path().filename().native());
    if (stamp) newest_first[*stamp].push_back(it->path());
  }
  if (failure) return "cannot list " + log.parent_path().string() + ": " + failure.message();
  std::string error;
  std::vector<std::string> uncompressed;
  int64_t count = 0;
  for (const auto& [stamp, files] : newest_first) {
    const bool is_surplus = ++count > rotation.backups_max && rotation.backups_max != 0;
    for (const std::filesystem::path& file : files) {
      if (is_surplus || IsExpired(stamp, rotation, now)) {
        if (unlink(file.c_str()) != 0) error = "cannot delete " + file.string() + ": " + std::strerror(errno);
      } else if (rotation.compresses && file.extension() != ".gz") {
        uncompressed.push_back(file);
      }
    }
  }
  for (const std::string& file : uncompressed) {  // This comes last, because it needs disk space.
    if (std::string fault = CompressFile(file); !fault.empty()) error = std::move(fault);
  }
  return error;
}

// Returns the absolute path of a regular file, or an empty string for a device, a pipe or a name such as /dev/stdout.
std::string FindRotatablePath(const std::string& name) {
  std::error_code failure;
  if (name.starts_with("/dev/std") || name.starts_with("/dev/fd/") || name.starts_with("/proc/") ||
      !std::filesystem::is_regular_file(name, failure)) {
    return "";
  }
  const std::string path = std::filesystem::canonical(name, failure);
  return path.find('\n') == std::string::npos ? path : "";
}

}  // namespace

// Like Go's decoder, this matches keys without regard to case, and skips unknown keys and null.
std::string ParseRotation(const std::string& json, LogRotation* out) {
  const nlohmann::json object = nlohmann::json::parse(json, nullptr, /*allow_exceptions=*/false);
  if (!object.is_object()) return R"(expected a JSON object such as {"maxsize": 100, "maxbackups": 5})";
  const std::map<std::string, int64_t*> numbers = {
      {"maxsize", &out->size_max_mib}, {"maxage", &out->age_max_days}, {"maxbackups", &out->backups_max}};
  const std::map<std::string, bool*> switches = {{"localtime", &out->uses_local_time},
                                                 {"compress", &out->compresses}};
  for (const auto& item : object.items()) {
    const std::string key = Lowercase(item.key());
    if (item.value().is_null()) continue;
    if (numbers.contains(key)) {
      if (!item.value().is_number_integer()) return key + " must be a whole number";
      *numbers.at(key) = std::clamp<int64_t>(item.value().get<int64_t>(), 0, kRotationNumberMax);
    } else if (switches.contains(key)) {
      if (!item.value().is_boolean()) return key + " must be true or false";
      *switches.at(key) = item.value().get<bool>();
    }
  }
  if (out->size_max_mib == 0) out->size_max_mib = LogRotation().size_max_mib;
  return "";
}

std::string FormatRotation(const LogRotation& rotation) {
  return nlohmann::json({{"maxsize", rotation.size_max_mib},
                         {"maxage", rotation.age_max_days},
                         {"maxbackups", rotation.backups_max},
                         {"localtime", rotation.uses_local_time},
                         {"compress", rotation.compresses}})
      .dump();
}

std::string TidyRotatedLogs(const std::string& path, const LogRotation& rotation, std::time_t now) {
  // A run that an earlier process of the node started may still be compressing.
  const layout::OpenFile directory(std::filesystem::path(path).parent_path(), O_RDONLY);
  if (directory.get() >= 0) flock(directory.get(), LOCK_EX);
  return TidyDirectory(path, rotation, now);
}

std::string LogOutputs::Open(const std::vector<std::string>& names, bool creates_directories,
                             std::vector<std::string>* warnings) {
  if (is_open_) return "";
  std::vector<Output> opened;
  for (const std::string& name : names) {
    if (name == "stderr" || name == "stdout") {
      opened.push_back({name == "stderr" ? STDERR_FILENO : STDOUT_FILENO, ""});
      continue;
    }
    if (std::error_code ignored; creates_directories) {
      std::filesystem::create_directories(std::filesystem::path(name).parent_path(), ignored);
    }
    const int fd = open(name.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0666);
    if (fd < 0) {
      const std::string error = "cannot open --log-outputs " + name + ": " + std::strerror(errno);
      if (opened.empty()) return error;
      warnings->push_back(error + ". The log goes to the other destinations");
      continue;
    }
    const std::string path = FindRotatablePath(name);
    if (!path.empty() && std::ranges::count(opened, path, &Output::path) != 0) {
      close(fd);
    } else {
      opened.push_back({fd, path});
    }
  }
  if (opened.empty()) return "";
  if (std::ranges::count(opened, STDERR_FILENO, &Output::fd) == 0) {
    const int first = std::exchange(opened.front().fd, STDERR_FILENO);
    if (dup2(first, STDERR_FILENO) < 0) return "cannot log to " + names.front() + ": " + std::strerror(errno);
    if (first > STDERR_FILENO) close(first);
  }
  outputs_ = std::move(opened);
  is_open_ = true;
  return "";
}

void LogOutputs::Write(const std::string& text) const {
  for (const Output& output : outputs_) dprintf(output.fd, "%s", text.c_str());
}

std::vector<LogOutput> LogOutputs::Describe(const LogRotation* maybe_rotation) const {
  std::vector<LogOutput> described;
  for (const Output& output : outputs_) {
    described.push_back({output.fd});
    if (maybe_rotation == nullptr || output.path.empty()) continue;
    described.back() = {
        output.fd,
        output.path,
        static_cast<uint64_t>(maybe_rotation->size_max_mib) << 20,
        maybe_rotation->uses_local_time,
        {layout::FindProgram("keyway-etcd"), kTidyLogsFlag, output.path, FormatRotation(*maybe_rotation)}};
  }
  return described;
}

}  // namespace keyway::etcd_flags
