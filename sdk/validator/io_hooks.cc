// SPDX-License-Identifier: Apache-2.0

// The fortified headers define some of the functions below.
#undef _FORTIFY_SOURCE

#include "io_hooks.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <mutex>
#include <utility>

namespace keyway::validator {
namespace {

struct Hooked {
  std::string directory;
  IoHook hook;
  bool reports_all = false;
  std::recursive_mutex mutex;
};
std::atomic<Hooked*> hooked = nullptr;  // Never freed, because a plugin's threads may outlive main().

// Returns 0, or -1 with errno set, as a system call does.
int Report(IoEvent::Kind kind, const std::string& path, off_t begin = 0, off_t end = 0) {
  const int saved_errno = errno;
  IoEvent event = {.kind = kind, .begin = begin, .end = end};
  path.copy(event.path, sizeof event.path - 1);
  const std::lock_guard lock(hooked.load()->mutex);
  const int number = hooked.load()->hook(event);
  errno = number == 0 ? saved_errno : number;
  return number == 0 ? 0 : -1;
}

}  // namespace

void InstallIoHook(const std::string& directory, IoHook hook, bool reports_all) {
  auto* const state = new Hooked;
  state->directory = std::filesystem::weakly_canonical(directory);
  state->hook = std::move(hook);
  state->reports_all = reports_all;
  hooked = state;
}

void ReportProgress() { Report(IoEvent::kProgress, ""); }

}  // namespace keyway::validator

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)

namespace {

using keyway::validator::hooked;
using keyway::validator::IoEvent;
using keyway::validator::Report;

template <typename Function>
Function* FindReal(const char* name) {
  return reinterpret_cast<Function*>(::dlsym(RTLD_NEXT, name));
}

// Returns the absolute path of `name` in the directory `descriptor`, or of the descriptor itself if `name` is empty. The
// result is empty if the path is not observed.
std::string FindObservedPath(int descriptor, const char* name = "") {
  std::error_code code;
  std::filesystem::path path = std::filesystem::read_symlink(
      descriptor == AT_FDCWD ? "/proc/self/cwd" : "/proc/self/fd/" + std::to_string(descriptor), code);
  if (*name != '\0') path = std::filesystem::weakly_canonical(path / name, code);
  const std::string text = path;
  const bool is_observed = (text + "/").starts_with(hooked.load()->directory + "/");
  return is_observed && !text.ends_with(" (deleted)") ? text : "";
}

int Sync(int descriptor, int (*real)(int)) {
  if (hooked == nullptr) return real(descriptor);
  std::unique_lock lock(hooked.load()->mutex);  // No other thread may rename the file meanwhile.
  const std::string path = FindObservedPath(descriptor);
  if (!path.empty()) return Report(IoEvent::kSync, path);
  lock.unlock();
  return real(descriptor);
}

// An offset of -1 stands for the descriptor's position, here and in Read(). `count` is in bytes or in vectors.
template <typename Count, typename Call>
ssize_t Write(int descriptor, off_t offset, Count count, const Call& call, bool requests_sync = false) {
  struct stat info = {};
  if (hooked == nullptr || ::fstat(descriptor, &info) != 0 || !S_ISREG(info.st_mode)) return call(count);
  const bool is_synced = requests_sync || (::fcntl(descriptor, F_GETFL) & O_DSYNC) != 0;
  if (info.st_size != 0 && !is_synced && !hooked.load()->reports_all) return call(count);
  const std::lock_guard lock(hooked.load()->mutex);
  const std::string path = FindObservedPath(descriptor);
  if (path.empty()) return call(count);
  if (info.st_size == 0) Report(IoEvent::kTruncated, path);  // This also catches O_TRUNC.
  if (hooked.load()->reports_all && Report(IoEvent::kWrite, path) != 0) {
    if (errno != keyway::validator::kShortWrite) return -1;
    errno = 0;
    count -= count / 2;
  }
  const ssize_t written = call(count);
  if (written <= 0 || !is_synced) return written;
  const off_t end = offset < 0 ? ::lseek(descriptor, 0, SEEK_CUR) : offset + written;
  return Report(IoEvent::kSyncedWrite, path, end - written, end) == 0 ? written : -1;
}

template <typename Call>
ssize_t Read(int descriptor, off_t offset, size_t count, const Call& call) {
  if (hooked == nullptr || !hooked.load()->reports_all) return call();
  const std::string path = FindObservedPath(descriptor);
  if (path.empty()) return call();
  const off_t begin = offset < 0 ? ::lseek(descriptor, 0, SEEK_CUR) : offset;
  return Report(IoEvent::kRead, path, begin, begin + static_cast<off_t>(count)) == 0 ? call() : -1;
}

template <typename Call>
int Change(IoEvent::Kind kind, int descriptor, const char* name, const Call& call) {
  if (hooked == nullptr) return call();
  const std::lock_guard lock(hooked.load()->mutex);
  const std::string path = FindObservedPath(descriptor, name);
  const bool may_fail = kind == IoEvent::kRenamed && hooked.load()->reports_all && !path.empty();
  if (may_fail && Report(IoEvent::kRename, path) != 0) return -1;
  const int result = call();
  if (result == 0 && !path.empty()) Report(kind, path);
  return result;
}

// `call` may change the size of the file that FindObservedPath() finds for these arguments.
template <typename Call>
int Resize(int descriptor, const char* name, const Call& call) {
  if (hooked == nullptr) return call();
  const std::lock_guard lock(hooked.load()->mutex);
  const std::string path = FindObservedPath(descriptor, name);
  struct stat before = {}, after = {};
  if (path.empty() || ::stat(path.c_str(), &before) != 0) return call();
  const int result = call();
  if (result != 0 || ::stat(path.c_str(), &after) != 0) return result;
  if (after.st_size < before.st_size) Report(IoEvent::kTruncated, path);
  if (after.st_size > before.st_size) Report(IoEvent::kGrown, path, before.st_size, after.st_size);
  return result;
}

}  // namespace

