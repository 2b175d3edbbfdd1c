// SPDX-License-Identifier: Apache-2.0
#include "host/plugins/dist_lock.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <format>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "host/config/document.h"
#include "kernel/base/sha256.h"
#include "keyway/text_file.hpp"

namespace keyway {
namespace {

namespace fs = std::filesystem;

constexpr char kSeal[] = "# sha256 of all lines below: ";
constexpr size_t kLockBytesMax = 1u << 20;
constexpr char kRemedy[] =
    ": install it again; or, if you meant to change it, rebuild the distribution or give your plugin "
    "another name";

// `visit` gets the bytes in order. False with errno's reason.
template <typename Visit>
bool ReadAll(int fd, Visit visit) {
  std::vector<char> buffer(1u << 16);
  for (off_t at = 0;;) {
    const ssize_t got = pread(fd, buffer.data(), buffer.size(), at);
    if (got < 0 && errno == EINTR) continue;
    if (got <= 0) return got == 0;
    visit(buffer.data(), static_cast<size_t>(got));
    at += got;
  }
}

bool IsSealed(const std::string& text) {
  const size_t line_bytes = text.find('\n') + 1;
  return text.substr(0, line_bytes) == absl::StrCat(kSeal, Sha256(text.substr(line_bytes)).Hex(), "\n");
}

std::string ExplainBrokenSeal(std::string text) {
  if (const std::string encoding = FindWideEncoding(text); !encoding.empty()) {
    return "it was converted to " + encoding;
  }
  if (NormalizeText(&text).empty() && IsSealed(text + "\n")) {
    return "an editor or a transfer altered its line ends, or added a byte order mark";
  }
  return "the hash in its first line does not match the other lines";
}

absl::Status Damaged(const std::string& file, const std::string& what) {
  return absl::DataLossError(absl::StrCat(file, ": ", what, kRemedy));
}

std::string ExplainAddedFile(const fs::path& file, const std::string& root) {
  const std::string name = file.filename();
  const std::string fault = std::format("{}: is not in {}", file.string(), kDistLockPath);
  if (name.ends_with(".so")) {
    return std::format(
        "{}: remove it from this directory. To run it as a plugin, move it and its libraries to a directory outside "
        "{}/, and configure its absolute path, such as plugin = \"/opt/plugins/{}\"",
        fault, root, name);
  }
  if (name.contains(".so.")) {
    return fault + ": remove it from this directory. If a plugin needs it, move both to a directory such as "
                   "/opt/plugins, and configure the plugin's absolute path";
  }
  return fault + ": remove it";
}

}  // namespace

absl::Status DistLock::Read(const std::string& root, const std::string& lock_file) {
  root_ = root;
  const std::string own = absl::StrCat(root, "/", kDistLockPath);
  if ((lock_file.empty() || lock_file == own) && access(own.c_str(), F_OK) != 0 && errno == ENOENT) {
    const absl::Status read = ReadPackages();
    if (!read.ok() || is_read_ || lock_file.empty()) return read;
  }
  return ReadOne(lock_file.empty() ? own : lock_file);
}

absl::Status DistLock::ReadPackages() {
  const std::string folder = absl::StrCat(root_, "/", kDistLockPath, ".d");
  std::error_code error;
  fs::directory_iterator entry(folder, error);
  if (error == std::errc::no_such_file_or_directory) return absl::OkStatus();
  is_of_packages_ = true;
  for (; !error && entry != fs::directory_iterator(); entry.increment(error)) {
    if (entry->path().extension() != ".lock") continue;  // Such as what dpkg is about to put there.
    if (absl::Status read = ReadOne(entry->path()); !read.ok()) return read;
  }
  if (!error) return absl::OkStatus();
  return absl::NotFoundError(absl::StrCat(folder, ": cannot be listed: ", error.message()));
}

absl::Status DistLock::ReadOne(const std::string& file) {
  std::string text;
  if (const std::string error = ReadFileOrPipe(file, kLockBytesMax, &text); !error.empty()) {
    return absl::NotFoundError(absl::StrCat(file, ": ", error.substr(0, error.find(':')),
                                            ": nothing was verified; copy the whole distribution again"));
  }
  if (!IsSealed(text)) return Damaged(file, "was changed: " + ExplainBrokenSeal(text));
  std::vector<ConfigError> errors;
  for (const RawSection& section : ParseDocument(text, &errors).sections) {
    if (section.name != "file") continue;
    std::string path;
    File entry = {0, "", file};
    for (const RawValue& value : section.values) {
      if (value.key == "path") path = value.text;
      if (value.key == "sha256") entry.sha256 = value.text;
      if (value.key == "size" && !absl::SimpleAtoi(value.text, &entry.size)) path.clear();
    }
    if (path.empty()) return Damaged(file, "has a [[file]] without a path or a size");
    files_[path] = entry;
  }
  if (!errors.empty()) return Damaged(file, errors[0].message);
  is_read_ = true;
  return absl::OkStatus();
}

absl::Status DistLock::Check(const std::string& path, int fd) const {
  if (!is_read_ || !path.starts_with(root_ + "/")) return absl::OkStatus();
  const auto found = files_.find(path.substr(root_.size() + 1));
  if (found == files_.end()) {
    if (is_of_packages_) return absl::OkStatus();
    return absl::FailedPreconditionError(ExplainAddedFile(path, root_));
  }
  struct stat info;
  if (fstat(fd, &info) != 0) return absl::NotFoundError(absl::StrCat(path, ": ", std::strerror(errno)));
  const File& expected = found->second;
  if (static_cast<uint64_t>(info.st_size) != expected.size) {
    return Damaged(path, absl::StrCat("was changed: has ", info.st_size, " bytes, ", expected.size, " in ",
                                      expected.lock));
  }
  Sha256 hash;
  if (!ReadAll(fd, [&](const char* bytes, size_t count) { hash.Add(bytes, count); })) {
    return absl::NotFoundError(absl::StrCat(path, ": ", std::strerror(errno)));
  }
  const std::string sha256 = hash.Hex();
  if (sha256 == expected.sha256) return absl::OkStatus();
  return Damaged(path, absl::StrCat("was changed: its sha256 is ", sha256.substr(0, 12), "..., ",
                                    expected.sha256.substr(0, 12), "... in ", expected.lock));
}

std::vector<std::string> DistLock::FindFaults() const {
  std::vector<std::string> faults;
  if (!is_read_) return faults;
  for (const auto& [name, expected] : files_) {
    const std::string path = absl::StrCat(root_, "/", name);
    const int fd = open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) {
      faults.push_back(absl::StrCat(path, ": ", std::strerror(errno), kRemedy));
      continue;
    }
    const absl::Status checked = Check(path, fd);
    if (!checked.ok()) faults.emplace_back(checked.message());
    close(fd);
  }
  if (is_of_packages_) return faults;
  // A library more is found before that of the system, also behind a link to a folder.
  for (const char* name : {"bin", "lib"}) {
    const std::string folder = absl::StrCat(root_, "/", name);
    std::error_code error, gone;
    fs::recursive_directory_iterator entry(folder, error);
    for (; entry != fs::recursive_directory_iterator(); entry.increment(error)) {
      const std::string path = entry->path();
      const bool is_folder = fs::is_directory(entry->symlink_status(gone));
      if (is_folder || files_.contains(path.substr(root_.size() + 1))) continue;
      faults.push_back(ExplainAddedFile(path, root_));
    }
    if (error && error != std::errc::no_such_file_or_directory) {
      faults.push_back(absl::StrCat(folder, ": cannot be listed: ", error.message()));
    }
  }
  return faults;
}

}  // namespace keyway
