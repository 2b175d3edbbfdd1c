/* SPDX-License-Identifier: Apache-2.0
 *
 * Refuses new threads while the file KEYWAY_NO_THREADS_FILE exists, as a pod's limit on processes does. `ulimit -u` does not
 * apply to root. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*), void* argument) {
  const char* const file = getenv("KEYWAY_NO_THREADS_FILE");
  if (file != NULL && access(file, F_OK) == 0) return EAGAIN;
  int (*original)(pthread_t*, const pthread_attr_t*, void* (*)(void*), void*) = NULL;
  *(void**)&original = dlsym(RTLD_NEXT, "pthread_create");
  return original(thread, attributes, run, argument);
}
