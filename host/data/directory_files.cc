// SPDX-License-Identifier: Apache-2.0
#include "host/data/directory_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <format>
#include <set>

#include "absl/strings/str_join.h"
#include "host/common/directory_lock.h"
#include "host/common/file_status.h"
#include "keyway/entry_names.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"
#include "status/propagate.h"

namespace keyway {
namespace {

std::string ResolveDirectory(const std::string& path) {
  std::error_code code;
  return std::filesystem::weakly_canonical(std::filesystem::absolute(path, code) / "x", code).parent_path();
}

}  // namespace

std::vector<PluginDirectory> ListPluginDirectories(const Config& config,
                                                   const std::vector<Options>& options) {
  std::vector<PluginDirectory> directories;
  for (size_t i = 0; i < options.size(); ++i) {
    const std::string& kind = config.plugins[i].kind;
    const bool has_directory = options[i].Find("dir") != nullptr && !options[i].Text("dir").empty();
    if ((kind == "storage" || kind == "log") && has_directory) {
      directories.push_back({kind, options[i].Text("dir"), config.plugins[i].plugin});
    }
  }
  return directories;
}

absl::Status DeletePluginEntries(const PluginDirectory& owner) {
  KW_RETURN_IF_ERROR(CheckPluginIsClosed(owner.path));
  std::error_code code;
  const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(owner.path, &code);
  KW_RETURN_IF_ERROR(MakeFileStatus(code.value(), "list", owner.path));
  for (const std::filesystem::path& entry : entries) {
    const std::string name = entry.filename();
    if (name == entry_names::kLock || layout::IsWrittenByPlugin(owner.plugin, name))
      KW_RETURN_IF_ERROR(DeleteEntry(entry));
  }
  return entries.empty() ? absl::OkStatus() : SyncEntry(owner.path);
}

absl::Status LinkPluginEntries(const std::filesystem::path& from, const std::filesystem::path& to) {
  std::error_code code;
  for (const std::filesystem::path& entry : layout::ListPluginEntries(from, &code)) {
    if (entry.filename() == entry_names::kLock) continue;
    KW_RETURN_IF_ERROR(CheckNoForeignLinks(entry));
    const std::filesystem::path copy = to / entry.filename();
    const bool is_directory = !code && std::filesystem::is_directory(entry, code);
    if (!code && is_directory) std::filesystem::create_directory(copy, entry, code);
    if (!code && !is_directory && ::link(entry.c_str(), copy.c_str()) != 0)
      std::filesystem::copy_file(entry, copy, code);
    if (code) break;
    if (is_directory) KW_RETURN_IF_ERROR(LinkPluginEntries(entry, copy));
  }
  return MakeFileStatus(code.value(), "copy files to", to);
}

std::string DescribeFiles(const std::vector<PluginDirectory>& directories, FileScope scope) {
  std::set<std::string> lines;
  for (const PluginDirectory& directory : directories) {
    const std::string own = ResolveDirectory(directory.path);
    if (own.empty()) return "";
    const std::string root = scope == FileScope::kNew ? DirectorySwap::GetNewPath(own) : own;
    for (std::vector<std::filesystem::path> rest = {root}; !rest.empty();) {
      std::error_code code;
      const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(rest.back(), &code);
      if (code) return "";
      const bool skips_foreign = scope == FileScope::kOfPlugins && rest.back() == root;
      rest.pop_back();
      for (const std::filesystem::path& entry : entries) {
        if (skips_foreign && !layout::IsWrittenByPlugin(directory.plugin, entry.filename().string()))
          continue;
        struct stat status = {};
        if (::lstat(entry.c_str(), &status) != 0) return "";
        if (S_ISDIR(status.st_mode)) {
          rest.push_back(entry);
        } else if (entry.filename() != entry_names::kLock) {
          lines.insert(std::format("{}{} {} {} {} {}\n", own, entry.string().substr(root.size()),
                                   status.st_ino, status.st_size, status.st_mtim.tv_sec,
                                   status.st_mtim.tv_nsec));
        }
      }
    }
  }
  return absl::StrJoin(lines, "");
}

std::string DescribeLockFile(const std::string& directory) {
  struct stat lock = {};
  if (::lstat((directory + "/" + entry_names::kLock).c_str(), &lock) != 0) return "";
  return std::format("{} {} {} {}\n", ResolveDirectory(directory), lock.st_ino, lock.st_ctim.tv_sec,
                     lock.st_ctim.tv_nsec);
}

}  // namespace keyway
