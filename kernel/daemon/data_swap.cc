// SPDX-License-Identifier: Apache-2.0
#include "kernel/daemon/data_swap.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <system_error>

#include "keyway/files.hpp"
#include "keyway/replace_file.hpp"

namespace keyway {
namespace {

using Path = std::filesystem::path;

constexpr std::string_view kAsidePrefix = "removed-";

std::string ExplainSwapFailure(const char* action, const Path& path, const std::error_code& code) {
  return code ? std::string("cannot ") + action + " " + path.string() + ": " + code.message() : "";
}

std::string SyncSwapDirectory(const Path& path) {
  const int file = ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  const bool is_synced = file >= 0 && ::fsync(file) == 0;
  const std::error_code code(is_synced ? 0 : errno, std::generic_category());
  if (file >= 0) ::close(file);
  return ExplainSwapFailure("sync", path, code);
}

// Moves the entries of `directory` into its subdirectory `name`.
std::string MoveEntriesAside(const Path& directory, const std::string& name) {
  std::error_code code;
  std::vector<Path> entries;
  for (std::filesystem::directory_iterator at(directory, code), end; !code && at != end; at.increment(code)) {
    const std::string entry = at->path().filename();
    if (entry != "lost+found" && !entry.starts_with(kAsidePrefix)) entries.push_back(at->path());
  }
  if (!code) std::filesystem::create_directory(directory / name, code);
  for (const Path& entry : entries) {
    if (!code) std::filesystem::rename(entry, directory / name / entry.filename(), code);
  }
  if (code) return ExplainSwapFailure("move aside the files in", directory, code);
  const std::string fault = SyncSwapDirectory(directory / name);
  return fault.empty() ? SyncSwapDirectory(directory) : fault;
}

}  // namespace

DataSwap::DataSwap(const Config& config, const std::vector<Options>& options) : data_dir_(config.data_dir) {
  for (size_t i = 0; i < options.size(); ++i) {
    const std::string& kind = config.plugins[i].kind;
    const bool has_directory = options[i].Find("dir") != nullptr && !options[i].Text("dir").empty();
    if ((kind == "storage" || kind == "log") && has_directory) {
      directories_.push_back({kind, options[i].Text("dir")});
    }
  }
}

// A link is not moved, because the new data must go to the disk that it points to.
bool DataSwap::IsDefault(const Directory& directory) const {
  std::error_code ignored;
  return Path(directory.path).lexically_normal() == (Path(data_dir_) / directory.kind).lexically_normal() &&
         !std::filesystem::is_symlink(directory.path, ignored);
}

bool DataSwap::HasDefaultDirectories() const {
  return HasDirectories() && std::ranges::all_of(directories_, [this](const Directory& directory) {
           return IsDefault(directory);
         });
}

bool DataSwap::HasRemovedData() const {
  std::error_code code;
  for (std::filesystem::directory_iterator at(data_dir_, code), end; !code && at != end; at.increment(code)) {
    if (at->path().filename().string().starts_with(kAsidePrefix)) return true;
  }
  return false;
}

std::string DataSwap::CommitSetAside(std::string* path) const {
  std::error_code code;
  std::string name;
  for (int number = 1; name.empty() || std::filesystem::exists(*path, code); ++number) {
    name = std::string(kAsidePrefix) + std::to_string(number);
    *path = data_dir_ + "/" + name;
    // A directory on another disk may hold an earlier member's data under this name.
    for (const Directory& directory : directories_) {
      if (!name.empty() && std::filesystem::exists(Path(directory.path) / name, code)) name.clear();
    }
  }
  const std::string marker = data_dir_ + "/set-aside";
  std::filesystem::create_directories(data_dir_, code);
  return ReplaceFile(marker, name) ? SyncSwapDirectory(data_dir_)
                                   : "cannot write " + marker + ": " + std::strerror(errno);
}

std::string DataSwap::FinishSetAside() const {
  const Path marker = Path(data_dir_) / "set-aside";
  std::error_code code;
  if (!std::filesystem::exists(marker, code)) return "";
  std::string name;
  std::string fault = ReadNamedFile(marker, 64, &name);
  if (!fault.empty() || !name.starts_with(kAsidePrefix) || name.find('/') != std::string::npos) {
    return marker.string() + " does not name a directory for a removed member's data. Delete that file";
  }
  const Path aside = Path(data_dir_) / name;
  std::filesystem::create_directory(aside, code);
  if (code) return ExplainSwapFailure("create", aside, code);
  for (const Directory& directory : directories_) {
    if (!std::filesystem::exists(directory.path, code)) continue;
    if (IsDefault(directory) && ::rename(directory.path.c_str(), (aside / directory.kind).c_str()) == 0)
      continue;
    if (fault = MoveEntriesAside(directory.path, name); !fault.empty()) return fault;
  }
  for (const Path& changed : {aside, Path(data_dir_)}) {
    if (fault = SyncSwapDirectory(changed); !fault.empty()) return fault;
  }
  std::filesystem::remove(marker, code);
  return code ? ExplainSwapFailure("delete", marker, code) : SyncSwapDirectory(data_dir_);
}

std::string DataSwap::DiscardRestore() const {
  std::error_code code;
  std::filesystem::remove_all(restoring_path(), code);
  return ExplainSwapFailure("delete", restoring_path(), code);
}

std::string DataSwap::CommitRestore() const {
  std::error_code code;
  std::filesystem::rename(restoring_path(), data_dir_ + "/auto-restored", code);
  return code ? ExplainSwapFailure("rename", restoring_path(), code) : SyncSwapDirectory(data_dir_);
}

std::string DataSwap::FinishRestore() const {
  const Path restored = Path(data_dir_) / "auto-restored";
  std::error_code code;
  if (!std::filesystem::exists(restored, code)) return "";
  for (const Directory& directory : directories_) {
    if (!std::filesystem::exists(restored / directory.kind, code)) continue;
    std::filesystem::remove_all(directory.path, code);
    if (!code) std::filesystem::rename(restored / directory.kind, directory.path, code);
    if (code) return ExplainSwapFailure("move the restored data to", directory.path, code);
  }
  if (std::string fault = SyncSwapDirectory(data_dir_); !fault.empty()) return fault;
  std::filesystem::remove_all(restored, code);
  return code ? ExplainSwapFailure("delete", restored, code) : SyncSwapDirectory(data_dir_);
}

std::string DataSwap::FinishPending() const {
  const std::string fault = FinishSetAside();
  return fault.empty() ? FinishRestore() : fault;
}

}  // namespace keyway
