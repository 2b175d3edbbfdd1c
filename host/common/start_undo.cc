// SPDX-License-Identifier: Apache-2.0
#include "host/common/start_undo.h"

#include <cstdio>
#include <filesystem>
#include <ranges>

namespace keyway {

void SaveForUndo(const std::string& path, protocol::UndoSteps* steps) {
  namespace fs = std::filesystem;
  std::error_code failure;
  if (fs::is_directory(path, failure)) return;
  if (fs::symlink_status(path, failure).type() == fs::file_type::not_found) {
    steps->saved.emplace_back(path, "");
    return;
  }
  const std::string old_version = path + ".undo";
  fs::remove(old_version, failure);
  fs::create_hard_link(path, old_version, failure);
  if (failure)
    fs::copy(path, old_version, fs::copy_options::copy_symlinks, failure);  // Some volumes have no links.
  if (!failure) steps->saved.emplace_back(path, old_version);
}

void UndoStart(protocol::UndoSteps* steps) {
  if (std::error_code ignored; !std::filesystem::exists(steps->new_store, ignored)) {
    for (const auto& [path, old_version] : std::views::reverse(steps->saved)) {
      (void)(old_version.empty() ? std::remove(path.c_str())
                                 : std::rename(old_version.c_str(), path.c_str()));
    }
  }
  ConfirmStart(steps);  // Renaming a link onto the same file leaves the link.
}

void ConfirmStart(protocol::UndoSteps* steps) {
  for (const auto& [path, old_version] : steps->saved) {
    if (!old_version.empty()) (void)std::remove(old_version.c_str());
  }
  steps->saved.clear();
}

}  // namespace keyway
