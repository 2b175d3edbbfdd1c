/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.checker/1: holds a plugin to this ABI. A checker stands between the plugin and its host on both
 * sides: the host gets an instance whose tables check each call, the plugin gets a host whose services do.
 * For nodes ([check] level) and for tools that try a plugin without a node. */
#ifndef KEYWAY_CHECKER_H
#define KEYWAY_CHECKER_H

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_CHECKER "keyway.checker/1"
typedef struct kw_checker {
  uint32_t size, reserved;
  /* [control] After the checker's start(). Does what descriptor->create() does, and gives the instance under
   * check. `descriptor` is [static]; `host` and the checker live until the instance was destroyed. Services
   * tell who calls by host->self alone, since the plugin gets another kw_host with the same one. */
  int32_t (*create)(kw_plugin *checker, const kw_descriptor *descriptor, const kw_host *host,
                    const kw_config_item *items, size_t item_count, kw_plugin **out, kw_error *error);
} kw_checker;

/* ---- keyway.supervisor/1: what the host of a checker offers to it, and to no other plugin -------- */
#define KW_SUPERVISOR "keyway.supervisor/1"
/* The threads of abi.h. CONTROL plays all others before they begin and after they have ended. */
enum {
  KW_THREAD_OTHER = 0,
  KW_THREAD_CONTROL = 1,
  KW_THREAD_CORE = 2,
  KW_THREAD_LOG = 3,
  KW_THREAD_STORE = 4,
  KW_THREAD_READ = 5
};
typedef struct kw_supervisor {
  uint32_t size, reserved;
  /* [any] Which of them the calling thread is: KW_THREAD_. */
  uint32_t (*thread)(const kw_host *host);
  /* [any], also in a signal handler. Shows one line [call] to whoever runs the plugin, past every filter. */
  void (*tell)(const kw_host *host, kw_slice line);
  /* [any], also in a signal handler. Ends the process at once: a plugin broke the contract. */
  void (*end)(const kw_host *host);
} kw_supervisor;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_CHECKER_H */
