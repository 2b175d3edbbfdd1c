// SPDX-License-Identifier: Apache-2.0
#include "host/data/data_swap.h"

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <string_view>
#include <system_error>

#include "keyway/entry_names.hpp"
#include "keyway/files.hpp"
#include "keyway/replace_file.hpp"
#include "layout/disk_files.h"

namespace keyway {
namespace {

using Path = std::filesystem::path;

constexpr std::string_view kAsidePrefix = entry_names::kSetAsidePrefix;

// After an I/O error, a path must not look absent.
bool MayExist(const Path& path) {
  std::error_code code;
  return std::filesystem::exists(path, code) || code == std::errc::io_error;
}

// Moves the entries of `directory` into its subdirectory `name`.
std::string MoveEntriesAside(const Path& directory, const std::string& name) {
  std::error_code code;
  const std::vector<Path> entries = layout::ListPluginEntries(directory, &code);
  if (!code) std::filesystem::create_directory(directory / name, code);
  for (const Path& entry : entries) {
    if (!code) std::filesystem::rename(entry, directory / name / entry.filename(), code);
  }
  if (code) return ExplainFileFailure("move aside the files in", directory, code);
  const std::string fault = SyncFileOrDirectory(directory / name);
  return fault.empty() ? SyncFileOrDirectory(directory) : fault;
}

}  // namespace

DataSwap::DataSwap(const Config& config, const std::vector<Options>& options)
    : data_dir_(config.data_dir), directories_(ListPluginDirectories(config, options)) {}

bool DataSwap::IsDefault(const PluginDirectory& directory) const {
  return Path(directory.path).lexically_normal() == (Path(data_dir_) / directory.kind).lexically_normal();
}

// A link is not moved, because the new data must go to the disk that it points to.
bool DataSwap::IsMovable(const PluginDirectory& directory) const {
  std::error_code ignored;
  return IsDefault(directory) && !std::filesystem::is_symlink(directory.path, ignored);
}

bool DataSwap::HasDefaultDirectories() const {
  return HasDirectories() && std::ranges::all_of(directories_, [this](const PluginDirectory& directory) {
           return IsDefault(directory);
         });
}

// Up to release 0.7, an interrupted `snapshot restore --replace` left nothing but these subdirectories.
bool DataSwap::HasRemovedData() const {
  return !layout::ListEntries(data_dir_, kAsidePrefix).empty() ||
         std::ranges::any_of(directories_, [](const PluginDirectory& directory) {
           return !ListKeptDirectories(directory.path).empty();
         });
}

std::string DataSwap::CommitSetAside(std::string* path) const {
  std::error_code code;
  std::string name;
  for (int number = 1; name.empty(); ++number) {
    name = std::string(kAsidePrefix) + std::to_string(number);
    *path = data_dir_ + "/" + name;
    bool is_taken = std::filesystem::exists(*path, code);
    // A directory on another disk may hold an earlier member's data under this name.
    for (const PluginDirectory& directory : directories_)
      is_taken = is_taken || code || std::filesystem::exists(Path(directory.path) / name, code);
    if (code) return ExplainFileFailure("look for earlier data named", name, code);
    if (is_taken) name.clear();
  }
  const std::string marker = data_dir_ + "/set-aside";
  std::filesystem::create_directories(data_dir_, code);
  return ReplaceFile(marker, name) ? "" : "cannot write " + marker + ": " + std::strerror(errno);
}

std::string DataSwap::FinishSetAside() const {
  const Path marker = Path(data_dir_) / "set-aside";
  if (!MayExist(marker)) return "";
  std::string name;
  std::string fault = ReadNamedFile(marker, 64, &name);
  if (!fault.empty()) return fault;
  if (std::string path; name == kAsidePrefix) {
    if (fault = CommitSetAside(&path); !fault.empty()) return fault;
    name = Path(path).filename();
  }
  if (!name.starts_with(kAsidePrefix) || name.find('/') != std::string::npos) {
    return marker.string() + " does not name a directory for a removed member's data. Delete that file";
  }
  const Path aside = Path(data_dir_) / name;
  std::error_code code;
  std::filesystem::create_directory(aside, code);
  if (code) return ExplainFileFailure("create", aside, code);
  for (const PluginDirectory& directory : directories_) {
    if (!MayExist(directory.path)) continue;
    if (IsMovable(directory) && ::rename(directory.path.c_str(), (aside / directory.kind).c_str()) == 0)
      continue;
    if (fault = MoveEntriesAside(directory.path, name); !fault.empty()) return fault;
  }
  std::filesystem::remove(data_dir_ + layout::kTimeFileName,
                          code);  // It would suggest that a store is missing.
  for (const Path& changed : {aside, Path(data_dir_)}) {
    if (fault = SyncFileOrDirectory(changed); !fault.empty()) return fault;
  }
  std::filesystem::remove(marker, code);
  return code ? ExplainFileFailure("delete", marker, code) : SyncFileOrDirectory(data_dir_);
}

std::string DataSwap::DiscardRestore() const {
  std::error_code code;
  std::filesystem::remove_all(restoring_path(), code);
  return ExplainFileFailure("delete", restoring_path(), code);
}

std::string DataSwap::CommitRestore() const {
  std::error_code code;
  std::filesystem::rename(restoring_path(), data_dir_ + "/auto-restored", code);
  return code ? ExplainFileFailure("rename", restoring_path(), code) : SyncFileOrDirectory(data_dir_);
}

// `restored` keeps its name until its files are installed, so the next start repeats an interrupted attempt.
std::string DataSwap::FinishRestore() const {
  const Path restored = Path(data_dir_) / "auto-restored";
  const Path installed = Path(data_dir_) / "auto-installed";
  std::error_code code;
  if (MayExist(installed)) std::filesystem::remove_all(installed, code);
  if (code || !MayExist(restored)) return ExplainFileFailure("delete", installed, code);
  // A release up to 0.7 may have installed one of them already.
  std::vector<PluginDirectory> pending;
  for (const PluginDirectory& directory : directories_) {
    if (std::filesystem::exists(restored / directory.kind, code)) pending.push_back(directory);
    // Either wrong guess would delete the restored data.
    if (code) return ExplainFileFailure("inspect", restored / directory.kind, code);
  }
  DirectorySwap swap(pending, data_dir_);
  absl::Status status = swap.Begin({});
  if (!status.ok()) return std::string(status.message());
  for (const PluginDirectory& directory : pending) {
    std::string fault =
        LinkPluginEntries(restored / directory.kind, DirectorySwap::GetNewPath(directory.path));
    if (!fault.empty()) return fault;
  }
  if (status = swap.Commit({.command = "keywayd"}); !status.ok()) return std::string(status.message());
  // A partly deleted `restored` must not be installed again.
  std::filesystem::rename(restored, installed, code);
  if (code) return ExplainFileFailure("rename", restored, code);
  if (std::string fault = SyncFileOrDirectory(data_dir_); !fault.empty()) return fault;
  std::filesystem::remove_all(installed, code);
  return ExplainFileFailure("delete", installed, code);
}

std::string DataSwap::FinishPending() const {
  std::string fault(DirectorySwap(directories_, data_dir_).CleanUp().message());
  if (fault.empty()) fault = FinishSetAside();
  return fault.empty() ? FinishRestore() : fault;
}

}  // namespace keyway
