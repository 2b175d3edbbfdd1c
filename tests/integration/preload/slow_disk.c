/* SPDX-License-Identifier: Apache-2.0
 *
 * To be preloaded into a node: fdatasync() waits as long as the file named by KEYWAY_STALL_FILE exists, or
 * for the milliseconds that are in it. One call fails for each time that the file named by KEYWAY_FAIL_FILE is
 * made. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* How long a call is to wait. */
static int stall_ms(const char *path) {
  int ms = INT_MAX;
  FILE *file = path == NULL ? NULL : fopen(path, "re");
  if (file == NULL) return 0;
  if (fscanf(file, "%d", &ms) != 1) ms = INT_MAX;
  fclose(file);
  return ms;
}

static long long now_ms(void) {
  struct timespec now = {0};
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (now.tv_sec * 1000LL) + (now.tv_nsec / 1000000);
}

int fdatasync(int descriptor) {
  static int (*real)(int);
  const char *stall = getenv("KEYWAY_STALL_FILE");
  const char *fail = getenv("KEYWAY_FAIL_FILE");
  if (real == NULL) real = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
  for (const long long begun_ms = now_ms();;) {
    if (fail != NULL && unlink(fail) == 0) {
      errno = EIO;
      return -1;
    }
    if (now_ms() - begun_ms >= stall_ms(stall)) return real(descriptor);
    usleep(10000);
  }
}
