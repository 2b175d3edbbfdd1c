/* SPDX-License-Identifier: Apache-2.0
 *
 * To be preloaded into a node: its wall clock is ahead by the seconds in KEYWAY_CLOCK_AHEAD_S. If KEYWAY_CLOCK_FILE
 * names a file, the wall clock instead stands still at that file's modification time. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* The C library's declarations use reserved names for the parameters. */
/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name) */
int clock_gettime(clockid_t clock, struct timespec* now) {
  const char* ahead_s = getenv("KEYWAY_CLOCK_AHEAD_S"); /* NOLINT(concurrency-mt-unsafe) */
  const char* path = getenv("KEYWAY_CLOCK_FILE");       /* NOLINT(concurrency-mt-unsafe) */
  struct stat file = {0};
  if (syscall(SYS_clock_gettime, clock, now) != 0) return -1;
  if (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE) return 0;
  if (path != NULL && stat(path, &file) == 0) {
    *now = file.st_mtim;
  } else if (ahead_s != NULL) {
    now->tv_sec += strtol(ahead_s, NULL, 10);
  }
  return 0;
}

time_t time(time_t* out) {
  struct timespec now = {0};
  clock_gettime(CLOCK_REALTIME, &now);
  if (out != NULL) *out = now.tv_sec;
  return now.tv_sec;
}
/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
