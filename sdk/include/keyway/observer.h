/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.observer/1: turns the node's metrics into somebody's format. Of several, keyway.exposition/1 asks the first.
 * keyway.request-observer/1: is told of each request of a client when it has ended. */
#ifndef KEYWAY_OBSERVER_H
#define KEYWAY_OBSERVER_H

#include <assert.h>

#include "keyway/host.h"
#include "keyway/kernel.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_OBSERVER "keyway.observer/1"

/* One metric with one set of labels. Samples of one name come together. */
typedef struct kw_sample {
  const char *name; /* [call] */
  const char *help; /* [call] */
  const kw_field *labels;
  size_t label_count;
  uint32_t kind; /* KW_METRIC_, or 2: histogram */
  uint32_t reserved;
  double value;            /* counter and gauge */
  const double *bounds;    /* histogram: upper bounds, ascending */
  const uint64_t *buckets; /* histogram: bound_count + 1 counts, not cumulative */
  size_t bound_count;
  double sum;
} kw_sample;

typedef struct kw_observer {
  uint32_t size, caps;
  /* [any] Writes the text form of the samples. */
  int32_t (*render)(kw_plugin *plugin, const kw_sample *samples, size_t sample_count, kw_writer *writer,
                    kw_error *error);
  /* [inst] Of that text, for who serves it: "text/plain; version=0.0.4". NULL: plain text in UTF-8. */
  const char *content_type;
} kw_observer;

#define KW_SAMPLES "keyway.samples/1" /* a host service: all metrics of the node */
typedef struct kw_samples {
  uint32_t size, reserved;
  /* [any] Calls visit(self, ...) once, before it returns; samples are [call]. */
  void (*collect)(const kw_host *host, void *self,
                  void (*visit)(void *self, const kw_sample *samples, size_t sample_count));
} kw_samples;

/* ---- keyway.request-observer/1 ------------------------------------------------------------------ */
#define KW_REQUEST_OBSERVER "keyway.request-observer/1"

/* What is told of beside the kinds of requests (KW_REQ_). */
enum {
  KW_OBSERVED_PUT = 1001, /* a transaction of this one operation */
  KW_OBSERVED_DELETE = 1002,
  KW_OBSERVED_WATCH_CREATE = 1003,
  KW_OBSERVED_WATCH_CANCEL = 1004, /* by whomever; from where it came stands at its creation */
  KW_OBSERVED_LOGIN = 1005,        /* somebody has shown a password, or a token that is not good */
  KW_OBSERVED_REFUSED = 1006       /* what is no request: of no RPC that there is, or malformed */
};

/* When it got how far. Those within the kernel are as exact as a turn of the core thread. */
enum {
  KW_AT_SUBMIT = 0,  /* it has arrived; for most API plugins, that is when they submit it */
  KW_AT_ADMIT = 1,   /* the kernel has looked at it */
  KW_AT_PROPOSE = 2, /* the members were asked: for a place in their logs, or whether a read is up to date */
  KW_AT_COMMIT = 3,  /* enough of them have it in their logs, or have answered */
  KW_AT_APPLY = 4,   /* its own work began, on the state */
  KW_AT_ANSWER = 5,
  KW_AT_END
};

enum { KW_TOUCH_READ = 0, KW_TOUCH_WRITE = 1 };
enum { KW_TOUCHES_MAX = 256 };
typedef struct kw_touch {
  uint32_t kind, reserved; /* KW_TOUCH_ */
  kw_slice key, end;       /* as in kw_range */
} kw_touch;

enum {
  KW_OBSERVED_WRITES = 1,  /* it may have changed keys */
  KW_OBSERVED_EXTERNAL = 2 /* since 1.2: the caller, of kind USER, names an external identity and no stored user */
};

/* One request that has ended, or was refused. It never holds values of keys, passwords or tokens. Of those that are REFUSED only
 * some are told of; `id` is the number of the others since the last one. */
struct kw_observed {
  uint32_t size;
  uint16_t kind;    /* KW_REQ_ or KW_OBSERVED_ */
  uint16_t flags;   /* KW_OBSERVED_WRITES, KW_OBSERVED_EXTERNAL */
  int32_t code;     /* KW_OK, or why it failed */
  uint32_t detail;  /* KW_DETAIL_ */
  kw_caller caller; /* INTERNAL: nobody has asked; `name` is the part of the node that did it, "autopilot" */
  kw_slice subject; /* the user, role or setting that it is about; REFUSED: the RPC */
  kw_slice role;    /* that such a user gets or loses */
  int64_t id;       /* of the lease, the member or the watch; COMPACT: the revision; REFUSED: see there */
  int64_t revision; /* of the reply's header; 0: there was none */
  const kw_touch *touches; /* the keys that it asked for, whatever became of it; at most KW_TOUCHES_MAX */
  size_t touch_count;
  uint64_t touches_left_out;
  uint64_t at_ns[KW_AT_END]; /* on the host clock; 0: it did not get there */
  uint64_t wall_ns;          /* of KW_AT_ANSWER, since 1970 */
  /* Between KW_AT_PROPOSE and KW_AT_COMMIT: when this member's log was given it, and had it. 0: it was not. */
  uint64_t log_begin_ns, log_end_ns;
  /* Since 1.3. SETTING_SET: the new value. Empty unless the request succeeded, because a refused value may be a secret. */
  kw_slice setting_value;
};

typedef struct kw_request_observer {
  uint32_t size, caps;
  /* [any], serial, on a thread that is there for observers alone. In the order in which they ended; all of it is
   * [call]. Returns how many were taken, a prefix: the others are offered again soon. */
  size_t (*observe)(kw_plugin *plugin, const kw_observed *const *requests, size_t request_count);
  /* [control] Optional. After start(): whether it must not miss any. While too many wait for such an observer, clients'
   * requests are refused (TOO_MANY_REQUESTS). Without one, those that have no room are dropped. */
  int32_t (*needs_all)(kw_plugin *plugin);
} kw_request_observer;

/* What it did, or waited for, from there to the next point that it got to. [static] */
static inline const char *kw_phase_name(uint32_t at) {
  static const char *const kNames[] = {"inbox", "admission", "raft", "apply_queue", "apply"};
  return at < KW_AT_ANSWER ? kNames[at] : NULL;
}

/* "put", "lease_grant", ...; NULL if it is unknown. [static] */
static inline const char *kw_observed_name(uint32_t kind) {
  static const char *const kOthers[] = {"put", "delete", "watch_create", "watch_cancel", "login", "refused"};
  switch (kind) {
#define KW_REQUEST_NAME_(constant, number, name, group) \
  case constant:                                        \
    return name;
    KW_REQUEST_KINDS(KW_REQUEST_NAME_)
#undef KW_REQUEST_NAME_
  }
  return kind >= KW_OBSERVED_PUT && kind <= KW_OBSERVED_REFUSED ? kOthers[kind - KW_OBSERVED_PUT] : NULL;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_OBSERVER_H */
