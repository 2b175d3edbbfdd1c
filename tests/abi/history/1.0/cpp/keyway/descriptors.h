/* SPDX-License-Identifier: Apache-2.0
 *
 * All plugins share the descriptors of one process, and an engine that gets none ends the node. So the highest ones are not
 * for clients: Linux gives the lowest that is free, and whoever accepts a client closes it if its number is too high. */
#ifndef KEYWAY_DESCRIPTORS_H
#define KEYWAY_DESCRIPTORS_H

#include <limits.h>
#include <sys/resource.h>

/* The socket of a client must be below this: RLIMIT_NOFILE less a quarter, or less 16,384 if that is fewer. [any] */
static inline int kw_client_descriptors_max(void) {
  const int kept_max = 1 << 14;
  struct rlimit files = {0, 0};
  getrlimit(RLIMIT_NOFILE, &files);
  const int all = files.rlim_cur < INT_MAX ? (int)files.rlim_cur : INT_MAX;
  return all - (all / 4 < kept_max ? all / 4 : kept_max);
}

#endif /* KEYWAY_DESCRIPTORS_H */
