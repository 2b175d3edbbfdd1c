/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.kernel/1: a request that nobody waits for any more. */
#ifndef KEYWAY_CANCEL_H
#define KEYWAY_CANCEL_H

#include "keyway/kernel.h"

#ifdef __cplusplus
extern "C" {
#endif

/* [any] The kernel drops what it still does for the request, as if its deadline had passed. What was asked for may have
 * happened, and done() comes as ever, once. To be called at any time from submit() until the plugin uses the request
 * for something else; after done() it changes nothing. */
static inline void kw_cancel(kw_request *request) {
  __atomic_store_n(&request->deadline_ns, 1, __ATOMIC_RELAXED);
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_CANCEL_H */