// CMakeLists.txt exports these functions to the plugins.
// NOLINTBEGIN(readability-identifier-naming)
extern "C" {
#pragma GCC visibility push(default)

int fsync(int descriptor) {
  static const auto real = FindReal<int(int)>("fsync");
  return Sync(descriptor, real);
}
int fdatasync(int descriptor) {
  static const auto real = FindReal<int(int)>("fdatasync");
  return Sync(descriptor, real);
}
int msync(void* address, size_t bytes, int how) {
  static const auto real = FindReal<int(void*, size_t, int)>("msync");
  if (hooked == nullptr || (how & MS_SYNC) == 0) return real(address, bytes, how);
  return Report(IoEvent::kSyncMapping, "");
}
void sync() noexcept {
  if (hooked != nullptr) Report(IoEvent::kSyncAll, "");
}
int syncfs(int /*descriptor*/) noexcept { return hooked == nullptr ? 0 : Report(IoEvent::kSyncAll, ""); }

ssize_t write(int descriptor, const void* bytes, size_t count) {
  static const auto real = FindReal<ssize_t(int, const void*, size_t)>("write");
  return Write(descriptor, -1, count, [&](size_t taken) { return real(descriptor, bytes, taken); });
}
ssize_t writev(int descriptor, const iovec* parts, int count) {
  static const auto real = FindReal<ssize_t(int, const iovec*, int)>("writev");
  return Write(descriptor, -1, count, [&](int taken) { return real(descriptor, parts, taken); });
}
ssize_t pwrite(int descriptor, const void* bytes, size_t count, off_t at) {
  static const auto real = FindReal<ssize_t(int, const void*, size_t, off_t)>("pwrite");
  return Write(descriptor, at, count, [&](size_t taken) { return real(descriptor, bytes, taken, at); });
}
ssize_t pwrite64(int descriptor, const void* bytes, size_t count, off_t at) {
  return pwrite(descriptor, bytes, count, at);
}
ssize_t pwritev(int descriptor, const iovec* parts, int count, off_t at) {
  static const auto real = FindReal<ssize_t(int, const iovec*, int, off_t)>("pwritev");
  return Write(descriptor, at, count, [&](int taken) { return real(descriptor, parts, taken, at); });
}
ssize_t pwritev64(int descriptor, const iovec* parts, int count, off_t at) {
  return pwritev(descriptor, parts, count, at);
}
ssize_t pwritev2(int descriptor, const iovec* parts, int count, off_t at, int how) {
  static const auto real = FindReal<ssize_t(int, const iovec*, int, off_t, int)>("pwritev2");
  const auto call = [&](int taken) { return real(descriptor, parts, taken, at, how); };
  return Write(descriptor, at, count, call, (how & (RWF_DSYNC | RWF_SYNC)) != 0);
}
ssize_t pwritev64v2(int descriptor, const iovec* parts, int count, off_t at, int how) {
  return pwritev2(descriptor, parts, count, at, how);
}

ssize_t read(int descriptor, void* bytes, size_t count) {
  static const auto real = FindReal<ssize_t(int, void*, size_t)>("read");
  return Read(descriptor, -1, count, [&] { return real(descriptor, bytes, count); });
}
ssize_t pread(int descriptor, void* bytes, size_t count, off_t at) {
  static const auto real = FindReal<ssize_t(int, void*, size_t, off_t)>("pread");
  return Read(descriptor, at, count, [&] { return real(descriptor, bytes, count, at); });
}
ssize_t pread64(int descriptor, void* bytes, size_t count, off_t at) {
  return pread(descriptor, bytes, count, at);
}

int ftruncate(int descriptor, off_t bytes) noexcept {
  static const auto real = FindReal<int(int, off_t)>("ftruncate");
  return Resize(descriptor, "", [&] { return real(descriptor, bytes); });
}
int ftruncate64(int descriptor, off_t bytes) noexcept { return ftruncate(descriptor, bytes); }
int truncate(const char* name, off_t bytes) noexcept {
  static const auto real = FindReal<int(const char*, off_t)>("truncate");
  return Resize(AT_FDCWD, name, [&] { return real(name, bytes); });
}
int truncate64(const char* name, off_t bytes) noexcept { return truncate(name, bytes); }
int fallocate(int descriptor, int how, off_t at, off_t bytes) {
  static const auto real = FindReal<int(int, int, off_t, off_t)>("fallocate");
  return Resize(descriptor, "", [&] { return real(descriptor, how, at, bytes); });
}
int fallocate64(int descriptor, int how, off_t at, off_t bytes) {
  return fallocate(descriptor, how, at, bytes);
}
int posix_fallocate(int descriptor, off_t at, off_t bytes) {
  static const auto real = FindReal<int(int, off_t, off_t)>("posix_fallocate");
  return Resize(descriptor, "", [&] { return real(descriptor, at, bytes); });
}
int posix_fallocate64(int descriptor, off_t at, off_t bytes) {
  return posix_fallocate(descriptor, at, bytes);
}

int renameat2(int from_directory, const char* from, int to_directory, const char* to, unsigned how) noexcept {
  static const auto real = FindReal<int(int, const char*, int, const char*, unsigned)>("renameat2");
  return Change(IoEvent::kRenamed, to_directory, to,
                [&] { return real(from_directory, from, to_directory, to, how); });
}
int renameat(int from_directory, const char* from, int to_directory, const char* to) noexcept {
  return renameat2(from_directory, from, to_directory, to, 0);
}
int rename(const char* from, const char* to) noexcept { return renameat2(AT_FDCWD, from, AT_FDCWD, to, 0); }

int unlinkat(int directory, const char* name, int how) noexcept {
  static const auto real = FindReal<int(int, const char*, int)>("unlinkat");
  return Change(IoEvent::kRemoved, directory, name, [&] { return real(directory, name, how); });
}
int unlink(const char* name) noexcept { return unlinkat(AT_FDCWD, name, 0); }
int remove(const char* name) noexcept {
  static const auto real = FindReal<int(const char*)>("remove");
  return Change(IoEvent::kRemoved, AT_FDCWD, name, [&] { return real(name); });
}

#pragma GCC visibility pop
}  // extern "C"
// NOLINTEND(readability-identifier-naming)
#endif
