// SPDX-License-Identifier: Apache-2.0
#include "setup/cluster_directory.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <stdexcept>
#include <string>
#include <system_error>

#include "keyway/files.hpp"
#include "keyway/text_file.hpp"
#include "setup/cluster_files.h"

namespace keyway::ctl {
namespace {

constexpr char kClusterStateFile[] = "cluster.json";
constexpr char kSharedSettingsFile[] = "shared.toml";
constexpr size_t kClusterStateBytesMax = size_t{256} << 20;
constexpr size_t kSharedSettingsBytesMax = size_t{1} << 20;  // keywayd reads no more.

[[noreturn]] void ThrowFileError(const char* action, const std::filesystem::path& path) {
  const int code = errno;
  throw std::system_error(code, std::generic_category(),
                          std::string("cannot ") + action + " " + path.string());
}

// Returns whether the file has changed.
bool ReplaceClusterFile(const std::filesystem::path& path, const std::string& contents) {
  std::string present;
  if (ReadNamedFile(path, kClusterStateBytesMax, &present).empty() && present == contents) return false;
  std::filesystem::create_directories(path.parent_path());
  const std::string temporary = path.string() + ".new";
  std::FILE* const file = std::fopen(temporary.c_str(), "we");
  if (file == nullptr) ThrowFileError("create", temporary);
  const bool is_written = std::fwrite(contents.data(), 1, contents.size(), file) == contents.size() &&
                          std::fflush(file) == 0 && fsync(fileno(file)) == 0;
  if (std::fclose(file) != 0 || !is_written) ThrowFileError("write", temporary);
  std::filesystem::rename(temporary, path);
  return true;
}

// Returns an empty text if the default settings apply.
std::string ReadSharedSettings(const std::filesystem::path& path, bool is_required) {
  if (!is_required && !std::filesystem::exists(path)) return "";
  std::string text;
  const std::string error = ReadDocumentFile(path, kSharedSettingsBytesMax, &text);
  if (!error.empty()) {
    throw std::runtime_error("cannot read " + path.string() + ": " + error +
                             ". An empty file stands for the default settings");
  }
  return text.find_first_not_of(" \t\n") == std::string::npos ? "" : text;
}

}  // namespace

bool ClusterDirectory::HasCluster(const std::filesystem::path& path) {
  return std::filesystem::exists(path / kClusterStateFile);
}

ClusterDirectory::ClusterDirectory(const std::filesystem::path& path, Mode mode) : path_(path) {
  umask(077);
  if (mode == Mode::kCreate) std::filesystem::create_directories(path);
  if (mode != Mode::kCreate && !HasCluster(path)) {
    throw std::runtime_error(
        (path / kClusterStateFile).string() +
        " does not exist. Set --dir to the directory that `keywayctl cluster init` wrote");
  }
  descriptor_ = open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (descriptor_ < 0) ThrowFileError("open", path);
  if (flock(descriptor_, mode == Mode::kOpenAtOnce ? LOCK_EX | LOCK_NB : LOCK_EX) != 0) {
    if (errno != EWOULDBLOCK) ThrowFileError("lock", path);
    close(descriptor_);
    throw std::runtime_error("another command is using " + path.string() +
                             ". Nothing was changed. Try again");
  }
  if (mode == Mode::kCreate && !HasCluster(path) && !std::filesystem::is_empty(path)) {
    close(descriptor_);
    throw std::runtime_error(path.string() + " is not empty. Choose another --dir for a new cluster");
  }
}

ClusterDirectory::~ClusterDirectory() { close(descriptor_); }

ClusterState ClusterDirectory::Load() const {
  const std::string file = path_ / kClusterStateFile;
  std::string text;
  std::string error = ReadDocumentFile(file, kClusterStateBytesMax, &text);
  try {
    if (error.empty()) return ClusterState::Parse(text);
  } catch (const std::exception& exception) {
    error = exception.what();
  }
  throw std::runtime_error("cannot read " + file + ": " + error);
}

void ClusterDirectory::LoadSharedSettings(ClusterState* state) const {
  state->shared_settings = ReadSharedSettings(path_ / kSharedSettingsFile, state->has_shared_file);
  if (state->shared_settings.empty()) state->shared_settings = RenderDefaultSharedSettings(*state);
}

ClusterDirectory::Files ClusterDirectory::Render(ClusterState state) const {
  Files files;
  if (ReadSharedSettings(path_ / kSharedSettingsFile, state.has_shared_file).empty())
    files.emplace_back(path_ / kSharedSettingsFile, state.shared_settings);
  state.has_shared_file = true;
  files.emplace_back(path_ / kClusterStateFile, state.Serialize());
  for (const auto& [name, holder] : state.holders) {
    const std::filesystem::path folder =
        std::filesystem::canonical(path_) / (holder.is_member() ? "members" : "clients") / name;
    for (auto& [file, contents] :
         holder.is_member() ? RenderMemberFiles(state, name) : RenderClientFiles(state, name, folder)) {
      files.emplace_back(folder / file, std::move(contents));
    }
  }
  return files;
}

bool ClusterDirectory::Write(const Files& files) const {
  bool has_changed = false;
  for (const auto& [path, contents] : files) {
    has_changed |= ReplaceClusterFile(path, contents);
    if (path.filename() == kClusterStateFile && fsync(descriptor_) != 0) ThrowFileError("sync", path_);
  }
  return has_changed;
}

}  // namespace keyway::ctl
