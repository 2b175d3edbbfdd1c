/* SPDX-License-Identifier: Apache-2.0
 *
 * kw_error.detail: the exact reason behind a code. Closed list, grows at the end; an API plugin maps
 * a number to its own protocol's text (api-etcd: etcd's literal error strings). */
#ifndef KEYWAY_DETAIL_H
#define KEYWAY_DETAIL_H

enum {
  KW_DETAIL_NONE = 0,
  /* keys, values, transactions */
  KW_DETAIL_EMPTY_KEY = 1,
  KW_DETAIL_KEY_NOT_FOUND = 2, /* ignore_value or ignore_lease on a missing key; an unset txn op */
  KW_DETAIL_VALUE_PROVIDED = 3,
  KW_DETAIL_LEASE_PROVIDED = 4,
  KW_DETAIL_TOO_MANY_OPS = 5,
  KW_DETAIL_DUPLICATE_KEY = 6,
  KW_DETAIL_INVALID_SORT_OPTION = 7,
  KW_DETAIL_COMPACTED = 8,
  KW_DETAIL_FUTURE_REVISION = 9,
  KW_DETAIL_NO_SPACE = 10,
  KW_DETAIL_REQUEST_TOO_LARGE = 11,
  KW_DETAIL_TOO_MANY_REQUESTS = 12,
  KW_DETAIL_REPLY_TOO_LARGE = 13, /* longer than the request's reply_bytes_max */
  KW_DETAIL_QUOTA_EXCEEDED = 14,  /* since 1.4: the storage quota of a prefix, which the text names */
  KW_DETAIL_NOT_ADMITTED = 15,    /* since 1.4: an admission plugin refused the request, or delayed it too long */
  KW_DETAIL_PREFIX_CLOSED = 16,   /* since 1.7: the request touches a closed prefix, which the text names */
  /* leases */
  KW_DETAIL_LEASE_NOT_FOUND = 20,
  KW_DETAIL_LEASE_EXISTS = 21,
  KW_DETAIL_LEASE_TTL_TOO_LARGE = 22,
  /* members */
  KW_DETAIL_MEMBER_NOT_FOUND = 30,
  KW_DETAIL_MEMBER_EXISTS = 31,
  KW_DETAIL_PEER_URL_EXISTS = 32,
  KW_DETAIL_MEMBER_BAD_URLS = 33,
  KW_DETAIL_MEMBER_NOT_LEARNER = 34,
  KW_DETAIL_LEARNER_NOT_READY = 35,
  KW_DETAIL_TOO_MANY_LEARNERS = 36,
  KW_DETAIL_NOT_ENOUGH_STARTED_MEMBERS = 37,
  KW_DETAIL_UNHEALTHY_CLUSTER = 38,
  KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER = 39,
  KW_DETAIL_NO_TRANSPORT = 40, /* this member has no plugin to talk to others with */
  /* cluster */
  KW_DETAIL_NO_LEADER = 50,
  KW_DETAIL_NOT_LEADER = 51,
  KW_DETAIL_LEADER_CHANGED = 52,
  KW_DETAIL_TIMEOUT = 53,
  KW_DETAIL_TIMEOUT_LEADER_FAILED = 54,
  KW_DETAIL_STOPPED = 55,
  KW_DETAIL_CORRUPT = 56,
  KW_DETAIL_BAD_LEADER_TRANSFEREE = 57,
  KW_DETAIL_NOT_PRIMARY_LESSOR = 58,
  KW_DETAIL_WRONG_DOWNGRADE_VERSION = 59, /* not of the form major.minor */
  KW_DETAIL_INVALID_DOWNGRADE_TARGET = 60,
  KW_DETAIL_DOWNGRADE_IN_PROCESS = 61,
  KW_DETAIL_NO_INFLIGHT_DOWNGRADE = 62,
  KW_DETAIL_FEATURE_NOT_ACTIVE = 63, /* since 1.1: the request needs a newer cluster version */
  KW_DETAIL_UPGRADE_NOT_READY = 64,  /* since 1.1: a member is unreachable, or runs an older release */
  KW_DETAIL_BAD_SETTING = 65,        /* since 1.3: not a live option, or not a valid value for it */
  KW_DETAIL_TOO_MANY_RULES = 66,     /* since 1.3: the table of rules is full */
  KW_DETAIL_BAD_RULE = 67,           /* since 1.4: an unknown kind, or an invalid name or value */
  KW_DETAIL_RULE_NOT_FOUND = 68,     /* since 1.4 */
  KW_DETAIL_IMPAIRED = 69,           /* since 1.5: the request had no effect, and another member may serve it */
  /* watches */
  KW_DETAIL_WATCH_EMPTY_RANGE = 70,
  /* users and roles */
  KW_DETAIL_ROOT_USER_NOT_EXIST = 100,
  KW_DETAIL_ROOT_ROLE_NOT_EXIST = 101,
  KW_DETAIL_USER_EXISTS = 102,
  KW_DETAIL_USER_EMPTY = 103, /* no user's name in a change; or nobody knows who asks, and it matters */
  KW_DETAIL_USER_NOT_FOUND = 104,
  KW_DETAIL_ROLE_EXISTS = 105,
  KW_DETAIL_ROLE_NOT_FOUND = 106,
  KW_DETAIL_ROLE_EMPTY = 107,
  KW_DETAIL_AUTH_FAILED = 108,
  KW_DETAIL_PERMISSION_NOT_GIVEN = 109,
  KW_DETAIL_PERMISSION_DENIED = 110,
  KW_DETAIL_ROLE_NOT_GRANTED = 111,
  KW_DETAIL_PERMISSION_NOT_GRANTED = 112,
  KW_DETAIL_AUTH_NOT_ENABLED = 113,
  KW_DETAIL_INVALID_AUTH_TOKEN = 114,
  KW_DETAIL_INVALID_AUTH_MANAGEMENT = 115,
  KW_DETAIL_AUTH_OLD_REVISION = 116,
  KW_DETAIL_REASON_IS_PUBLIC = 117, /* since 1.2: the client may see why an authenticator refused it */
  /* plugins and files */
  KW_DETAIL_ABI_MISMATCH = 90,
  KW_DETAIL_BAD_CONFIG = 91,
  /* Since 1.1. The node chooses its exit code and its advice by these, and by NO_SPACE for a full disk. */
  KW_DETAIL_NO_MEMORY = 92,
  KW_DETAIL_DIRECTORY_LOCKED = 93, /* another process uses the plugin's directory */
  KW_DETAIL_FORMAT_TOO_NEW = 94    /* a newer release wrote the data, which was left untouched */
};

#endif /* KEYWAY_DETAIL_H */
