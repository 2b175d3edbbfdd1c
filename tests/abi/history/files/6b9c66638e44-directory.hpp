// SPDX-License-Identifier: Apache-2.0
//
// A plugin's own directory: made if missing, closed to others if it was not, refused if it belongs to another
// user, if it holds what another plugin left there, or if another process uses it.
//
//   int32_t code = directory_.Open(path, kOwnFiles, log, error);
#pragma once

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <span>
#include <string>
#include <string_view>

#include "keyway/error.hpp"
#include "keyway/log.hpp"
#include "keyway/trust.hpp"

namespace keyway {

// Makes `path` and its parents durably. 0 or an errno.
inline int MakeDirectories(const std::string& path) {
  for (size_t at = path.find('/', 1);; at = path.find('/', at + 1)) {
    const std::string part = path.substr(0, at);
    if (::mkdir(part.c_str(), 0700) == 0) {
      const size_t slash = part.find_last_of('/');
      const std::string parent = slash == std::string::npos ? "." : part.substr(0, slash + 1);
      const int directory = ::open(parent.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
      if (directory < 0) return errno;
      const int result = ::fsync(directory) == 0 ? 0 : errno;
      ::close(directory);
      if (result != 0) return result;
    } else if (errno != EEXIST) {
      return errno;
    }
    if (at == std::string::npos) return 0;
  }
}

// Why there cannot be a directory at `path`. Empty: there is one, or nothing yet.
inline std::string DirectoryFault(const std::string& path) {
  struct stat info;
  std::string part = path;
  while (::stat(part.c_str(), &info) != 0) {
    const size_t slash = part.rfind('/');
    if (slash == std::string::npos || slash == 0) return "";
    part.resize(slash);
  }
  return S_ISDIR(info.st_mode)
             ? ""
             : "\"" + part + "\" is not a directory: use an existing directory or a new path";
}

// The code for an errno of a file's operation.
inline int32_t CodeOfErrno(int number) {
  switch (number) {
    case EIO:
      return KW_DATA_LOSS;
    case ENOSPC:
    case EDQUOT:
    case EFBIG:
    case ENOMEM:
    case EMFILE:
    case ENFILE:
      return KW_RESOURCE_EXHAUSTED;
    case EACCES:
    case EPERM:
    case EROFS:
      return KW_PERMISSION_DENIED;
    default:
      return KW_INTERNAL;
  }
}

// Returns the detail that tells the host of a full disk or a lack of memory.
inline uint32_t DetailOfErrno(int number) {
  if (number == ENOSPC || number == EDQUOT) return KW_DETAIL_NO_SPACE;
  return number == ENOMEM ? KW_DETAIL_NO_MEMORY : KW_DETAIL_NONE;
}

// Fills `error` for a failed call on `path`.
inline int32_t FailErrno(kw_error* error, const std::string& path, const char* call, int number) {
  return FailDetail(error, CodeOfErrno(number), DetailOfErrno(number), path, ": ", call, ": ",
                    std::string_view(std::strerror(number)));
}

// Closes a file, or a directory with all that is in it, to everybody but this user, and counts what was open in
// `*open_count`. What belongs to somebody else is refused: its owner can change it, and its mode, at any time.
inline int32_t CloseToOthers(int file, const std::string& path, uint64_t* open_count, kw_error* error) {
  struct stat info;
  if (::fstat(file, &info) != 0) return FailErrno(error, path, "fstat", errno);
  if (info.st_uid != ::geteuid()) {
    return Fail(error, KW_FAILED_PRECONDITION, path, ": belongs to user ", info.st_uid,
                ", this process runs as user ", ::geteuid(), ": chown it, or run the node as its owner");
  }
  if ((info.st_mode & 077) != 0) {
    if (::fchmod(file, info.st_mode & 07700) != 0) return FailErrno(error, path, "chmod go-rwx", errno);
    *open_count += 1;
  }
  DIR* const directory = S_ISDIR(info.st_mode) ? ::fdopendir(::dup(file)) : nullptr;
  int32_t code = KW_OK;
  while (const dirent* entry = code == KW_OK && directory != nullptr ? ::readdir(directory) : nullptr) {
    const std::string_view name = entry->d_name;
    const bool is_own = name == "." || name == "..";
    if (is_own || ::fstatat(file, entry->d_name, &info, AT_SYMLINK_NOFOLLOW) != 0) continue;
    if (info.st_uid == 0 && ::geteuid() != 0) continue;  // Such as lost+found of a disk of its own.
    const std::string below_path = path + "/" + entry->d_name;
    if (info.st_uid != ::geteuid() && !S_ISDIR(info.st_mode) && !S_ISREG(info.st_mode)) {
      code = Fail(error, KW_FAILED_PRECONDITION, below_path, ": belongs to user ", info.st_uid,
                  " and is a link or a special file, which could redirect the data: remove it");
      break;
    }
    const bool is_closed = (info.st_mode & 077) == 0 && info.st_uid == ::geteuid();
    if (!S_ISDIR(info.st_mode) && (!S_ISREG(info.st_mode) || is_closed)) continue;
    const int below = ::openat(file, entry->d_name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (below < 0 && errno == ENOENT) continue;
    code = below < 0 ? FailErrno(error, below_path, "open", errno)
                     : CloseToOthers(below, below_path, open_count, error);
    if (below >= 0) ::close(below);
  }
  if (directory != nullptr) ::closedir(directory);
  return code;
}

// Makes a directory for what nobody else may see, or takes one that is there: 0700, and what is in it 0600,
// whatever it was. Others may have read what was open, so that is logged.
inline int32_t OpenPrivateDirectory(const std::string& path, const Logger& log, kw_error* error) {
  // By a link of theirs others could have a folder made anywhere, and any tree of this user's closed.
  struct stat opened = {}, last = {};
  const auto check_link = [&last](const std::string& place, const struct stat& info) {
    last = info;
    return S_ISLNK(info.st_mode) ? FaultOfPlace(place, info, false, "redirect the data to another directory")
                                 : "";
  };
  std::string fault = WalkPath(path, check_link);
  if (!fault.empty()) return Fail(error, KW_FAILED_PRECONDITION, std::string_view(fault));
  if (const int result = MakeDirectories(path); result != 0) return FailErrno(error, path, "mkdir", result);
  const int directory = ::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (directory < 0) return FailErrno(error, path, "open", errno);
  // Once more, and the walk must end at what was opened: a link may have come meanwhile, and be gone again.
  (void)::fstat(directory, &opened);
  fault = WalkPath(path, check_link);
  if (fault.empty() && (last.st_dev != opened.st_dev || last.st_ino != opened.st_ino)) {
    fault = path + ": was replaced while it was opened";
  }
  if (!fault.empty()) {
    ::close(directory);
    return Fail(error, KW_FAILED_PRECONDITION, std::string_view(fault));
  }
  uint64_t open_count = 0;
  const int32_t code = CloseToOthers(directory, path, &open_count, error);
  ::close(directory);
  if (open_count != 0) {
    log.Warn("directory_closed_to_others", {{"dir", std::string_view(path)}, {"were_open", open_count}});
  }
  return code;
}

// Makes sure that a file is read from the disk. After a failed flush the page cache shows what was written although
// the disk never got it, calls it clean, and would not write it again: whoever builds upon it builds upon nothing.
// Not needed where LockedDirectory::was_sound().
inline int32_t ReadFromDisk(const std::string& path, kw_error* error) {
  const int file = ::open(path.c_str(), O_RDWR | O_CLOEXEC);
  if (file < 0) return errno == ENOENT ? KW_OK : FailErrno(error, path, "open", errno);
  // The first flush may tell of an earlier one that failed; this one may succeed.
  int result = ::fdatasync(file) == 0 || ::fdatasync(file) == 0 ? 0 : errno;
  if (result == 0) result = ::posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
  ::close(file);
  return result == 0 ? KW_OK : FailErrno(error, path, "fdatasync", result);
}

// Returns whether `name` is a subdirectory into which the host has moved the data of a removed member. Plugins ignore it.
inline bool IsSetAsideName(std::string_view name) {
  constexpr std::string_view kPrefix = "removed-";
  return name.starts_with(kPrefix) && name.size() > kPrefix.size() &&
         name.find_first_not_of("0123456789", kPrefix.size()) == std::string_view::npos;
}

// Holds the lock of a directory, the file LOCK in it, while it lives.
class LockedDirectory {
 public:
  LockedDirectory() = default;
  LockedDirectory(const LockedDirectory&) = delete;
  LockedDirectory& operator=(const LockedDirectory&) = delete;
  ~LockedDirectory() { Close(); }

  // own  the names that this plugin makes in the directory. If none of them is there, the directory must
  //      be empty: a new store beside another engine's files would look like a member that lost its data.
  // Errors: FAILED_PRECONDITION where an operator must act; others from the system.
  int32_t Open(const std::string& path, std::span<const std::string_view> own, const Logger& log,
               kw_error* error) {
    int32_t code = OpenPrivateDirectory(path, log, error);
    if (code != KW_OK) return code;
    const std::string lock = path + "/LOCK";
    file_ = ::open(lock.c_str(), O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file_ < 0) return FailErrno(error, path, "open LOCK", errno);
    if (::flock(file_, LOCK_EX | LOCK_NB) != 0) {
      Close();
      return FailDetail(error, KW_FAILED_PRECONDITION, KW_DETAIL_DIRECTORY_LOCKED, lock,
                        ": locked: another process uses this directory");
    }
    code = CheckNames(path, own, error);
    struct stat info = {};
    was_sound_ = ::fstat(file_, &info) == 0 && info.st_size == kSoundBytes;
    if (was_sound_ && ::ftruncate(file_, 0) != 0) was_sound_ = false;
    if (code != KW_OK) Close();
    return code;
  }
  // Whether the last one here has said so. The mark is the size of LOCK, which a full disk takes, too. It need not
  // be durable: it says whether the page cache can be believed, and is lost with it.
  bool was_sound() const { return was_sound_; }
  // All that was written has been flushed, and no flush has failed since Open().
  void CloseSound() {
    if (file_ >= 0 && ::ftruncate(file_, kSoundBytes) != 0) return Close();  // Without the mark.
    Close();
  }
  // What Open() would refuse whoever calls it, as far as a look tells; empty: nothing.
  static std::string FaultOf(const std::string& path, std::span<const std::string_view> own) {
    std::string fault = DirectoryFault(path);
    kw_error error = NoError();
    if (fault.empty() && CheckNames(path, own, &error) == KW_FAILED_PRECONDITION) fault = error.text;
    return fault;
  }
  void Close() {
    if (file_ >= 0) ::close(file_);
    file_ = -1;
  }

 private:
  static int32_t CheckNames(const std::string& path, std::span<const std::string_view> own, kw_error* error) {
    DIR* directory = ::opendir(path.c_str());
    if (directory == nullptr) return FailErrno(error, path, "opendir", errno);
    std::string foreign;
    bool holds_own = false;
    while (const dirent* entry = ::readdir(directory)) {
      const std::string_view name = entry->d_name;
      if (name == "." || name == ".." || name == "LOCK" || IsSetAsideName(name)) continue;
      bool is_own = false;
      for (const std::string_view one : own) is_own = is_own || name == one;
      holds_own = holds_own || is_own;
      if (!is_own) foreign = name;
    }
    ::closedir(directory);
    if (holds_own || foreign.empty()) return KW_OK;
    return Fail(error, KW_FAILED_PRECONDITION, path, ": holds \"", std::string_view(foreign),
                "\", which this plugin did not write; use an empty directory, or convert the store with "
                "keywayctl store rewrite");
  }

  static constexpr off_t kSoundBytes = 1;

  int file_ = -1;
  bool was_sound_ = false;
};

}  // namespace keyway
