/* SPDX-License-Identifier: Apache-2.0
 *
 * Since 1.4. keyway.admission/1 lets the plugin of an [[admission]] section pass, delay or refuse clients' requests before
 * the kernel sees them. It covers every API plugin. Plugins are asked in the order of their sections, and each must pass
 * a request. They start before the API plugins and stop after the kernel.
 *
 * A plugin sees requests of the kinds RANGE, TXN (which includes puts and deletes), LEASE_GRANT, LEASE_REVOKE,
 * LEASE_TIME_TO_LIVE, LEASE_LIST, LIST_KEYS and FIND_KEYS. It sees the other kinds only with KW_ADMISSION_SEES_ALL. It
 * never sees requests of INTERNAL callers, requests with KW_REQ_CLEANUP, or a read of the single key "health", which is
 * etcd's health check.
 *
 * A plugin that enforces an access policy implements authorize(), which has none of these gaps and may answer later.
 *
 * The caller is authenticated but not yet authorized, and the request is not yet validated. Each member decides for its
 * own clients, so all members need the same plugins. */
#ifndef KEYWAY_ADMISSION_H
#define KEYWAY_ADMISSION_H

#include "keyway/abi.h"
#include "keyway/kernel.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_ADMISSION "keyway.admission/1"

/* Under overload, a member gives a larger share of its time to requests of a higher priority. */
enum { KW_PRIORITY_NORMAL = 0, KW_PRIORITY_LOW = 1, KW_PRIORITY_HIGH = 2 };

typedef struct kw_admission_query {
  uint32_t size, reserved;
  const kw_request *request; /* [call] Cast it to the struct of its kind. */
  uint64_t request_bytes;    /* The size of its keys and values. */
  uint64_t now_ns;           /* On the host clock. */
  uint64_t
      waited_ns;  /* The time since this plugin first delayed the request. It is 0 only in the first call. */
  uint64_t queue; /* The queue that the request has waited in, or 0. */
} kw_admission_query;

/* The host sets `size` and the priority so far, and zeroes the other fields. */
typedef struct kw_admission_verdict {
  uint32_t size;
  uint32_t priority; /* KW_PRIORITY_ */
  /* If this is not 0, the host holds the request and calls admit() again after this time, or after a minute. It ends a held request whose
   * deadline passes or whose client leaves. It does not delay a request with the flag KW_REQ_REPEATED, unless the
   * plugin has authorize(). */
  uint64_t delay_ns;
  /* If this is not 0, the request waits with all others that the plugin has sent to this queue. The host asks only about
   * the first request of a queue, and about the next one as soon as that has left. Connections take turns. If the number
   * is the 64-bit FNV-1a hash of a rule's name, the host names that rule when a request times out in the queue. */
  uint64_t queue;
  /* The most requests in that queue. Beyond it, the host refuses a request with RESOURCE_EXHAUSTED and the text that
   * admit() has left in `error`. With 0, only the host's limit of 65,536 held requests applies. */
  uint64_t queue_requests_max;
} kw_admission_verdict;

/* A request has ended, with any result. */
typedef struct kw_admission_cost {
  uint32_t size;
  int32_t code;              /* KW_OK, or why it failed. */
  const kw_request *request; /* [call] */
  uint64_t request_bytes;
  uint64_t response_bytes;
  uint64_t visited_keys;
  uint64_t now_ns;
  uint64_t rewritten_bytes; /* Since 1.5. The values that puts with KW_PUT_IGNORE_VALUE have stored again. */
} kw_admission_cost;

/* Events are being delivered to a watch. */
typedef struct kw_admission_delivery {
  uint32_t size, reserved;
  kw_caller caller;  /* [call] The address has no digits after its last colon. */
  kw_slice key, end; /* [call] The watched range. */
  uint64_t event_count;
  uint64_t event_bytes;
  uint64_t now_ns;
} kw_admission_delivery;

/* Since 1.5. What a request does with keys. Whatever reveals a key includes READ, so a policy hides a key by denying READ. */
enum {
  /* A read of any form, a comparison, prev_kv, ignore_value, ignore_lease, a watch, a listing, a search, a snapshot... */
  KW_VERB_READ = 1,
  KW_VERB_PUT = 2,
  KW_VERB_DELETE = 3, /* Also the revocation of the key's lease, and a put with a lease, which can expire. */
  KW_VERB_WATCH = 4,
  KW_VERB_RENEW = 5,  /* The renewal of the key's lease. */
  KW_VERB_COMPACT = 6 /* The removal of old versions. Deny a verb that you do not know. */
};
typedef struct kw_key_access {
  uint32_t verb, reserved; /* KW_VERB_ */
  kw_slice key, end;       /* As in kw_range, but never an empty range. */
} kw_key_access;

