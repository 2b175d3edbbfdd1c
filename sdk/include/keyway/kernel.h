/* SPDX-License-Identifier: Apache-2.0
 *
 * keyway.kernel/1: what a client-API plugin asks of the kernel. One submit() takes every kind of
 * request; watches have calls of their own. An API plugin provides keyway.api/1 and one that takes backups
 * keyway.backup/1; these tables are empty: start() and stop() are all that the host needs of them.
 *
 * A *record* is one version of a key in the wire form of mvccpb.KeyValue: fields key=1,
 * create_revision=2, mod_revision=3, version=4, value=5, lease=6 in this order, zeros left out. The
 * kernel encodes it once; plugins splice it, or read it with keyway/record.h.
 *
 * The service is granted to plugins of the sections [[api]] and [backup] alone. A node takes 65536 requests at a time;
 * what is above is done with TOO_MANY_REQUESTS. stop() of such a plugin waits for the done() of each of its requests,
 * closes its watches and waits for the CANCELED of each, and releases all replies and deliveries. */
#ifndef KEYWAY_KERNEL_H
#define KEYWAY_KERNEL_H

#include "keyway/abi.h"
#include "keyway/detail.h"

#ifdef __cplusplus
extern "C" {
#endif

#define KW_KERNEL "keyway.kernel/1"
#define KW_API "keyway.api/1"
#define KW_BACKUP "keyway.backup/1"

/* ---- requests --------------------------------------------------------------------------------- */

/* Each kind of request: KIND(constant, number, name, group), the last two as records name them. Behind it: its struct,
 * kw_..._request or kw_request itself, and what of the reply is its own. A TXN that only reads is of "reads". */
/* clang-format off */
#define KW_REQUEST_KINDS(KIND) \
  KIND(KW_REQ_RANGE, 1, "range", "reads")                                   /* range     results[0] */ \
  KIND(KW_REQ_TXN, 2, "txn", "writes")                                      /* txn       results    */ \
  KIND(KW_REQ_COMPACT, 3, "compact", "admin")                               /* compact   -          */ \
  KIND(KW_REQ_LEASE_GRANT, 4, "lease_grant", "writes")                      /* lease     lease      */ \
  KIND(KW_REQ_LEASE_REVOKE, 5, "lease_revoke", "writes")                    /* lease     -          */ \
  KIND(KW_REQ_LEASE_KEEP_ALIVE, 6, "lease_keep_alive", "reads")             /* lease     lease      */ \
  KIND(KW_REQ_LEASE_TIME_TO_LIVE, 7, "lease_time_to_live", "reads")         /* lease     lease      */ \
  KIND(KW_REQ_LEASE_LIST, 8, "lease_list", "reads")                         /* -         lease      */ \
  KIND(KW_REQ_MEMBER_LIST, 9, "member_list", "reads")                       /* -         members    */ \
  KIND(KW_REQ_MEMBER_ADD, 10, "member_add", "admin")                        /* member    members    */ \
  KIND(KW_REQ_MEMBER_REMOVE, 11, "member_remove", "admin")                  /* member    members    */ \
  KIND(KW_REQ_MEMBER_UPDATE, 12, "member_update", "admin")                  /* member    members    */ \
  KIND(KW_REQ_MEMBER_PROMOTE, 13, "member_promote", "admin")                /* member    members    */ \
  KIND(KW_REQ_STATUS, 14, "status", "reads")                                /* -         status     */ \
  KIND(KW_REQ_HASH_KV, 15, "hash_kv", "admin")                              /* compact   hash       */ \
  KIND(KW_REQ_MOVE_LEADER, 16, "move_leader", "admin")                      /* member    -          */ \
  KIND(KW_REQ_AUTH_ENABLE, 17, "auth_enable", "auth")                       /* -         -          */ \
  KIND(KW_REQ_AUTH_DISABLE, 18, "auth_disable", "auth")                     /* -         -          */ \
  KIND(KW_REQ_AUTH_STATUS, 19, "auth_status", "auth")                       /* -         auth       */ \
  KIND(KW_REQ_USER_ADD, 20, "user_add", "auth")                             /* user      -          */ \
  KIND(KW_REQ_USER_GET, 21, "user_get", "auth")                             /* user      auth       */ \
  KIND(KW_REQ_USER_LIST, 22, "user_list", "auth")                           /* -         auth       */ \
  KIND(KW_REQ_USER_DELETE, 23, "user_delete", "auth")                       /* user      -          */ \
  KIND(KW_REQ_USER_CHANGE_PASSWORD, 24, "user_change_password", "auth")     /* user      -          */ \
  KIND(KW_REQ_USER_GRANT_ROLE, 25, "user_grant_role", "auth")               /* user      -          */ \
  KIND(KW_REQ_USER_REVOKE_ROLE, 26, "user_revoke_role", "auth")             /* user      -          */ \
  KIND(KW_REQ_ROLE_ADD, 27, "role_add", "auth")                             /* role      -          */ \
  KIND(KW_REQ_ROLE_GET, 28, "role_get", "auth")                             /* role      auth       */ \
  KIND(KW_REQ_ROLE_LIST, 29, "role_list", "auth")                           /* -         auth       */ \
  KIND(KW_REQ_ROLE_DELETE, 30, "role_delete", "auth")                       /* role      -          */ \
  KIND(KW_REQ_ROLE_GRANT_PERMISSION, 31, "role_grant_permission", "auth")   /* role      -          */ \
  KIND(KW_REQ_ROLE_REVOKE_PERMISSION, 32, "role_revoke_permission", "auth") /* role      -          */ \
  KIND(KW_REQ_USER_SECRET, 33, "user_secret", "auth")                       /* user      auth       */ \
  KIND(KW_REQ_ALARM, 34, "alarm", "admin")                                  /* alarm     alarms     */ \
  KIND(KW_REQ_HASH, 35, "hash", "admin")                                    /* -         hash       */ \
  KIND(KW_REQ_DEFRAGMENT, 36, "defragment", "admin")                        /* -         -          */ \
  KIND(KW_REQ_SNAPSHOT, 37, "snapshot", "admin")                            /* snapshot  snapshot   */ \
  KIND(KW_REQ_DOWNGRADE, 38, "downgrade", "admin")                          /* downgrade -          */ \
  KIND(KW_REQ_CLUSTER_VERSION, 39, "cluster_version", "reads")              /* -         versions   */ \
  KIND(KW_REQ_FINALIZE_UPGRADE, 40, "finalize_upgrade", "admin")            /* -         versions   */ \
  KIND(KW_REQ_LIST_KEYS, 41, "list_keys", "reads")                          /* browse    listing    */ \
  KIND(KW_REQ_FIND_KEYS, 42, "find_keys", "reads")                          /* browse    listing    */ \
  KIND(KW_REQ_WHO_AM_I, 43, "who_am_i", "reads")                            /* -         auth       */ \
  KIND(KW_REQ_INSPECT_CLUSTER, 44, "inspect_cluster", "reads")              /* inspect   reports    */ \
  KIND(KW_REQ_SETTINGS_LIST, 45, "settings_list", "reads")                  /* -         rules      */ \
  KIND(KW_REQ_SETTING_SET, 46, "setting_set", "admin")                      /* setting   -          */ \
  KIND(KW_REQ_SETTING_RESET, 47, "setting_reset", "admin")                  /* setting   -          */ \
  KIND(KW_REQ_RELOAD, 48, "reload", "admin")                                /* -         reload     */ \
  KIND(KW_REQ_RULE_LIST, 49, "rule_list", "reads")                          /* rule      rules      */ \
  KIND(KW_REQ_RULE_SET, 50, "rule_set", "admin")                            /* rule      -          */ \
  KIND(KW_REQ_RULE_REMOVE, 51, "rule_remove", "admin")                      /* rule      -          */ \
  KIND(KW_REQ_QUOTA_USAGE, 52, "quota_usage", "reads")                      /* quota     quotas     */ \
  KIND(KW_REQ_REVISION_TIMES, 53, "revision_times", "reads")                /* times     times      */ \
  KIND(KW_REQ_MEMBER_DEMOTE, 54, "member_demote", "admin")                  /* member    members    */ \
  KIND(KW_REQ_FAILOVER, 55, "failover", "admin")                            /* failover  failover   */ \
  KIND(KW_REQ_CLOSE_CONNECTIONS, 56, "close_connections", "admin")          /* close     reports    */ \
  KIND(KW_REQ_RESTORE, 57, "restore", "admin")                              /* restore   rules      */
#define KW_REQUEST_KIND_(constant, number, name, group) constant = number,
enum {
  KW_REQUEST_KINDS(KW_REQUEST_KIND_)
  KW_REQ_END /* one more than the last; no kind */
};
#undef KW_REQUEST_KIND_
/* clang-format on */

enum {
  KW_REQ_SERIALIZABLE = 1, /* RANGE, TXN of ranges, MEMBER_LIST, CLUSTER_VERSION, SETTINGS_LIST: local, maybe stale */
  KW_REQ_PHYSICAL = 2,     /* COMPACT: done after the old versions are gone from the store */
  /* Since 1.4. RANGE, TXN of ranges: the plugin repeats the read after REPLY_TOO_LARGE. If an admission plugin delays it,
   * submit() lowers its reply_bytes_max before it returns, so that the plugin need not reserve memory while it waits. */
  KW_REQ_REPEATABLE = 4,
  KW_REQ_REPEATED = 8, /* since 1.4: such a repetition, which is not delayed again */
  /* Since 1.5. The client repeats the request on another member after KW_DETAIL_IMPAIRED. See KW_IMPAIRED_. */
  KW_REQ_REDIRECTABLE = 64,
  /* Since 1.5. The plugin undoes its own work for a client that has left, as when it deletes the key of a lock. The
   * request needs the client's permissions, but no admission plugin sees it. */
  KW_REQ_CLEANUP = 256,
  /* Since 1.5. USER_SECRET: the client at caller.address is logging in as `name`, which is not verified yet. */
  KW_REQ_LOGIN = 512,
  /* Since 1.5. SETTING_SET, SETTING_RESET, RULE_SET, RULE_REMOVE: if the change would stop writes or has a likely
   * mistake, the request changes nothing and fails with ABORTED. The error's text has the warnings. */
  KW_REQ_CHECKED = 1024,
  /* Since 1.5. The request comes from `keywayctl migrate`, and may change a cluster that is a read-only copy. */
  KW_REQ_MIGRATION = 16384,
  /* Since 1.5. The entries of the reply's `listing` describe history: `count` is the number of old versions that a
   * compaction can remove, and `bytes` an estimate of their size. LIST_KEYS returns the children that have any, including
   * deleted keys. QUOTA_USAGE returns one entry for each of `quotas`, followed by one for each of its `children`. */
  KW_REQ_HISTORY = 2048,
  /* Since 1.8. RANGE, TXN: the client knows that the keys of closed prefixes may be outdated, so a range that is wider than
   * such a prefix includes them. See kw_rule_request. */
  KW_REQ_ACCEPTS_CLOSED = 4096,
  /* Since 1.8. RANGE: the request comes from `keywayctl restore`, needs the role root, and reads a closed cluster too. */
  KW_REQ_RESTORING = 8192
};

/* Who asks. Each request and each watch says it; one that does not is refused. */
enum {
  KW_CALLER_ANONYMOUS = 1, /* a client, and nobody knows who */
  KW_CALLER_USER = 2,      /* a client that has shown that it is `name` */
  KW_CALLER_INTERNAL = 3,  /* no client: this node itself, a probe of its health for instance */
  /* Since 1.2: an external identity with its roles. `name` comes from kw_identity.identify(), and has at most 4096
   * bytes: the name for display, a stored user or nothing, and any number of roles, each followed by a zero byte. */
  KW_CALLER_EXTERNAL = 4
};
enum { KW_CALLER_NAME_BYTES_MAX = 248 };
typedef struct kw_caller {
  uint32_t kind;        /* KW_CALLER_ */
  uint32_t trace_bytes; /* so long is the client's traceparent (W3C Trace Context); 0: it has sent none */
  kw_slice name;        /* USER: the principal of keyway.identity/1. Else empty */
  uint64_t shown_at;    /* with a token: kw_principal.shown_at, or 1 if it is nobody's. Else 0 */
  kw_slice address;     /* where the client is, "10.0.0.7:40312", for records; may be empty. The traceparent
                           stands right behind it, and does not count in its length */
} kw_caller;

typedef struct kw_reply kw_reply;
typedef struct kw_request kw_request;

/* First member of every request. The plugin owns it; it and all it points to is pinned until done(). */
struct kw_request {
  uint32_t size; /* of the whole request struct */
  uint16_t kind; /* KW_REQ_ */
  uint16_t flags;
  uint64_t deadline_ns; /* on the host clock; 0: the kernel's own limit */
  kw_caller caller;
  /* [core] Exactly once, never inside submit(). `reply` is owned by the callee, who calls its release()
   * (any thread); NULL unless code == KW_OK. `error` is [call]. Must only hand over to a thread of the
   * plugin. */
  void (*done)(kw_request *self, int32_t code, const kw_error *error, kw_reply *reply);
  void *ctx;
  uintptr_t kernel[4]; /* scratch space of the kernel until done() */
};

/* Key ranges, everywhere: an empty `end` means the single key; the one byte 0 means every key >= key;
 * end <= key is an empty range. */
enum { KW_SORT_KEY = 0, KW_SORT_VERSION = 1, KW_SORT_CREATE = 2, KW_SORT_MOD = 3, KW_SORT_VALUE = 4 };
enum { KW_ORDER_NONE = 0, KW_ORDER_ASCEND = 1, KW_ORDER_DESCEND = 2 };
enum {
  KW_RANGE_KEYS_ONLY = 1,
  KW_RANGE_COUNT_ONLY = 2,
  KW_RANGE_NO_COUNT = 4 /* `count` may be left 0; `more` stays exact. For streamed ranges. */
};
typedef struct kw_range {
  kw_slice key, end;
  int64_t revision;                                 /* 0: the latest */
  int64_t limit;                                    /* 0: none */
  int64_t mod_min, mod_max, create_min, create_max; /* 0: off */
  uint8_t sort_target, sort_order; /* KW_SORT_, KW_ORDER_; an unknown one is INVALID_SORT_OPTION */
  uint8_t flags;                   /* KW_RANGE_ */
  uint8_t reserved[5];
} kw_range;
typedef struct kw_range_request {
  kw_request req;
  kw_range range;
  uint64_t reply_bytes_max; /* 0: none. When it has collected more, the kernel gives up: REPLY_TOO_LARGE */
} kw_range_request;

enum { KW_CMP_VERSION = 0, KW_CMP_CREATE = 1, KW_CMP_MOD = 2, KW_CMP_VALUE = 3, KW_CMP_LEASE = 4 };
enum { KW_CMP_EQUAL = 0, KW_CMP_GREATER = 1, KW_CMP_LESS = 2, KW_CMP_NOT_EQUAL = 3 };
typedef struct kw_cmp {
  kw_slice key, end; /* all keys of the range must satisfy; see etcd's Compare */
  kw_slice value;    /* KW_CMP_VALUE */
  int64_t number;    /* the others */
  uint32_t target, relation;
} kw_cmp;

enum { KW_OP_RANGE = 1, KW_OP_PUT = 2, KW_OP_DELETE = 3, KW_OP_TXN = 4 /* any other kind: KEY_NOT_FOUND */ };
enum { KW_PUT_PREV_KV = 1, KW_PUT_IGNORE_VALUE = 2, KW_PUT_IGNORE_LEASE = 4, KW_DELETE_PREV_KV = 1 };
typedef struct kw_txn kw_txn;
typedef struct kw_op {
  uint32_t kind;         /* KW_OP_ */
  uint32_t flags;        /* KW_PUT_ or KW_DELETE_ */
  kw_slice key, end;     /* PUT: key. DELETE: the range */
  kw_slice value;        /* PUT */
  int64_t lease;         /* PUT; 0: none */
  const kw_range *range; /* RANGE */
  const kw_txn *txn;     /* TXN */
} kw_op;
struct kw_txn {
  const kw_cmp *cmps;
  const kw_op *then_ops, *else_ops;
  size_t cmp_count, then_count, else_count;
};
/* A plain put or delete is a transaction of one op, without compares, flagged KW_TXN_PLAIN. */
enum { KW_TXN_PLAIN = 1 };
typedef struct kw_txn_request {
  kw_request req;
  uint64_t txn_flags;
  kw_txn txn;
  uint64_t reply_bytes_max; /* as of a range, if it does nothing but read */
} kw_txn_request;

typedef struct kw_compact_request { /* COMPACT and HASH_KV */
  kw_request req;
  int64_t revision; /* HASH_KV: 0 is the latest */
} kw_compact_request;

enum { KW_LEASE_WITH_KEYS = 1 };
typedef struct kw_lease_request {
  kw_request req;
  int64_t id;           /* GRANT: 0 lets the kernel choose */
  int64_t ttl_s;        /* GRANT */
  uint64_t lease_flags; /* TIME_TO_LIVE: KW_LEASE_WITH_KEYS */
} kw_lease_request;

typedef struct kw_member_request {
  kw_request req;
  uint64_t id;               /* all but ADD; MOVE_LEADER: the target */
  const kw_slice *peer_urls; /* ADD, UPDATE */
  size_t peer_url_count;
  uint64_t is_learner; /* ADD */
} kw_member_request;

/* A user has a name, a secret that only the authenticator understands (a hash of the password), and roles. */
enum { KW_USER_NO_PASSWORD = 1 /* ADD: nobody becomes this user by a password */ };
typedef struct kw_user_request {
  kw_request req;
  kw_slice name;
  kw_slice secret;     /* ADD, CHANGE_PASSWORD: of kw_identity.seal() */
  kw_slice role;       /* GRANT_ROLE, REVOKE_ROLE */
  uint64_t user_flags; /* ADD: KW_USER_ */
} kw_user_request;

enum { KW_PERMISSION_READ = 0, KW_PERMISSION_WRITE = 1, KW_PERMISSION_READ_WRITE = 2 };
typedef struct kw_permission {
  uint32_t kind, reserved; /* KW_PERMISSION_ */
  kw_slice key, end;       /* a range of keys */
} kw_permission;
typedef struct kw_role_request {
  kw_request req;
  kw_slice name;
  const kw_permission *permission; /* GRANT_PERMISSION; REVOKE_PERMISSION: its range alone counts */
} kw_role_request;

enum { KW_ALARM_NONE = 0, KW_ALARM_NO_SPACE = 1, KW_ALARM_CORRUPT = 2 };
enum { KW_ALARM_GET = 0, KW_ALARM_ACTIVATE = 1, KW_ALARM_DEACTIVATE = 2 };
typedef struct kw_alarm {
  uint64_t member_id;
  uint32_t kind, reserved; /* KW_ALARM_ */
} kw_alarm;
typedef struct kw_alarm_request {
  kw_request req;
  kw_alarm alarm; /* GET: member_id 0 and NONE stand for all */
  uint64_t action;
} kw_alarm_request;

enum { KW_DOWNGRADE_VALIDATE = 0, KW_DOWNGRADE_ENABLE = 1, KW_DOWNGRADE_CANCEL = 2 };
typedef struct kw_downgrade_request {
  kw_request req;
  uint64_t action;
  kw_slice version; /* "3.6" */
} kw_downgrade_request;

/* All that this member has applied, as of one moment, in chunks. The first request opens a snapshot, which has all that
 * was applied before; each further one names it and gets what follows. It stays open as long as one of its replies is
 * not released; if nothing is asked of it for a minute, it is given up: ABORTED. A member has at most four open at a
 * time, else RESOURCE_EXHAUSTED. */
enum {
  KW_SNAPSHOT_FROM_START = 1, /* once more, the same */
  KW_SNAPSHOT_SINCE = 2,      /* a new one, of whose records those of revisions before `id` are left out */
  /* Since 1.4, for INTERNAL callers. With SINCE: the records that are left out are not read either, so the store's digest
   * is not verified. Such a snapshot is not refused because others are open. */
  KW_SNAPSHOT_CHANGES_ONLY = 4,
  /* Since 1.4, for INTERNAL callers. Opens nothing. For the next 30 seconds, and as long after a restart, this member's
   * store keeps the records from revision `id` on, even if they are compacted. An `id` of 0 ends that. Only snapshots
   * show such records. The reply's `snapshot` has no items, and describes what is applied now. */
  KW_SNAPSHOT_HOLD = 8,
  /* Since 1.6. Opens a new snapshot, whose chunks state upper bounds of its records from revision `id` on. If the member
   * has to measure those records first, the first chunks have no items. */
  KW_SNAPSHOT_SIZED = 16
};
typedef struct kw_snapshot_request {
  kw_request req;
  uint64_t id; /* 0: a new one */
  uint64_t snapshot_flags;
} kw_snapshot_request;

/* Since 1.2. LIST_KEYS returns the children of `prefix`: each key that has no separator after the prefix, and each
 * prefix up to the next separator. FIND_KEYS returns the keys under `prefix` that contain `text`. Both see only the keys
 * that the caller may read, and fail with PERMISSION_DENIED if the caller may read nothing under `prefix`. */
enum { KW_FIND_IN_KEYS = 1, KW_FIND_IN_VALUES = 2, KW_FIND_IGNORE_CASE = 4 /* of ASCII letters */ };
typedef struct kw_browse_request {
  kw_request req;
  kw_slice prefix;
  kw_slice start;     /* kw_listing.next of the previous reply; empty for the first */
  kw_slice separator; /* LIST; empty: "/" */
  kw_slice text;      /* FIND: 1 to 1024 bytes */
  uint32_t limit;     /* the most entries; 0: 200. More than 1000 count as 1000 */
  uint32_t budget;    /* FIND: the most keys to examine; 0: 10,000. More than 100,000 count as 100,000 */
  uint32_t find_flags, reserved;    /* FIND: KW_FIND_ */
  const kw_slice *skipped_prefixes; /* FIND: at most 64 prefixes under which no value is searched */
  size_t skipped_prefix_count;
} kw_browse_request;

/* Since 1.2. Collects a report from each member over the peer transport, and needs no leader. The reply has `members`,
 * `reports`, `alarms` and this member's `status`. Since 1.4, if `metric_prefixes` is "top:1" to "top:4", the reports for an
 * administrator have the field "top": the ranking of clients, with prefixes of that depth. */
typedef struct kw_inspect_request {
  kw_request req;
  kw_slice metric_prefixes; /* selects metrics by name; separated by spaces, at most 1024 bytes */
} kw_inspect_request;

/* Since 1.3. A cluster setting overrides a live option of every member's configuration file. SETTING_SET and
 * SETTING_RESET need the feature "cluster-settings", and fail with BAD_SETTING or TOO_MANY_RULES. Resetting a live option
 * that has no cluster setting succeeds. RELOAD makes this member read its file again, and fails with BAD_CONFIG. These
 * requests and SETTINGS_LIST need the role root. */
typedef struct kw_setting_request {
  kw_request req;
  kw_slice name;  /* "limits.quota_bytes" */
  kw_slice value; /* SET: text in the option's syntax, "8GiB" */
} kw_setting_request;

/* Since 1.4. Lists, stores or removes the rules (kw_rule) of one kind other than KW_RULE_SETTING. These requests need the
 * role root, and no alarm blocks them. A change fails with FEATURE_NOT_ACTIVE, BAD_RULE, TOO_MANY_RULES or RULE_NOT_FOUND.
 *
 * The kernel interprets two kinds, whose values are words that are separated by spaces. The name of a quota is "prefix:" or
 * "children:", followed by the prefix. Its value is "keys=N", "bytes=N" or both, and optionally "report-only".
 *
 * Since 1.7, the name of a closed prefix is the prefix, which ends in "/". Setting "closed" closes it, setting "purged" deletes
 * the keys of a closed prefix, and removing the rule reopens it. The stored value continues with "revision=N", the revision at
 * which the prefix was closed. Writes that overlap it and reads inside it fail with PREFIX_CLOSED, and watches inside it end as
 * compacted. Until the purge, so do wider reads and watches of clients without KW_REQ_ACCEPTS_CLOSED or KW_WATCH_ACCEPTS_CLOSED. */
typedef struct kw_rule_request {
  kw_request req;
  uint32_t rule_kind, reserved; /* KW_RULE_ */
  kw_slice name;                /* SET, REMOVE */
  kw_slice value;               /* SET */
} kw_rule_request;

/* Since 1.4. Without the role root, the reply has only the prefixes that the caller may read or write entirely. */
typedef struct kw_quota_request {
  kw_request req;
  uint64_t children_max; /* how many of each rule's fullest children to return; at most 10,000 in all */
} kw_quota_request;

/* Since 1.4. Translates between revisions and times, which are microseconds since 1970. Each member notes by its own
 * clock when it applies revisions. The reply combines the notes of all reachable members. With KW_REQ_SERIALIZABLE, only
 * this member's notes are used. */
enum { KW_TIMES_REVISIONS_MAX = 100, KW_TIMES_NOTES_MAX = 4096 };
typedef struct kw_times_request {
  kw_request req;
  uint64_t time_us;         /* the time whose revision is wanted, or 0 */
  const int64_t *revisions; /* the reply gets one entry for each, in the same order */
  size_t revision_count;
  /* If this is positive, the entries are this member's next notes after that revision, at most KW_TIMES_NOTES_MAX. Each
   * stands for all revisions since the previous one. Since 1.5, the notes of all members are combined here too, and the
   * reply waits only for a majority if that gives precise times. INT64_MAX requests only now_us. */
  int64_t after_revision;
} kw_times_request;

/* Since 1.4. Acts on the member that receives it, without a quorum, and needs the role root. The reply has `members` and
 * `failover`. A refusal has the code FAILED_PRECONDITION, or UNAVAILABLE if a repetition may succeed. */
enum {
  KW_FAILOVER_STATUS = 0,
  KW_FAILOVER_PROMOTE = 1, /* this standby member asks its site to elect it, which makes the site primary */
  KW_FAILOVER_READ = 2,    /* on a fenced member: the reply's `snapshot` has the next records, or none at the end */
  KW_FAILOVER_REJOIN = 3,  /* this fenced member discards its data, restarts, and copies the new primary site's data */
  KW_FAILOVER_DISCARD = 4, /* since 1.5: this member, which awaits space, discards its data to receive a snapshot */
  KW_FAILOVER_RECOVER = 5  /* since 1.8: this member asks `voters` to elect it, which makes them the only voters */
};
typedef struct kw_failover_request {
  kw_request req;
  uint64_t action;  /* KW_FAILOVER_ */
  int64_t revision; /* READ: the first revision to read. REJOIN: this member's revision, as a confirmation */
  const uint64_t *voters; /* since 1.8. RECOVER: member IDs, including this member's */
  size_t voter_count;
} kw_failover_request;

/* Since 1.8. One step of `keywayctl restore`. It needs the role root, and the actions from FREEZE on need the feature
 * "online-recovery". docs/internals/formats.md has the layout of each body. A refusal has the code FAILED_PRECONDITION. */
enum {
  KW_RESTORE_STATUS = 0,      /* the reply has `status`, and the `rules` of the kind KW_RULE_RESTORE */
  KW_RESTORE_PREVIEW = 1,     /* the reply's `rules` name the users, roles and rules that FINISH would change */
  KW_RESTORE_START_EMPTY = 2, /* asks a waiting cluster to open. Repeat it until STATUS shows the result */
  /* For an INTERNAL caller in the section [backup], while the cluster waits. It reports whether the destination has
   * earlier data. */
  KW_RESTORE_WITNESS = 3,
  KW_RESTORE_FREEZE = 4, /* stops writes, or takes an unfinished restore over */
  KW_RESTORE_START = 5,  /* stops reads, too, and skips revisions */
  KW_RESTORE_WRITE = 6,
  KW_RESTORE_FINISH = 7, /* replaces users, roles and rules, begins a history, and opens the cluster */
  KW_RESTORE_ABORT = 8
};
typedef struct kw_restore_request {
  kw_request req;
  uint64_t action; /* KW_RESTORE_ */
  kw_slice body;
} kw_restore_request;

/* Since 1.5. Closes the connections that match all fields that are set, on every member (keyway/connections.h). It needs
 * the role root, and no leader. The reply has `members` and `reports`. A member that has done it reports {"closed":N}. */
typedef struct kw_close_request {
  kw_request req;
  kw_slice user;    /* the name for display, at most 512 bytes */
  kw_slice address; /* an IP address, a network such as "10.0.0.0/8", or "unix" */
  uint64_t spared;  /* identifies the caller's own connection to the plugin that submits the request, or 0 */
} kw_close_request;

/* ---- replies ------------------------------------------------------------------------------------ */

enum { KW_RESULT_MORE = 1, KW_RESULT_SUCCEEDED = 2 };
typedef struct kw_op_result kw_op_result;
struct kw_op_result {
  uint32_t kind;           /* KW_OP_ */
  uint32_t flags;          /* KW_RESULT_ */
  int64_t count;           /* RANGE: keys in the range; DELETE: keys deleted */
  const kw_slice *records; /* RANGE: the pairs; PUT, DELETE: the previous ones, if asked for */
  size_t record_count;
  const kw_op_result *nested; /* TXN */
  size_t nested_count;
};

typedef struct kw_member { /* one member of the cluster */
  uint64_t id;
  kw_slice name; /* empty until the member has started */
  const kw_slice *peer_urls, *client_urls;
  size_t peer_url_count, client_url_count;
  uint64_t is_learner;
} kw_member;
/* Since 1.4. MEMBER_DEMOTE makes a member a standby, and MEMBER_PROMOTE undoes that. It needs the feature "sites". */
typedef struct kw_member_site {
  kw_slice site; /* empty if the member has no site name */
  int32_t leader_priority;
  uint32_t is_standby; /* a learner that serves every request, and that is never promoted or removed automatically */
} kw_member_site;

typedef struct kw_lease_info {
  int64_t id;
  int64_t ttl_s; /* KEEP_ALIVE: 0 if it is unknown or has expired; TIME_TO_LIVE: -1 */
  int64_t granted_ttl_s;
  const kw_slice *keys; /* TIME_TO_LIVE with keys, in key order */
  size_t key_count;
  const int64_t *ids; /* LIST */
  size_t id_count;
} kw_lease_info;

typedef struct kw_status {
  uint32_t size, reserved;
  uint64_t leader, raft_index, raft_term, raft_applied_index;
  uint64_t db_bytes, db_bytes_in_use, db_bytes_quota;
  uint64_t is_learner;
  const kw_slice *errors; /* texts, such as "etcdserver: no leader" */
  size_t error_count;
  kw_slice downgrade; /* the version that a downgrade leads to, as it was asked for; empty: there is none */
  /* Since 1.5. The record of the member's history, or empty while it has no data. docs/internals/formats.md has the layout. */
  kw_slice history;
} kw_status;

typedef struct kw_hash {
  uint32_t hash, reserved;
  int64_t compact_revision, hash_revision;
} kw_hash;

typedef struct kw_auth_info {
  uint32_t size, is_enabled;
  uint64_t revision; /* grows with each change of users, roles and permissions */
  const kw_slice *names;
  size_t name_count;
  const kw_permission *permissions;
  size_t permission_count;
  /* USER_SECRET, for an INTERNAL caller only: */
  kw_slice secret;    /* as it was sealed; empty: no password */
  kw_slice token_key; /* the same on every member, random, never shown to clients */
  /* Since 1.2. WHO_AM_I: `names` and `permissions` are those of the caller's roles. */
  kw_slice caller_name; /* empty for an anonymous caller */
  uint64_t is_admin;    /* the caller has the role root, or authentication is disabled */
} kw_auth_info;

typedef struct kw_snapshot_lease {
  int64_t id, granted_ttl_s;
} kw_snapshot_lease;
typedef struct kw_snapshot_record { /* one version of a key, or its end */
  int64_t revision;
  uint32_t sub; /* counts the changes of one revision */
  uint32_t is_delete;
  kw_slice record;
} kw_snapshot_record;
typedef struct kw_snapshot_user {
  kw_slice name, secret; /* as kw_user_request has it */
  const kw_slice *roles;
  size_t role_count;
} kw_snapshot_user;
typedef struct kw_snapshot_role {
  kw_slice name;
  const kw_permission *permissions;
  size_t permission_count;
} kw_snapshot_role;
/* Since 1.3. A rule is a replicated entry outside the key space, identified by its kind and name. Names and values may be
 * binary. Code that copies rules must keep those of unknown kinds. */
enum { KW_RULE_SETTING = 1, KW_RULE_QUOTA = 2 /* since 1.4 */, KW_RULE_LIMIT = 3 /* since 1.4 */ };
enum { KW_RULE_FAILOVER = 6 }; /* since 1.4: the record of past failovers, which only the kernel writes */
enum { KW_RULE_HISTORY = 7 };  /* since 1.5: the record of kw_status.history, which only the kernel writes */
enum { KW_RULE_CLOSED_PREFIX = 8 }; /* since 1.7: see kw_rule_request */
enum { KW_RULE_RESTORE = 9 };       /* since 1.8: only the kernel writes these, and a restore leaves them out */
enum { KW_RULE_NAME_BYTES_MAX = 4096, KW_RULE_VALUE_BYTES_MAX = 65536 };
typedef struct kw_rule {
  uint32_t kind, reserved; /* KW_RULE_ */
  kw_slice name, value;
} kw_rule;
/* One chunk: of all leases, then of all members, users, roles, alarms and rules, then of all records, each in order. */
typedef struct kw_snapshot {
  uint32_t size, is_last;
  uint64_t id;
  uint64_t raft_index, raft_term;
  int64_t revision, compact_revision;
  uint64_t is_compacted; /* nothing is left of what the compaction removes */
  const kw_snapshot_lease *leases;
  size_t lease_count;
  const kw_snapshot_record *records;
  size_t record_count;
  const kw_snapshot_user *users;
  size_t user_count;
  const kw_snapshot_role *roles;
  size_t role_count;
  uint64_t is_auth_enabled, auth_revision; /* in one chunk alone; else 0 */
  uint64_t cluster_version;                /* since 1.1 */
  const kw_rule *rules;                    /* since 1.3; in no particular order */
  size_t rule_count;
  /* Since 1.4. */
  int64_t complete_revision; /* no record from this revision on has been removed by a compaction */
  /* These identify the cluster's history at the time of the reply. A recovery changes the lineage, and each data
   * directory has a random incarnation. */
  uint64_t lineage;
  const uint64_t *incarnations;
  size_t incarnation_count;
  kw_slice history; /* since 1.5: as in kw_status, at the time of the reply */
  /* Since 1.6, with KW_SNAPSHOT_SIZED: set in the last chunk, and in every chunk that has items. */
  uint64_t record_count_max, record_bytes_max;
} kw_snapshot;

/* Since 1.1: the cluster version, and the members as the answering member sees them. FINALIZE_UPGRADE raises the
 * cluster version to the newest one that every member supports, or fails with UPGRADE_NOT_READY. It cannot be undone. */
typedef struct kw_member_version {
  uint64_t id;
  kw_slice name;
  uint32_t supported; /* the newest cluster version that it reported last; 0: it has not reported */
  uint32_t is_connected;
} kw_member_version;
typedef struct kw_feature {
  kw_slice name;
  uint32_t cluster_version, reserved; /* the feature is active from this version on */
} kw_feature;
enum {
  KW_UPGRADE_NONE = 0,      /* no member is known to support a newer version */
  KW_UPGRADE_BLOCKED = 1,   /* a member is unreachable, or does not support the newer version */
  KW_UPGRADE_SCHEDULED = 2, /* all members support it, and the leader finalizes in finalize_in_ms */
  KW_UPGRADE_MANUAL = 3     /* all members support it, and only FINALIZE_UPGRADE finalizes */
};
typedef struct kw_versions {
  uint32_t size;
  uint32_t upgrade; /* KW_UPGRADE_ */
  uint32_t cluster_version, target_version;
  uint64_t finalize_in_ms;
  const kw_member_version *members;
  size_t member_count;
  const kw_feature *features;
  size_t feature_count;
} kw_versions;

enum { KW_ENTRY_IS_PREFIX = 1, KW_ENTRY_KEY_MATCHES = 2, KW_ENTRY_VALUE_MATCHES = 4 };
enum { KW_ENTRY_IS_HISTORY = 8 }; /* since 1.5: see KW_REQ_HISTORY */
typedef struct kw_key_entry {    /* since 1.2 */
  kw_slice key;                  /* a whole key, or a whole prefix that ends with the separator */
  uint32_t flags, reserved;      /* KW_ENTRY_ */
  int64_t count;                 /* the number of keys */
  int64_t bytes;                 /* LIST_KEYS: the size of their newest records */
  int64_t mod_revision, version; /* of a single key */
} kw_key_entry;
typedef struct kw_listing { /* since 1.2 */
  uint32_t size;
  uint32_t examined;           /* FIND_KEYS: the number of keys that it looked at */
  const kw_key_entry *entries; /* in key order */
  size_t entry_count;
  kw_slice next; /* the continuation token; empty in the last reply */
} kw_listing;

enum {
  KW_REPORT_OK = 0,
  KW_REPORT_TIMED_OUT = 1,
  KW_REPORT_NOT_ASKED = 2 /* other members are asked only while the feature "member-reports" is active */
};
/* Since 1.2. `json` is one object, whose fields only grow: "product", "time_ms", "revision", "is_for_admin", "status"
 * (fields of kw_status), "inventory" (as kw_kernel.plugins writes it), "metrics" (each with "name", "labels", and "value"
 * or "bounds", "counts" and "sum") and "slow_requests" (each with "kind", "code", "time_ms", "phases", and for an
 * administrator "user_hex" and "key_hex"). It comes from another machine, so parse it defensively. */
typedef struct kw_member_report {
  uint32_t state, reserved; /* KW_REPORT_ */
  kw_slice json;
} kw_member_report;

typedef struct kw_reload_info { /* since 1.3 */
  uint32_t size, reserved;
  const kw_slice *applied; /* the names of the options whose new values are in force */
  size_t applied_count;
  const kw_slice *needs_restart; /* the names of the changed options that wait for a restart */
  size_t needs_restart_count;
  const kw_slice *warnings; /* sentences for the operator */
  size_t warning_count;
} kw_reload_info;

enum { KW_QUOTA_EACH_CHILD = 1, KW_QUOTA_REPORT_ONLY = 2 };
typedef struct kw_prefix_usage { /* since 1.4 */
  kw_slice prefix;               /* a child's prefix is cut after 4096 bytes */
  int64_t keys, bytes;           /* the live keys, and the size of their newest records */
} kw_prefix_usage;
typedef struct kw_quota {      /* since 1.4 */
  uint32_t id;                 /* a checksum of the rule's name, which identifies it where the prefix is confidential */
  uint32_t flags;              /* KW_QUOTA_ */
  int64_t keys_max, bytes_max; /* 0: no limit */
  kw_prefix_usage usage;       /* EACH_CHILD: the highest figures of any child */
  uint64_t violations;         /* the writes over the limit that this member has applied or refused since it loaded the rule */
  uint64_t child_total;        /* the number of children that the rule applies to */
  const kw_prefix_usage *children; /* the fullest first */
  size_t child_count;
} kw_quota;

typedef struct kw_revision_time { /* since 1.4 */
  int64_t revision;
  uint64_t earliest_us, latest_us; /* it was written between these times; 0: unknown */
} kw_revision_time;
typedef struct kw_revision_times { /* since 1.4 */
  uint32_t size, reserved;
  int64_t revision;          /* the newest that is known to have existed at time_us; 0: none */
  uint64_t current_until_us; /* it stayed the newest until at least this time, which is at most time_us */
  uint64_t oldest_us;        /* the oldest time that has a revision, or 0 */
  const kw_revision_time *entries;
  size_t entry_count;
  uint64_t now_us;           /* since 1.5: the time of day by the clocks of the majority */
  uint64_t is_now_uncertain; /* since 1.5: no majority of the clocks agrees, or the only clock has just jumped */
} kw_revision_times;

typedef struct kw_failover_info { /* since 1.4 */
  uint32_t size, reserved;
  uint64_t leader;                /* 0: none */
  uint64_t last_term, last_index; /* of this member's last log entry */
  uint64_t epoch;                 /* grows with each failover; 0: this member has applied none */
  int64_t fork_revision;          /* the last revision that the sites shared before the failover */
  int64_t compact_revision;
  uint64_t is_fenced;
  uint64_t has_data;           /* 0 while this member waits for a snapshot, or is damaged */
  const uint64_t *reachable; /* the IDs of the healthy members that are connected to this one */
  size_t reachable_count;
  uint64_t awaits_space; /* since 1.5: this member needs a snapshot, and its disk cannot hold that beside its data */
} kw_failover_info;

struct kw_reply {
  uint32_t size;
  uint32_t succeeded; /* TXN: which branch ran */
  uint64_t cluster_id, member_id, raft_term;
  int64_t revision; /* for the response header */
  const kw_op_result *results;
  size_t result_count;
  const kw_member *members;
  size_t member_count;
  uint64_t new_member_id;
  const kw_lease_info *lease;
  const kw_status *status;
  const kw_hash *hash;
  const kw_auth_info *auth;
  const kw_alarm *alarms;
  size_t alarm_count;
  const kw_snapshot *snapshot;
  void (*release)(kw_reply *reply); /* [any] frees the reply and all it points to */
  const kw_versions *versions;      /* since 1.1 */
  const kw_listing *listing;        /* since 1.2 */
  const kw_member_report *reports;  /* since 1.2: one for each of `members` */
  const kw_rule *rules;             /* since 1.3. SETTINGS_LIST, RULE_LIST: sorted by name */
  size_t rule_count;
  const kw_reload_info *reload; /* since 1.3 */
  const kw_quota *quotas;       /* since 1.4. QUOTA_USAGE: sorted by prefix; `auth` has is_enabled */
  size_t quota_count;
  const kw_revision_times *times; /* since 1.4 */
  const kw_member_site *member_sites; /* since 1.4: one for each of `members`, or NULL */
  kw_slice primary_site;              /* since 1.4, with member_sites: the site with the most voters */
  const kw_failover_info *failover; /* since 1.4 */
};

/* ---- watches ------------------------------------------------------------------------------------ */

enum { KW_EVENT_PUT = 0, KW_EVENT_DELETE = 1 };
/* One change, shared by every watch that matches it. Lives as long as the delivery that holds it. */
typedef struct kw_event {
  uint32_t kind, reserved;
  int64_t mod_revision;
  kw_slice record; /* DELETE: a record of key and mod_revision only */
  kw_slice prev;   /* with KW_WATCH_PREV_KV the record before; absent if there is none, or compacted */
} kw_event;

enum {
  KW_WATCH_CREATED = 1,       /* first of a watch that is not refused; `revision` is the header's */
  KW_WATCH_EVENTS = 2,        /* whole revisions, in order */
  KW_WATCH_PROGRESS = 3,      /* every event up to `revision` was delivered before */
  KW_WATCH_CANCELED = 4,      /* last of a watch: by watch_close, or for `code` and `detail` */
  KW_WATCH_GROUP_PROGRESS = 5 /* to watch_progress, before the group's last CANCELED; watch_ctx is its ctx */
};
typedef struct kw_watch_batch {
  uint32_t kind; /* KW_WATCH_ */
  int32_t code;  /* CANCELED: KW_OK if asked for; else why */
  uint32_t detail, reserved;
  void *watch_ctx;
  int64_t revision;         /* of the header; EVENTS: nothing is still to come up to it */
  int64_t compact_revision; /* CANCELED for compaction */
  const kw_event *const *events;
  size_t event_count;
  uint64_t credit_bytes; /* what these events cost of the watch's credit */
} kw_watch_batch;

typedef struct kw_delivery kw_delivery;
struct kw_delivery {
  uint32_t size, reserved;
  uint64_t cluster_id, member_id, raft_term;
  const kw_watch_batch *batches; /* [release] in order */
  size_t batch_count;
  kw_delivery *next;                      /* for the receiver's queue */
  void (*release)(kw_delivery *delivery); /* [any] */
};

/* Where deliveries go: one an I/O thread, or a client. Lives until the CANCELED of its last watch was delivered. */
typedef struct kw_watch_sink {
  void *self;
  /* [core] Only hands over, once a turn at most; the receiver calls release() later, in the same order. While
   * tens of thousands of batches are not released, a watch gets more events only after its last ones were. */
  void (*deliver)(void *self, kw_delivery *delivery);
} kw_watch_sink;

enum { KW_WATCH_PREV_KV = 1, KW_WATCH_NO_PUT = 2, KW_WATCH_NO_DELETE = 4 };
/* Since 1.5. The client resumes the watch on another member after KW_DETAIL_STOPPED. See KW_IMPAIRED_. */
enum { KW_WATCH_REDIRECTABLE = 8 };
enum { KW_WATCH_ACCEPTS_CLOSED = 16 }; /* since 1.8: like KW_REQ_ACCEPTS_CLOSED */
/* Since 1.8. For a moment after a watch_progress with a `ctx`, the watch may get PROGRESS batches for later revisions. */
enum { KW_WATCH_FOLLOWS_PROGRESS = 32 };
typedef struct kw_watch {
  uint32_t size, flags;   /* KW_WATCH_PREV_KV ... */
  kw_caller caller;       /* [call] */
  kw_slice key, end;      /* [call] */
  int64_t start_revision; /* 0: from the next change on */
  uint64_t credit_bytes;  /* bytes of events that may be on their way; see watch_credit */
  const kw_watch_sink *sink;
  void *ctx; /* comes back in each batch; untouched after CANCELED */
} kw_watch;

/* Since 1.5. Why a member sends its clients elsewhere. It then refuses the REDIRECTABLE requests and watches; others wait.
 * Such a refusal always means that the request had no effect. Treat an unknown value like KW_IMPAIRED_CUT_OFF. */
enum {
  KW_IMPAIRED_NONE = 0,
  /* The member may serve again at any moment. */
  KW_IMPAIRED_STARTING = 1,
  KW_IMPAIRED_CATCHING_UP = 2,
  KW_IMPAIRED_NO_LEADER = 3,  /* an election is under way, or the quorum is lost */
  KW_IMPAIRED_RECOVERING = 4, /* only release 0.5 reports it */
  /* The member has a fault. A fenced member refuses all requests and watches. */
  KW_IMPAIRED_CUT_OFF = 5, /* the member has no leader, but the others may have one */
  KW_IMPAIRED_LOG_STALLED = 6, /* at first, all requests are served while that works */
  KW_IMPAIRED_APPLY_STALLED = 7,
  KW_IMPAIRED_FENCED = 8
};

/* Since 1.8. Why the whole cluster refuses requests for data. Logins, status and membership changes still work. */
enum {
  KW_CLOSED_NONE = 0,
  KW_CLOSED_WAITING = 1,  /* the cluster is new, and earlier data may exist */
  KW_CLOSED_FROZEN = 2,   /* a restore has stopped the writes. Reads, watches and snapshots still work */
  KW_CLOSED_RESTORING = 3 /* a restore is replacing the keys */
};

/* State of this node, kept current by the kernel; read with relaxed atomic loads, [any]. */
typedef struct kw_node_state {
  uint32_t size, reserved;
  uint64_t cluster_id, member_id, leader_id /* 0: none */, raft_term;
  int64_t revision;
  uint64_t is_learner;
  uint64_t leader_lost_ns; /* host clock when the leader was lost; 0 while there is one */
  uint64_t serving;        /* 1 once this node has joined and applied what it had at start */
  uint64_t corrupt;        /* 1 while the alarm CORRUPT is on: see kw_status.errors */
  uint64_t no_space;       /* 1 while the alarm NOSPACE is on */
  /* Since ABI 1.2. */
  uint64_t loading;      /* 1 while the node still reads its store at startup; requests wait until then */
  uint64_t safe_to_stop; /* 1 if stopping this node now would not cost the cluster its quorum */
  uint64_t is_read_replica; /* 1 if this learner serves every request, as a follower does */
  /* Since ABI 1.3. */
  uint64_t request_bytes_max; /* the value of limits.request_bytes_max that is in force */
  /* Since ABI 1.5. */
  uint64_t short_of_memory; /* 1 while this node is near its memory limit; plugins should then hold less for each client */
  uint64_t impairment;        /* since 1.5: KW_IMPAIRED_; it may be 0 before `serving` is 1 */
  uint64_t closed;            /* since 1.8: KW_CLOSED_; the node is not ready unless this is 0 */
} kw_node_state;

typedef struct kw_observed kw_observed; /* keyway/observer.h */

typedef struct kw_kernel {
  uint32_t size, reserved;
  /* [any] Takes requests; done() never runs inside. After stop began: done with UNAVAILABLE. */
  void (*submit)(const kw_host *host, kw_request *const *requests, size_t request_count);
  /* [any] Opens a watch and returns its id at once; all outcomes come through the sink. */
  uint64_t (*watch_open)(const kw_host *host, const kw_watch *watch);
  /* [any] Gives back credit after events have left for the client. More come as long as any is left. */
  void (*watch_credit)(const kw_host *host, uint64_t watch_id, uint64_t bytes);
  /* [any] One GROUP_PROGRESS with `ctx` if all open ones of `watch_ids` [call] are at the current revision, else nothing.
   * It may come after the CREATED of a newer watch. With one id and ctx == NULL: a PROGRESS batch of that watch. */
  void (*watch_progress)(const kw_host *host, const kw_watch_sink *sink, const uint64_t *watch_ids,
                         size_t watch_count, void *ctx);
  /* [any] Ends a watch; a CANCELED batch is its last. */
  void (*watch_close)(const kw_host *host, uint64_t watch_id);
  const kw_node_state *(*state)(const kw_host *host); /* [any] [inst] */
  /* [any] Writes one JSON object: the plugins of this node and their effective options, those with a
   * secret masked. For people and tools; its fields only grow. The call names no caller, so the options are left out unless
   * authentication is known to be disabled. The role root finds them in the reports of KW_REQ_INSPECT_CLUSTER. */
  int32_t (*plugins)(const kw_host *host, kw_writer *writer);
  /* [any] Keeps an event's `record` or `prev` (whole, not absent) beyond its delivery, until release_record() was
   * called as often. For events that wait for a slow client: whoever waits, there is one copy. */
  void (*hold_record)(const kw_host *host, kw_slice record);
  void (*release_record)(const kw_host *host, kw_slice record);
  /* [any] Tells the observers (keyway/observer.h) of what the plugin has ended by itself: LOGIN, REFUSED. Copies what
   * it keeps, and fills in when that was. Since 1.8, the plugin may give the arrival in at_ns[KW_AT_SUBMIT]. */
  void (*observe)(const kw_host *host, const kw_observed *request);
} kw_kernel;

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_KERNEL_H */
