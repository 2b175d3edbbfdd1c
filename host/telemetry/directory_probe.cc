// SPDX-License-Identifier: Apache-2.0
#include "host/telemetry/directory_probe.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <system_error>

namespace keyway {
namespace {

// Returns 0 or an errno. The file has no name if the file system allows that, so a crash leaves nothing behind.
int WriteProbeFile(const std::filesystem::path& directory) {
  int file = open(directory.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
  if (file < 0) {
    std::string path = directory / ".probe-XXXXXX";
    file = mkostemp(path.data(), O_CLOEXEC);
    if (file < 0) return errno;
    unlink(path.c_str());
  }
  const int code = pwrite(file, "", 1, 0) < 0 ? errno : 0;
  close(file);
  return code;
}

// An empty path stands for the open file `descriptor`. Returns zeros if the file does not exist.
// The time of birth tells a file from a later one that reuses its inode.
std::pair<DirectoryProbe::FileId, struct statx> IdentifyFile(const char* path, int descriptor = AT_FDCWD) {
  struct statx file = {};
  if (statx(descriptor, path, AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &file) != 0) return {};
  return {{file.stx_dev_major, file.stx_dev_minor, file.stx_ino, file.stx_btime.tv_nsec}, file};
}

}  // namespace

DirectoryProbe::OpenFiles DirectoryProbe::ListOpenFiles() const {
  std::error_code code, ignored;
  const std::string prefix = std::filesystem::canonical(directory_, ignored) / "";
  OpenFiles files;
  for (std::filesystem::directory_iterator at("/proc/self/fd", code), end; !code && at != end;
       at.increment(code)) {
    const auto [id, file] =
        IdentifyFile("", static_cast<int>(std::strtol(at->path().filename().c_str(), nullptr, 10)));
    if (!S_ISREG(file.stx_mode)) continue;
    const std::string path = std::filesystem::read_symlink(at->path(), ignored);
    if (file.stx_nlink != 0 && !prefix.empty() && path.starts_with(prefix)) {
      files[id] = {directory_ / path.substr(prefix.size()), file.stx_size, false};
    } else if (const auto known = files_.find(id); known != files_.end()) {
      files[id] = {known->second.path, file.stx_size, false};
    }
  }
  return code ? files_ : files;
}

bool DirectoryProbe::HasLostFiles() {
  const OpenFiles earlier = std::exchange(files_, ListOpenFiles());
  // A plugin that has replaced a file itself, as in a defragmentation, has the new one open too.
  for (auto& [id, file] : files_) file.is_lost = !files_.contains(IdentifyFile(file.path.c_str()).first);
  bool has_lost = false;
  for (const auto& [id, before] : earlier) {
    if (!before.is_lost) continue;
    const auto now = files_.find(id);
    // A plugin that has deleted files itself truncates and closes them one by one.
    if (now == files_.end() || now->second.bytes < before.bytes) return false;
    has_lost = has_lost || now->second.is_lost;
  }
  return has_lost;
}

std::string DirectoryProbe::FindFault() {
  std::string fault = HasLostFiles() ? "files that the member has open were deleted or replaced" : "";
  if (const int code = WriteProbeFile(directory_); code != 0)
    fault = "cannot create a file: " + std::generic_category().message(code);
  return std::exchange(had_fault_, !fault.empty()) ? fault : "";
}

}  // namespace keyway