/* Since 1.5. The question to a policy. It and all that it points to are [call], even if the answer comes later. */
enum {
  KW_POLICY_AUTH_ENABLED = 1,
  /* The caller's session had no space for all groups. `groups` has only those that `group_roles` names. */
  KW_POLICY_GROUPS_INCOMPLETE = 2
};
typedef struct kw_policy_query {
  uint32_t size, flags;           /* KW_POLICY_ */
  kw_slice operation;             /* The name of the request's kind in KW_REQUEST_KINDS, or "watch". */
  const kw_request *request;      /* NULL for a watch. */
  uint32_t caller_kind, reserved; /* KW_CALLER_ANONYMOUS, KW_CALLER_USER or KW_CALLER_EXTERNAL. */
  kw_slice user;                  /* The name as the audit log has it. It is empty for an anonymous caller. */
  kw_slice host;                  /* The client's address without its port. It may be empty. */
  const kw_slice *groups;         /* The groups that the authenticator reported for an external identity. */
  size_t group_count;
  const kw_slice *roles; /* The roles of the stored user, and those that the identity is mapped to. */
  size_t role_count;
  /* All keys that the request may reveal or change, in both branches of a transaction. It may be empty. */
  const kw_key_access *accesses;
  size_t access_count;
  uint64_t now_ns;
  uint64_t deadline_ns; /* At most 5 seconds away. Without an answer by then, the host refuses. */
} kw_policy_query;

/* The host sets all fields. */
typedef struct kw_policy_decision {
  uint32_t size, reserved;
  /* After this time, but at most once a second, the host asks again about an open watch. If the plugin leaves the host's
   * value, it asks again only when policy_version() or the cluster's users change. 0 means the same only if the plugin's
   * headers or the host are older than 1.8. */
  uint64_t lifetime_ns;
} kw_policy_decision;

/* kw_admission.caps. NEEDS_RULES: the host calls admit(), charge() and pace_watch() only while there are rules. */
enum { KW_ADMISSION_NEEDS_RULES = 1 };
/* Since 1.5. admit() also sees lease renewals, logins (KW_REQ_LOGIN) and all other kinds. Within a queue, each of these
 * kinds waits separately. So that an administrator cannot be locked out, the host overrules the plugin in these cases:
 * - It passes the logins of users with the role root, and their requests other than those for keys and leases.
 * - While authentication is disabled, it passes administrative changes, and refuses only requests for keys and leases. */
enum { KW_ADMISSION_SEES_ALL = 2 };

typedef struct kw_admission {
  uint32_t size, caps;
  /* [any] Returns KW_OK to pass the request, or to delay it if verdict->delay_ns is set. Any other code refuses it, and the
   * client receives that code and the text of `error`. It runs on the API plugins' threads, so it must be fast.
   * Since 1.5 it is optional for a plugin that has authorize(). */
  int32_t (*admit)(kw_plugin *plugin, const kw_admission_query *query, kw_admission_verdict *verdict,
                   kw_error *error);
  /* [core] Optional. Receives the cost of each request that all plugins have passed. */
  void (*charge)(kw_plugin *plugin, const kw_admission_cost *cost);
  /* [core] Optional. Returns the time in nanoseconds for which the watch gets no further events, or 0. The host pauses it
   * for at most a minute. It catches up afterwards. It loses no event, but a compaction can end it. */
  uint64_t (*pace_watch)(kw_plugin *plugin, const kw_admission_delivery *delivery);
  /* [any] Optional, serial, and may take milliseconds. Receives all rules of the kind KW_RULE_LIMIT [call] at the start and
   * after each change. Returns KW_OK if the plugin enforces them. Afterwards the host resumes all paused watches, and
   * asks again about the first request of each queue. */
  int32_t (*set_rules)(kw_plugin *plugin, const kw_rule *rules, size_t rule_count);
  /* Since 1.5. [core] Optional. Decides about a watch [call] that is being opened. KW_OK accepts it, and the plugin may set
   * `*pause_ns` to hold back its first events, as with pace_watch(). Any other code refuses it. After a change of rules or
   * permissions, the host asks again about each open watch, with a start_revision of 0, and ignores `*pause_ns`. */
  int32_t (*admit_watch)(kw_plugin *plugin, const kw_watch *watch, uint64_t now_ns, uint64_t *pause_ns);
  /* Since 1.5. [any] Optional, and must not block. Decides about a request or a watch that admit() of all plugins has
   * passed. KW_OK allows it, although the caller still needs the permissions of its roles. PERMISSION_DENIED denies it, and
   * the client receives the text of `error`. Any other code means that there is no decision, and refuses it too.
   * To answer later, return KW_PENDING and call done(), from any thread and before stop() returns. `decision` is [done], and
   * `error` is [call]. An answer after the deadline is ignored.
   *
   * `caps` has no effect on it. The host asks about everything that a client does, except for logins, the requests of the
   * stored user root while authentication is enabled, requests with KW_REQ_CLEANUP, and these queries, which name no key:
   * STATUS, MEMBER_LIST, CLUSTER_VERSION, AUTH_STATUS, WHO_AM_I, and the listing of alarms. */
  int32_t (*authorize)(kw_plugin *plugin, const kw_policy_query *query, kw_policy_decision *decision,
                       kw_completion *completion, kw_error *error);
  /* Since 1.5. [any] Optional. The host calls it ten times a second while watches are open, and asks authorize() again
   * about each of them when the result has changed. */
  uint64_t (*policy_version)(kw_plugin *plugin);
} kw_admission;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_ADMISSION_H */
