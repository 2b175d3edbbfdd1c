/* SPDX-License-Identifier: Apache-2.0
 *
 * The kernel's error details as etcd tells them: code of gRPC and literal text, which etcd's clients compare byte by
 * byte. For API plugins that speak etcd's protocol, and for those whose own protocol has room for a text. */
#ifndef KEYWAY_ETCD_ERROR_H
#define KEYWAY_ETCD_ERROR_H

#include "keyway/abi.h"
#include "keyway/detail.h"

#ifdef __cplusplus
extern "C" {
#endif

typedef struct kw_etcd_error {
  uint32_t detail; /* KW_DETAIL_ */
  int32_t code;    /* KW_, which is the number of gRPC */
  const char *text;
} kw_etcd_error;

/* [static] What etcd answers for `detail`; NULL if etcd has no such error: then the code and the text that came with it
 * say it. etcd sends two of its errors without a status (too many requests, not enough started members), so their code
 * is UNKNOWN. */
static inline const kw_etcd_error *kw_find_etcd_error(uint32_t detail) {
  static const kw_etcd_error kErrors[] = {
      {KW_DETAIL_EMPTY_KEY, KW_INVALID_ARGUMENT, "etcdserver: key is not provided"},
      {KW_DETAIL_KEY_NOT_FOUND, KW_INVALID_ARGUMENT, "etcdserver: key not found"},
      {KW_DETAIL_VALUE_PROVIDED, KW_INVALID_ARGUMENT, "etcdserver: value is provided"},
      {KW_DETAIL_LEASE_PROVIDED, KW_INVALID_ARGUMENT, "etcdserver: lease is provided"},
      {KW_DETAIL_TOO_MANY_OPS, KW_INVALID_ARGUMENT, "etcdserver: too many operations in txn request"},
      {KW_DETAIL_DUPLICATE_KEY, KW_INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"},
      {KW_DETAIL_INVALID_SORT_OPTION, KW_INVALID_ARGUMENT, "etcdserver: invalid sort option"},
      {KW_DETAIL_COMPACTED, KW_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"},
      {KW_DETAIL_FUTURE_REVISION, KW_OUT_OF_RANGE,
       "etcdserver: mvcc: required revision is a future revision"},
      {KW_DETAIL_NO_SPACE, KW_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"},
      {KW_DETAIL_REQUEST_TOO_LARGE, KW_INVALID_ARGUMENT, "etcdserver: request is too large"},
      {KW_DETAIL_TOO_MANY_REQUESTS, KW_UNKNOWN, "etcdserver: too many requests"},
      {KW_DETAIL_REPLY_TOO_LARGE, KW_RESOURCE_EXHAUSTED,
       "grpc: trying to send message larger than max (2147483647)"},
      {KW_DETAIL_LEASE_NOT_FOUND, KW_NOT_FOUND, "etcdserver: requested lease not found"},
      {KW_DETAIL_LEASE_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: lease already exists"},
      {KW_DETAIL_LEASE_TTL_TOO_LARGE, KW_OUT_OF_RANGE, "etcdserver: too large lease TTL"},
      {KW_DETAIL_MEMBER_NOT_FOUND, KW_NOT_FOUND, "etcdserver: member not found"},
      {KW_DETAIL_MEMBER_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: member ID already exist"},
      {KW_DETAIL_PEER_URL_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"},
      {KW_DETAIL_MEMBER_BAD_URLS, KW_INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"},
      {KW_DETAIL_MEMBER_NOT_LEARNER, KW_FAILED_PRECONDITION, "etcdserver: can only promote a learner member"},
      {KW_DETAIL_LEARNER_NOT_READY, KW_FAILED_PRECONDITION,
       "etcdserver: can only promote a learner member which is in sync with leader"},
      {KW_DETAIL_NO_TRANSPORT, KW_FAILED_PRECONDITION,
       "keyway: this node has no [transport] plugin: install transport-tcp, and restart it"},
      {KW_DETAIL_TOO_MANY_LEARNERS, KW_FAILED_PRECONDITION,
       "etcdserver: too many learner members in cluster"},
      {KW_DETAIL_NOT_ENOUGH_STARTED_MEMBERS, KW_UNKNOWN,
       "etcdserver: re-configuration failed due to not enough started members"},
      {KW_DETAIL_UNHEALTHY_CLUSTER, KW_UNAVAILABLE, "etcdserver: unhealthy cluster"},
      {KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER, KW_FAILED_PRECONDITION,
       "etcdserver: rpc not supported for learner"},
      {KW_DETAIL_NO_LEADER, KW_UNAVAILABLE, "etcdserver: no leader"},
      {KW_DETAIL_NOT_LEADER, KW_FAILED_PRECONDITION, "etcdserver: not leader"},
      {KW_DETAIL_LEADER_CHANGED, KW_UNAVAILABLE, "etcdserver: leader changed"},
      {KW_DETAIL_TIMEOUT, KW_UNAVAILABLE, "etcdserver: request timed out"},
      {KW_DETAIL_TIMEOUT_LEADER_FAILED, KW_UNAVAILABLE,
       "etcdserver: request timed out, possibly due to previous leader failure"},
      {KW_DETAIL_STOPPED, KW_UNAVAILABLE, "etcdserver: server stopped"},
      {KW_DETAIL_CORRUPT, KW_DATA_LOSS, "etcdserver: corrupt cluster"},
      {KW_DETAIL_BAD_LEADER_TRANSFEREE, KW_FAILED_PRECONDITION, "etcdserver: bad leader transferee"},
      {KW_DETAIL_NOT_PRIMARY_LESSOR, KW_UNKNOWN, "not a primary lessor"},
      {KW_DETAIL_WRONG_DOWNGRADE_VERSION, KW_INVALID_ARGUMENT,
       "etcdserver: wrong downgrade target version format"},
      {KW_DETAIL_INVALID_DOWNGRADE_TARGET, KW_INVALID_ARGUMENT,
       "etcdserver: invalid downgrade target version"},
      {KW_DETAIL_DOWNGRADE_IN_PROCESS, KW_FAILED_PRECONDITION,
       "etcdserver: cluster has a downgrade job in progress"},
      {KW_DETAIL_NO_INFLIGHT_DOWNGRADE, KW_FAILED_PRECONDITION, "etcdserver: no inflight downgrade job"},
      {KW_DETAIL_ROOT_USER_NOT_EXIST, KW_FAILED_PRECONDITION, "etcdserver: root user does not exist"},
      {KW_DETAIL_ROOT_ROLE_NOT_EXIST, KW_FAILED_PRECONDITION,
       "etcdserver: root user does not have root role"},
      {KW_DETAIL_USER_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: user name already exists"},
      {KW_DETAIL_USER_EMPTY, KW_INVALID_ARGUMENT, "etcdserver: user name is empty"},
      {KW_DETAIL_USER_NOT_FOUND, KW_FAILED_PRECONDITION, "etcdserver: user name not found"},
      {KW_DETAIL_ROLE_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: role name already exists"},
      {KW_DETAIL_ROLE_NOT_FOUND, KW_FAILED_PRECONDITION, "etcdserver: role name not found"},
      {KW_DETAIL_ROLE_EMPTY, KW_INVALID_ARGUMENT, "etcdserver: role name is empty"},
      {KW_DETAIL_AUTH_FAILED, KW_INVALID_ARGUMENT,
       "etcdserver: authentication failed, invalid user ID or password"},
      {KW_DETAIL_PERMISSION_NOT_GIVEN, KW_INVALID_ARGUMENT, "etcdserver: permission not given"},
      {KW_DETAIL_PERMISSION_DENIED, KW_PERMISSION_DENIED, "etcdserver: permission denied"},
      {KW_DETAIL_ROLE_NOT_GRANTED, KW_FAILED_PRECONDITION, "etcdserver: role is not granted to the user"},
      {KW_DETAIL_PERMISSION_NOT_GRANTED, KW_FAILED_PRECONDITION,
       "etcdserver: permission is not granted to the role"},
      {KW_DETAIL_AUTH_NOT_ENABLED, KW_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"},
      {KW_DETAIL_INVALID_AUTH_TOKEN, KW_UNAUTHENTICATED, "etcdserver: invalid auth token"},
      {KW_DETAIL_INVALID_AUTH_MANAGEMENT, KW_INVALID_ARGUMENT, "etcdserver: invalid auth management"},
      {KW_DETAIL_AUTH_OLD_REVISION, KW_INVALID_ARGUMENT, "etcdserver: revision of auth store is old"},
      {KW_DETAIL_WATCH_EMPTY_RANGE, KW_INVALID_ARGUMENT, "mvcc: watcher range is empty"},
  };
  for (size_t i = 0; i < sizeof kErrors / sizeof *kErrors; ++i) {
    if (kErrors[i].detail == detail) return &kErrors[i];
  }
  return NULL;
}

#ifdef __cplusplus
}
#endif
#endif /* KEYWAY_ETCD_ERROR_H */
