// SPDX-License-Identifier: Apache-2.0
#include "host/common/file_status.h"

#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <format>

#include "keyway/replace_file.hpp"
#include "keyway/trust.hpp"
#include "layout/disk_files.h"
#include "status/propagate.h"

namespace keyway {

namespace fs = std::filesystem;

absl::Status MakeFileStatus(int number, const char* action, const fs::path& path) {
  if (number == 0) return absl::OkStatus();
  return absl::ErrnoToStatus(number, std::format("cannot {} {}", action, path.string()));
}

absl::StatusOr<bool> IsEntryPresent(const fs::path& path) {
  if (struct stat status = {}; ::lstat(path.c_str(), &status) == 0) return true;
  if (errno == ENOENT || errno == ENOTDIR || errno == EACCES || errno == ELOOP) return false;
  return MakeFileStatus(errno, "inspect", path);
}

absl::Status SyncEntry(const fs::path& path) {
  return MakeFileStatus(layout::SyncPath(path, O_NONBLOCK), "sync", path);
}

absl::Status MoveEntry(const fs::path& from, const fs::path& to) {
  KW_RETURN_IF_ERROR(MakeFileStatus(::rename(from.c_str(), to.c_str()) == 0 ? 0 : errno, "move", from));
  // After a power loss, a file can have both names. rename() then succeeds, and removes neither.
  KW_ASSIGN_OR_RETURN(const bool has_both_names, IsEntryPresent(from));
  return MakeFileStatus(!has_both_names || ::unlink(from.c_str()) == 0 ? 0 : errno, "move", from);
}

absl::Status DeleteEntry(const fs::path& path) {
  std::error_code code;
  fs::remove_all(path, code);
  return MakeFileStatus(code.value(), "delete", path);
}

absl::Status WriteEntry(const fs::path& path, std::string_view text) {
  return MakeFileStatus(ReplaceFile(path, text) ? 0 : errno, "write", path);
}

absl::Status CheckNoForeignLinks(const fs::path& path) {
  const std::string fault = FaultOfLinks(path);
  return fault.empty() ? absl::OkStatus() : absl::FailedPreconditionError(fault);
}

absl::Status CreateSyncedDirectories(const fs::path& path, std::vector<fs::path>* created) {
  std::error_code code;
  fs::path prefix;
  for (const fs::path& part : fs::absolute(path, code)) {
    const fs::path parent = prefix;
    prefix /= part;
    if (::access(prefix.c_str(), F_OK) == 0) continue;
    const int number = ::mkdir(prefix.c_str(), 0700) == 0 ? 0 : errno;
    if (number == EEXIST && ::access(prefix.c_str(), F_OK) == 0) continue;  // Members may share a new parent.
    KW_RETURN_IF_ERROR(MakeFileStatus(number, "create", prefix));
    const absl::Status status = SyncEntry(parent);
    if (!status.ok()) ::rmdir(prefix.c_str());  // The next attempt must sync it again.
    KW_RETURN_IF_ERROR(status);
    created->push_back(prefix);
  }
  return MakeFileStatus(code.value(), "resolve", path);
}

bool IsInsideDirectory(const fs::path& path, const fs::path& directory) {
  std::error_code code;
  const auto resolve = [&](const fs::path& one) {
    return (fs::weakly_canonical(fs::absolute(one, code), code) / "").string();
  };
  return resolve(path).starts_with(resolve(directory));
}

uint64_t MeasureFreeBytes(const fs::path& path) {
  std::error_code ignored;
  fs::path existing = fs::absolute(path, ignored);
  struct statvfs disk = {};
  for (; ::statvfs(existing.c_str(), &disk) != 0; existing = existing.parent_path()) {
    if (errno != ENOENT || !existing.has_relative_path()) return UINT64_MAX;
  }
  // Some network file systems report no size.
  return disk.f_blocks == 0 ? UINT64_MAX : uint64_t{disk.f_bavail} * disk.f_frsize;
}

}  // namespace keyway
