/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.live/1, since ABI 1.3: options that change while a plugin runs.
 *
 *   declare   kw_descriptor.live_options names them.
 *   validate  The host checks new values against the schema and calls kw_descriptor.check(), as it does before
 *             create(). check() has no instance, so a refused value never reaches the running one.
 *   receive   The host calls apply() of the table that get() returns for KW_LIVE.
 *
 * A new value comes from a reload of the configuration file or from a cluster setting. The plugin does not list KW_LIVE
 * in `provides` and need not raise abi_minor: an older host loads it, and a change there takes a restart. */
#ifndef KEYWAY_LIVE_H
#define KEYWAY_LIVE_H

#include <string.h>

#include "keyway/abi.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_LIVE "keyway.live/1"

/* kw_live_option.flags. CLUSTER: the option may also be a cluster setting. Such a value is stored in clear text, goes
 * into backups and audit logs, and is set by the cluster's root user, who need not administer the machines. Never set
 * this flag on a secret, or on an option that names a program, a file or a place that receives data. The host refuses
 * it for the types "secret" and "path". Without the flag, only a reload of the file changes the option. */
enum { KW_LIVE_CLUSTER = 1 };

typedef struct kw_live {
  uint32_t size, reserved;
  /* [control] Between start() and stop(), concurrent with the plugin's other functions. `items` [call] are all options,
   * as create() gets them, and have passed check(). Options that are not live keep the values given to create(). The
   * plugin takes all new values or, with an error, none. It does not wait for the network or for the kernel. */
  int32_t (*apply)(kw_plugin *plugin, const kw_config_item *items, size_t item_count, kw_error *error);
  /* [control] Optional, for API plugins, between start() and stop(). An authenticator has applied new values, so
   * earlier results of keyway.identity/1 may be wrong now. The plugin authenticates its clients again. */
  void (*identities_changed)(kw_plugin *plugin);
} kw_live;

/* NOLINTBEGIN(modernize-use-nullptr): this is C. */

/* Returns the live options of a plugin of any ABI version, or NULL if it has none. */
static inline const kw_live_option *kw_live_options(const kw_descriptor *plugin) {
  const size_t end = offsetof(kw_descriptor, live_options) + sizeof(void *);
  if (plugin->size < end || plugin->live_options == NULL) return NULL;
  return plugin->live_options->key == NULL ? NULL : plugin->live_options;
}

/* Returns the entry for the option `key`, or NULL if a change of that option takes a restart. */
static inline const kw_live_option *kw_find_live_option(const kw_descriptor *plugin, const char *key) {
  for (const kw_live_option *each = kw_live_options(plugin); each != NULL && each->key != NULL; ++each) {
    if (strcmp(each->key, key) == 0) return each;
  }
  return NULL;
}

/* NOLINTEND(modernize-use-nullptr) */

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_LIVE_H */
