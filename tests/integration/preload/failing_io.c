/* SPDX-License-Identifier: Apache-2.0
 *
 * To be preloaded or linked: numbers the I/O calls on files below KEYWAY_IO_ROOT, and lets those from KEYWAY_IO_FIRST to KEYWAY_IO_LAST
 * fail with EIO. All processes append their calls to the file KEYWAY_IO_LOG, in lines of one length, so its size is the counter.
 *
 * With KEYWAY_IO_KILL, only the calls that change or sync a file count, and a signal takes the place of the failure. The command
 * must lead its own session. tests/harness/file_kills.py has the values.
 *
 * With KEYWAY_IO_OBSERVER, each counted call first waits for the test that listens at this abstract socket. The test also learns of
 * each sync. tests/harness/file_observer.py has the protocol. */
#undef _FORTIFY_SOURCE
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

enum { kLineBytes = 64 };

static int IsListed(const char* call, const char* names) {
  char word[32];
  snprintf(word, sizeof word, " %s ", call);
  return strstr(names, word) != NULL;
}

static int IsCounted(const char* call) {
  if (getenv("KEYWAY_IO_KILL") != NULL) return !IsListed(call, " stat fstat opendir readdir read pread ");
  return !IsListed(call, " link symlink rmdir unlinkat pwritev ");
}

static void SendSignal(const char* victim) {
  const pid_t leader = getsid(0);
  if (strcmp(victim, "terminal") == 0) kill(-leader, SIGHUP);
  if (strcmp(victim, "leader") == 0) kill(leader, SIGKILL);
  if (strcmp(victim, "all") == 0) kill(-leader, SIGKILL);
  if (strcmp(victim, "all") == 0 || strcmp(victim, "caller") == 0) kill(getpid(), SIGKILL);
}

