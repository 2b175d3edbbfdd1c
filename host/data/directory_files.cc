// SPDX-License-Identifier: Apache-2.0
#include "host/data/directory_files.h"

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

#include <cerrno>

#include "keyway/entry_names.hpp"
#include "layout/disk_files.h"
#include "layout/engine_files.h"

namespace keyway {

std::string ExplainFileFailure(const char* action, const std::filesystem::path& path,
                               const std::error_code& code) {
  return code ? std::string("cannot ") + action + " " + path.string() + ": " + code.message() : "";
}

std::string SyncFileOrDirectory(const std::filesystem::path& path) {
  const std::error_code code(layout::SyncPath(path, O_NONBLOCK), std::generic_category());
  return ExplainFileFailure("sync", path, code);
}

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

std::string DeletePluginEntries(const PluginDirectory& owner) {
  const std::filesystem::path directory = owner.path;
  const layout::OpenFile lock(directory / entry_names::kLock, O_RDONLY | O_NONBLOCK);
  // NFS refuses an exclusive lock on a file that is open for reading. A shared one also excludes a running plugin.
  if (lock.get() >= 0 && ::flock(lock.get(), LOCK_EX | LOCK_NB) != 0 &&
      (errno != EBADF || ::flock(lock.get(), LOCK_SH | LOCK_NB) != 0)) {
    return directory.string() + " is locked: another process uses this directory. Stop that process first";
  }
  std::error_code code;
  const std::vector<std::filesystem::path> entries = layout::ListPluginEntries(directory, &code);
  for (const std::filesystem::path& entry : entries) {
    if (!code && entry.filename() != entry_names::kLock &&
        layout::IsWrittenByPlugin(owner.plugin, entry.filename().string()))
      std::filesystem::remove_all(entry, code);
  }
  if (!code && lock.get() >= 0) std::filesystem::remove(directory / entry_names::kLock, code);
  if (code) return ExplainFileFailure("delete the files in", directory, code);
  return entries.empty() ? "" : SyncFileOrDirectory(directory);
}

std::string LinkPluginEntries(const std::filesystem::path& from, const std::filesystem::path& to) {
  std::error_code code;
  for (const std::filesystem::path& entry : layout::ListPluginEntries(from, &code)) {
    if (entry.filename() == entry_names::kLock) continue;
    const std::filesystem::path copy = to / entry.filename();
    const bool is_directory = !code && std::filesystem::is_directory(entry, code);
    if (!code && is_directory) std::filesystem::create_directory(copy, entry, code);
    if (!code && !is_directory && ::link(entry.c_str(), copy.c_str()) != 0)
      std::filesystem::copy_file(entry, copy, code);
    if (code) break;
    if (std::string fault = is_directory ? LinkPluginEntries(entry, copy) : ""; !fault.empty()) return fault;
  }
  return ExplainFileFailure("copy files to", to, code);
}

}  // namespace keyway
