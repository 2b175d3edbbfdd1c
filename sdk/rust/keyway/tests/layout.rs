// SPDX-License-Identifier: Apache-2.0
//! Whether Rust lays out the structs of the ABI as the C compiler does. Written by `make_sys.py`.
use keyway::sys::*;
use std::mem::{align_of, size_of, MaybeUninit};
use std::ptr::addr_of;

fn size_of_pointee<T>(_: *const T) -> usize {
    size_of::<T>()
}

macro_rules! layout {
    ($type:ident, $bytes:literal, $align:literal, $($field:ident $at:literal $field_bytes:literal),+) => {
        assert_eq!((size_of::<$type>(), align_of::<$type>()), ($bytes, $align), stringify!($type));
        let value = MaybeUninit::<$type>::uninit();
        let start = value.as_ptr();
        $(
            // SAFETY: only the address is taken.
            let field = unsafe { addr_of!((*start).$field) };
            let found = (field as usize - start as usize, size_of_pointee(field));
            assert_eq!(found, ($at, $field_bytes), "{}.{}", stringify!($type), stringify!($field));
        )+
    };
}

#[test]
fn structs_lie_as_in_c() {
    layout!(kw_slice, 16, 8, ptr 0 8, len 8 8);
    layout!(kw_error, 256, 4, size 0 4, code 4 4, detail 8 4, reserved 12 4, text 16 240);
    layout!(kw_writer, 16, 8, this 0 8, write 8 8);
    layout!(kw_completion, 32, 8, done 0 8, ctx 8 8, callee 16 16);
    layout!(kw_config_field, 32, 8, key 0 8, r#type 8 8, fallback 16 8, doc 24 8);
    layout!(kw_live_option, 16, 8, key 0 8, flags 8 8);
    layout!(kw_config_item, 32, 8, key 0 8, value 8 16, line 24 4, reserved 28 4);
    layout!(kw_faults, 16, 8, this 0 8, add 8 8);
    layout!(kw_host, 32, 8, size 0 4, abi_major 4 2, abi_minor 6 2, this 8 8, product 16 8, get 24 8);
    layout!(kw_plugin, 48, 8, size 0 4, reserved 4 4, this 8 8, start 16 8, stop 24 8, destroy 32 8, get 40
        8);
    layout!(kw_descriptor, 96, 8, size 0 4, abi_major 4 2, abi_minor 6 2, id 8 8, version 16 8, license 24 8,
        stability 32 8, provides 40 8, needs 48 8, fields 56 8, field_count 64 8, create 72 8, check 80 8,
        live_options 88 8);
    layout!(kw_entry, 24, 8, size 0 4, abi_major 4 2, abi_minor 6 2, plugins 8 8, plugin_count 16 8);
    layout!(kw_admission_query, 48, 8, size 0 4, reserved 4 4, request 8 8, request_bytes 16 8, now_ns 24 8,
        waited_ns 32 8, queue 40 8);
    layout!(kw_admission_verdict, 32, 8, size 0 4, priority 4 4, delay_ns 8 8, queue 16 8, queue_requests_max
        24 8);
    layout!(kw_admission_cost, 56, 8, size 0 4, code 4 4, request 8 8, request_bytes 16 8, response_bytes 24
        8, visited_keys 32 8, now_ns 40 8, rewritten_bytes 48 8);
    layout!(kw_admission_delivery, 112, 8, size 0 4, reserved 4 4, caller 8 48, key 56 16, end 72 16,
        event_count 88 8, event_bytes 96 8, now_ns 104 8);
    layout!(kw_key_access, 40, 8, verb 0 4, reserved 4 4, key 8 16, end 24 16);
    layout!(kw_policy_query, 136, 8, size 0 4, flags 4 4, operation 8 16, request 24 8, caller_kind 32 4,
        reserved 36 4, user 40 16, host 56 16, groups 72 8, group_count 80 8, roles 88 8, role_count 96 8,
        accesses 104 8, access_count 112 8, now_ns 120 8, deadline_ns 128 8);
    layout!(kw_policy_decision, 16, 8, size 0 4, reserved 4 4, lifetime_ns 8 8);
    layout!(kw_admission, 64, 8, size 0 4, caps 4 4, admit 8 8, charge 16 8, pace_watch 24 8, set_rules 32 8,
        admit_watch 40 8, authorize 48 8, policy_version 56 8);
    layout!(kw_evidence, 112, 8, size 0 4, kind 4 4, role 8 16, primary 24 16, secondary 40 16, address 56 16,
        sealed 72 16, token_key 88 16, remaining 104 8);
    layout!(kw_principal, 304, 8, size 0 4, len 4 4, name 8 248, shown_at 256 8, holds_ns 264 8, flags 272 4,
        reserved 276 4, lifetime_ns 280 8, groups 288 8, session 296 8);
    layout!(kw_credential, 2048, 4, size 0 4, len 4 4, text 8 2040);
    layout!(kw_login, 64, 8, size 0 4, reserved 4 4, name 8 16, password 24 16, address 40 16, timeout_ns 56
        8);
    layout!(kw_login_result, 32, 8, size 0 4, reserved 4 4, name 8 8, groups 16 8, lifetime_ns 24 8);
    layout!(kw_tls, 120, 8, size 0 4, flags 4 4, generation 8 8, chain 16 16, key 32 16, roots 48 16, crl 64
        16, min_version 80 16, ciphers 96 16, release 112 8);
    layout!(kw_authenticator, 48, 8, size 0 4, caps 4 4, authenticate 8 8, tls 16 8, seal 24 8, issue_token 32
        8, login 40 8);
    layout!(kw_connection_source, 32, 8, size 0 4, reserved 4 4, this 8 8, list 16 8, close 24 8);
    layout!(kw_connections, 24, 8, size 0 4, reserved 4 4, attach 8 8, detach 16 8);
    layout!(kw_field, 24, 8, key 0 8, value 8 16);
    layout!(kw_log, 16, 8, size 0 4, level_min 4 4, write 8 8);
    layout!(kw_clock, 40, 8, size 0 4, reserved 4 4, mono_ns 8 8, wall_ns 16 8, after 24 8, cancel 32 8);
    layout!(kw_metrics, 24, 8, size 0 4, reserved 4 4, cell 8 8, histogram 16 8);
    layout!(kw_exposition, 24, 8, size 0 4, reserved 4 4, render 8 8, content_type 16 8);
    layout!(kw_client, 6192, 8, size 0 4, flags 4 4, kind 8 4, len 12 4, shown_at 16 8, holds_ns 24 8,
        lifetime_ns 32 8, session 40 2048, name 2088 4096, long_session 6184 8);
    layout!(kw_identity, 56, 8, size 0 4, reserved 4 4, authenticate 8 8, tls 16 8, seal 24 8, issue_token 32
        8, tls_source 40 8, identify 48 8);
    layout!(kw_http_request, 56, 8, size 0 4, reserved 4 4, method 8 16, path 24 16, query 40 16);
    layout!(kw_http_response, 56, 8, size 0 4, status 4 4, content_type 8 16, body 24 16, forward_to 40 16);
    layout!(kw_http_responder, 16, 8, this 0 8, respond 8 8);
    layout!(kw_http_handler, 48, 8, size 0 4, caps 4 4, mount_path 8 8, headers 16 8, header_count 24 8,
        handle 32 8, confines_pages 40 8);
    layout!(kw_http_mount, 24, 8, plugin_id 0 8, plugin 8 8, handler 16 8);
    layout!(kw_http_mounts, 16, 8, size 0 4, reserved 4 4, list 8 8);
    layout!(kw_inner, 40, 8, size 0 4, flags 4 4, this 8 8, interface_id 16 8, open 24 8, close 32 8);
    layout!(kw_caller, 48, 8, kind 0 4, trace_bytes 4 4, name 8 16, shown_at 24 8, address 32 16);
    layout!(kw_request, 112, 8, size 0 4, kind 4 2, flags 6 2, deadline_ns 8 8, caller 16 48, done 64 8, ctx
        72 8, kernel 80 32);
    layout!(kw_range, 88, 8, key 0 16, end 16 16, revision 32 8, limit 40 8, mod_min 48 8, mod_max 56 8,
        create_min 64 8, create_max 72 8, sort_target 80 1, sort_order 81 1, flags 82 1, reserved 83 5);
    layout!(kw_range_request, 208, 8, req 0 112, range 112 88, reply_bytes_max 200 8);
    layout!(kw_cmp, 64, 8, key 0 16, end 16 16, value 32 16, number 48 8, target 56 4, relation 60 4);
    layout!(kw_op, 80, 8, kind 0 4, flags 4 4, key 8 16, end 24 16, value 40 16, lease 56 8, range 64 8, txn
        72 8);
    layout!(kw_txn, 48, 8, cmps 0 8, then_ops 8 8, else_ops 16 8, cmp_count 24 8, then_count 32 8, else_count
        40 8);
    layout!(kw_txn_request, 176, 8, req 0 112, txn_flags 112 8, txn 120 48, reply_bytes_max 168 8);
    layout!(kw_compact_request, 120, 8, req 0 112, revision 112 8);
    layout!(kw_lease_request, 136, 8, req 0 112, id 112 8, ttl_s 120 8, lease_flags 128 8);
    layout!(kw_member_request, 144, 8, req 0 112, id 112 8, peer_urls 120 8, peer_url_count 128 8, is_learner
        136 8);
    layout!(kw_user_request, 168, 8, req 0 112, name 112 16, secret 128 16, role 144 16, user_flags 160 8);
    layout!(kw_permission, 40, 8, kind 0 4, reserved 4 4, key 8 16, end 24 16);
    layout!(kw_role_request, 136, 8, req 0 112, name 112 16, permission 128 8);
    layout!(kw_alarm, 16, 8, member_id 0 8, kind 8 4, reserved 12 4);
    layout!(kw_alarm_request, 136, 8, req 0 112, alarm 112 16, action 128 8);
    layout!(kw_downgrade_request, 136, 8, req 0 112, action 112 8, version 120 16);
    layout!(kw_snapshot_request, 128, 8, req 0 112, id 112 8, snapshot_flags 120 8);
    layout!(kw_browse_request, 208, 8, req 0 112, prefix 112 16, start 128 16, separator 144 16, text 160 16,
        limit 176 4, budget 180 4, find_flags 184 4, reserved 188 4, skipped_prefixes 192 8,
        skipped_prefix_count 200 8);
    layout!(kw_inspect_request, 128, 8, req 0 112, metric_prefixes 112 16);
    layout!(kw_setting_request, 144, 8, req 0 112, name 112 16, value 128 16);
    layout!(kw_rule_request, 152, 8, req 0 112, rule_kind 112 4, reserved 116 4, name 120 16, value 136 16);
    layout!(kw_quota_request, 120, 8, req 0 112, children_max 112 8);
    layout!(kw_times_request, 144, 8, req 0 112, time_us 112 8, revisions 120 8, revision_count 128 8,
        after_revision 136 8);
    layout!(kw_failover_request, 144, 8, req 0 112, action 112 8, revision 120 8, voters 128 8, voter_count
        136 8);
    layout!(kw_restore_request, 136, 8, req 0 112, action 112 8, body 120 16);
    layout!(kw_close_request, 152, 8, req 0 112, user 112 16, address 128 16, spared 144 8);
    layout!(kw_op_result, 48, 8, kind 0 4, flags 4 4, count 8 8, records 16 8, record_count 24 8, nested 32 8,
        nested_count 40 8);
    layout!(kw_member, 64, 8, id 0 8, name 8 16, peer_urls 24 8, client_urls 32 8, peer_url_count 40 8,
        client_url_count 48 8, is_learner 56 8);
    layout!(kw_member_site, 24, 8, site 0 16, leader_priority 16 4, is_standby 20 4);
    layout!(kw_lease_info, 56, 8, id 0 8, ttl_s 8 8, granted_ttl_s 16 8, keys 24 8, key_count 32 8, ids 40 8,
        id_count 48 8);
    layout!(kw_status, 120, 8, size 0 4, reserved 4 4, leader 8 8, raft_index 16 8, raft_term 24 8,
        raft_applied_index 32 8, db_bytes 40 8, db_bytes_in_use 48 8, db_bytes_quota 56 8, is_learner 64 8,
        errors 72 8, error_count 80 8, downgrade 88 16, history 104 16);
    layout!(kw_hash, 24, 8, hash 0 4, reserved 4 4, compact_revision 8 8, hash_revision 16 8);
    layout!(kw_auth_info, 104, 8, size 0 4, is_enabled 4 4, revision 8 8, names 16 8, name_count 24 8,
        permissions 32 8, permission_count 40 8, secret 48 16, token_key 64 16, caller_name 80 16, is_admin 96
        8);
    layout!(kw_snapshot_lease, 16, 8, id 0 8, granted_ttl_s 8 8);
    layout!(kw_snapshot_record, 32, 8, revision 0 8, sub 8 4, is_delete 12 4, record 16 16);
    layout!(kw_snapshot_user, 48, 8, name 0 16, secret 16 16, roles 32 8, role_count 40 8);
    layout!(kw_snapshot_role, 32, 8, name 0 16, permissions 16 8, permission_count 24 8);
    layout!(kw_rule, 40, 8, kind 0 4, reserved 4 4, name 8 16, value 24 16);
    layout!(kw_snapshot, 224, 8, size 0 4, is_last 4 4, id 8 8, raft_index 16 8, raft_term 24 8, revision 32
        8, compact_revision 40 8, is_compacted 48 8, leases 56 8, lease_count 64 8, records 72 8, record_count
        80 8, users 88 8, user_count 96 8, roles 104 8, role_count 112 8, is_auth_enabled 120 8, auth_revision
        128 8, cluster_version 136 8, rules 144 8, rule_count 152 8, complete_revision 160 8, lineage 168 8,
        incarnations 176 8, incarnation_count 184 8, history 192 16, record_count_max 208 8, record_bytes_max
        216 8);
    layout!(kw_member_version, 32, 8, id 0 8, name 8 16, supported 24 4, is_connected 28 4);
    layout!(kw_feature, 24, 8, name 0 16, cluster_version 16 4, reserved 20 4);
    layout!(kw_versions, 56, 8, size 0 4, upgrade 4 4, cluster_version 8 4, target_version 12 4,
        finalize_in_ms 16 8, members 24 8, member_count 32 8, features 40 8, feature_count 48 8);
    layout!(kw_key_entry, 56, 8, key 0 16, flags 16 4, reserved 20 4, count 24 8, bytes 32 8, mod_revision 40
        8, version 48 8);
    layout!(kw_listing, 40, 8, size 0 4, examined 4 4, entries 8 8, entry_count 16 8, next 24 16);
    layout!(kw_member_report, 24, 8, state 0 4, reserved 4 4, json 8 16);
    layout!(kw_reload_info, 56, 8, size 0 4, reserved 4 4, applied 8 8, applied_count 16 8, needs_restart 24
        8, needs_restart_count 32 8, warnings 40 8, warning_count 48 8);
    layout!(kw_prefix_usage, 32, 8, prefix 0 16, keys 16 8, bytes 24 8);
    layout!(kw_quota, 88, 8, id 0 4, flags 4 4, keys_max 8 8, bytes_max 16 8, usage 24 32, violations 56 8,
        child_total 64 8, children 72 8, child_count 80 8);
    layout!(kw_revision_time, 24, 8, revision 0 8, earliest_us 8 8, latest_us 16 8);
    layout!(kw_revision_times, 64, 8, size 0 4, reserved 4 4, revision 8 8, current_until_us 16 8, oldest_us
        24 8, entries 32 8, entry_count 40 8, now_us 48 8, is_now_uncertain 56 8);
    layout!(kw_failover_info, 96, 8, size 0 4, reserved 4 4, leader 8 8, last_term 16 8, last_index 24 8,
        epoch 32 8, fork_revision 40 8, compact_revision 48 8, is_fenced 56 8, has_data 64 8, reachable 72 8,
        reachable_count 80 8, awaits_space 88 8);
    layout!(kw_reply, 248, 8, size 0 4, succeeded 4 4, cluster_id 8 8, member_id 16 8, raft_term 24 8,
        revision 32 8, results 40 8, result_count 48 8, members 56 8, member_count 64 8, new_member_id 72 8,
        lease 80 8, status 88 8, hash 96 8, auth 104 8, alarms 112 8, alarm_count 120 8, snapshot 128 8,
        release 136 8, versions 144 8, listing 152 8, reports 160 8, rules 168 8, rule_count 176 8, reload 184
        8, quotas 192 8, quota_count 200 8, times 208 8, member_sites 216 8, primary_site 224 16, failover 240
        8);
    layout!(kw_event, 48, 8, kind 0 4, reserved 4 4, mod_revision 8 8, record 16 16, prev 32 16);
    layout!(kw_watch_batch, 64, 8, kind 0 4, code 4 4, detail 8 4, reserved 12 4, watch_ctx 16 8, revision 24
        8, compact_revision 32 8, events 40 8, event_count 48 8, credit_bytes 56 8);
    layout!(kw_delivery, 64, 8, size 0 4, reserved 4 4, cluster_id 8 8, member_id 16 8, raft_term 24 8,
        batches 32 8, batch_count 40 8, next 48 8, release 56 8);
    layout!(kw_watch_sink, 16, 8, this 0 8, deliver 8 8);
    layout!(kw_watch, 120, 8, size 0 4, flags 4 4, caller 8 48, key 56 16, end 72 16, start_revision 88 8,
        credit_bytes 96 8, sink 104 8, ctx 112 8);
    layout!(kw_node_state, 144, 8, size 0 4, reserved 4 4, cluster_id 8 8, member_id 16 8, leader_id 24 8,
        raft_term 32 8, revision 40 8, is_learner 48 8, leader_lost_ns 56 8, serving 64 8, corrupt 72 8,
        no_space 80 8, loading 88 8, safe_to_stop 96 8, is_read_replica 104 8, request_bytes_max 112 8,
        short_of_memory 120 8, impairment 128 8, closed 136 8);
    layout!(kw_kernel, 88, 8, size 0 4, reserved 4 4, submit 8 8, watch_open 16 8, watch_credit 24 8,
        watch_progress 32 8, watch_close 40 8, state 48 8, plugins 56 8, hold_record 64 8, release_record 72
        8, observe 80 8);
    layout!(kw_keys, 24, 8, size 0 4, flags 4 4, keys 8 8, key_count 16 8);
    layout!(kw_kv_op, 40, 8, kind 0 4, table 4 4, key 8 16, value 24 16);
    layout!(kw_kv_pair, 32, 8, key 0 16, value 16 16);
    layout!(kw_kv_stats, 32, 8, size 0 4, reserved 4 4, disk_bytes 8 8, live_bytes 16 8, views_open 24 8);
    layout!(kw_kv_store, 112, 8, size 0 4, caps 4 4, key_bytes_max 8 4, reserved 12 4, value_bytes_max 16 8,
        write 24 8, sync 32 8, view_open 40 8, view_close 48 8, get 56 8, cursor_open 64 8, cursor_next 72 8,
        cursor_close 80 8, stats 88 8, checkpoint 96 8, reclaim 104 8);
    layout!(kw_live, 24, 8, size 0 4, reserved 4 4, apply 8 8, identities_changed 16 8);
    layout!(kw_log_entry, 40, 8, index 0 8, term 8 8, kind 16 4, crc32c 20 4, data 24 16);
    layout!(kw_hard_state, 24, 8, term 0 8, vote 8 8, commit 16 8);
    layout!(kw_log_bounds, 24, 8, first 0 8, last 8 8, base_term 16 8);
    layout!(kw_log_salvage, 72, 8, size 0 4, flags 4 4, hard_state 8 24, last 32 8, last_term 40 8, bounds 48
        24);
    layout!(kw_log_usage, 32, 8, size 0 4, reserved 4 4, disk_bytes 8 8, free_bytes 16 8, first_within 24 8);
    layout!(kw_log_batch, 32, 8, size 0 4, reserved 4 4, entries 8 8, entry_count 16 8, release 24 8);
    layout!(kw_log_store, 96, 8, size 0 4, caps 4 4, recover 8 8, append 16 8, read 24 8, truncate_prefix 32
        8, reset 40 8, try_append 48 8, salvage 56 8, rebuild 64 8, keep 72 8, recall 80 8, usage 88 8);
    layout!(kw_sample, 80, 8, name 0 8, help 8 8, labels 16 8, label_count 24 8, kind 32 4, reserved 36 4,
        value 40 8, bounds 48 8, buckets 56 8, bound_count 64 8, sum 72 8);
    layout!(kw_observer, 24, 8, size 0 4, caps 4 4, render 8 8, content_type 16 8);
    layout!(kw_samples, 16, 8, size 0 4, reserved 4 4, collect 8 8);
    layout!(kw_touch, 40, 8, kind 0 4, reserved 4 4, key 8 16, end 24 16);
    layout!(kw_observed, 224, 8, size 0 4, kind 4 2, flags 6 2, code 8 4, detail 12 4, caller 16 48, subject
        64 16, role 80 16, id 96 8, revision 104 8, touches 112 8, touch_count 120 8, touches_left_out 128 8,
        at_ns 136 48, wall_ns 184 8, log_begin_ns 192 8, log_end_ns 200 8, setting_value 208 16);
    layout!(kw_request_observer, 24, 8, size 0 4, caps 4 4, observe 8 8, needs_all 16 8);
    layout!(kw_usage, 112, 8, subject 0 4, reserved 4 4, name 8 16, figures 24 88);
    layout!(kw_recorder, 40, 8, size 0 4, caps 4 4, open 8 8, note_event 16 8, note_usage 24 8, query 32 8);
    layout!(kw_frame, 48, 8, peer 0 8, lane 8 4, reserved 12 4, head 16 16, body 32 16);
    layout!(kw_peer, 24, 8, id 0 8, urls 8 8, url_count 16 8);
    layout!(kw_transport_sink, 32, 8, size 0 4, reserved 4 4, this 8 8, frames 16 8, peer_state 24 8);
    layout!(kw_transport_stats, 32, 8, sent_bytes 0 8, received_bytes 8 8, send_failures 16 8, round_trip_ns
        24 8);
    layout!(kw_transport, 56, 8, size 0 4, caps 4 4, frame_bytes_max 8 8, listen 16 8, set_peers 24 8, send 32
        8, stats 40 8, check_url 48 8);
}
