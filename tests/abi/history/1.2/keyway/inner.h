/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.inner/1, since ABI 1.2: the plugin that a storage or log plugin wraps.
 *
 * A plugin that lists this service in `needs` is a wrapper. It is configured in [storage.wrapper] or [log.wrapper], and
 * wraps the plugin of the enclosing section. The host loads that inner plugin, validates its file and its options, and
 * checks its calls under [check]. The wrapper opens it in start() and closes it in stop().
 *
 * The kernel calls only the outermost wrapper. A wrapper calls the inner plugin's table as the kernel would: each function
 * on the thread that its tag names, or on the control thread during start() and stop(). An optional function that the
 * inner plugin lacks is NULL, or lies beyond the size of its table.
 *
 * A stack has one directory, the `dir` of the enclosing section. A wrapper that declares the option "dir" receives it. A
 * wrapper that changes the stored bytes should open the inner plugin in a subdirectory, so that an engine which is started
 * without the wrapper refuses the directory. */
#ifndef KEYWAY_INNER_H
#define KEYWAY_INNER_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_INNER "keyway.inner/1"

enum { KW_INNER_HAS_DIR = 1 /* The engine at the bottom of the stack has the option "dir". */ };

typedef struct kw_inner kw_inner;
struct kw_inner {
  uint32_t size, flags;
  void *self;
  /* [inst] KW_KV_STORE or KW_LOG_STORE. A plugin that provides both reads it in create(), and its instance then gives only
   * that table. */
  const char *interface_id;
  /* [control] Creates and starts an instance of the inner plugin. Its get() then gives a table with all mandatory
   * functions. `dir` [call] replaces the stack's directory unless it is NULL. Instances in different directories may be
   * open at the same time. On an error nothing is left open, and `error` is the inner plugin's. */
  int32_t (*open)(const kw_inner *inner, const char *dir, kw_plugin **out, kw_error *error);
  /* [control] Stops and destroys an instance. The wrapper closes all of them before stop() or a failed start() returns. */
  void (*close)(const kw_inner *inner, kw_plugin *plugin);
};

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_INNER_H */
