/* SPDX-License-Identifier: Apache-2.0
 *
 * Services that the host offers to every plugin kind: log, clock, metrics, exposition, identity. */
#ifndef KEYWAY_HOST_H
#define KEYWAY_HOST_H

#include "keyway/abi.h"
#include "keyway/authenticator.h"

#ifdef __cplusplus
extern "C" {
#endif

/* ---- keyway.log/1: structured log lines ------------------------------------------------------- */
#define KW_LOG "keyway.log/1"
enum { KW_LOG_DEBUG = 0, KW_LOG_INFO = 1, KW_LOG_WARN = 2, KW_LOG_ERROR = 3 };
typedef struct kw_field {
  const char *key; /* [call] */
  kw_slice value;  /* [call] UTF-8 */
} kw_field;
typedef struct kw_log {
  uint32_t size;
  uint32_t level_min; /* lines below it need not be built; since 1.3 it may change: see kw_log_level() */
  /* [any] One line: `event` (lower_snake_case, [call]) and fields. Never log values of keys. */
  void (*write)(const kw_host *host, uint32_t level, const char *event, const kw_field *fields,
                size_t field_count);
} kw_log;

/* [any] Returns the current level. The host changes it with an atomic store, so do not keep a copy. */
static inline uint32_t kw_log_level(const kw_log *table) {
  return __atomic_load_n(&table->level_min, __ATOMIC_RELAXED);
}

/* ---- keyway.clock/1: the only clock that a plugin may read (a simulator owns it) --------------- */
#define KW_CLOCK "keyway.clock/1"
typedef struct kw_clock {
  uint32_t size, reserved;
  uint64_t (*mono_ns)(const kw_host *host); /* [any] never goes back */
  uint64_t (*wall_ns)(const kw_host *host); /* [any] since 1970, UTC */
  /* [any] Fires done(KW_OK) on the clock's thread after the delay; done only hands over. */
  int32_t (*after)(const kw_host *host, uint64_t delay_ns, kw_completion *completion);
  /* [any] Fires done(KW_CANCELLED) soon unless it has fired already. */
  void (*cancel)(const kw_host *host, kw_completion *completion);
} kw_clock;

/* ---- keyway.metrics/1: cells that a plugin bumps ------------------------------------------------ */
#define KW_METRICS "keyway.metrics/1"
enum { KW_METRIC_COUNTER = 0, KW_METRIC_GAUGE = 1 };
typedef struct kw_metrics {
  uint32_t size, reserved;
  /* [any] A 64-bit cell [inst], changed with relaxed atomics, no call. Prometheus naming. The same
   * name and labels give the same cell. May take a lock: ask once, not for each change. */
  uint64_t *(*cell)(const kw_host *host, uint32_t kind, const char *name, const char *help,
                    const kw_field *labels, size_t label_count);
  /* [control] A histogram: `bounds` ascending in seconds; returns bound_count + 1 bucket counters
   * (the last is +Inf) followed by one cell with the sum in nanoseconds [inst]. NULL for more than 64
   * bounds. */
  uint64_t *(*histogram)(const kw_host *host, const char *name, const char *help, const kw_field *labels,
                         size_t label_count, const double *bounds, size_t bound_count);
} kw_metrics;

/* ---- keyway.exposition/1: the metrics text for an API plugin's /metrics ------------------------ */
#define KW_EXPOSITION "keyway.exposition/1"
typedef struct kw_exposition {
  uint32_t size, reserved;
  /* [any] Renders all metrics through the first configured [[metrics]] plugin. May take a
   * millisecond. NOT_FOUND if none is configured. */
  int32_t (*render)(const kw_host *host, kw_writer *writer, kw_error *error);
  /* [any] The media type of that text [inst], for the header Content-Type. */
  const char *(*content_type)(const kw_host *host);
} kw_exposition;

/* ---- keyway.identity/1: the configured authenticators, for transports and API plugins ---------- */
#define KW_IDENTITY "keyway.identity/1"

/* Since 1.2: the result of identify(). The caller sets `size`. */
enum { KW_CLIENT_PASSWORD_IS_TOKEN = 1 /* the password is a token, and serves as the session token */ };
/* Since 1.8. The caller may set this flag. The host then also writes empty slices to `long_session`, on any thread. Return
 * CANCELLED for those once the client has left, so that the check of its password can be skipped. */
enum { KW_CLIENT_TELLS_DEPARTURE = 2 };
enum { KW_CLIENT_NAME_BYTES_MAX = 4096 };
typedef struct kw_client {
  uint32_t size, flags; /* KW_CLIENT_ */
  uint32_t kind, len;   /* kw_caller.kind, and the length of `name` */
  uint64_t shown_at, holds_ns;
  uint64_t lifetime_ns;  /* the API plugin ends the client's open requests and watches after this time; 0: never */
  kw_credential session; /* PASSWORD: the session token. If it is empty and no flag is set, call issue_token() */
  char name[KW_CLIENT_NAME_BYTES_MAX]; /* kw_caller.name */
  /* Since 1.5. [done] Optional, set by the caller. It receives a session token that is too long for `session`, which then
   * stays empty. Without it, a session keeps fewer of the identity's groups. */
  const kw_writer *long_session;
} kw_client;

typedef struct kw_identity {
  uint32_t size, reserved;
  /* [any] See kw_authenticator; each kind of evidence goes to the chain of those that know it. Without such a one:
   * KW_OK and an empty principal for X509, else UNIMPLEMENTED. It refuses external identities: see identify(). */
  int32_t (*authenticate)(const kw_host *host, const kw_evidence *evidence, kw_principal *out,
                          kw_completion *completion);
  /* [any] See kw_authenticator. Without one that knows X509: KW_OK and *out == NULL: plain text. */
  int32_t (*tls)(const kw_host *host, const char *role, kw_tls **out, kw_error *error);
  /* [any] See kw_authenticator. Without one that knows passwords, or tokens: UNIMPLEMENTED. */
  int32_t (*seal)(const kw_host *host, kw_slice password, kw_credential *out, kw_completion *completion);
  int32_t (*issue_token)(const kw_host *host, const kw_principal *principal, kw_slice token_key,
                         kw_credential *out, kw_error *error);
  /* [any] Whose material tls() gives [inst], for messages about it: "plugin auth-mtls ([auth], keyway.toml:9)". */
  const char *(*tls_source)(const kw_host *host);
  /* [any] Since 1.2. Like authenticate(), but it also accepts external identities and tokens that are sent as a
   * password. *evidence and *out are [done]. */
  int32_t (*identify)(const kw_host *host, const kw_evidence *evidence, kw_client *out,
                      kw_completion *completion);
} kw_identity;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_HOST_H */
