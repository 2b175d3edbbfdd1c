// SPDX-License-Identifier: Apache-2.0
#include "offline/early_restore_mark.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <system_error>

#include "host/common/restore_request.h"
#include "layout/disk_files.h"

namespace keyway::ctl {
namespace {

namespace fs = std::filesystem;

fs::path Resolve(const fs::path& directory) {
  std::error_code ignored;
  return fs::weakly_canonical(fs::absolute(directory, ignored) / "x", ignored).parent_path();
}

// Root gives what it creates to the owner of the place, as the restore does.
bool GiveToOwnerOf(const fs::path& place, const layout::OpenFile& file) {
  struct stat status = {};
  if (file.get() < 0) return false;
  return ::geteuid() != 0 ||
         (::stat(place.c_str(), &status) == 0 && ::fchown(file.get(), status.st_uid, status.st_gid) == 0);
}

}  // namespace

EarlyRestoreMark::EarlyRestoreMark(const MemberDirectories& directories) {
  if (directories.data.empty() || directories.store.empty()) return;
  const fs::path data = Resolve(directories.data);
  std::error_code code;
  if (!layout::ListPluginEntries(directories.store, &code).empty() || code) return;
  // A plugin that owns the data directory itself would refuse the file.
  if (data == Resolve(directories.store) || (!directories.log.empty() && data == Resolve(directories.log)))
    return;
  if (!CheckOwnerIsIntended(fs::exists(data, code) ? directories.data : data.parent_path()).empty()) return;
  if (::mkdir(data.c_str(), 0700) == 0) {
    created_directory_ = data;
    if (!GiveToOwnerOf(data.parent_path(), layout::OpenFile(data, O_RDONLY | O_DIRECTORY | O_NOFOLLOW)))
      return;
  }
  const fs::path path = data / restore_request::kMarkName;
  const layout::OpenFile file(path, O_WRONLY | O_CREAT | O_EXCL);
  if (file.get() >= 0) created_file_ = path;
  GiveToOwnerOf(data, file);
}

EarlyRestoreMark::~EarlyRestoreMark() {
  if (!created_file_.empty()) ::unlink(created_file_.c_str());
  if (!created_directory_.empty()) ::rmdir(created_directory_.c_str());
}

}  // namespace keyway::ctl
