// SPDX-License-Identifier: Apache-2.0
#include "kernel/plugin/library_trust.h"

#include <sys/stat.h>
#include <sys/statvfs.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <ranges>
#include <vector>

#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "keyway/trust.hpp"

namespace keyway {
namespace {

// Applies the rules of keyway/trust.hpp to everything that is not on a read-only volume.
class VolumeAwareTrust {
 public:
  VolumeAwareTrust() {
    std::ifstream file("/proc/self/mountinfo");  // Without /proc, no mount counts as a volume.
    mountinfo_.assign(std::istreambuf_iterator<char>(file), {});
  }

  // Checks the way to `path`, and the directory of the file that it leads to.
  absl::Status CheckFile(const std::filesystem::path& path) const {
    std::error_code error;
    const std::filesystem::path real = std::filesystem::weakly_canonical(path, error);
    absl::Status status = CheckPath(path);
    if (status.ok()) status = CheckPath(real.parent_path());
    return status;
  }

  // Checks a directory in which the dynamic linker may search, and the libraries in it.
  absl::Status CheckLibrariesIn(const std::filesystem::path& directory) const {
    absl::Status status = CheckPath(directory);
    std::error_code error;
    for (std::filesystem::directory_iterator entry(directory, error); status.ok() && entry != end(entry);
         entry.increment(error)) {
      const std::string name = entry->path().filename();
      if (name.ends_with(".so") || name.contains(".so.")) status = CheckFile(entry->path());
    }
    return status;
  }

 private:
  // A sticky directory may lie on the way, but the last directory that exists must be closed to other users. They could
  // create the missing rest of the path there.
  absl::Status CheckPath(const std::filesystem::path& path) const {
    std::string last;
    struct stat last_info = {};
    std::string fault = WalkPath(path, [&](const std::string& place, const struct stat& info) {
      last = place;
      last_info = info;
      return FindFault(place, info, /*is_above=*/true);
    });
    if (fault.empty()) fault = FindFault(last, last_info, /*is_above=*/false);
    return fault.empty() ? absl::OkStatus() : absl::PermissionDeniedError(fault);
  }

  std::string FindFault(const std::filesystem::path& place, const struct stat& info, bool is_above) const {
    std::string fault = FaultOfPlace(place, info, is_above, "make this process run their code");
    if (fault.empty()) return fault;
    // The list of mounts includes those that later mounts have hidden, so the kernel must confirm the flag.
    struct statvfs mount = {};
    const std::filesystem::path on_same_mount = S_ISLNK(info.st_mode) ? place.parent_path() : place;
    const bool is_read_only = statvfs(on_same_mount.c_str(), &mount) == 0 && (mount.f_flag & ST_RDONLY) != 0;
    return is_read_only && IsOnReadOnlyVolume(place.native(), mountinfo_) ? "" : fault;
  }

  std::string mountinfo_;
};

}  // namespace

absl::Status CheckLibraryTrust(const std::string& path) {
  if (FaultOfLibrary(path).empty()) return absl::OkStatus();
  std::error_code error;
  const std::filesystem::path directory = std::filesystem::canonical(path, error).parent_path();
  if (error) return absl::NotFoundError(path + ": " + error.message());
  const VolumeAwareTrust trust;
  absl::Status status = trust.CheckFile(path);
  // The permissions did not protect the volume while it was filled, so the libraries beside the plugin may be links that
  // leave it.
  for (const std::filesystem::path& beside :
       {directory, directory / "lib", directory.parent_path() / "lib"}) {
    if (status.ok() && std::filesystem::exists(std::filesystem::symlink_status(beside, error)))
      status = trust.CheckLibrariesIn(beside);
  }
  return status;
}

bool IsOnReadOnlyVolume(std::string_view path, std::string_view mountinfo) {
  // A line is "ID PARENT DEVICE ROOT POINT OPTIONS [TAG...] - TYPE SOURCE FILE_SYSTEM_OPTIONS". See proc(5).
  constexpr size_t kPoint = 4;
  constexpr size_t kOptions = 5;
  constexpr size_t kFieldsMin = 10;
  const std::string escaped =
      absl::StrReplaceAll(std::string(path),
                          {{" ", "\\040"}, {"\t", "\\011"}, {"\n", "\\012"}, {"\\", "\\134"}}) +
      "/";
  std::vector<std::string> mount;
  for (const auto line : std::views::split(mountinfo, '\n')) {
    std::vector<std::string> fields = absl::StrSplit(std::string(line.begin(), line.end()), ' ');
    if (fields.size() < kFieldsMin) continue;
    const std::string& point = fields[kPoint];
    const bool has_path = point == "/" || escaped.starts_with(point + "/");
    if (has_path && (mount.empty() || point.size() >= mount[kPoint].size())) mount = std::move(fields);
  }
  if (mount.empty()) return false;
  const auto is_read_only = [](const std::string& options) { return (options + ",").starts_with("ro,"); };
  if (is_read_only(mount.back())) return true;
  const auto tags = std::ranges::subrange(mount.begin() + kOptions, std::ranges::find(mount, "-"));
  const bool follows_other_namespace =
      std::ranges::any_of(tags, [](const std::string& tag) { return tag.starts_with("master:"); });
  const bool is_system = mount[kPoint] == "/" || mount[kPoint] == "/usr" || mount[kPoint] == "/etc";
  return is_read_only(mount[kOptions]) && !follows_other_namespace && !is_system;
}

}  // namespace keyway
