// SPDX-License-Identifier: Apache-2.0
#include "host/common/start_undo.h"

#include <fcntl.h>

#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <iomanip>
#include <sstream>

namespace keyway {
namespace {

constexpr char kUndoVariable[] = "KEYWAY_LAUNCHER_UNDO";

}  // namespace

StartUndo StartUndo::Import() {
  const char* const value = std::getenv(kUndoVariable);
  std::istringstream text(value == nullptr ? "" : value);
  unsetenv(kUndoVariable);
  StartUndo undo;
  if (text.peek() != '"') return undo;  // A launcher of another release may use another format.
  text >> std::quoted(undo.new_store_) >> undo.claim_;
  if (text) fcntl(undo.claim_, F_SETFD, FD_CLOEXEC);
  for (Step step; text >> std::quoted(step.path) >> std::quoted(step.old_version);)
    undo.steps_.push_back(step);
  return undo;
}

void StartUndo::Export() const {
  std::ostringstream text;
  text << std::quoted(new_store_) << claim_;
  fcntl(claim_, F_SETFD, 0);
  for (const Step& step : steps_) text << std::quoted(step.path) << std::quoted(step.old_version);
  setenv(kUndoVariable, text.str().c_str(), 1);
}

// A directory takes only shared record locks, so each start takes one and then looks for another. Unlike flock(), this does
// not conflict with scripts or with the rotation of logs.
bool StartUndo::Claim(const std::string& directory) {
  claim_ = open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  struct flock lock = {.l_type = F_RDLCK};
  if (claim_ < 0 || fcntl(claim_, F_OFD_SETLK, &lock) != 0) return true;
  lock.l_type = F_WRLCK;
  return fcntl(claim_, F_OFD_GETLK, &lock) != 0 || lock.l_type == F_UNLCK;
}

void StartUndo::Save(const std::string& path) {
  namespace fs = std::filesystem;
  std::error_code failure;
  if (fs::is_directory(path, failure)) return;
  if (fs::symlink_status(path, failure).type() == fs::file_type::not_found) {
    steps_.push_back({path, ""});
    return;
  }
  const std::string old_version = path + ".undo";
  fs::remove(old_version, failure);
  fs::create_hard_link(path, old_version, failure);
  if (failure)
    fs::copy(path, old_version, fs::copy_options::copy_symlinks, failure);  // Some volumes have no links.
  if (!failure) steps_.push_back({path, old_version});
}

void StartUndo::Undo() {
  if (std::error_code ignored; std::filesystem::exists(new_store_, ignored)) return Confirm();
  for (auto step = steps_.rbegin(); step != steps_.rend(); ++step) {
    if (step->old_version.empty()) {
      (void)std::remove(step->path.c_str());
    } else {
      (void)std::rename(step->old_version.c_str(), step->path.c_str());
    }
  }
  Confirm();  // Renaming a link onto the same file leaves the link.
}

void StartUndo::Confirm() {
  for (const Step& step : steps_) {
    if (!step.old_version.empty()) (void)std::remove(step.old_version.c_str());
  }
  steps_.clear();
}

}  // namespace keyway
