/* SPDX-License-Identifier: Apache-2.0
 *
 * The layout of every public struct on 64-bit Linux. Written by make_layout_test.py, reviewed
 * as a diff: offsets never change, structs grow only at the end. */
/* clang-format off */
#include <keyway/abi.h>
#include <keyway/admission.h>
#include <keyway/authenticator.h>
#include <keyway/cancel.h>
#include <keyway/checker.h>
#include <keyway/connections.h>
#include <keyway/crc32c.h>
#include <keyway/descriptor.h>
#include <keyway/detail.h>
#include <keyway/entry.h>
#include <keyway/error.h>
#include <keyway/etcd_error.h>
#include <keyway/host.h>
#include <keyway/http.h>
#include <keyway/inner.h>
#include <keyway/kernel.h>
#include <keyway/keys.h>
#include <keyway/kv_store.h>
#include <keyway/live.h>
#include <keyway/log_store.h>
#include <keyway/manifest.h>
#include <keyway/observer.h>
#include <keyway/option.h>
#include <keyway/record.h>
#include <keyway/recorder.h>
#include <keyway/transport.h>

#define LAYOUT(type, field, offset, bytes)                              \
  _Static_assert(offsetof(type, field) == (offset), #type "." #field);  \
  _Static_assert(sizeof(((type *)0)->field) == (bytes), #type "." #field " size")
#define SIZE(type, bytes, align)                              \
  _Static_assert(sizeof(type) == (bytes), #type " size");     \
  _Static_assert(_Alignof(type) == (align), #type " align")

/* ---- abi.h */

SIZE(kw_slice, 16, 8);
LAYOUT(kw_slice, ptr, 0, 8);
LAYOUT(kw_slice, len, 8, 8);

SIZE(kw_error, 256, 4);
LAYOUT(kw_error, size, 0, 4);
LAYOUT(kw_error, code, 4, 4);
LAYOUT(kw_error, detail, 8, 4);
LAYOUT(kw_error, reserved, 12, 4);
LAYOUT(kw_error, text, 16, 240);

SIZE(kw_writer, 16, 8);
LAYOUT(kw_writer, self, 0, 8);
LAYOUT(kw_writer, write, 8, 8);

SIZE(kw_completion, 32, 8);
LAYOUT(kw_completion, done, 0, 8);
LAYOUT(kw_completion, ctx, 8, 8);
LAYOUT(kw_completion, callee, 16, 16);

SIZE(kw_config_field, 32, 8);
LAYOUT(kw_config_field, key, 0, 8);
LAYOUT(kw_config_field, type, 8, 8);
LAYOUT(kw_config_field, fallback, 16, 8);
LAYOUT(kw_config_field, doc, 24, 8);

SIZE(kw_live_option, 16, 8);
LAYOUT(kw_live_option, key, 0, 8);
LAYOUT(kw_live_option, flags, 8, 8);

SIZE(kw_config_item, 32, 8);
LAYOUT(kw_config_item, key, 0, 8);
LAYOUT(kw_config_item, value, 8, 16);
LAYOUT(kw_config_item, line, 24, 4);
LAYOUT(kw_config_item, reserved, 28, 4);

SIZE(kw_faults, 16, 8);
LAYOUT(kw_faults, self, 0, 8);
LAYOUT(kw_faults, add, 8, 8);

SIZE(kw_host, 32, 8);
LAYOUT(kw_host, size, 0, 4);
LAYOUT(kw_host, abi_major, 4, 2);
LAYOUT(kw_host, abi_minor, 6, 2);
LAYOUT(kw_host, self, 8, 8);
LAYOUT(kw_host, product, 16, 8);
LAYOUT(kw_host, get, 24, 8);

SIZE(kw_plugin, 48, 8);
LAYOUT(kw_plugin, size, 0, 4);
LAYOUT(kw_plugin, reserved, 4, 4);
LAYOUT(kw_plugin, self, 8, 8);
LAYOUT(kw_plugin, start, 16, 8);
LAYOUT(kw_plugin, stop, 24, 8);
LAYOUT(kw_plugin, destroy, 32, 8);
LAYOUT(kw_plugin, get, 40, 8);

SIZE(kw_descriptor, 96, 8);
LAYOUT(kw_descriptor, size, 0, 4);
LAYOUT(kw_descriptor, abi_major, 4, 2);
LAYOUT(kw_descriptor, abi_minor, 6, 2);
LAYOUT(kw_descriptor, id, 8, 8);
LAYOUT(kw_descriptor, version, 16, 8);
LAYOUT(kw_descriptor, license, 24, 8);
LAYOUT(kw_descriptor, stability, 32, 8);
LAYOUT(kw_descriptor, provides, 40, 8);
LAYOUT(kw_descriptor, needs, 48, 8);
LAYOUT(kw_descriptor, fields, 56, 8);
LAYOUT(kw_descriptor, field_count, 64, 8);
LAYOUT(kw_descriptor, create, 72, 8);
LAYOUT(kw_descriptor, check, 80, 8);
LAYOUT(kw_descriptor, live_options, 88, 8);

SIZE(kw_entry, 24, 8);
LAYOUT(kw_entry, size, 0, 4);
LAYOUT(kw_entry, abi_major, 4, 2);
LAYOUT(kw_entry, abi_minor, 6, 2);
LAYOUT(kw_entry, plugins, 8, 8);
LAYOUT(kw_entry, plugin_count, 16, 8);

/* ---- admission.h */

SIZE(kw_admission_query, 48, 8);
LAYOUT(kw_admission_query, size, 0, 4);
LAYOUT(kw_admission_query, reserved, 4, 4);
LAYOUT(kw_admission_query, request, 8, 8);
LAYOUT(kw_admission_query, request_bytes, 16, 8);
LAYOUT(kw_admission_query, now_ns, 24, 8);
LAYOUT(kw_admission_query, waited_ns, 32, 8);
LAYOUT(kw_admission_query, queue, 40, 8);

SIZE(kw_admission_verdict, 32, 8);
LAYOUT(kw_admission_verdict, size, 0, 4);
LAYOUT(kw_admission_verdict, priority, 4, 4);
LAYOUT(kw_admission_verdict, delay_ns, 8, 8);
LAYOUT(kw_admission_verdict, queue, 16, 8);
LAYOUT(kw_admission_verdict, queue_requests_max, 24, 8);

SIZE(kw_admission_cost, 56, 8);
LAYOUT(kw_admission_cost, size, 0, 4);
LAYOUT(kw_admission_cost, code, 4, 4);
LAYOUT(kw_admission_cost, request, 8, 8);
LAYOUT(kw_admission_cost, request_bytes, 16, 8);
LAYOUT(kw_admission_cost, response_bytes, 24, 8);
LAYOUT(kw_admission_cost, visited_keys, 32, 8);
LAYOUT(kw_admission_cost, now_ns, 40, 8);
LAYOUT(kw_admission_cost, rewritten_bytes, 48, 8);

SIZE(kw_admission_delivery, 112, 8);
LAYOUT(kw_admission_delivery, size, 0, 4);
LAYOUT(kw_admission_delivery, reserved, 4, 4);
LAYOUT(kw_admission_delivery, caller, 8, 48);
LAYOUT(kw_admission_delivery, key, 56, 16);
LAYOUT(kw_admission_delivery, end, 72, 16);
LAYOUT(kw_admission_delivery, event_count, 88, 8);
LAYOUT(kw_admission_delivery, event_bytes, 96, 8);
LAYOUT(kw_admission_delivery, now_ns, 104, 8);

SIZE(kw_key_access, 40, 8);
LAYOUT(kw_key_access, verb, 0, 4);
LAYOUT(kw_key_access, reserved, 4, 4);
LAYOUT(kw_key_access, key, 8, 16);
LAYOUT(kw_key_access, end, 24, 16);

SIZE(kw_policy_query, 136, 8);
LAYOUT(kw_policy_query, size, 0, 4);
LAYOUT(kw_policy_query, flags, 4, 4);
LAYOUT(kw_policy_query, operation, 8, 16);
LAYOUT(kw_policy_query, request, 24, 8);
LAYOUT(kw_policy_query, caller_kind, 32, 4);
LAYOUT(kw_policy_query, reserved, 36, 4);
LAYOUT(kw_policy_query, user, 40, 16);
LAYOUT(kw_policy_query, host, 56, 16);
LAYOUT(kw_policy_query, groups, 72, 8);
LAYOUT(kw_policy_query, group_count, 80, 8);
LAYOUT(kw_policy_query, roles, 88, 8);
LAYOUT(kw_policy_query, role_count, 96, 8);
LAYOUT(kw_policy_query, accesses, 104, 8);
LAYOUT(kw_policy_query, access_count, 112, 8);
LAYOUT(kw_policy_query, now_ns, 120, 8);
LAYOUT(kw_policy_query, deadline_ns, 128, 8);

SIZE(kw_policy_decision, 16, 8);
LAYOUT(kw_policy_decision, size, 0, 4);
LAYOUT(kw_policy_decision, reserved, 4, 4);
LAYOUT(kw_policy_decision, lifetime_ns, 8, 8);

SIZE(kw_admission, 64, 8);
LAYOUT(kw_admission, size, 0, 4);
LAYOUT(kw_admission, caps, 4, 4);
LAYOUT(kw_admission, admit, 8, 8);
LAYOUT(kw_admission, charge, 16, 8);
LAYOUT(kw_admission, pace_watch, 24, 8);
LAYOUT(kw_admission, set_rules, 32, 8);
LAYOUT(kw_admission, admit_watch, 40, 8);
LAYOUT(kw_admission, authorize, 48, 8);
LAYOUT(kw_admission, policy_version, 56, 8);

/* ---- authenticator.h */

SIZE(kw_evidence, 112, 8);
LAYOUT(kw_evidence, size, 0, 4);
LAYOUT(kw_evidence, kind, 4, 4);
LAYOUT(kw_evidence, role, 8, 16);
LAYOUT(kw_evidence, primary, 24, 16);
LAYOUT(kw_evidence, secondary, 40, 16);
LAYOUT(kw_evidence, address, 56, 16);
LAYOUT(kw_evidence, sealed, 72, 16);
LAYOUT(kw_evidence, token_key, 88, 16);
LAYOUT(kw_evidence, remaining, 104, 8);

SIZE(kw_principal, 304, 8);
LAYOUT(kw_principal, size, 0, 4);
LAYOUT(kw_principal, len, 4, 4);
LAYOUT(kw_principal, name, 8, 248);
LAYOUT(kw_principal, shown_at, 256, 8);
LAYOUT(kw_principal, holds_ns, 264, 8);
LAYOUT(kw_principal, flags, 272, 4);
LAYOUT(kw_principal, reserved, 276, 4);
LAYOUT(kw_principal, lifetime_ns, 280, 8);
LAYOUT(kw_principal, groups, 288, 8);
LAYOUT(kw_principal, session, 296, 8);

SIZE(kw_credential, 2048, 4);
LAYOUT(kw_credential, size, 0, 4);
LAYOUT(kw_credential, len, 4, 4);
LAYOUT(kw_credential, text, 8, 2040);

SIZE(kw_login, 64, 8);
LAYOUT(kw_login, size, 0, 4);
LAYOUT(kw_login, reserved, 4, 4);
LAYOUT(kw_login, name, 8, 16);
LAYOUT(kw_login, password, 24, 16);
LAYOUT(kw_login, address, 40, 16);
LAYOUT(kw_login, timeout_ns, 56, 8);

SIZE(kw_login_result, 32, 8);
LAYOUT(kw_login_result, size, 0, 4);
LAYOUT(kw_login_result, reserved, 4, 4);
LAYOUT(kw_login_result, name, 8, 8);
LAYOUT(kw_login_result, groups, 16, 8);
LAYOUT(kw_login_result, lifetime_ns, 24, 8);

SIZE(kw_tls, 120, 8);
LAYOUT(kw_tls, size, 0, 4);
LAYOUT(kw_tls, flags, 4, 4);
LAYOUT(kw_tls, generation, 8, 8);
LAYOUT(kw_tls, chain, 16, 16);
LAYOUT(kw_tls, key, 32, 16);
LAYOUT(kw_tls, roots, 48, 16);
LAYOUT(kw_tls, crl, 64, 16);
LAYOUT(kw_tls, min_version, 80, 16);
LAYOUT(kw_tls, ciphers, 96, 16);
LAYOUT(kw_tls, release, 112, 8);

SIZE(kw_authenticator, 48, 8);
LAYOUT(kw_authenticator, size, 0, 4);
LAYOUT(kw_authenticator, caps, 4, 4);
LAYOUT(kw_authenticator, authenticate, 8, 8);
LAYOUT(kw_authenticator, tls, 16, 8);
LAYOUT(kw_authenticator, seal, 24, 8);
LAYOUT(kw_authenticator, issue_token, 32, 8);
LAYOUT(kw_authenticator, login, 40, 8);

/* ---- checker.h */

SIZE(kw_checker, 16, 8);
LAYOUT(kw_checker, size, 0, 4);
LAYOUT(kw_checker, reserved, 4, 4);
LAYOUT(kw_checker, create, 8, 8);

SIZE(kw_supervisor, 32, 8);
LAYOUT(kw_supervisor, size, 0, 4);
LAYOUT(kw_supervisor, reserved, 4, 4);
LAYOUT(kw_supervisor, thread, 8, 8);
LAYOUT(kw_supervisor, tell, 16, 8);
LAYOUT(kw_supervisor, end, 24, 8);

/* ---- connections.h */

SIZE(kw_connection_source, 32, 8);
LAYOUT(kw_connection_source, size, 0, 4);
LAYOUT(kw_connection_source, reserved, 4, 4);
LAYOUT(kw_connection_source, self, 8, 8);
LAYOUT(kw_connection_source, list, 16, 8);
LAYOUT(kw_connection_source, close, 24, 8);

SIZE(kw_connections, 24, 8);
LAYOUT(kw_connections, size, 0, 4);
LAYOUT(kw_connections, reserved, 4, 4);
LAYOUT(kw_connections, attach, 8, 8);
LAYOUT(kw_connections, detach, 16, 8);

/* ---- descriptor.h */

SIZE(kw_host_key, 32, 8);
LAYOUT(kw_host_key, key, 0, 8);
LAYOUT(kw_host_key, interface_id, 8, 8);
LAYOUT(kw_host_key, type, 16, 8);
LAYOUT(kw_host_key, meaning, 24, 8);

SIZE(kw_mandatory, 32, 8);
LAYOUT(kw_mandatory, interface_id, 0, 8);
LAYOUT(kw_mandatory, name, 8, 8);
LAYOUT(kw_mandatory, offset, 16, 8);
LAYOUT(kw_mandatory, caps, 24, 4);
LAYOUT(kw_mandatory, reserved, 28, 4);

SIZE(kw_table_head, 8, 4);
LAYOUT(kw_table_head, size, 0, 4);
LAYOUT(kw_table_head, caps, 4, 4);

/* ---- etcd_error.h */

SIZE(kw_etcd_error, 16, 8);
LAYOUT(kw_etcd_error, detail, 0, 4);
LAYOUT(kw_etcd_error, code, 4, 4);
LAYOUT(kw_etcd_error, text, 8, 8);

/* ---- host.h */

SIZE(kw_field, 24, 8);
LAYOUT(kw_field, key, 0, 8);
LAYOUT(kw_field, value, 8, 16);

SIZE(kw_log, 16, 8);
LAYOUT(kw_log, size, 0, 4);
LAYOUT(kw_log, level_min, 4, 4);
LAYOUT(kw_log, write, 8, 8);

SIZE(kw_clock, 40, 8);
LAYOUT(kw_clock, size, 0, 4);
LAYOUT(kw_clock, reserved, 4, 4);
LAYOUT(kw_clock, mono_ns, 8, 8);
LAYOUT(kw_clock, wall_ns, 16, 8);
LAYOUT(kw_clock, after, 24, 8);
LAYOUT(kw_clock, cancel, 32, 8);

SIZE(kw_metrics, 24, 8);
LAYOUT(kw_metrics, size, 0, 4);
LAYOUT(kw_metrics, reserved, 4, 4);
LAYOUT(kw_metrics, cell, 8, 8);
LAYOUT(kw_metrics, histogram, 16, 8);

SIZE(kw_exposition, 24, 8);
LAYOUT(kw_exposition, size, 0, 4);
LAYOUT(kw_exposition, reserved, 4, 4);
LAYOUT(kw_exposition, render, 8, 8);
LAYOUT(kw_exposition, content_type, 16, 8);

SIZE(kw_client, 6192, 8);
LAYOUT(kw_client, size, 0, 4);
LAYOUT(kw_client, flags, 4, 4);
LAYOUT(kw_client, kind, 8, 4);
LAYOUT(kw_client, len, 12, 4);
LAYOUT(kw_client, shown_at, 16, 8);
LAYOUT(kw_client, holds_ns, 24, 8);
LAYOUT(kw_client, lifetime_ns, 32, 8);
LAYOUT(kw_client, session, 40, 2048);
LAYOUT(kw_client, name, 2088, 4096);
LAYOUT(kw_client, long_session, 6184, 8);

SIZE(kw_identity, 56, 8);
LAYOUT(kw_identity, size, 0, 4);
LAYOUT(kw_identity, reserved, 4, 4);
LAYOUT(kw_identity, authenticate, 8, 8);
LAYOUT(kw_identity, tls, 16, 8);
LAYOUT(kw_identity, seal, 24, 8);
LAYOUT(kw_identity, issue_token, 32, 8);
LAYOUT(kw_identity, tls_source, 40, 8);
LAYOUT(kw_identity, identify, 48, 8);

/* ---- http.h */

SIZE(kw_http_request, 56, 8);
LAYOUT(kw_http_request, size, 0, 4);
LAYOUT(kw_http_request, reserved, 4, 4);
LAYOUT(kw_http_request, method, 8, 16);
LAYOUT(kw_http_request, path, 24, 16);
LAYOUT(kw_http_request, query, 40, 16);

SIZE(kw_http_response, 56, 8);
LAYOUT(kw_http_response, size, 0, 4);
LAYOUT(kw_http_response, status, 4, 4);
LAYOUT(kw_http_response, content_type, 8, 16);
LAYOUT(kw_http_response, body, 24, 16);
LAYOUT(kw_http_response, forward_to, 40, 16);

SIZE(kw_http_responder, 16, 8);
LAYOUT(kw_http_responder, self, 0, 8);
LAYOUT(kw_http_responder, respond, 8, 8);

SIZE(kw_http_handler, 48, 8);
LAYOUT(kw_http_handler, size, 0, 4);
LAYOUT(kw_http_handler, caps, 4, 4);
LAYOUT(kw_http_handler, mount_path, 8, 8);
LAYOUT(kw_http_handler, headers, 16, 8);
LAYOUT(kw_http_handler, header_count, 24, 8);
LAYOUT(kw_http_handler, handle, 32, 8);
LAYOUT(kw_http_handler, confines_pages, 40, 8);

SIZE(kw_http_mount, 24, 8);
LAYOUT(kw_http_mount, plugin_id, 0, 8);
LAYOUT(kw_http_mount, plugin, 8, 8);
LAYOUT(kw_http_mount, handler, 16, 8);

SIZE(kw_http_mounts, 16, 8);
LAYOUT(kw_http_mounts, size, 0, 4);
LAYOUT(kw_http_mounts, reserved, 4, 4);
LAYOUT(kw_http_mounts, list, 8, 8);

/* ---- inner.h */

SIZE(kw_inner, 40, 8);
LAYOUT(kw_inner, size, 0, 4);
LAYOUT(kw_inner, flags, 4, 4);
LAYOUT(kw_inner, self, 8, 8);
LAYOUT(kw_inner, interface_id, 16, 8);
LAYOUT(kw_inner, open, 24, 8);
LAYOUT(kw_inner, close, 32, 8);

/* ---- kernel.h */

SIZE(kw_caller, 48, 8);
LAYOUT(kw_caller, kind, 0, 4);
LAYOUT(kw_caller, trace_bytes, 4, 4);
LAYOUT(kw_caller, name, 8, 16);
LAYOUT(kw_caller, shown_at, 24, 8);
LAYOUT(kw_caller, address, 32, 16);

SIZE(kw_request, 112, 8);
LAYOUT(kw_request, size, 0, 4);
LAYOUT(kw_request, kind, 4, 2);
LAYOUT(kw_request, flags, 6, 2);
LAYOUT(kw_request, deadline_ns, 8, 8);
LAYOUT(kw_request, caller, 16, 48);
LAYOUT(kw_request, done, 64, 8);
LAYOUT(kw_request, ctx, 72, 8);
LAYOUT(kw_request, kernel, 80, 32);

SIZE(kw_range, 88, 8);
LAYOUT(kw_range, key, 0, 16);
LAYOUT(kw_range, end, 16, 16);
LAYOUT(kw_range, revision, 32, 8);
LAYOUT(kw_range, limit, 40, 8);
LAYOUT(kw_range, mod_min, 48, 8);
LAYOUT(kw_range, mod_max, 56, 8);
LAYOUT(kw_range, create_min, 64, 8);
LAYOUT(kw_range, create_max, 72, 8);
LAYOUT(kw_range, sort_target, 80, 1);
LAYOUT(kw_range, sort_order, 81, 1);
LAYOUT(kw_range, flags, 82, 1);
LAYOUT(kw_range, reserved, 83, 5);

SIZE(kw_range_request, 208, 8);
LAYOUT(kw_range_request, req, 0, 112);
LAYOUT(kw_range_request, range, 112, 88);
LAYOUT(kw_range_request, reply_bytes_max, 200, 8);

SIZE(kw_cmp, 64, 8);
LAYOUT(kw_cmp, key, 0, 16);
LAYOUT(kw_cmp, end, 16, 16);
LAYOUT(kw_cmp, value, 32, 16);
LAYOUT(kw_cmp, number, 48, 8);
LAYOUT(kw_cmp, target, 56, 4);
LAYOUT(kw_cmp, relation, 60, 4);

SIZE(kw_op, 80, 8);
LAYOUT(kw_op, kind, 0, 4);
LAYOUT(kw_op, flags, 4, 4);
LAYOUT(kw_op, key, 8, 16);
LAYOUT(kw_op, end, 24, 16);
LAYOUT(kw_op, value, 40, 16);
LAYOUT(kw_op, lease, 56, 8);
LAYOUT(kw_op, range, 64, 8);
LAYOUT(kw_op, txn, 72, 8);

SIZE(kw_txn, 48, 8);
LAYOUT(kw_txn, cmps, 0, 8);
LAYOUT(kw_txn, then_ops, 8, 8);
LAYOUT(kw_txn, else_ops, 16, 8);
LAYOUT(kw_txn, cmp_count, 24, 8);
LAYOUT(kw_txn, then_count, 32, 8);
LAYOUT(kw_txn, else_count, 40, 8);

SIZE(kw_txn_request, 176, 8);
LAYOUT(kw_txn_request, req, 0, 112);
LAYOUT(kw_txn_request, txn_flags, 112, 8);
LAYOUT(kw_txn_request, txn, 120, 48);
LAYOUT(kw_txn_request, reply_bytes_max, 168, 8);

SIZE(kw_compact_request, 120, 8);
LAYOUT(kw_compact_request, req, 0, 112);
LAYOUT(kw_compact_request, revision, 112, 8);

SIZE(kw_lease_request, 136, 8);
LAYOUT(kw_lease_request, req, 0, 112);
LAYOUT(kw_lease_request, id, 112, 8);
LAYOUT(kw_lease_request, ttl_s, 120, 8);
LAYOUT(kw_lease_request, lease_flags, 128, 8);

SIZE(kw_member_request, 144, 8);
LAYOUT(kw_member_request, req, 0, 112);
LAYOUT(kw_member_request, id, 112, 8);
LAYOUT(kw_member_request, peer_urls, 120, 8);
LAYOUT(kw_member_request, peer_url_count, 128, 8);
LAYOUT(kw_member_request, is_learner, 136, 8);

SIZE(kw_user_request, 168, 8);
LAYOUT(kw_user_request, req, 0, 112);
LAYOUT(kw_user_request, name, 112, 16);
LAYOUT(kw_user_request, secret, 128, 16);
LAYOUT(kw_user_request, role, 144, 16);
LAYOUT(kw_user_request, user_flags, 160, 8);

SIZE(kw_permission, 40, 8);
LAYOUT(kw_permission, kind, 0, 4);
LAYOUT(kw_permission, reserved, 4, 4);
LAYOUT(kw_permission, key, 8, 16);
LAYOUT(kw_permission, end, 24, 16);

SIZE(kw_role_request, 136, 8);
LAYOUT(kw_role_request, req, 0, 112);
LAYOUT(kw_role_request, name, 112, 16);
LAYOUT(kw_role_request, permission, 128, 8);

SIZE(kw_alarm, 16, 8);
LAYOUT(kw_alarm, member_id, 0, 8);
LAYOUT(kw_alarm, kind, 8, 4);
LAYOUT(kw_alarm, reserved, 12, 4);

SIZE(kw_alarm_request, 136, 8);
LAYOUT(kw_alarm_request, req, 0, 112);
LAYOUT(kw_alarm_request, alarm, 112, 16);
LAYOUT(kw_alarm_request, action, 128, 8);

SIZE(kw_downgrade_request, 136, 8);
LAYOUT(kw_downgrade_request, req, 0, 112);
LAYOUT(kw_downgrade_request, action, 112, 8);
LAYOUT(kw_downgrade_request, version, 120, 16);

SIZE(kw_snapshot_request, 128, 8);
LAYOUT(kw_snapshot_request, req, 0, 112);
LAYOUT(kw_snapshot_request, id, 112, 8);
LAYOUT(kw_snapshot_request, snapshot_flags, 120, 8);

SIZE(kw_browse_request, 208, 8);
LAYOUT(kw_browse_request, req, 0, 112);
LAYOUT(kw_browse_request, prefix, 112, 16);
LAYOUT(kw_browse_request, start, 128, 16);
LAYOUT(kw_browse_request, separator, 144, 16);
LAYOUT(kw_browse_request, text, 160, 16);
LAYOUT(kw_browse_request, limit, 176, 4);
LAYOUT(kw_browse_request, budget, 180, 4);
LAYOUT(kw_browse_request, find_flags, 184, 4);
LAYOUT(kw_browse_request, reserved, 188, 4);
LAYOUT(kw_browse_request, skipped_prefixes, 192, 8);
LAYOUT(kw_browse_request, skipped_prefix_count, 200, 8);

SIZE(kw_inspect_request, 128, 8);
LAYOUT(kw_inspect_request, req, 0, 112);
LAYOUT(kw_inspect_request, metric_prefixes, 112, 16);

SIZE(kw_setting_request, 144, 8);
LAYOUT(kw_setting_request, req, 0, 112);
LAYOUT(kw_setting_request, name, 112, 16);
LAYOUT(kw_setting_request, value, 128, 16);

SIZE(kw_rule_request, 152, 8);
LAYOUT(kw_rule_request, req, 0, 112);
LAYOUT(kw_rule_request, rule_kind, 112, 4);
LAYOUT(kw_rule_request, reserved, 116, 4);
LAYOUT(kw_rule_request, name, 120, 16);
LAYOUT(kw_rule_request, value, 136, 16);

SIZE(kw_quota_request, 120, 8);
LAYOUT(kw_quota_request, req, 0, 112);
LAYOUT(kw_quota_request, children_max, 112, 8);

SIZE(kw_times_request, 144, 8);
LAYOUT(kw_times_request, req, 0, 112);
LAYOUT(kw_times_request, time_us, 112, 8);
LAYOUT(kw_times_request, revisions, 120, 8);
LAYOUT(kw_times_request, revision_count, 128, 8);
LAYOUT(kw_times_request, after_revision, 136, 8);

SIZE(kw_failover_request, 144, 8);
LAYOUT(kw_failover_request, req, 0, 112);
LAYOUT(kw_failover_request, action, 112, 8);
LAYOUT(kw_failover_request, revision, 120, 8);
LAYOUT(kw_failover_request, voters, 128, 8);
LAYOUT(kw_failover_request, voter_count, 136, 8);

SIZE(kw_restore_request, 136, 8);
LAYOUT(kw_restore_request, req, 0, 112);
LAYOUT(kw_restore_request, action, 112, 8);
LAYOUT(kw_restore_request, body, 120, 16);

SIZE(kw_close_request, 152, 8);
LAYOUT(kw_close_request, req, 0, 112);
LAYOUT(kw_close_request, user, 112, 16);
LAYOUT(kw_close_request, address, 128, 16);
LAYOUT(kw_close_request, spared, 144, 8);

SIZE(kw_op_result, 48, 8);
LAYOUT(kw_op_result, kind, 0, 4);
LAYOUT(kw_op_result, flags, 4, 4);
LAYOUT(kw_op_result, count, 8, 8);
LAYOUT(kw_op_result, records, 16, 8);
LAYOUT(kw_op_result, record_count, 24, 8);
LAYOUT(kw_op_result, nested, 32, 8);
LAYOUT(kw_op_result, nested_count, 40, 8);

SIZE(kw_member, 64, 8);
LAYOUT(kw_member, id, 0, 8);
LAYOUT(kw_member, name, 8, 16);
LAYOUT(kw_member, peer_urls, 24, 8);
LAYOUT(kw_member, client_urls, 32, 8);
LAYOUT(kw_member, peer_url_count, 40, 8);
LAYOUT(kw_member, client_url_count, 48, 8);
LAYOUT(kw_member, is_learner, 56, 8);

SIZE(kw_member_site, 24, 8);
LAYOUT(kw_member_site, site, 0, 16);
LAYOUT(kw_member_site, leader_priority, 16, 4);
LAYOUT(kw_member_site, is_standby, 20, 4);

SIZE(kw_lease_info, 56, 8);
LAYOUT(kw_lease_info, id, 0, 8);
LAYOUT(kw_lease_info, ttl_s, 8, 8);
LAYOUT(kw_lease_info, granted_ttl_s, 16, 8);
LAYOUT(kw_lease_info, keys, 24, 8);
LAYOUT(kw_lease_info, key_count, 32, 8);
LAYOUT(kw_lease_info, ids, 40, 8);
LAYOUT(kw_lease_info, id_count, 48, 8);

SIZE(kw_status, 120, 8);
LAYOUT(kw_status, size, 0, 4);
LAYOUT(kw_status, reserved, 4, 4);
LAYOUT(kw_status, leader, 8, 8);
LAYOUT(kw_status, raft_index, 16, 8);
LAYOUT(kw_status, raft_term, 24, 8);
LAYOUT(kw_status, raft_applied_index, 32, 8);
LAYOUT(kw_status, db_bytes, 40, 8);
LAYOUT(kw_status, db_bytes_in_use, 48, 8);
LAYOUT(kw_status, db_bytes_quota, 56, 8);
LAYOUT(kw_status, is_learner, 64, 8);
LAYOUT(kw_status, errors, 72, 8);
LAYOUT(kw_status, error_count, 80, 8);
LAYOUT(kw_status, downgrade, 88, 16);
LAYOUT(kw_status, history, 104, 16);

SIZE(kw_hash, 24, 8);
LAYOUT(kw_hash, hash, 0, 4);
LAYOUT(kw_hash, reserved, 4, 4);
LAYOUT(kw_hash, compact_revision, 8, 8);
LAYOUT(kw_hash, hash_revision, 16, 8);

SIZE(kw_auth_info, 104, 8);
LAYOUT(kw_auth_info, size, 0, 4);
LAYOUT(kw_auth_info, is_enabled, 4, 4);
LAYOUT(kw_auth_info, revision, 8, 8);
LAYOUT(kw_auth_info, names, 16, 8);
LAYOUT(kw_auth_info, name_count, 24, 8);
LAYOUT(kw_auth_info, permissions, 32, 8);
LAYOUT(kw_auth_info, permission_count, 40, 8);
LAYOUT(kw_auth_info, secret, 48, 16);
LAYOUT(kw_auth_info, token_key, 64, 16);
LAYOUT(kw_auth_info, caller_name, 80, 16);
LAYOUT(kw_auth_info, is_admin, 96, 8);

SIZE(kw_snapshot_lease, 16, 8);
LAYOUT(kw_snapshot_lease, id, 0, 8);
LAYOUT(kw_snapshot_lease, granted_ttl_s, 8, 8);

SIZE(kw_snapshot_record, 32, 8);
LAYOUT(kw_snapshot_record, revision, 0, 8);
LAYOUT(kw_snapshot_record, sub, 8, 4);
LAYOUT(kw_snapshot_record, is_delete, 12, 4);
LAYOUT(kw_snapshot_record, record, 16, 16);

SIZE(kw_snapshot_user, 48, 8);
LAYOUT(kw_snapshot_user, name, 0, 16);
LAYOUT(kw_snapshot_user, secret, 16, 16);
LAYOUT(kw_snapshot_user, roles, 32, 8);
LAYOUT(kw_snapshot_user, role_count, 40, 8);

SIZE(kw_snapshot_role, 32, 8);
LAYOUT(kw_snapshot_role, name, 0, 16);
LAYOUT(kw_snapshot_role, permissions, 16, 8);
LAYOUT(kw_snapshot_role, permission_count, 24, 8);

SIZE(kw_rule, 40, 8);
LAYOUT(kw_rule, kind, 0, 4);
LAYOUT(kw_rule, reserved, 4, 4);
LAYOUT(kw_rule, name, 8, 16);
LAYOUT(kw_rule, value, 24, 16);

SIZE(kw_snapshot, 224, 8);
LAYOUT(kw_snapshot, size, 0, 4);
LAYOUT(kw_snapshot, is_last, 4, 4);
LAYOUT(kw_snapshot, id, 8, 8);
LAYOUT(kw_snapshot, raft_index, 16, 8);
LAYOUT(kw_snapshot, raft_term, 24, 8);
LAYOUT(kw_snapshot, revision, 32, 8);
LAYOUT(kw_snapshot, compact_revision, 40, 8);
LAYOUT(kw_snapshot, is_compacted, 48, 8);
LAYOUT(kw_snapshot, leases, 56, 8);
LAYOUT(kw_snapshot, lease_count, 64, 8);
LAYOUT(kw_snapshot, records, 72, 8);
LAYOUT(kw_snapshot, record_count, 80, 8);
LAYOUT(kw_snapshot, users, 88, 8);
LAYOUT(kw_snapshot, user_count, 96, 8);
LAYOUT(kw_snapshot, roles, 104, 8);
LAYOUT(kw_snapshot, role_count, 112, 8);
LAYOUT(kw_snapshot, is_auth_enabled, 120, 8);
LAYOUT(kw_snapshot, auth_revision, 128, 8);
LAYOUT(kw_snapshot, cluster_version, 136, 8);
LAYOUT(kw_snapshot, rules, 144, 8);
LAYOUT(kw_snapshot, rule_count, 152, 8);
LAYOUT(kw_snapshot, complete_revision, 160, 8);
LAYOUT(kw_snapshot, lineage, 168, 8);
LAYOUT(kw_snapshot, incarnations, 176, 8);
LAYOUT(kw_snapshot, incarnation_count, 184, 8);
LAYOUT(kw_snapshot, history, 192, 16);
LAYOUT(kw_snapshot, record_count_max, 208, 8);
LAYOUT(kw_snapshot, record_bytes_max, 216, 8);

SIZE(kw_member_version, 32, 8);
LAYOUT(kw_member_version, id, 0, 8);
LAYOUT(kw_member_version, name, 8, 16);
LAYOUT(kw_member_version, supported, 24, 4);
LAYOUT(kw_member_version, is_connected, 28, 4);

SIZE(kw_feature, 24, 8);
LAYOUT(kw_feature, name, 0, 16);
LAYOUT(kw_feature, cluster_version, 16, 4);
LAYOUT(kw_feature, reserved, 20, 4);

SIZE(kw_versions, 56, 8);
LAYOUT(kw_versions, size, 0, 4);
LAYOUT(kw_versions, upgrade, 4, 4);
LAYOUT(kw_versions, cluster_version, 8, 4);
LAYOUT(kw_versions, target_version, 12, 4);
LAYOUT(kw_versions, finalize_in_ms, 16, 8);
LAYOUT(kw_versions, members, 24, 8);
LAYOUT(kw_versions, member_count, 32, 8);
LAYOUT(kw_versions, features, 40, 8);
LAYOUT(kw_versions, feature_count, 48, 8);

SIZE(kw_key_entry, 56, 8);
LAYOUT(kw_key_entry, key, 0, 16);
LAYOUT(kw_key_entry, flags, 16, 4);
LAYOUT(kw_key_entry, reserved, 20, 4);
LAYOUT(kw_key_entry, count, 24, 8);
LAYOUT(kw_key_entry, bytes, 32, 8);
LAYOUT(kw_key_entry, mod_revision, 40, 8);
LAYOUT(kw_key_entry, version, 48, 8);

SIZE(kw_listing, 40, 8);
LAYOUT(kw_listing, size, 0, 4);
LAYOUT(kw_listing, examined, 4, 4);
LAYOUT(kw_listing, entries, 8, 8);
LAYOUT(kw_listing, entry_count, 16, 8);
LAYOUT(kw_listing, next, 24, 16);

SIZE(kw_member_report, 24, 8);
LAYOUT(kw_member_report, state, 0, 4);
LAYOUT(kw_member_report, reserved, 4, 4);
LAYOUT(kw_member_report, json, 8, 16);

SIZE(kw_reload_info, 56, 8);
LAYOUT(kw_reload_info, size, 0, 4);
LAYOUT(kw_reload_info, reserved, 4, 4);
LAYOUT(kw_reload_info, applied, 8, 8);
LAYOUT(kw_reload_info, applied_count, 16, 8);
LAYOUT(kw_reload_info, needs_restart, 24, 8);
LAYOUT(kw_reload_info, needs_restart_count, 32, 8);
LAYOUT(kw_reload_info, warnings, 40, 8);
LAYOUT(kw_reload_info, warning_count, 48, 8);

SIZE(kw_prefix_usage, 32, 8);
LAYOUT(kw_prefix_usage, prefix, 0, 16);
LAYOUT(kw_prefix_usage, keys, 16, 8);
LAYOUT(kw_prefix_usage, bytes, 24, 8);

SIZE(kw_quota, 88, 8);
LAYOUT(kw_quota, id, 0, 4);
LAYOUT(kw_quota, flags, 4, 4);
LAYOUT(kw_quota, keys_max, 8, 8);
LAYOUT(kw_quota, bytes_max, 16, 8);
LAYOUT(kw_quota, usage, 24, 32);
LAYOUT(kw_quota, violations, 56, 8);
LAYOUT(kw_quota, child_total, 64, 8);
LAYOUT(kw_quota, children, 72, 8);
LAYOUT(kw_quota, child_count, 80, 8);

SIZE(kw_revision_time, 24, 8);
LAYOUT(kw_revision_time, revision, 0, 8);
LAYOUT(kw_revision_time, earliest_us, 8, 8);
LAYOUT(kw_revision_time, latest_us, 16, 8);

SIZE(kw_revision_times, 64, 8);
LAYOUT(kw_revision_times, size, 0, 4);
LAYOUT(kw_revision_times, reserved, 4, 4);
LAYOUT(kw_revision_times, revision, 8, 8);
LAYOUT(kw_revision_times, current_until_us, 16, 8);
LAYOUT(kw_revision_times, oldest_us, 24, 8);
LAYOUT(kw_revision_times, entries, 32, 8);
LAYOUT(kw_revision_times, entry_count, 40, 8);
LAYOUT(kw_revision_times, now_us, 48, 8);
LAYOUT(kw_revision_times, is_now_uncertain, 56, 8);

SIZE(kw_failover_info, 96, 8);
LAYOUT(kw_failover_info, size, 0, 4);
LAYOUT(kw_failover_info, reserved, 4, 4);
LAYOUT(kw_failover_info, leader, 8, 8);
LAYOUT(kw_failover_info, last_term, 16, 8);
LAYOUT(kw_failover_info, last_index, 24, 8);
LAYOUT(kw_failover_info, epoch, 32, 8);
LAYOUT(kw_failover_info, fork_revision, 40, 8);
LAYOUT(kw_failover_info, compact_revision, 48, 8);
LAYOUT(kw_failover_info, is_fenced, 56, 8);
LAYOUT(kw_failover_info, has_data, 64, 8);
LAYOUT(kw_failover_info, reachable, 72, 8);
LAYOUT(kw_failover_info, reachable_count, 80, 8);
LAYOUT(kw_failover_info, awaits_space, 88, 8);

SIZE(kw_reply, 248, 8);
LAYOUT(kw_reply, size, 0, 4);
LAYOUT(kw_reply, succeeded, 4, 4);
LAYOUT(kw_reply, cluster_id, 8, 8);
LAYOUT(kw_reply, member_id, 16, 8);
LAYOUT(kw_reply, raft_term, 24, 8);
LAYOUT(kw_reply, revision, 32, 8);
LAYOUT(kw_reply, results, 40, 8);
LAYOUT(kw_reply, result_count, 48, 8);
LAYOUT(kw_reply, members, 56, 8);
LAYOUT(kw_reply, member_count, 64, 8);
LAYOUT(kw_reply, new_member_id, 72, 8);
LAYOUT(kw_reply, lease, 80, 8);
LAYOUT(kw_reply, status, 88, 8);
LAYOUT(kw_reply, hash, 96, 8);
LAYOUT(kw_reply, auth, 104, 8);
LAYOUT(kw_reply, alarms, 112, 8);
LAYOUT(kw_reply, alarm_count, 120, 8);
LAYOUT(kw_reply, snapshot, 128, 8);
LAYOUT(kw_reply, release, 136, 8);
LAYOUT(kw_reply, versions, 144, 8);
LAYOUT(kw_reply, listing, 152, 8);
LAYOUT(kw_reply, reports, 160, 8);
LAYOUT(kw_reply, rules, 168, 8);
LAYOUT(kw_reply, rule_count, 176, 8);
LAYOUT(kw_reply, reload, 184, 8);
LAYOUT(kw_reply, quotas, 192, 8);
LAYOUT(kw_reply, quota_count, 200, 8);
LAYOUT(kw_reply, times, 208, 8);
LAYOUT(kw_reply, member_sites, 216, 8);
LAYOUT(kw_reply, primary_site, 224, 16);
LAYOUT(kw_reply, failover, 240, 8);

SIZE(kw_event, 48, 8);
LAYOUT(kw_event, kind, 0, 4);
LAYOUT(kw_event, reserved, 4, 4);
LAYOUT(kw_event, mod_revision, 8, 8);
LAYOUT(kw_event, record, 16, 16);
LAYOUT(kw_event, prev, 32, 16);

SIZE(kw_watch_batch, 64, 8);
LAYOUT(kw_watch_batch, kind, 0, 4);
LAYOUT(kw_watch_batch, code, 4, 4);
LAYOUT(kw_watch_batch, detail, 8, 4);
LAYOUT(kw_watch_batch, reserved, 12, 4);
LAYOUT(kw_watch_batch, watch_ctx, 16, 8);
LAYOUT(kw_watch_batch, revision, 24, 8);
LAYOUT(kw_watch_batch, compact_revision, 32, 8);
LAYOUT(kw_watch_batch, events, 40, 8);
LAYOUT(kw_watch_batch, event_count, 48, 8);
LAYOUT(kw_watch_batch, credit_bytes, 56, 8);

SIZE(kw_delivery, 64, 8);
LAYOUT(kw_delivery, size, 0, 4);
LAYOUT(kw_delivery, reserved, 4, 4);
LAYOUT(kw_delivery, cluster_id, 8, 8);
LAYOUT(kw_delivery, member_id, 16, 8);
LAYOUT(kw_delivery, raft_term, 24, 8);
LAYOUT(kw_delivery, batches, 32, 8);
LAYOUT(kw_delivery, batch_count, 40, 8);
LAYOUT(kw_delivery, next, 48, 8);
LAYOUT(kw_delivery, release, 56, 8);

SIZE(kw_watch_sink, 16, 8);
LAYOUT(kw_watch_sink, self, 0, 8);
LAYOUT(kw_watch_sink, deliver, 8, 8);

SIZE(kw_watch, 120, 8);
LAYOUT(kw_watch, size, 0, 4);
LAYOUT(kw_watch, flags, 4, 4);
LAYOUT(kw_watch, caller, 8, 48);
LAYOUT(kw_watch, key, 56, 16);
LAYOUT(kw_watch, end, 72, 16);
LAYOUT(kw_watch, start_revision, 88, 8);
LAYOUT(kw_watch, credit_bytes, 96, 8);
LAYOUT(kw_watch, sink, 104, 8);
LAYOUT(kw_watch, ctx, 112, 8);

SIZE(kw_node_state, 144, 8);
LAYOUT(kw_node_state, size, 0, 4);
LAYOUT(kw_node_state, reserved, 4, 4);
LAYOUT(kw_node_state, cluster_id, 8, 8);
LAYOUT(kw_node_state, member_id, 16, 8);
LAYOUT(kw_node_state, leader_id, 24, 8);
LAYOUT(kw_node_state, raft_term, 32, 8);
LAYOUT(kw_node_state, revision, 40, 8);
LAYOUT(kw_node_state, is_learner, 48, 8);
LAYOUT(kw_node_state, leader_lost_ns, 56, 8);
LAYOUT(kw_node_state, serving, 64, 8);
LAYOUT(kw_node_state, corrupt, 72, 8);
LAYOUT(kw_node_state, no_space, 80, 8);
LAYOUT(kw_node_state, loading, 88, 8);
LAYOUT(kw_node_state, safe_to_stop, 96, 8);
LAYOUT(kw_node_state, is_read_replica, 104, 8);
LAYOUT(kw_node_state, request_bytes_max, 112, 8);
LAYOUT(kw_node_state, short_of_memory, 120, 8);
LAYOUT(kw_node_state, impairment, 128, 8);
LAYOUT(kw_node_state, closed, 136, 8);

SIZE(kw_kernel, 88, 8);
LAYOUT(kw_kernel, size, 0, 4);
LAYOUT(kw_kernel, reserved, 4, 4);
LAYOUT(kw_kernel, submit, 8, 8);
LAYOUT(kw_kernel, watch_open, 16, 8);
LAYOUT(kw_kernel, watch_credit, 24, 8);
LAYOUT(kw_kernel, watch_progress, 32, 8);
LAYOUT(kw_kernel, watch_close, 40, 8);
LAYOUT(kw_kernel, state, 48, 8);
LAYOUT(kw_kernel, plugins, 56, 8);
LAYOUT(kw_kernel, hold_record, 64, 8);
LAYOUT(kw_kernel, release_record, 72, 8);
LAYOUT(kw_kernel, observe, 80, 8);

/* ---- keys.h */

SIZE(kw_keys, 24, 8);
LAYOUT(kw_keys, size, 0, 4);
LAYOUT(kw_keys, flags, 4, 4);
LAYOUT(kw_keys, keys, 8, 8);
LAYOUT(kw_keys, key_count, 16, 8);

/* ---- kv_store.h */

SIZE(kw_kv_op, 40, 8);
LAYOUT(kw_kv_op, kind, 0, 4);
LAYOUT(kw_kv_op, table, 4, 4);
LAYOUT(kw_kv_op, key, 8, 16);
LAYOUT(kw_kv_op, value, 24, 16);

SIZE(kw_kv_pair, 32, 8);
LAYOUT(kw_kv_pair, key, 0, 16);
LAYOUT(kw_kv_pair, value, 16, 16);

SIZE(kw_kv_stats, 32, 8);
LAYOUT(kw_kv_stats, size, 0, 4);
LAYOUT(kw_kv_stats, reserved, 4, 4);
LAYOUT(kw_kv_stats, disk_bytes, 8, 8);
LAYOUT(kw_kv_stats, live_bytes, 16, 8);
LAYOUT(kw_kv_stats, views_open, 24, 8);

SIZE(kw_kv_store, 112, 8);
LAYOUT(kw_kv_store, size, 0, 4);
LAYOUT(kw_kv_store, caps, 4, 4);
LAYOUT(kw_kv_store, key_bytes_max, 8, 4);
LAYOUT(kw_kv_store, reserved, 12, 4);
LAYOUT(kw_kv_store, value_bytes_max, 16, 8);
LAYOUT(kw_kv_store, write, 24, 8);
LAYOUT(kw_kv_store, sync, 32, 8);
LAYOUT(kw_kv_store, view_open, 40, 8);
LAYOUT(kw_kv_store, view_close, 48, 8);
LAYOUT(kw_kv_store, get, 56, 8);
LAYOUT(kw_kv_store, cursor_open, 64, 8);
LAYOUT(kw_kv_store, cursor_next, 72, 8);
LAYOUT(kw_kv_store, cursor_close, 80, 8);
LAYOUT(kw_kv_store, stats, 88, 8);
LAYOUT(kw_kv_store, checkpoint, 96, 8);
LAYOUT(kw_kv_store, reclaim, 104, 8);

/* ---- live.h */

SIZE(kw_live, 24, 8);
LAYOUT(kw_live, size, 0, 4);
LAYOUT(kw_live, reserved, 4, 4);
LAYOUT(kw_live, apply, 8, 8);
LAYOUT(kw_live, identities_changed, 16, 8);

/* ---- log_store.h */

SIZE(kw_log_entry, 40, 8);
LAYOUT(kw_log_entry, index, 0, 8);
LAYOUT(kw_log_entry, term, 8, 8);
LAYOUT(kw_log_entry, kind, 16, 4);
LAYOUT(kw_log_entry, crc32c, 20, 4);
LAYOUT(kw_log_entry, data, 24, 16);

SIZE(kw_hard_state, 24, 8);
LAYOUT(kw_hard_state, term, 0, 8);
LAYOUT(kw_hard_state, vote, 8, 8);
LAYOUT(kw_hard_state, commit, 16, 8);

SIZE(kw_log_bounds, 24, 8);
LAYOUT(kw_log_bounds, first, 0, 8);
LAYOUT(kw_log_bounds, last, 8, 8);
LAYOUT(kw_log_bounds, base_term, 16, 8);

SIZE(kw_log_salvage, 72, 8);
LAYOUT(kw_log_salvage, size, 0, 4);
LAYOUT(kw_log_salvage, flags, 4, 4);
LAYOUT(kw_log_salvage, hard_state, 8, 24);
LAYOUT(kw_log_salvage, last, 32, 8);
LAYOUT(kw_log_salvage, last_term, 40, 8);
LAYOUT(kw_log_salvage, bounds, 48, 24);

SIZE(kw_log_usage, 32, 8);
LAYOUT(kw_log_usage, size, 0, 4);
LAYOUT(kw_log_usage, reserved, 4, 4);
LAYOUT(kw_log_usage, disk_bytes, 8, 8);
LAYOUT(kw_log_usage, free_bytes, 16, 8);
LAYOUT(kw_log_usage, first_within, 24, 8);

SIZE(kw_log_batch, 32, 8);
LAYOUT(kw_log_batch, size, 0, 4);
LAYOUT(kw_log_batch, reserved, 4, 4);
LAYOUT(kw_log_batch, entries, 8, 8);
LAYOUT(kw_log_batch, entry_count, 16, 8);
LAYOUT(kw_log_batch, release, 24, 8);

SIZE(kw_log_store, 96, 8);
LAYOUT(kw_log_store, size, 0, 4);
LAYOUT(kw_log_store, caps, 4, 4);
LAYOUT(kw_log_store, recover, 8, 8);
LAYOUT(kw_log_store, append, 16, 8);
LAYOUT(kw_log_store, read, 24, 8);
LAYOUT(kw_log_store, truncate_prefix, 32, 8);
LAYOUT(kw_log_store, reset, 40, 8);
LAYOUT(kw_log_store, try_append, 48, 8);
LAYOUT(kw_log_store, salvage, 56, 8);
LAYOUT(kw_log_store, rebuild, 64, 8);
LAYOUT(kw_log_store, keep, 72, 8);
LAYOUT(kw_log_store, recall, 80, 8);
LAYOUT(kw_log_store, usage, 88, 8);

/* ---- manifest.h */

SIZE(kw_manifest_reader, 24, 8);
LAYOUT(kw_manifest_reader, self, 0, 8);
LAYOUT(kw_manifest_reader, read, 8, 8);
LAYOUT(kw_manifest_reader, found, 16, 8);

/* ---- observer.h */

SIZE(kw_sample, 80, 8);
LAYOUT(kw_sample, name, 0, 8);
LAYOUT(kw_sample, help, 8, 8);
LAYOUT(kw_sample, labels, 16, 8);
LAYOUT(kw_sample, label_count, 24, 8);
LAYOUT(kw_sample, kind, 32, 4);
LAYOUT(kw_sample, reserved, 36, 4);
LAYOUT(kw_sample, value, 40, 8);
LAYOUT(kw_sample, bounds, 48, 8);
LAYOUT(kw_sample, buckets, 56, 8);
LAYOUT(kw_sample, bound_count, 64, 8);
LAYOUT(kw_sample, sum, 72, 8);

SIZE(kw_observer, 24, 8);
LAYOUT(kw_observer, size, 0, 4);
LAYOUT(kw_observer, caps, 4, 4);
LAYOUT(kw_observer, render, 8, 8);
LAYOUT(kw_observer, content_type, 16, 8);

SIZE(kw_samples, 16, 8);
LAYOUT(kw_samples, size, 0, 4);
LAYOUT(kw_samples, reserved, 4, 4);
LAYOUT(kw_samples, collect, 8, 8);

SIZE(kw_touch, 40, 8);
LAYOUT(kw_touch, kind, 0, 4);
LAYOUT(kw_touch, reserved, 4, 4);
LAYOUT(kw_touch, key, 8, 16);
LAYOUT(kw_touch, end, 24, 16);

SIZE(kw_observed, 224, 8);
LAYOUT(kw_observed, size, 0, 4);
LAYOUT(kw_observed, kind, 4, 2);
LAYOUT(kw_observed, flags, 6, 2);
LAYOUT(kw_observed, code, 8, 4);
LAYOUT(kw_observed, detail, 12, 4);
LAYOUT(kw_observed, caller, 16, 48);
LAYOUT(kw_observed, subject, 64, 16);
LAYOUT(kw_observed, role, 80, 16);
LAYOUT(kw_observed, id, 96, 8);
LAYOUT(kw_observed, revision, 104, 8);
LAYOUT(kw_observed, touches, 112, 8);
LAYOUT(kw_observed, touch_count, 120, 8);
LAYOUT(kw_observed, touches_left_out, 128, 8);
LAYOUT(kw_observed, at_ns, 136, 48);
LAYOUT(kw_observed, wall_ns, 184, 8);
LAYOUT(kw_observed, log_begin_ns, 192, 8);
LAYOUT(kw_observed, log_end_ns, 200, 8);
LAYOUT(kw_observed, setting_value, 208, 16);

SIZE(kw_request_observer, 24, 8);
LAYOUT(kw_request_observer, size, 0, 4);
LAYOUT(kw_request_observer, caps, 4, 4);
LAYOUT(kw_request_observer, observe, 8, 8);
LAYOUT(kw_request_observer, needs_all, 16, 8);

/* ---- option.h */

SIZE(kw_option_type, 40, 8);
LAYOUT(kw_option_type, kind, 0, 4);
LAYOUT(kw_option_type, reserved, 4, 4);
LAYOUT(kw_option_type, min, 8, 8);
LAYOUT(kw_option_type, max, 16, 8);
LAYOUT(kw_option_type, choices, 24, 16);

SIZE(kw_option_unit, 16, 8);
LAYOUT(kw_option_unit, name, 0, 8);
LAYOUT(kw_option_unit, factor, 8, 8);

/* ---- record.h */

SIZE(kw_record, 64, 8);
LAYOUT(kw_record, key, 0, 16);
LAYOUT(kw_record, value, 16, 16);
LAYOUT(kw_record, create_revision, 32, 8);
LAYOUT(kw_record, mod_revision, 40, 8);
LAYOUT(kw_record, version, 48, 8);
LAYOUT(kw_record, lease, 56, 8);

/* ---- recorder.h */

SIZE(kw_usage, 112, 8);
LAYOUT(kw_usage, subject, 0, 4);
LAYOUT(kw_usage, reserved, 4, 4);
LAYOUT(kw_usage, name, 8, 16);
LAYOUT(kw_usage, figures, 24, 88);

SIZE(kw_recorder, 40, 8);
LAYOUT(kw_recorder, size, 0, 4);
LAYOUT(kw_recorder, caps, 4, 4);
LAYOUT(kw_recorder, open, 8, 8);
LAYOUT(kw_recorder, note_event, 16, 8);
LAYOUT(kw_recorder, note_usage, 24, 8);
LAYOUT(kw_recorder, query, 32, 8);

/* ---- transport.h */

SIZE(kw_frame, 48, 8);
LAYOUT(kw_frame, peer, 0, 8);
LAYOUT(kw_frame, lane, 8, 4);
LAYOUT(kw_frame, reserved, 12, 4);
LAYOUT(kw_frame, head, 16, 16);
LAYOUT(kw_frame, body, 32, 16);

SIZE(kw_peer, 24, 8);
LAYOUT(kw_peer, id, 0, 8);
LAYOUT(kw_peer, urls, 8, 8);
LAYOUT(kw_peer, url_count, 16, 8);

SIZE(kw_transport_sink, 32, 8);
LAYOUT(kw_transport_sink, size, 0, 4);
LAYOUT(kw_transport_sink, reserved, 4, 4);
LAYOUT(kw_transport_sink, self, 8, 8);
LAYOUT(kw_transport_sink, frames, 16, 8);
LAYOUT(kw_transport_sink, peer_state, 24, 8);

SIZE(kw_transport_stats, 32, 8);
LAYOUT(kw_transport_stats, sent_bytes, 0, 8);
LAYOUT(kw_transport_stats, received_bytes, 8, 8);
LAYOUT(kw_transport_stats, send_failures, 16, 8);
LAYOUT(kw_transport_stats, round_trip_ns, 24, 8);

SIZE(kw_transport, 56, 8);
LAYOUT(kw_transport, size, 0, 4);
LAYOUT(kw_transport, caps, 4, 4);
LAYOUT(kw_transport, frame_bytes_max, 8, 8);
LAYOUT(kw_transport, listen, 16, 8);
LAYOUT(kw_transport, set_peers, 24, 8);
LAYOUT(kw_transport, send, 32, 8);
LAYOUT(kw_transport, stats, 40, 8);
LAYOUT(kw_transport, check_url, 48, 8);
