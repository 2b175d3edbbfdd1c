// SPDX-License-Identifier: Apache-2.0
#include "host/common/installation.h"

#include <fcntl.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <map>

#include "host/plugins/dist_lock.h"
#include "kernel/plugin/loader.h"
#include "layout/disk_files.h"
#include "layout/programs.h"

namespace keyway {

std::string FindInstallationRoot() {
  // The directory above the small archive may be /tmp, where any user could put a configuration.
  if (layout::IsStandaloneExecutable()) return "/usr/local";
  const std::string root = layout::FindRunningFile().parent_path().parent_path();
  return root == "/" ? "" : root;
}

std::string FindPluginDirectory() { return FindInstallationRoot() + "/lib/keyway/plugins"; }

absl::StatusOr<PluginLoader*> GetToolLoader(const std::string& plugin_dir) {
  static auto* const lock = new DistLock;
  static const auto* const status = new absl::Status(lock->Read(FindInstallationRoot(), ""));
  static auto* const loaders = new std::map<std::string, PluginLoader>;
  if (!status->ok()) return *status;
  PluginLoader* const loader = &loaders->try_emplace(plugin_dir, plugin_dir).first->second;
  lock->Enforce(loader);
  return loader;
}

absl::StatusOr<std::vector<Manifest>> ReadLibraryManifests(const std::string& path) {
  const layout::OpenFile file(path, O_RDONLY | O_NONBLOCK);
  if (file.get() < 0) return absl::NotFoundError(std::strerror(errno));
  return ReadManifests(FileSource(file.get()), /*allows_other_machines=*/true);
}

}  // namespace keyway