/* Sends `text`, and the descriptor `file` unless it is negative. Returns when the observer has closed the connection. */
static void WaitForObserver(const char* text, int file) {
  const char* name = getenv("KEYWAY_IO_OBSERVER");
  if (name == NULL) return;
  const int saved_errno = errno;
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "%s", name);
  const socklen_t address_bytes = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + strlen(name));
  union {
    struct cmsghdr header;
    char bytes[CMSG_SPACE(sizeof file)];
  } control = {
      .header = {.cmsg_len = CMSG_LEN(sizeof file), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
  memcpy(CMSG_DATA(&control.header), &file, sizeof file);
  struct iovec part = {.iov_base = (void*)text, .iov_len = strlen(text)};
  const struct msghdr message = {.msg_iov = &part,
                                 .msg_iovlen = 1,
                                 .msg_control = &control,
                                 .msg_controllen = file < 0 ? 0 : sizeof control};
  const int observer = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
  char unused = 0;
  if (TEMP_FAILURE_RETRY(connect(observer, (struct sockaddr*)&address, address_bytes)) != 0 ||
      TEMP_FAILURE_RETRY(sendmsg(observer, &message, MSG_NOSIGNAL)) < 0 ||
      TEMP_FAILURE_RETRY(recv(observer, &unused, 1, 0)) != 0) {
    abort();
  }
  close(observer);
  errno = saved_errno;
}

/* A write to a descriptor with O_SYNC or O_DSYNC is a sync too. Returns `result`, which is that of the write. */
static ssize_t ReportSyncedWrite(int file, ssize_t result) {
  if (result > 0 && getenv("KEYWAY_IO_OBSERVER") != NULL && (fcntl(file, F_GETFL) & O_DSYNC) != 0)
    WaitForObserver("synced-write", file);
  return result;
}

/* Opening a file for reading changes nothing, so a kill there would repeat the kill at the next change. */
static int SkipsOpen(int is_creating) { return !is_creating && getenv("KEYWAY_IO_KILL") != NULL; }

/* `path` is absolute, or relative to the descriptor `at`. It is empty for a call on that descriptor itself. */
static int MustFail(const char* call, int at, const char* path) {
  char descriptor[32], base[PATH_MAX] = "", whole[2 * PATH_MAX], line[kLineBytes + 1];
  if (!IsCounted(call)) return 0;
  snprintf(descriptor, sizeof descriptor, "/proc/self/fd/%d", at);
  if (path[0] != '/' && (at < 0 || readlink(descriptor, base, sizeof base - 1) < 0)) return 0;
  snprintf(whole, sizeof whole, "%s%s%s", base, base[0] != '\0' && path[0] != '\0' ? "/" : "", path);
  const char* root = getenv("KEYWAY_IO_ROOT");
  if (root == NULL || strncmp(whole, root, strlen(root)) != 0) return 0;

  snprintf(line, sizeof line, "%-15.15s %-47.47s\n", call, whole + strlen(root));
  const int log =
      (int)syscall(SYS_openat, AT_FDCWD, getenv("KEYWAY_IO_LOG"), O_WRONLY | O_APPEND | O_CLOEXEC);
  if (syscall(SYS_write, log, line, kLineBytes) != kLineBytes) abort();
  const long number = lseek(log, 0, SEEK_CUR) / kLineBytes;
  close(log);
  WaitForObserver(line, IsListed(call, " fsync fdatasync ") ? at : -1);
  if (number < atol(getenv("KEYWAY_IO_FIRST")) || number > atol(getenv("KEYWAY_IO_LAST"))) return 0;
  const char* victim = getenv("KEYWAY_IO_KILL");
  if (victim != NULL) {
    SendSignal(victim);
    return 0;
  }
  errno = EIO;
  return 1;
}

#define NEXT(name, ...) ((__typeof__(&(name)))dlsym(RTLD_NEXT, #name))(__VA_ARGS__)
#define CALL(name, at, path, failure, ...) (MustFail(#name, at, path) ? (failure) : NEXT(name, __VA_ARGS__))

int open(const char* path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  const mode_t mode = va_arg(rest, mode_t);
  va_end(rest);
  if (SkipsOpen(flags & O_CREAT)) return NEXT(open, path, flags, mode);
  return CALL(open, -1, path, -1, path, flags, mode);
}

/* Fortified code calls this one if its flags are not constant. */
/* NOLINTNEXTLINE(readability-identifier-naming) */
int __open_2(const char* path, int flags) { return open(path, flags, 0); }

int openat(int at, const char* path, int flags, ...) {
  va_list rest;
  va_start(rest, flags);
  const mode_t mode = va_arg(rest, mode_t);
  va_end(rest);
  if (SkipsOpen(flags & O_CREAT)) return NEXT(openat, at, path, flags, mode);
  return CALL(openat, at, path, -1, at, path, flags, mode);
}

/* The resolution of paths repeats this call for each directory, so only regular files count without KEYWAY_IO_ALL_STATS. */
int stat(const char* path, struct stat* out) {
  const int result = fstatat(AT_FDCWD, path, out, 0);
  const int number = errno;
  const int counts = (result == 0 && S_ISREG(out->st_mode)) || getenv("KEYWAY_IO_ALL_STATS") != NULL;
  if (counts && MustFail("stat", -1, path)) return -1;
  errno = number;
  return result;
}
int fstat(int file, struct stat* out) {
  if (getenv("KEYWAY_IO_ALL_STATS") != NULL && MustFail("fstat", file, "")) return -1;
  return fstatat(file, "", out, AT_EMPTY_PATH);
}

FILE* fopen(const char* path, const char* mode) {
  return SkipsOpen(mode[0] != 'r') ? NEXT(fopen, path, mode) : CALL(fopen, -1, path, NULL, path, mode);
}
FILE* fopen64(const char* path, const char* mode) {
  return SkipsOpen(mode[0] != 'r') ? NEXT(fopen64, path, mode) : CALL(fopen64, -1, path, NULL, path, mode);
}
DIR* opendir(const char* path) { return CALL(opendir, -1, path, NULL, path); }
struct dirent* readdir(DIR* directory) { return CALL(readdir, dirfd(directory), "", NULL, directory); }
int mkdir(const char* path, mode_t mode) { return CALL(mkdir, -1, path, -1, path, mode); }
int rename(const char* from, const char* to) { return CALL(rename, -1, to, -1, from, to); }
int unlink(const char* path) { return CALL(unlink, -1, path, -1, path); }
int unlinkat(int at, const char* path, int flags) { return CALL(unlinkat, at, path, -1, at, path, flags); }
int rmdir(const char* path) { return CALL(rmdir, -1, path, -1, path); }
int link(const char* from, const char* to) { return CALL(link, -1, to, -1, from, to); }
int symlink(const char* target, const char* path) { return CALL(symlink, -1, path, -1, target, path); }
int remove(const char* path) { return CALL(remove, -1, path, -1, path); }
int fsync(int file) { return CALL(fsync, file, "", -1, file); }
int fdatasync(int file) { return CALL(fdatasync, file, "", -1, file); }
int msync(void* address, size_t size, int flags) {
  if ((flags & MS_SYNC) != 0) WaitForObserver("synced-mapping", -1);
  return NEXT(msync, address, size, flags);
}
int ftruncate(int file, off_t size) { return CALL(ftruncate, file, "", -1, file, size); }
int fallocate(int file, int mode, off_t at, off_t size) {
  return CALL(fallocate, file, "", -1, file, mode, at, size);
}
int posix_fallocate(int file, off_t at, off_t size) {
  return CALL(posix_fallocate, file, "", EIO, file, at, size);
}
ssize_t read(int file, void* out, size_t size) { return CALL(read, file, "", -1, file, out, size); }
ssize_t pread(int file, void* out, size_t size, off_t at) {
  return CALL(pread, file, "", -1, file, out, size, at);
}
ssize_t write(int file, const void* data, size_t size) {
  return ReportSyncedWrite(file, CALL(write, file, "", -1, file, data, size));
}
ssize_t pwrite(int file, const void* data, size_t size, off_t at) {
  return ReportSyncedWrite(file, CALL(pwrite, file, "", -1, file, data, size, at));
}
ssize_t writev(int file, const struct iovec* parts, int count) {
  return ReportSyncedWrite(file, CALL(writev, file, "", -1, file, parts, count));
}
ssize_t pwritev(int file, const struct iovec* parts, int count, off_t at) {
  return ReportSyncedWrite(file, CALL(pwritev, file, "", -1, file, parts, count, at));
}
