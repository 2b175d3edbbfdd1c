// SPDX-License-Identifier: Apache-2.0
//
// Whether another user of this machine decides what a path leads to. Each function returns a sentence that names the
// place and the remedy, and nothing if all is well. [any]
#pragma once

#include <sys/auxv.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <deque>
#include <filesystem>
#include <string>
#include <utility>
#include <vector>

namespace keyway {

// Root, this process's user, and the owners of this program and of the root folder, who decide what runs here in any
// case. (Within a user namespace root may go by another id.)
inline bool IsTrusted(uid_t owner) {
  if (owner == 0 || owner == ::geteuid()) return true;
  struct stat info;
  // Without /proc, the path that was passed to exec() names the program, unless it is relative.
  const auto* const started = reinterpret_cast<const char*>(::getauxval(AT_EXECFN));
  const bool has_program = ::stat("/proc/self/exe", &info) == 0 ||
                           (started != nullptr && started[0] == '/' && ::stat(started, &info) == 0);
  return (has_program && info.st_uid == owner) || (::stat("/", &info) == 0 && info.st_uid == owner);
}

// Calls `visit(place, its lstat)` for each folder and link on the way as the system goes it, and for its end, until one
// returns a text. From the root down: what is trusted cannot change behind the walk. It ends where nothing is yet.
template <typename Visit>
std::string WalkPath(const std::string& path, const Visit& visit) {
  namespace fs = std::filesystem;
  constexpr int kLinksMax = 40;
  std::error_code code;
  const fs::path whole = fs::absolute(path, code);
  std::deque<fs::path> names(whole.begin(), whole.end());
  fs::path at;
  for (int links = 0; !names.empty() && links <= kLinksMax;) {
    const fs::path name = std::move(names.front());
    names.pop_front();
    if (name.empty() || name == ".") continue;
    const fs::path place = name == ".." ? at.parent_path() : at / name;
    struct stat info;
    if (::lstat(place.c_str(), &info) != 0) break;
    if (std::string fault = visit(place.string(), info); !fault.empty()) return fault;
    if (S_ISLNK(info.st_mode)) {
      const fs::path target = fs::read_symlink(place, code);
      names.insert(names.begin(), target.begin(), target.end());
      ++links;
    } else {
      at = place;
    }
  }
  return "";
}

// Of one place. `is_above`: a folder of which only the next one on the way counts. There a sticky one is as good as a
// closed one, such as /tmp: only its owner can replace that. `risk`: what they could do.
inline std::string FaultOfPlace(const std::string& place, const struct stat& info, bool is_above,
                                const std::string& risk) {
  const std::string what = (S_ISDIR(info.st_mode)   ? "the directory "
                            : S_ISLNK(info.st_mode) ? "the link "
                                                    : "") +
                           place;
  const std::string why = ", who could " + risk + ": ";
  if (!IsTrusted(info.st_uid)) {
    return what + " belongs to user " + std::to_string(info.st_uid) + why +
           (S_ISLNK(info.st_mode) ? "chown -h root" : "chown root");
  }
  if (S_ISLNK(info.st_mode) || (is_above && (info.st_mode & S_ISVTX) != 0)) return "";
  if ((info.st_mode & S_IWOTH) != 0) return what + " is writable by other users" + why + "chmod o-w";
  if ((info.st_mode & S_IWGRP) == 0) return "";
  // With an ACL the bits of the group are those of all whom it names.
  const bool has_acl = ::lgetxattr(place.c_str(), "system.posix_acl_access", nullptr, 0) > 0;
  if (info.st_gid == ::getegid() && !has_acl) return "";
  return what + " is writable by other users" + why + "chmod g-w";
}

// Returns an error text if another user's link leads `path` to a place that does not belong to that user. Such a link
// could make this process read, write or close any of its files. `maybe_last` receives the end of the walk.
inline std::string FaultOfLinks(const std::string& path, struct stat* maybe_last = nullptr) {
  std::vector<std::pair<std::string, struct stat>> links;
  (void)WalkPath(path, [&](const std::string& place, const struct stat& info) {
    if (maybe_last != nullptr) *maybe_last = info;
    if (S_ISLNK(info.st_mode) && !IsTrusted(info.st_uid)) links.emplace_back(place, info);
    return std::string();
  });
  for (const auto& [place, info] : links) {
    struct stat target;
    if (::stat(place.c_str(), &target) == 0 && target.st_uid == info.st_uid) continue;
    return FaultOfPlace(place, info, /*is_above=*/false, "redirect the data to another directory");
  }
  return "";
}

// Whether others can put something into this folder, or another one in its place.
inline std::string FaultOfFolder(const std::string& path, const std::string& risk) {
  const std::string fault = WalkPath(path, [&](const std::string& place, const struct stat& info) {
    return FaultOfPlace(place, info, /*is_above=*/true, risk);
  });
  std::error_code code;
  const std::string real = std::filesystem::canonical(path, code);
  struct stat info;
  if (!fault.empty() || code || ::lstat(real.c_str(), &info) != 0) return fault;
  return FaultOfPlace(real, info, /*is_above=*/false, risk);
}

// Whoever can write a library, put another one in its place, or put what it depends on beside it, runs code as this user.
inline std::string FaultOfLibrary(const std::string& path) {
  const std::string risk = "make this process run their code";
  std::error_code code;
  const std::filesystem::path real = std::filesystem::canonical(path, code);
  if (code) return path + ": " + code.message();
  const std::string fault = FaultOfFolder(path, risk);
  return fault.empty() ? FaultOfFolder(real.parent_path(), risk) : fault;
}

}  // namespace keyway
