// SPDX-License-Identifier: Apache-2.0
//
// The symbols of glibc 2.36 that Keyway and its libraries use, and that glibc 2.28 lacks. A missing one fails the link.
// This file is compiled with the same headers as its callers, so the compiler checks each signature.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <malloc.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#ifndef __x86_64__
#error "The portable executable supports only x86-64."
#endif

// NOLINTBEGIN(readability-identifier-naming): glibc defines these names.

// Zero is always safe: it makes libstdc++ count references atomically.
char __libc_single_threaded = 0;

// On x86-64, `struct stat` and `struct stat64` both have the kernel's layout.
int fstatat(int directory, const char* path, struct stat* info, int flags) {
  return (int)syscall(SYS_newfstatat, directory, path, info, flags);
}
int stat(const char* path, struct stat* info) { return fstatat(AT_FDCWD, path, info, 0); }
int lstat(const char* path, struct stat* info) { return fstatat(AT_FDCWD, path, info, AT_SYMLINK_NOFOLLOW); }
int fstat(int fd, struct stat* info) { return (int)syscall(SYS_fstat, fd, info); }
int fstat64(int fd, struct stat64* info) { return (int)syscall(SYS_fstat, fd, info); }

pid_t gettid(void) { return (pid_t)syscall(SYS_gettid); }
int tgkill(pid_t process, pid_t thread, int number) {
  return (int)syscall(SYS_tgkill, process, thread, number);
}

void closefrom(int first) {
  if (syscall(SYS_close_range, first, ~0U, 0) == 0) return;
  for (int fd = first, end = getdtablesize(); fd < end; ++fd) close(fd);
}

// Like glibc, this aborts rather than return predictable bytes.
void arc4random_buf(void* buffer, size_t size) {
  for (size_t filled = 0; filled < size;) {
    const ssize_t count = getrandom((char*)buffer + filled, size - filled, 0);
    if (count < 0 && errno != EINTR) abort();
    if (count > 0) filled += (size_t)count;
  }
}

uint32_t arc4random(void) {
  uint32_t number = 0;
  arc4random_buf(&number, sizeof number);
  return number;
}

const char* sigabbrev_np(int number) {
  static const char* const kNames[] = {NULL,     "HUP",  "INT",    "QUIT", "ILL",   "TRAP", "ABRT", "BUS",
                                       "FPE",    "KILL", "USR1",   "SEGV", "USR2",  "PIPE", "ALRM", "TERM",
                                       "STKFLT", "CHLD", "CONT",   "STOP", "TSTP",  "TTIN", "TTOU", "URG",
                                       "XCPU",   "XFSZ", "VTALRM", "PROF", "WINCH", "POLL", "PWR",  "SYS"};
  return number > 0 && number <= SIGSYS ? kNames[number] : NULL;
}

// The only caller is the validator, which names the errors that it injects. Any other error gets its description.
const char* strerrorname_np(int number) {
  if (number == EIO) return "EIO";
  return number == ENOSPC ? "ENOSPC" : strerror(number);
}

static int MatchObject(struct dl_phdr_info* object, size_t size, void* argument) {
  (void)size;
  struct dl_find_object* const result = argument;
  const uintptr_t offset = (uintptr_t)result->dlfo_map_start - object->dlpi_addr;
  int matches = 0;
  result->dlfo_eh_frame = NULL;
  for (int i = 0; i < object->dlpi_phnum; ++i) {
    const Elf64_Phdr* const segment = &object->dlpi_phdr[i];
    if (segment->p_type == PT_LOAD && offset - segment->p_vaddr < segment->p_memsz) matches = 1;
    if (segment->p_type == PT_GNU_EH_FRAME)
      result->dlfo_eh_frame = (void*)(object->dlpi_addr + segment->p_vaddr);
  }
  return matches;
}

// The only caller is libgcc's unwinder, which reads only dlfo_eh_frame.
int _dl_find_object(void* address, struct dl_find_object* result) {
  *result = (struct dl_find_object){.dlfo_map_start = address};
  return dl_iterate_phdr(MatchObject, result) != 0 ? 0 : -1;
}

// The two remaining functions have no exact replacement, so the system's own are used where they exist.
static __typeof__(mallinfo2)* system_mallinfo2;
static __typeof__(pthread_cond_clockwait)* system_clockwait;

__attribute__((constructor(101))) static void FindSystemFunctions(void) {
  system_mallinfo2 = dlsym(RTLD_NEXT, "mallinfo2");
  system_clockwait = dlsym(RTLD_NEXT, "pthread_cond_clockwait");
  dlerror();
}

// Keyway reads only these two fields, to decide when to trim the heap. They wrap at 4 GiB, which mistimes a trim.
struct mallinfo2 mallinfo2(void) {
  if (system_mallinfo2 != NULL) return system_mallinfo2();
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
  const struct mallinfo info = mallinfo();
  return (struct mallinfo2){.hblkhd = (unsigned)info.hblkhd, .uordblks = (unsigned)info.uordblks};
}

// Converting the deadline to the wall clock would stall the thread whenever that clock is set back. Instead, this sets the
// bit in which glibc 2.28 and 2.29 keep a condition variable's clock. They read it before they release the mutex.
// The bit stays set, so the linker redirects pthread_cond_timedwait() to an undefined name: no other caller can appear unnoticed.
// dist/portable.py makes an exception for RocksDB.
extern __typeof__(pthread_cond_timedwait) __real_pthread_cond_timedwait;

int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const struct timespec* deadline) {
  if (system_clockwait != NULL) return system_clockwait(condition, mutex, clock, deadline);
  if (clock != CLOCK_MONOTONIC) abort();  // libstdc++ passes no other clock.
  // The layout is that of the running glibc, and newer headers have another.
  enum { kFlagsIndex = 9, kMonotonicFlag = 2 };
  __atomic_fetch_or((unsigned*)condition + kFlagsIndex, kMonotonicFlag, __ATOMIC_RELAXED);
  return __real_pthread_cond_timedwait(condition, mutex, deadline);
}

// NOLINTEND(readability-identifier-naming)
