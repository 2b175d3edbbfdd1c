// SPDX-License-Identifier: Apache-2.0
//! The C ABI as it is. Written by `make_sys.py` from the headers `keyway/*.h`, which say of each function what it
//! does, on which thread, and how long its arguments live. `self` is called `this` here. Identifiers of interfaces
//! and services end with their NUL.
#![allow(non_camel_case_types, missing_docs)]
use std::os::raw::{c_char, c_void};

/// `ZERO` of each struct, its default: `kw_range { key, ..kw_range::ZERO }`.
macro_rules! zero {
    ($($name:ident)+) => {$(
        impl $name {
            // SAFETY: all fields are numbers, pointers and optional functions.
            pub const ZERO: Self = unsafe { std::mem::transmute([0u8; std::mem::size_of::<Self>()]) };
        }
        impl Default for $name {
            fn default() -> Self {
                Self::ZERO
            }
        }
    )+};
}

pub const KW_ABI_MAJOR: u16 = 1;
pub const KW_ABI_MINOR: u16 = 8;

// ---- abi.h

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_slice {
    pub ptr: *const u8,
    pub len: usize,
}

pub const KW_PENDING: i32 = -1;
pub const KW_OK: i32 = 0;
pub const KW_CANCELLED: i32 = 1;
pub const KW_UNKNOWN: i32 = 2;
pub const KW_INVALID_ARGUMENT: i32 = 3;
pub const KW_DEADLINE_EXCEEDED: i32 = 4;
pub const KW_NOT_FOUND: i32 = 5;
pub const KW_ALREADY_EXISTS: i32 = 6;
pub const KW_PERMISSION_DENIED: i32 = 7;
pub const KW_RESOURCE_EXHAUSTED: i32 = 8;
pub const KW_FAILED_PRECONDITION: i32 = 9;
pub const KW_ABORTED: i32 = 10;
pub const KW_OUT_OF_RANGE: i32 = 11;
pub const KW_UNIMPLEMENTED: i32 = 12;
pub const KW_INTERNAL: i32 = 13;
pub const KW_UNAVAILABLE: i32 = 14;
pub const KW_DATA_LOSS: i32 = 15;
pub const KW_UNAUTHENTICATED: i32 = 16;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_error {
    pub size: u32,
    pub code: i32,
    pub detail: u32,
    pub reserved: u32,
    pub text: [c_char; 240],
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_writer {
    pub this: *mut c_void,
    pub write: Option<unsafe extern "C" fn(this: *mut c_void, bytes: kw_slice) -> i32>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_completion {
    pub done: Option<unsafe extern "C" fn(this: *mut kw_completion, code: i32, error: *const kw_error)>,
    pub ctx: *mut c_void,
    pub callee: [usize; 2],
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_config_field {
    pub key: *const c_char,
    pub r#type: *const c_char,
    pub fallback: *const c_char,
    pub doc: *const c_char,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_live_option {
    pub key: *const c_char,
    pub flags: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_config_item {
    pub key: *const c_char,
    pub value: kw_slice,
    pub line: u32,
    pub reserved: u32,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_faults {
    pub this: *mut c_void,
    pub add: Option<unsafe extern "C" fn(this: *mut c_void, item: *const kw_config_item, text: *const
        c_char)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_host {
    pub size: u32,
    pub abi_major: u16,
    pub abi_minor: u16,
    pub this: *mut c_void,
    pub product: *const c_char,
    pub get: Option<unsafe extern "C" fn(host: *const kw_host, service_id: *const c_char) -> *const c_void>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_plugin {
    pub size: u32,
    pub reserved: u32,
    pub this: *mut c_void,
    pub start: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, error: *mut kw_error) -> i32>,
    pub stop: Option<unsafe extern "C" fn(plugin: *mut kw_plugin)>,
    pub destroy: Option<unsafe extern "C" fn(plugin: *mut kw_plugin)>,
    pub get: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, interface_id: *const c_char) -> *const
        c_void>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_descriptor {
    pub size: u32,
    pub abi_major: u16,
    pub abi_minor: u16,
    pub id: *const c_char,
    pub version: *const c_char,
    pub license: *const c_char,
    pub stability: *const c_char,
    pub provides: *const *const c_char,
    pub needs: *const *const c_char,
    pub fields: *const kw_config_field,
    pub field_count: usize,
    pub create: Option<unsafe extern "C" fn(host: *const kw_host, items: *const kw_config_item, item_count:
        usize, out: *mut *mut kw_plugin, error: *mut kw_error) -> i32>,
    pub check: Option<unsafe extern "C" fn(items: *const kw_config_item, item_count: usize, faults: *const
        kw_faults)>,
    pub live_options: *const kw_live_option,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_entry {
    pub size: u32,
    pub abi_major: u16,
    pub abi_minor: u16,
    pub plugins: *const *const kw_descriptor,
    pub plugin_count: usize,
}

// ---- detail.h

pub const KW_DETAIL_NONE: u32 = 0;
pub const KW_DETAIL_EMPTY_KEY: u32 = 1;
pub const KW_DETAIL_KEY_NOT_FOUND: u32 = 2;
pub const KW_DETAIL_VALUE_PROVIDED: u32 = 3;
pub const KW_DETAIL_LEASE_PROVIDED: u32 = 4;
pub const KW_DETAIL_TOO_MANY_OPS: u32 = 5;
pub const KW_DETAIL_DUPLICATE_KEY: u32 = 6;
pub const KW_DETAIL_INVALID_SORT_OPTION: u32 = 7;
pub const KW_DETAIL_COMPACTED: u32 = 8;
pub const KW_DETAIL_FUTURE_REVISION: u32 = 9;
pub const KW_DETAIL_NO_SPACE: u32 = 10;
pub const KW_DETAIL_REQUEST_TOO_LARGE: u32 = 11;
pub const KW_DETAIL_TOO_MANY_REQUESTS: u32 = 12;
pub const KW_DETAIL_REPLY_TOO_LARGE: u32 = 13;
pub const KW_DETAIL_QUOTA_EXCEEDED: u32 = 14;
pub const KW_DETAIL_NOT_ADMITTED: u32 = 15;
pub const KW_DETAIL_PREFIX_CLOSED: u32 = 16;
pub const KW_DETAIL_LEASE_NOT_FOUND: u32 = 20;
pub const KW_DETAIL_LEASE_EXISTS: u32 = 21;
pub const KW_DETAIL_LEASE_TTL_TOO_LARGE: u32 = 22;
pub const KW_DETAIL_MEMBER_NOT_FOUND: u32 = 30;
pub const KW_DETAIL_MEMBER_EXISTS: u32 = 31;
pub const KW_DETAIL_PEER_URL_EXISTS: u32 = 32;
pub const KW_DETAIL_MEMBER_BAD_URLS: u32 = 33;
pub const KW_DETAIL_MEMBER_NOT_LEARNER: u32 = 34;
pub const KW_DETAIL_LEARNER_NOT_READY: u32 = 35;
pub const KW_DETAIL_TOO_MANY_LEARNERS: u32 = 36;
pub const KW_DETAIL_NOT_ENOUGH_STARTED_MEMBERS: u32 = 37;
pub const KW_DETAIL_UNHEALTHY_CLUSTER: u32 = 38;
pub const KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER: u32 = 39;
pub const KW_DETAIL_NO_TRANSPORT: u32 = 40;
pub const KW_DETAIL_NO_LEADER: u32 = 50;
pub const KW_DETAIL_NOT_LEADER: u32 = 51;
pub const KW_DETAIL_LEADER_CHANGED: u32 = 52;
pub const KW_DETAIL_TIMEOUT: u32 = 53;
pub const KW_DETAIL_TIMEOUT_LEADER_FAILED: u32 = 54;
pub const KW_DETAIL_STOPPED: u32 = 55;
pub const KW_DETAIL_CORRUPT: u32 = 56;
pub const KW_DETAIL_BAD_LEADER_TRANSFEREE: u32 = 57;
pub const KW_DETAIL_NOT_PRIMARY_LESSOR: u32 = 58;
pub const KW_DETAIL_WRONG_DOWNGRADE_VERSION: u32 = 59;
pub const KW_DETAIL_INVALID_DOWNGRADE_TARGET: u32 = 60;
pub const KW_DETAIL_DOWNGRADE_IN_PROCESS: u32 = 61;
pub const KW_DETAIL_NO_INFLIGHT_DOWNGRADE: u32 = 62;
pub const KW_DETAIL_FEATURE_NOT_ACTIVE: u32 = 63;
pub const KW_DETAIL_UPGRADE_NOT_READY: u32 = 64;
pub const KW_DETAIL_BAD_SETTING: u32 = 65;
pub const KW_DETAIL_TOO_MANY_RULES: u32 = 66;
pub const KW_DETAIL_BAD_RULE: u32 = 67;
pub const KW_DETAIL_RULE_NOT_FOUND: u32 = 68;
pub const KW_DETAIL_IMPAIRED: u32 = 69;
pub const KW_DETAIL_WATCH_EMPTY_RANGE: u32 = 70;
pub const KW_DETAIL_ROOT_USER_NOT_EXIST: u32 = 100;
pub const KW_DETAIL_ROOT_ROLE_NOT_EXIST: u32 = 101;
pub const KW_DETAIL_USER_EXISTS: u32 = 102;
pub const KW_DETAIL_USER_EMPTY: u32 = 103;
pub const KW_DETAIL_USER_NOT_FOUND: u32 = 104;
pub const KW_DETAIL_ROLE_EXISTS: u32 = 105;
pub const KW_DETAIL_ROLE_NOT_FOUND: u32 = 106;
pub const KW_DETAIL_ROLE_EMPTY: u32 = 107;
pub const KW_DETAIL_AUTH_FAILED: u32 = 108;
pub const KW_DETAIL_PERMISSION_NOT_GIVEN: u32 = 109;
pub const KW_DETAIL_PERMISSION_DENIED: u32 = 110;
pub const KW_DETAIL_ROLE_NOT_GRANTED: u32 = 111;
pub const KW_DETAIL_PERMISSION_NOT_GRANTED: u32 = 112;
pub const KW_DETAIL_AUTH_NOT_ENABLED: u32 = 113;
pub const KW_DETAIL_INVALID_AUTH_TOKEN: u32 = 114;
pub const KW_DETAIL_INVALID_AUTH_MANAGEMENT: u32 = 115;
pub const KW_DETAIL_AUTH_OLD_REVISION: u32 = 116;
pub const KW_DETAIL_REASON_IS_PUBLIC: u32 = 117;
pub const KW_DETAIL_ABI_MISMATCH: u32 = 90;
pub const KW_DETAIL_BAD_CONFIG: u32 = 91;
pub const KW_DETAIL_NO_MEMORY: u32 = 92;
pub const KW_DETAIL_DIRECTORY_LOCKED: u32 = 93;
pub const KW_DETAIL_FORMAT_TOO_NEW: u32 = 94;

// ---- authenticator.h

pub const KW_AUTHENTICATOR: &str = "keyway.authenticator/1\0";

pub const KW_EVIDENCE_X509: u32 = 1;
pub const KW_EVIDENCE_PASSWORD: u32 = 2;
pub const KW_EVIDENCE_TOKEN: u32 = 3;
pub const KW_EVIDENCE_END: u32 = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_evidence {
    pub size: u32,
    pub kind: u32,
    pub role: kw_slice,
    pub primary: kw_slice,
    pub secondary: kw_slice,
    pub address: kw_slice,
    pub sealed: kw_slice,
    pub token_key: kw_slice,
    pub remaining: u64,
}

pub const KW_PRINCIPAL_EXTERNAL: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_principal {
    pub size: u32,
    pub len: u32,
    pub name: [c_char; 248],
    pub shown_at: u64,
    pub holds_ns: u64,
    pub flags: u32,
    pub reserved: u32,
    pub lifetime_ns: u64,
    pub groups: *const kw_writer,
    pub session: *const kw_writer,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_credential {
    pub size: u32,
    pub len: u32,
    pub text: [c_char; 2040],
}

pub const KW_AUTH_CHAINS: u32 = 65536;
pub const KW_AUTH_EXTERNAL: u32 = 131072;
pub const KW_AUTH_TOKEN_AS_PASSWORD: u32 = 262144;

pub const KW_AUTH_LOGIN: u32 = 524288;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_login {
    pub size: u32,
    pub reserved: u32,
    pub name: kw_slice,
    pub password: kw_slice,
    pub address: kw_slice,
    pub timeout_ns: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_login_result {
    pub size: u32,
    pub reserved: u32,
    pub name: *const kw_writer,
    pub groups: *const kw_writer,
    pub lifetime_ns: u64,
}

pub const KW_TLS_REQUIRE_PEER_CERTIFICATE: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_tls {
    pub size: u32,
    pub flags: u32,
    pub generation: u64,
    pub chain: kw_slice,
    pub key: kw_slice,
    pub roots: kw_slice,
    pub crl: kw_slice,
    pub min_version: kw_slice,
    pub ciphers: kw_slice,
    pub release: Option<unsafe extern "C" fn(tls: *mut kw_tls)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_authenticator {
    pub size: u32,
    pub caps: u32,
    pub authenticate: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, evidence: *const kw_evidence, out:
        *mut kw_principal, completion: *mut kw_completion) -> i32>,
    pub tls: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, role: *const c_char, out: *mut *mut kw_tls,
        error: *mut kw_error) -> i32>,
    pub seal: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, password: kw_slice, out: *mut kw_credential,
        completion: *mut kw_completion) -> i32>,
    pub issue_token: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, principal: *const kw_principal,
        token_key: kw_slice, out: *mut kw_credential, error: *mut kw_error) -> i32>,
    pub login: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, login: *const kw_login, out: *mut
        kw_login_result, error: *mut kw_error) -> i32>,
}

// ---- host.h

pub const KW_LOG: &str = "keyway.log/1\0";

pub const KW_CLOCK: &str = "keyway.clock/1\0";

pub const KW_METRICS: &str = "keyway.metrics/1\0";

pub const KW_EXPOSITION: &str = "keyway.exposition/1\0";

pub const KW_IDENTITY: &str = "keyway.identity/1\0";

pub const KW_LOG_DEBUG: u32 = 0;
pub const KW_LOG_INFO: u32 = 1;
pub const KW_LOG_WARN: u32 = 2;
pub const KW_LOG_ERROR: u32 = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_field {
    pub key: *const c_char,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log {
    pub size: u32,
    pub level_min: u32,
    pub write: Option<unsafe extern "C" fn(host: *const kw_host, level: u32, event: *const c_char, fields:
        *const kw_field, field_count: usize)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_clock {
    pub size: u32,
    pub reserved: u32,
    pub mono_ns: Option<unsafe extern "C" fn(host: *const kw_host) -> u64>,
    pub wall_ns: Option<unsafe extern "C" fn(host: *const kw_host) -> u64>,
    pub after: Option<unsafe extern "C" fn(host: *const kw_host, delay_ns: u64, completion: *mut
        kw_completion) -> i32>,
    pub cancel: Option<unsafe extern "C" fn(host: *const kw_host, completion: *mut kw_completion)>,
}

pub const KW_METRIC_COUNTER: u32 = 0;
pub const KW_METRIC_GAUGE: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_metrics {
    pub size: u32,
    pub reserved: u32,
    pub cell: Option<unsafe extern "C" fn(host: *const kw_host, kind: u32, name: *const c_char, help: *const
        c_char, labels: *const kw_field, label_count: usize) -> *mut u64>,
    pub histogram: Option<unsafe extern "C" fn(host: *const kw_host, name: *const c_char, help: *const c_char,
        labels: *const kw_field, label_count: usize, bounds: *const f64, bound_count: usize) -> *mut u64>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_exposition {
    pub size: u32,
    pub reserved: u32,
    pub render: Option<unsafe extern "C" fn(host: *const kw_host, writer: *mut kw_writer, error: *mut
        kw_error) -> i32>,
    pub content_type: Option<unsafe extern "C" fn(host: *const kw_host) -> *const c_char>,
}

pub const KW_CLIENT_PASSWORD_IS_TOKEN: u32 = 1;

pub const KW_CLIENT_TELLS_DEPARTURE: u32 = 2;

pub const KW_CLIENT_NAME_BYTES_MAX: u32 = 4096;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_client {
    pub size: u32,
    pub flags: u32,
    pub kind: u32,
    pub len: u32,
    pub shown_at: u64,
    pub holds_ns: u64,
    pub lifetime_ns: u64,
    pub session: kw_credential,
    pub name: [c_char; KW_CLIENT_NAME_BYTES_MAX as usize],
    pub long_session: *const kw_writer,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_identity {
    pub size: u32,
    pub reserved: u32,
    pub authenticate: Option<unsafe extern "C" fn(host: *const kw_host, evidence: *const kw_evidence, out:
        *mut kw_principal, completion: *mut kw_completion) -> i32>,
    pub tls: Option<unsafe extern "C" fn(host: *const kw_host, role: *const c_char, out: *mut *mut kw_tls,
        error: *mut kw_error) -> i32>,
    pub seal: Option<unsafe extern "C" fn(host: *const kw_host, password: kw_slice, out: *mut kw_credential,
        completion: *mut kw_completion) -> i32>,
    pub issue_token: Option<unsafe extern "C" fn(host: *const kw_host, principal: *const kw_principal,
        token_key: kw_slice, out: *mut kw_credential, error: *mut kw_error) -> i32>,
    pub tls_source: Option<unsafe extern "C" fn(host: *const kw_host) -> *const c_char>,
    pub identify: Option<unsafe extern "C" fn(host: *const kw_host, evidence: *const kw_evidence, out: *mut
        kw_client, completion: *mut kw_completion) -> i32>,
}

// ---- kv_store.h

pub const KW_KV_STORE: &str = "keyway.kv-store/1\0";

#[repr(C)]
pub struct kw_kv_view {
    private: [u8; 0],
}

#[repr(C)]
pub struct kw_kv_cursor {
    private: [u8; 0],
}

pub const KW_KV_PUT: u32 = 0;
pub const KW_KV_DELETE: u32 = 1;
pub const KW_KV_DELETE_RANGE: u32 = 2;

pub const KW_KV_CAP_PINNED_CURSOR: u32 = 1;
pub const KW_KV_CAP_CHECKPOINT: u32 = 2;
pub const KW_KV_CAP_RECLAIM: u32 = 4;
pub const KW_KV_CAP_VOLATILE: u32 = 8;
pub const KW_KV_CAP_NO_CHECKSUMS: u32 = 16;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_kv_op {
    pub kind: u32,
    pub table: u32,
    pub key: kw_slice,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_kv_pair {
    pub key: kw_slice,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_kv_stats {
    pub size: u32,
    pub reserved: u32,
    pub disk_bytes: u64,
    pub live_bytes: u64,
    pub views_open: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_kv_store {
    pub size: u32,
    pub caps: u32,
    pub key_bytes_max: u32,
    pub reserved: u32,
    pub value_bytes_max: u64,
    pub write: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, ops: *const kw_kv_op, op_count: usize,
        error: *mut kw_error) -> i32>,
    pub sync: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, error: *mut kw_error) -> i32>,
    pub view_open: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, out: *mut *mut kw_kv_view, error: *mut
        kw_error) -> i32>,
    pub view_close: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, view: *mut kw_kv_view)>,
    pub get: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, view: *mut kw_kv_view, table: u32, keys:
        *const kw_slice, key_count: usize, values: *mut kw_slice, error: *mut kw_error) -> i32>,
    pub cursor_open: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, view: *mut kw_kv_view, table: u32,
        begin: kw_slice, end: kw_slice, descending: u32, out: *mut *mut kw_kv_cursor, error: *mut kw_error) ->
        i32>,
    pub cursor_next: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, cursor: *mut kw_kv_cursor, pairs:
        *mut kw_kv_pair, capacity: usize, count: *mut usize, error: *mut kw_error) -> i32>,
    pub cursor_close: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, cursor: *mut kw_kv_cursor)>,
    pub stats: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, out: *mut kw_kv_stats, error: *mut
        kw_error) -> i32>,
    pub checkpoint: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, dir: *const c_char, completion: *mut
        kw_completion) -> i32>,
    pub reclaim: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, completion: *mut kw_completion) -> i32>,
}

// ---- log_store.h

pub const KW_LOG_STORE: &str = "keyway.log-store/1\0";

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_entry {
    pub index: u64,
    pub term: u64,
    pub kind: u32,
    pub crc32c: u32,
    pub data: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_hard_state {
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_bounds {
    pub first: u64,
    pub last: u64,
    pub base_term: u64,
}

pub const KW_LOG_SALVAGE_REST: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_salvage {
    pub size: u32,
    pub flags: u32,
    pub hard_state: kw_hard_state,
    pub last: u64,
    pub last_term: u64,
    pub bounds: kw_log_bounds,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_usage {
    pub size: u32,
    pub reserved: u32,
    pub disk_bytes: u64,
    pub free_bytes: u64,
    pub first_within: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_batch {
    pub size: u32,
    pub reserved: u32,
    pub entries: *const kw_log_entry,
    pub entry_count: usize,
    pub release: Option<unsafe extern "C" fn(batch: *mut kw_log_batch)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_log_store {
    pub size: u32,
    pub caps: u32,
    pub recover: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, hard_state: *mut kw_hard_state, bounds:
        *mut kw_log_bounds, error: *mut kw_error) -> i32>,
    pub append: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, entries: *const kw_log_entry, entry_count:
        usize, hard_state: *const kw_hard_state, completion: *mut kw_completion) -> i32>,
    pub read: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, begin: u64, end: u64, bytes_max: u64, out:
        *mut *mut kw_log_batch, error: *mut kw_error) -> i32>,
    pub truncate_prefix: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, first_kept: u64, completion: *mut
        kw_completion) -> i32>,
    pub reset: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, base_index: u64, base_term: u64,
        completion: *mut kw_completion) -> i32>,
    pub try_append: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, entries: *const kw_log_entry,
        entry_count: usize, hard_state: *const kw_hard_state, completion: *mut kw_completion) -> i32>,
    pub salvage: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, base_index: u64, base_term: u64, out:
        *mut kw_log_salvage, error: *mut kw_error) -> i32>,
    pub rebuild: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, error: *mut kw_error) -> i32>,
    pub keep: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, bytes: kw_slice, error: *mut kw_error) ->
        i32>,
    pub recall: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, writer: *mut kw_writer, error: *mut
        kw_error) -> i32>,
    pub usage: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, bytes_max: u64, out: *mut kw_log_usage,
        error: *mut kw_error) -> i32>,
}

// ---- transport.h

pub const KW_TRANSPORT: &str = "keyway.transport/1\0";

pub const KW_LANE_CONTROL: u32 = 0;
pub const KW_LANE_BULK: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_frame {
    pub peer: u64,
    pub lane: u32,
    pub reserved: u32,
    pub head: kw_slice,
    pub body: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_peer {
    pub id: u64,
    pub urls: *const *const c_char,
    pub url_count: usize,
}

pub const KW_TRANSPORT_CAP_ALIASES: u32 = 1;

pub const KW_PEER_DOWN: u32 = 0;
pub const KW_PEER_UP: u32 = 1;
pub const KW_PEER_SILENT: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_transport_sink {
    pub size: u32,
    pub reserved: u32,
    pub this: *mut c_void,
    pub frames: Option<unsafe extern "C" fn(this: *mut c_void, frames: *const kw_frame, frame_count: usize)>,
    pub peer_state: Option<unsafe extern "C" fn(this: *mut c_void, peer: u64, state: u32, principal:
        kw_slice)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_transport_stats {
    pub sent_bytes: u64,
    pub received_bytes: u64,
    pub send_failures: u64,
    pub round_trip_ns: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_transport {
    pub size: u32,
    pub caps: u32,
    pub frame_bytes_max: u64,
    pub listen: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, self_id: u64, cluster_token: *const
        c_char, urls: *const *const c_char, url_count: usize, sink: *const kw_transport_sink, error: *mut
        kw_error) -> i32>,
    pub set_peers: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, self_id: u64, peers: *const kw_peer,
        peer_count: usize, error: *mut kw_error) -> i32>,
    pub send: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, frames: *const kw_frame, frame_count: usize)
        -> usize>,
    pub stats: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, peer: u64, out: *mut kw_transport_stats) ->
        i32>,
    pub check_url: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, url: *const c_char, error: *mut
        kw_error) -> i32>,
}

// ---- kernel.h

pub const KW_KERNEL: &str = "keyway.kernel/1\0";

pub const KW_API: &str = "keyway.api/1\0";

pub const KW_BACKUP: &str = "keyway.backup/1\0";

pub const KW_REQ_RANGE: u32 = 1;
pub const KW_REQ_TXN: u32 = 2;
pub const KW_REQ_COMPACT: u32 = 3;
pub const KW_REQ_LEASE_GRANT: u32 = 4;
pub const KW_REQ_LEASE_REVOKE: u32 = 5;
pub const KW_REQ_LEASE_KEEP_ALIVE: u32 = 6;
pub const KW_REQ_LEASE_TIME_TO_LIVE: u32 = 7;
pub const KW_REQ_LEASE_LIST: u32 = 8;
pub const KW_REQ_MEMBER_LIST: u32 = 9;
pub const KW_REQ_MEMBER_ADD: u32 = 10;
pub const KW_REQ_MEMBER_REMOVE: u32 = 11;
pub const KW_REQ_MEMBER_UPDATE: u32 = 12;
pub const KW_REQ_MEMBER_PROMOTE: u32 = 13;
pub const KW_REQ_STATUS: u32 = 14;
pub const KW_REQ_HASH_KV: u32 = 15;
pub const KW_REQ_MOVE_LEADER: u32 = 16;
pub const KW_REQ_AUTH_ENABLE: u32 = 17;
pub const KW_REQ_AUTH_DISABLE: u32 = 18;
pub const KW_REQ_AUTH_STATUS: u32 = 19;
pub const KW_REQ_USER_ADD: u32 = 20;
pub const KW_REQ_USER_GET: u32 = 21;
pub const KW_REQ_USER_LIST: u32 = 22;
pub const KW_REQ_USER_DELETE: u32 = 23;
pub const KW_REQ_USER_CHANGE_PASSWORD: u32 = 24;
pub const KW_REQ_USER_GRANT_ROLE: u32 = 25;
pub const KW_REQ_USER_REVOKE_ROLE: u32 = 26;
pub const KW_REQ_ROLE_ADD: u32 = 27;
pub const KW_REQ_ROLE_GET: u32 = 28;
pub const KW_REQ_ROLE_LIST: u32 = 29;
pub const KW_REQ_ROLE_DELETE: u32 = 30;
pub const KW_REQ_ROLE_GRANT_PERMISSION: u32 = 31;
pub const KW_REQ_ROLE_REVOKE_PERMISSION: u32 = 32;
pub const KW_REQ_USER_SECRET: u32 = 33;
pub const KW_REQ_ALARM: u32 = 34;
pub const KW_REQ_HASH: u32 = 35;
pub const KW_REQ_DEFRAGMENT: u32 = 36;
pub const KW_REQ_SNAPSHOT: u32 = 37;
pub const KW_REQ_DOWNGRADE: u32 = 38;
pub const KW_REQ_CLUSTER_VERSION: u32 = 39;
pub const KW_REQ_FINALIZE_UPGRADE: u32 = 40;
pub const KW_REQ_LIST_KEYS: u32 = 41;
pub const KW_REQ_FIND_KEYS: u32 = 42;
pub const KW_REQ_WHO_AM_I: u32 = 43;
pub const KW_REQ_INSPECT_CLUSTER: u32 = 44;
pub const KW_REQ_SETTINGS_LIST: u32 = 45;
pub const KW_REQ_SETTING_SET: u32 = 46;
pub const KW_REQ_SETTING_RESET: u32 = 47;
pub const KW_REQ_RELOAD: u32 = 48;
pub const KW_REQ_RULE_LIST: u32 = 49;
pub const KW_REQ_RULE_SET: u32 = 50;
pub const KW_REQ_RULE_REMOVE: u32 = 51;
pub const KW_REQ_QUOTA_USAGE: u32 = 52;
pub const KW_REQ_REVISION_TIMES: u32 = 53;
pub const KW_REQ_MEMBER_DEMOTE: u32 = 54;
pub const KW_REQ_FAILOVER: u32 = 55;
pub const KW_REQ_CLOSE_CONNECTIONS: u32 = 56;
pub const KW_REQ_RESTORE: u32 = 57;
pub const KW_REQ_END: u32 = 58;

pub const KW_REQ_SERIALIZABLE: u32 = 1;
pub const KW_REQ_PHYSICAL: u32 = 2;
pub const KW_REQ_REPEATABLE: u32 = 4;
pub const KW_REQ_REPEATED: u32 = 8;
pub const KW_REQ_REDIRECTABLE: u32 = 64;
pub const KW_REQ_CLEANUP: u32 = 256;
pub const KW_REQ_LOGIN: u32 = 512;
pub const KW_REQ_CHECKED: u32 = 1024;
pub const KW_REQ_MIGRATION: u32 = 16384;
pub const KW_REQ_HISTORY: u32 = 2048;
pub const KW_REQ_ACCEPTS_CLOSED: u32 = 4096;
pub const KW_REQ_RESTORING: u32 = 8192;

pub const KW_CALLER_ANONYMOUS: u32 = 1;
pub const KW_CALLER_USER: u32 = 2;
pub const KW_CALLER_INTERNAL: u32 = 3;
pub const KW_CALLER_EXTERNAL: u32 = 4;

pub const KW_CALLER_NAME_BYTES_MAX: u32 = 248;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_caller {
    pub kind: u32,
    pub trace_bytes: u32,
    pub name: kw_slice,
    pub shown_at: u64,
    pub address: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_request {
    pub size: u32,
    pub kind: u16,
    pub flags: u16,
    pub deadline_ns: u64,
    pub caller: kw_caller,
    pub done: Option<unsafe extern "C" fn(this: *mut kw_request, code: i32, error: *const kw_error, reply:
        *mut kw_reply)>,
    pub ctx: *mut c_void,
    pub kernel: [usize; 4],
}

pub const KW_SORT_KEY: u32 = 0;
pub const KW_SORT_VERSION: u32 = 1;
pub const KW_SORT_CREATE: u32 = 2;
pub const KW_SORT_MOD: u32 = 3;
pub const KW_SORT_VALUE: u32 = 4;

pub const KW_ORDER_NONE: u32 = 0;
pub const KW_ORDER_ASCEND: u32 = 1;
pub const KW_ORDER_DESCEND: u32 = 2;

pub const KW_RANGE_KEYS_ONLY: u32 = 1;
pub const KW_RANGE_COUNT_ONLY: u32 = 2;
pub const KW_RANGE_NO_COUNT: u32 = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_range {
    pub key: kw_slice,
    pub end: kw_slice,
    pub revision: i64,
    pub limit: i64,
    pub mod_min: i64,
    pub mod_max: i64,
    pub create_min: i64,
    pub create_max: i64,
    pub sort_target: u8,
    pub sort_order: u8,
    pub flags: u8,
    pub reserved: [u8; 5],
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_range_request {
    pub req: kw_request,
    pub range: kw_range,
    pub reply_bytes_max: u64,
}

pub const KW_CMP_VERSION: u32 = 0;
pub const KW_CMP_CREATE: u32 = 1;
pub const KW_CMP_MOD: u32 = 2;
pub const KW_CMP_VALUE: u32 = 3;
pub const KW_CMP_LEASE: u32 = 4;

pub const KW_CMP_EQUAL: u32 = 0;
pub const KW_CMP_GREATER: u32 = 1;
pub const KW_CMP_LESS: u32 = 2;
pub const KW_CMP_NOT_EQUAL: u32 = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_cmp {
    pub key: kw_slice,
    pub end: kw_slice,
    pub value: kw_slice,
    pub number: i64,
    pub target: u32,
    pub relation: u32,
}

pub const KW_OP_RANGE: u32 = 1;
pub const KW_OP_PUT: u32 = 2;
pub const KW_OP_DELETE: u32 = 3;
pub const KW_OP_TXN: u32 = 4;

pub const KW_PUT_PREV_KV: u32 = 1;
pub const KW_PUT_IGNORE_VALUE: u32 = 2;
pub const KW_PUT_IGNORE_LEASE: u32 = 4;
pub const KW_DELETE_PREV_KV: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_op {
    pub kind: u32,
    pub flags: u32,
    pub key: kw_slice,
    pub end: kw_slice,
    pub value: kw_slice,
    pub lease: i64,
    pub range: *const kw_range,
    pub txn: *const kw_txn,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_txn {
    pub cmps: *const kw_cmp,
    pub then_ops: *const kw_op,
    pub else_ops: *const kw_op,
    pub cmp_count: usize,
    pub then_count: usize,
    pub else_count: usize,
}

pub const KW_TXN_PLAIN: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_txn_request {
    pub req: kw_request,
    pub txn_flags: u64,
    pub txn: kw_txn,
    pub reply_bytes_max: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_compact_request {
    pub req: kw_request,
    pub revision: i64,
}

pub const KW_LEASE_WITH_KEYS: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_lease_request {
    pub req: kw_request,
    pub id: i64,
    pub ttl_s: i64,
    pub lease_flags: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_member_request {
    pub req: kw_request,
    pub id: u64,
    pub peer_urls: *const kw_slice,
    pub peer_url_count: usize,
    pub is_learner: u64,
}

pub const KW_USER_NO_PASSWORD: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_user_request {
    pub req: kw_request,
    pub name: kw_slice,
    pub secret: kw_slice,
    pub role: kw_slice,
    pub user_flags: u64,
}

pub const KW_PERMISSION_READ: u32 = 0;
pub const KW_PERMISSION_WRITE: u32 = 1;
pub const KW_PERMISSION_READ_WRITE: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_permission {
    pub kind: u32,
    pub reserved: u32,
    pub key: kw_slice,
    pub end: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_role_request {
    pub req: kw_request,
    pub name: kw_slice,
    pub permission: *const kw_permission,
}

pub const KW_ALARM_NONE: u32 = 0;
pub const KW_ALARM_NO_SPACE: u32 = 1;
pub const KW_ALARM_CORRUPT: u32 = 2;

pub const KW_ALARM_GET: u32 = 0;
pub const KW_ALARM_ACTIVATE: u32 = 1;
pub const KW_ALARM_DEACTIVATE: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_alarm {
    pub member_id: u64,
    pub kind: u32,
    pub reserved: u32,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_alarm_request {
    pub req: kw_request,
    pub alarm: kw_alarm,
    pub action: u64,
}

pub const KW_DOWNGRADE_VALIDATE: u32 = 0;
pub const KW_DOWNGRADE_ENABLE: u32 = 1;
pub const KW_DOWNGRADE_CANCEL: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_downgrade_request {
    pub req: kw_request,
    pub action: u64,
    pub version: kw_slice,
}

pub const KW_SNAPSHOT_FROM_START: u32 = 1;
pub const KW_SNAPSHOT_SINCE: u32 = 2;
pub const KW_SNAPSHOT_CHANGES_ONLY: u32 = 4;
pub const KW_SNAPSHOT_HOLD: u32 = 8;
pub const KW_SNAPSHOT_SIZED: u32 = 16;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot_request {
    pub req: kw_request,
    pub id: u64,
    pub snapshot_flags: u64,
}

pub const KW_FIND_IN_KEYS: u32 = 1;
pub const KW_FIND_IN_VALUES: u32 = 2;
pub const KW_FIND_IGNORE_CASE: u32 = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_browse_request {
    pub req: kw_request,
    pub prefix: kw_slice,
    pub start: kw_slice,
    pub separator: kw_slice,
    pub text: kw_slice,
    pub limit: u32,
    pub budget: u32,
    pub find_flags: u32,
    pub reserved: u32,
    pub skipped_prefixes: *const kw_slice,
    pub skipped_prefix_count: usize,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_inspect_request {
    pub req: kw_request,
    pub metric_prefixes: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_setting_request {
    pub req: kw_request,
    pub name: kw_slice,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_rule_request {
    pub req: kw_request,
    pub rule_kind: u32,
    pub reserved: u32,
    pub name: kw_slice,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_quota_request {
    pub req: kw_request,
    pub children_max: u64,
}

pub const KW_TIMES_REVISIONS_MAX: u32 = 100;
pub const KW_TIMES_NOTES_MAX: u32 = 4096;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_times_request {
    pub req: kw_request,
    pub time_us: u64,
    pub revisions: *const i64,
    pub revision_count: usize,
    pub after_revision: i64,
}

pub const KW_FAILOVER_STATUS: u32 = 0;
pub const KW_FAILOVER_PROMOTE: u32 = 1;
pub const KW_FAILOVER_READ: u32 = 2;
pub const KW_FAILOVER_REJOIN: u32 = 3;
pub const KW_FAILOVER_DISCARD: u32 = 4;
pub const KW_FAILOVER_RECOVER: u32 = 5;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_failover_request {
    pub req: kw_request,
    pub action: u64,
    pub revision: i64,
    pub voters: *const u64,
    pub voter_count: usize,
}

pub const KW_RESTORE_STATUS: u32 = 0;
pub const KW_RESTORE_PREVIEW: u32 = 1;
pub const KW_RESTORE_START_EMPTY: u32 = 2;
pub const KW_RESTORE_WITNESS: u32 = 3;
pub const KW_RESTORE_FREEZE: u32 = 4;
pub const KW_RESTORE_START: u32 = 5;
pub const KW_RESTORE_WRITE: u32 = 6;
pub const KW_RESTORE_FINISH: u32 = 7;
pub const KW_RESTORE_ABORT: u32 = 8;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_restore_request {
    pub req: kw_request,
    pub action: u64,
    pub body: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_close_request {
    pub req: kw_request,
    pub user: kw_slice,
    pub address: kw_slice,
    pub spared: u64,
}

pub const KW_RESULT_MORE: u32 = 1;
pub const KW_RESULT_SUCCEEDED: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_op_result {
    pub kind: u32,
    pub flags: u32,
    pub count: i64,
    pub records: *const kw_slice,
    pub record_count: usize,
    pub nested: *const kw_op_result,
    pub nested_count: usize,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_member {
    pub id: u64,
    pub name: kw_slice,
    pub peer_urls: *const kw_slice,
    pub client_urls: *const kw_slice,
    pub peer_url_count: usize,
    pub client_url_count: usize,
    pub is_learner: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_member_site {
    pub site: kw_slice,
    pub leader_priority: i32,
    pub is_standby: u32,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_lease_info {
    pub id: i64,
    pub ttl_s: i64,
    pub granted_ttl_s: i64,
    pub keys: *const kw_slice,
    pub key_count: usize,
    pub ids: *const i64,
    pub id_count: usize,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_status {
    pub size: u32,
    pub reserved: u32,
    pub leader: u64,
    pub raft_index: u64,
    pub raft_term: u64,
    pub raft_applied_index: u64,
    pub db_bytes: u64,
    pub db_bytes_in_use: u64,
    pub db_bytes_quota: u64,
    pub is_learner: u64,
    pub errors: *const kw_slice,
    pub error_count: usize,
    pub downgrade: kw_slice,
    pub history: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_hash {
    pub hash: u32,
    pub reserved: u32,
    pub compact_revision: i64,
    pub hash_revision: i64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_auth_info {
    pub size: u32,
    pub is_enabled: u32,
    pub revision: u64,
    pub names: *const kw_slice,
    pub name_count: usize,
    pub permissions: *const kw_permission,
    pub permission_count: usize,
    pub secret: kw_slice,
    pub token_key: kw_slice,
    pub caller_name: kw_slice,
    pub is_admin: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot_lease {
    pub id: i64,
    pub granted_ttl_s: i64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot_record {
    pub revision: i64,
    pub sub: u32,
    pub is_delete: u32,
    pub record: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot_user {
    pub name: kw_slice,
    pub secret: kw_slice,
    pub roles: *const kw_slice,
    pub role_count: usize,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot_role {
    pub name: kw_slice,
    pub permissions: *const kw_permission,
    pub permission_count: usize,
}

pub const KW_RULE_SETTING: u32 = 1;
pub const KW_RULE_QUOTA: u32 = 2;
pub const KW_RULE_LIMIT: u32 = 3;

pub const KW_RULE_FAILOVER: u32 = 6;

pub const KW_RULE_HISTORY: u32 = 7;

pub const KW_RULE_CLOSED_PREFIX: u32 = 8;

pub const KW_RULE_RESTORE: u32 = 9;

pub const KW_RULE_NAME_BYTES_MAX: u32 = 4096;
pub const KW_RULE_VALUE_BYTES_MAX: u32 = 65536;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_rule {
    pub kind: u32,
    pub reserved: u32,
    pub name: kw_slice,
    pub value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_snapshot {
    pub size: u32,
    pub is_last: u32,
    pub id: u64,
    pub raft_index: u64,
    pub raft_term: u64,
    pub revision: i64,
    pub compact_revision: i64,
    pub is_compacted: u64,
    pub leases: *const kw_snapshot_lease,
    pub lease_count: usize,
    pub records: *const kw_snapshot_record,
    pub record_count: usize,
    pub users: *const kw_snapshot_user,
    pub user_count: usize,
    pub roles: *const kw_snapshot_role,
    pub role_count: usize,
    pub is_auth_enabled: u64,
    pub auth_revision: u64,
    pub cluster_version: u64,
    pub rules: *const kw_rule,
    pub rule_count: usize,
    pub complete_revision: i64,
    pub lineage: u64,
    pub incarnations: *const u64,
    pub incarnation_count: usize,
    pub history: kw_slice,
    pub record_count_max: u64,
    pub record_bytes_max: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_member_version {
    pub id: u64,
    pub name: kw_slice,
    pub supported: u32,
    pub is_connected: u32,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_feature {
    pub name: kw_slice,
    pub cluster_version: u32,
    pub reserved: u32,
}

pub const KW_UPGRADE_NONE: u32 = 0;
pub const KW_UPGRADE_BLOCKED: u32 = 1;
pub const KW_UPGRADE_SCHEDULED: u32 = 2;
pub const KW_UPGRADE_MANUAL: u32 = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_versions {
    pub size: u32,
    pub upgrade: u32,
    pub cluster_version: u32,
    pub target_version: u32,
    pub finalize_in_ms: u64,
    pub members: *const kw_member_version,
    pub member_count: usize,
    pub features: *const kw_feature,
    pub feature_count: usize,
}

pub const KW_ENTRY_IS_PREFIX: u32 = 1;
pub const KW_ENTRY_KEY_MATCHES: u32 = 2;
pub const KW_ENTRY_VALUE_MATCHES: u32 = 4;

pub const KW_ENTRY_IS_HISTORY: u32 = 8;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_key_entry {
    pub key: kw_slice,
    pub flags: u32,
    pub reserved: u32,
    pub count: i64,
    pub bytes: i64,
    pub mod_revision: i64,
    pub version: i64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_listing {
    pub size: u32,
    pub examined: u32,
    pub entries: *const kw_key_entry,
    pub entry_count: usize,
    pub next: kw_slice,
}

pub const KW_REPORT_OK: u32 = 0;
pub const KW_REPORT_TIMED_OUT: u32 = 1;
pub const KW_REPORT_NOT_ASKED: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_member_report {
    pub state: u32,
    pub reserved: u32,
    pub json: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_reload_info {
    pub size: u32,
    pub reserved: u32,
    pub applied: *const kw_slice,
    pub applied_count: usize,
    pub needs_restart: *const kw_slice,
    pub needs_restart_count: usize,
    pub warnings: *const kw_slice,
    pub warning_count: usize,
}

pub const KW_QUOTA_EACH_CHILD: u32 = 1;
pub const KW_QUOTA_REPORT_ONLY: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_prefix_usage {
    pub prefix: kw_slice,
    pub keys: i64,
    pub bytes: i64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_quota {
    pub id: u32,
    pub flags: u32,
    pub keys_max: i64,
    pub bytes_max: i64,
    pub usage: kw_prefix_usage,
    pub violations: u64,
    pub child_total: u64,
    pub children: *const kw_prefix_usage,
    pub child_count: usize,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_revision_time {
    pub revision: i64,
    pub earliest_us: u64,
    pub latest_us: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_revision_times {
    pub size: u32,
    pub reserved: u32,
    pub revision: i64,
    pub current_until_us: u64,
    pub oldest_us: u64,
    pub entries: *const kw_revision_time,
    pub entry_count: usize,
    pub now_us: u64,
    pub is_now_uncertain: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_failover_info {
    pub size: u32,
    pub reserved: u32,
    pub leader: u64,
    pub last_term: u64,
    pub last_index: u64,
    pub epoch: u64,
    pub fork_revision: i64,
    pub compact_revision: i64,
    pub is_fenced: u64,
    pub has_data: u64,
    pub reachable: *const u64,
    pub reachable_count: usize,
    pub awaits_space: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_reply {
    pub size: u32,
    pub succeeded: u32,
    pub cluster_id: u64,
    pub member_id: u64,
    pub raft_term: u64,
    pub revision: i64,
    pub results: *const kw_op_result,
    pub result_count: usize,
    pub members: *const kw_member,
    pub member_count: usize,
    pub new_member_id: u64,
    pub lease: *const kw_lease_info,
    pub status: *const kw_status,
    pub hash: *const kw_hash,
    pub auth: *const kw_auth_info,
    pub alarms: *const kw_alarm,
    pub alarm_count: usize,
    pub snapshot: *const kw_snapshot,
    pub release: Option<unsafe extern "C" fn(reply: *mut kw_reply)>,
    pub versions: *const kw_versions,
    pub listing: *const kw_listing,
    pub reports: *const kw_member_report,
    pub rules: *const kw_rule,
    pub rule_count: usize,
    pub reload: *const kw_reload_info,
    pub quotas: *const kw_quota,
    pub quota_count: usize,
    pub times: *const kw_revision_times,
    pub member_sites: *const kw_member_site,
    pub primary_site: kw_slice,
    pub failover: *const kw_failover_info,
}

pub const KW_EVENT_PUT: u32 = 0;
pub const KW_EVENT_DELETE: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_event {
    pub kind: u32,
    pub reserved: u32,
    pub mod_revision: i64,
    pub record: kw_slice,
    pub prev: kw_slice,
}

pub const KW_WATCH_CREATED: u32 = 1;
pub const KW_WATCH_EVENTS: u32 = 2;
pub const KW_WATCH_PROGRESS: u32 = 3;
pub const KW_WATCH_CANCELED: u32 = 4;
pub const KW_WATCH_GROUP_PROGRESS: u32 = 5;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_watch_batch {
    pub kind: u32,
    pub code: i32,
    pub detail: u32,
    pub reserved: u32,
    pub watch_ctx: *mut c_void,
    pub revision: i64,
    pub compact_revision: i64,
    pub events: *const *const kw_event,
    pub event_count: usize,
    pub credit_bytes: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_delivery {
    pub size: u32,
    pub reserved: u32,
    pub cluster_id: u64,
    pub member_id: u64,
    pub raft_term: u64,
    pub batches: *const kw_watch_batch,
    pub batch_count: usize,
    pub next: *mut kw_delivery,
    pub release: Option<unsafe extern "C" fn(delivery: *mut kw_delivery)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_watch_sink {
    pub this: *mut c_void,
    pub deliver: Option<unsafe extern "C" fn(this: *mut c_void, delivery: *mut kw_delivery)>,
}

pub const KW_WATCH_PREV_KV: u32 = 1;
pub const KW_WATCH_NO_PUT: u32 = 2;
pub const KW_WATCH_NO_DELETE: u32 = 4;

pub const KW_WATCH_REDIRECTABLE: u32 = 8;

pub const KW_WATCH_ACCEPTS_CLOSED: u32 = 16;

pub const KW_WATCH_FOLLOWS_PROGRESS: u32 = 32;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_watch {
    pub size: u32,
    pub flags: u32,
    pub caller: kw_caller,
    pub key: kw_slice,
    pub end: kw_slice,
    pub start_revision: i64,
    pub credit_bytes: u64,
    pub sink: *const kw_watch_sink,
    pub ctx: *mut c_void,
}

pub const KW_IMPAIRED_NONE: u32 = 0;
pub const KW_IMPAIRED_STARTING: u32 = 1;
pub const KW_IMPAIRED_CATCHING_UP: u32 = 2;
pub const KW_IMPAIRED_NO_LEADER: u32 = 3;
pub const KW_IMPAIRED_RECOVERING: u32 = 4;
pub const KW_IMPAIRED_CUT_OFF: u32 = 5;
pub const KW_IMPAIRED_LOG_STALLED: u32 = 6;
pub const KW_IMPAIRED_APPLY_STALLED: u32 = 7;
pub const KW_IMPAIRED_FENCED: u32 = 8;

pub const KW_CLOSED_NONE: u32 = 0;
pub const KW_CLOSED_WAITING: u32 = 1;
pub const KW_CLOSED_FROZEN: u32 = 2;
pub const KW_CLOSED_RESTORING: u32 = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_node_state {
    pub size: u32,
    pub reserved: u32,
    pub cluster_id: u64,
    pub member_id: u64,
    pub leader_id: u64,
    pub raft_term: u64,
    pub revision: i64,
    pub is_learner: u64,
    pub leader_lost_ns: u64,
    pub serving: u64,
    pub corrupt: u64,
    pub no_space: u64,
    pub loading: u64,
    pub safe_to_stop: u64,
    pub is_read_replica: u64,
    pub request_bytes_max: u64,
    pub short_of_memory: u64,
    pub impairment: u64,
    pub closed: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_kernel {
    pub size: u32,
    pub reserved: u32,
    pub submit: Option<unsafe extern "C" fn(host: *const kw_host, requests: *const *mut kw_request,
        request_count: usize)>,
    pub watch_open: Option<unsafe extern "C" fn(host: *const kw_host, watch: *const kw_watch) -> u64>,
    pub watch_credit: Option<unsafe extern "C" fn(host: *const kw_host, watch_id: u64, bytes: u64)>,
    pub watch_progress: Option<unsafe extern "C" fn(host: *const kw_host, sink: *const kw_watch_sink,
        watch_ids: *const u64, watch_count: usize, ctx: *mut c_void)>,
    pub watch_close: Option<unsafe extern "C" fn(host: *const kw_host, watch_id: u64)>,
    pub state: Option<unsafe extern "C" fn(host: *const kw_host) -> *const kw_node_state>,
    pub plugins: Option<unsafe extern "C" fn(host: *const kw_host, writer: *mut kw_writer) -> i32>,
    pub hold_record: Option<unsafe extern "C" fn(host: *const kw_host, record: kw_slice)>,
    pub release_record: Option<unsafe extern "C" fn(host: *const kw_host, record: kw_slice)>,
    pub observe: Option<unsafe extern "C" fn(host: *const kw_host, request: *const kw_observed)>,
}

// ---- observer.h

pub const KW_OBSERVER: &str = "keyway.observer/1\0";

pub const KW_SAMPLES: &str = "keyway.samples/1\0";

pub const KW_REQUEST_OBSERVER: &str = "keyway.request-observer/1\0";

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_sample {
    pub name: *const c_char,
    pub help: *const c_char,
    pub labels: *const kw_field,
    pub label_count: usize,
    pub kind: u32,
    pub reserved: u32,
    pub value: f64,
    pub bounds: *const f64,
    pub buckets: *const u64,
    pub bound_count: usize,
    pub sum: f64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_observer {
    pub size: u32,
    pub caps: u32,
    pub render: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, samples: *const kw_sample, sample_count:
        usize, writer: *mut kw_writer, error: *mut kw_error) -> i32>,
    pub content_type: *const c_char,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_samples {
    pub size: u32,
    pub reserved: u32,
    pub collect: Option<unsafe extern "C" fn(host: *const kw_host, this: *mut c_void, visit: Option<unsafe
        extern "C" fn(this: *mut c_void, samples: *const kw_sample, sample_count: usize)>)>,
}

pub const KW_OBSERVED_PUT: u32 = 1001;
pub const KW_OBSERVED_DELETE: u32 = 1002;
pub const KW_OBSERVED_WATCH_CREATE: u32 = 1003;
pub const KW_OBSERVED_WATCH_CANCEL: u32 = 1004;
pub const KW_OBSERVED_LOGIN: u32 = 1005;
pub const KW_OBSERVED_REFUSED: u32 = 1006;

pub const KW_AT_SUBMIT: u32 = 0;
pub const KW_AT_ADMIT: u32 = 1;
pub const KW_AT_PROPOSE: u32 = 2;
pub const KW_AT_COMMIT: u32 = 3;
pub const KW_AT_APPLY: u32 = 4;
pub const KW_AT_ANSWER: u32 = 5;
pub const KW_AT_END: u32 = 6;

pub const KW_TOUCH_READ: u32 = 0;
pub const KW_TOUCH_WRITE: u32 = 1;

pub const KW_TOUCHES_MAX: u32 = 256;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_touch {
    pub kind: u32,
    pub reserved: u32,
    pub key: kw_slice,
    pub end: kw_slice,
}

pub const KW_OBSERVED_WRITES: u32 = 1;
pub const KW_OBSERVED_EXTERNAL: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_observed {
    pub size: u32,
    pub kind: u16,
    pub flags: u16,
    pub code: i32,
    pub detail: u32,
    pub caller: kw_caller,
    pub subject: kw_slice,
    pub role: kw_slice,
    pub id: i64,
    pub revision: i64,
    pub touches: *const kw_touch,
    pub touch_count: usize,
    pub touches_left_out: u64,
    pub at_ns: [u64; KW_AT_END as usize],
    pub wall_ns: u64,
    pub log_begin_ns: u64,
    pub log_end_ns: u64,
    pub setting_value: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_request_observer {
    pub size: u32,
    pub caps: u32,
    pub observe: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, requests: *const *const kw_observed,
        request_count: usize) -> usize>,
    pub needs_all: Option<unsafe extern "C" fn(plugin: *mut kw_plugin) -> i32>,
}

// ---- http.h

pub const KW_HTTP_HANDLER: &str = "keyway.http-handler/1\0";

pub const KW_HTTP_MOUNTS: &str = "keyway.http-mounts/1\0";

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_request {
    pub size: u32,
    pub reserved: u32,
    pub method: kw_slice,
    pub path: kw_slice,
    pub query: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_response {
    pub size: u32,
    pub status: u32,
    pub content_type: kw_slice,
    pub body: kw_slice,
    pub forward_to: kw_slice,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_responder {
    pub this: *mut c_void,
    pub respond: Option<unsafe extern "C" fn(this: *mut c_void, response: *const kw_http_response)>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_handler {
    pub size: u32,
    pub caps: u32,
    pub mount_path: *const c_char,
    pub headers: *const kw_field,
    pub header_count: usize,
    pub handle: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, request: *const kw_http_request,
        responder: *const kw_http_responder)>,
    pub confines_pages: Option<unsafe extern "C" fn(plugin: *mut kw_plugin) -> i32>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_mount {
    pub plugin_id: *const c_char,
    pub plugin: *mut kw_plugin,
    pub handler: *const kw_http_handler,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_http_mounts {
    pub size: u32,
    pub reserved: u32,
    pub list: Option<unsafe extern "C" fn(host: *const kw_host, out: *mut *const kw_http_mount) -> usize>,
}

// ---- inner.h

pub const KW_INNER: &str = "keyway.inner/1\0";

pub const KW_INNER_HAS_DIR: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_inner {
    pub size: u32,
    pub flags: u32,
    pub this: *mut c_void,
    pub interface_id: *const c_char,
    pub open: Option<unsafe extern "C" fn(inner: *const kw_inner, dir: *const c_char, out: *mut *mut
        kw_plugin, error: *mut kw_error) -> i32>,
    pub close: Option<unsafe extern "C" fn(inner: *const kw_inner, plugin: *mut kw_plugin)>,
}

// ---- keys.h

pub const KW_KEYS: &str = "keyway.keys/1\0";

pub const KW_KEY_BYTES: u32 = 32;

pub const KW_KEYS_DECRYPT: u32 = 1;
pub const KW_KEYS_KEEP_FORM: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_keys {
    pub size: u32,
    pub flags: u32,
    pub keys: *const kw_slice,
    pub key_count: usize,
}

// ---- live.h

pub const KW_LIVE: &str = "keyway.live/1\0";

pub const KW_LIVE_CLUSTER: u32 = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_live {
    pub size: u32,
    pub reserved: u32,
    pub apply: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, items: *const kw_config_item, item_count:
        usize, error: *mut kw_error) -> i32>,
    pub identities_changed: Option<unsafe extern "C" fn(plugin: *mut kw_plugin)>,
}

// ---- admission.h

pub const KW_ADMISSION: &str = "keyway.admission/1\0";

pub const KW_PRIORITY_NORMAL: u32 = 0;
pub const KW_PRIORITY_LOW: u32 = 1;
pub const KW_PRIORITY_HIGH: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_admission_query {
    pub size: u32,
    pub reserved: u32,
    pub request: *const kw_request,
    pub request_bytes: u64,
    pub now_ns: u64,
    pub waited_ns: u64,
    pub queue: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_admission_verdict {
    pub size: u32,
    pub priority: u32,
    pub delay_ns: u64,
    pub queue: u64,
    pub queue_requests_max: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_admission_cost {
    pub size: u32,
    pub code: i32,
    pub request: *const kw_request,
    pub request_bytes: u64,
    pub response_bytes: u64,
    pub visited_keys: u64,
    pub now_ns: u64,
    pub rewritten_bytes: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_admission_delivery {
    pub size: u32,
    pub reserved: u32,
    pub caller: kw_caller,
    pub key: kw_slice,
    pub end: kw_slice,
    pub event_count: u64,
    pub event_bytes: u64,
    pub now_ns: u64,
}

pub const KW_VERB_READ: u32 = 1;
pub const KW_VERB_PUT: u32 = 2;
pub const KW_VERB_DELETE: u32 = 3;
pub const KW_VERB_WATCH: u32 = 4;
pub const KW_VERB_RENEW: u32 = 5;
pub const KW_VERB_COMPACT: u32 = 6;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_key_access {
    pub verb: u32,
    pub reserved: u32,
    pub key: kw_slice,
    pub end: kw_slice,
}

pub const KW_POLICY_AUTH_ENABLED: u32 = 1;
pub const KW_POLICY_GROUPS_INCOMPLETE: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_policy_query {
    pub size: u32,
    pub flags: u32,
    pub operation: kw_slice,
    pub request: *const kw_request,
    pub caller_kind: u32,
    pub reserved: u32,
    pub user: kw_slice,
    pub host: kw_slice,
    pub groups: *const kw_slice,
    pub group_count: usize,
    pub roles: *const kw_slice,
    pub role_count: usize,
    pub accesses: *const kw_key_access,
    pub access_count: usize,
    pub now_ns: u64,
    pub deadline_ns: u64,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_policy_decision {
    pub size: u32,
    pub reserved: u32,
    pub lifetime_ns: u64,
}

pub const KW_ADMISSION_NEEDS_RULES: u32 = 1;

pub const KW_ADMISSION_SEES_ALL: u32 = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_admission {
    pub size: u32,
    pub caps: u32,
    pub admit: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, query: *const kw_admission_query, verdict:
        *mut kw_admission_verdict, error: *mut kw_error) -> i32>,
    pub charge: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, cost: *const kw_admission_cost)>,
    pub pace_watch: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, delivery: *const
        kw_admission_delivery) -> u64>,
    pub set_rules: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, rules: *const kw_rule, rule_count:
        usize) -> i32>,
    pub admit_watch: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, watch: *const kw_watch, now_ns: u64,
        pause_ns: *mut u64) -> i32>,
    pub authorize: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, query: *const kw_policy_query,
        decision: *mut kw_policy_decision, completion: *mut kw_completion, error: *mut kw_error) -> i32>,
    pub policy_version: Option<unsafe extern "C" fn(plugin: *mut kw_plugin) -> u64>,
}

// ---- recorder.h

pub const KW_RECORDER: &str = "keyway.recorder/1\0";

pub const KW_USAGE_REQUESTS: u32 = 0;
pub const KW_USAGE_REQUEST_BYTES: u32 = 1;
pub const KW_USAGE_RESPONSE_BYTES: u32 = 2;
pub const KW_USAGE_VISITED_KEYS: u32 = 3;
pub const KW_USAGE_WATCH_EVENTS: u32 = 4;
pub const KW_USAGE_WATCH_BYTES: u32 = 5;
pub const KW_USAGE_REFUSED_REQUESTS: u32 = 6;
pub const KW_USAGE_LOGINS: u32 = 7;
pub const KW_USAGE_CONNECTIONS: u32 = 8;
pub const KW_USAGE_WATCHES: u32 = 9;
pub const KW_USAGE_LEASES: u32 = 10;
pub const KW_USAGE_END: u32 = 11;

pub const KW_USAGE_OF_ALL: u32 = 0;
pub const KW_USAGE_OF_USER: u32 = 1;
pub const KW_USAGE_OF_ADDRESS: u32 = 2;
pub const KW_USAGE_OF_PREFIX: u32 = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_usage {
    pub subject: u32,
    pub reserved: u32,
    pub name: kw_slice,
    pub figures: [u64; KW_USAGE_END as usize],
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_recorder {
    pub size: u32,
    pub caps: u32,
    pub open: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, data_dir: kw_slice)>,
    pub note_event: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, level: u32, event: kw_slice, fields:
        *const kw_field, field_count: usize)>,
    pub note_usage: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, duration_ns: u64, rows: *const
        kw_usage, row_count: usize)>,
    pub query: Option<unsafe extern "C" fn(plugin: *mut kw_plugin, query: kw_slice, is_for_admin: u32, writer:
        *mut kw_writer)>,
}

// ---- connections.h

pub const KW_CONNECTIONS: &str = "keyway.connections/1\0";

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_connection_source {
    pub size: u32,
    pub reserved: u32,
    pub this: *mut c_void,
    pub list: Option<unsafe extern "C" fn(this: *mut c_void, context: *mut c_void, visit: Option<unsafe extern
        "C" fn(context: *mut c_void, user: kw_slice, address: kw_slice, connection_count: u64)>)>,
    pub close: Option<unsafe extern "C" fn(this: *mut c_void, user: kw_slice, address: kw_slice, spared: u64)
        -> i64>,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct kw_connections {
    pub size: u32,
    pub reserved: u32,
    pub attach: Option<unsafe extern "C" fn(host: *const kw_host, source: *const kw_connection_source)>,
    pub detach: Option<unsafe extern "C" fn(host: *const kw_host, source: *const kw_connection_source)>,
}

/// Details of errors as etcd tells them: a code and a text, of etcd_error.h.
pub const ETCD_ERRORS: &[(u32, i32, &str)] = &[
    (KW_DETAIL_EMPTY_KEY, KW_INVALID_ARGUMENT, "etcdserver: key is not provided"),
    (KW_DETAIL_KEY_NOT_FOUND, KW_INVALID_ARGUMENT, "etcdserver: key not found"),
    (KW_DETAIL_VALUE_PROVIDED, KW_INVALID_ARGUMENT, "etcdserver: value is provided"),
    (KW_DETAIL_LEASE_PROVIDED, KW_INVALID_ARGUMENT, "etcdserver: lease is provided"),
    (KW_DETAIL_TOO_MANY_OPS, KW_INVALID_ARGUMENT, "etcdserver: too many operations in txn request"),
    (KW_DETAIL_DUPLICATE_KEY, KW_INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"),
    (KW_DETAIL_INVALID_SORT_OPTION, KW_INVALID_ARGUMENT, "etcdserver: invalid sort option"),
    (KW_DETAIL_COMPACTED, KW_OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"),
    (KW_DETAIL_FUTURE_REVISION, KW_OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"),
    (KW_DETAIL_NO_SPACE, KW_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"),
    (KW_DETAIL_REQUEST_TOO_LARGE, KW_INVALID_ARGUMENT, "etcdserver: request is too large"),
    (KW_DETAIL_TOO_MANY_REQUESTS, KW_UNKNOWN, "etcdserver: too many requests"),
    (KW_DETAIL_REPLY_TOO_LARGE, KW_RESOURCE_EXHAUSTED, "grpc: trying to send message larger than max (2147483647)"),
    (KW_DETAIL_LEASE_NOT_FOUND, KW_NOT_FOUND, "etcdserver: requested lease not found"),
    (KW_DETAIL_LEASE_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: lease already exists"),
    (KW_DETAIL_LEASE_TTL_TOO_LARGE, KW_OUT_OF_RANGE, "etcdserver: too large lease TTL"),
    (KW_DETAIL_MEMBER_NOT_FOUND, KW_NOT_FOUND, "etcdserver: member not found"),
    (KW_DETAIL_MEMBER_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: member ID already exist"),
    (KW_DETAIL_PEER_URL_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: Peer URLs already exists"),
    (KW_DETAIL_MEMBER_BAD_URLS, KW_INVALID_ARGUMENT, "etcdserver: given member URLs are invalid"),
    (KW_DETAIL_MEMBER_NOT_LEARNER, KW_FAILED_PRECONDITION, "etcdserver: can only promote a learner member"),
    (KW_DETAIL_LEARNER_NOT_READY, KW_FAILED_PRECONDITION, "etcdserver: can only promote a learner member which is in sync with leader"),
    (KW_DETAIL_NO_TRANSPORT, KW_FAILED_PRECONDITION, "keyway: this node has no [transport] plugin: install transport-tcp, and restart it"),
    (KW_DETAIL_TOO_MANY_LEARNERS, KW_FAILED_PRECONDITION, "etcdserver: too many learner members in cluster"),
    (KW_DETAIL_NOT_ENOUGH_STARTED_MEMBERS, KW_UNKNOWN, "etcdserver: re-configuration failed due to not enough started members"),
    (KW_DETAIL_UNHEALTHY_CLUSTER, KW_UNAVAILABLE, "etcdserver: unhealthy cluster"),
    (KW_DETAIL_NOT_SUPPORTED_FOR_LEARNER, KW_FAILED_PRECONDITION, "etcdserver: rpc not supported for learner"),
    (KW_DETAIL_NO_LEADER, KW_UNAVAILABLE, "etcdserver: no leader"),
    (KW_DETAIL_NOT_LEADER, KW_FAILED_PRECONDITION, "etcdserver: not leader"),
    (KW_DETAIL_LEADER_CHANGED, KW_UNAVAILABLE, "etcdserver: leader changed"),
    (KW_DETAIL_TIMEOUT, KW_UNAVAILABLE, "etcdserver: request timed out"),
    (KW_DETAIL_TIMEOUT_LEADER_FAILED, KW_UNAVAILABLE, "etcdserver: request timed out, possibly due to previous leader failure"),
    (KW_DETAIL_STOPPED, KW_UNAVAILABLE, "etcdserver: server stopped"),
    (KW_DETAIL_CORRUPT, KW_DATA_LOSS, "etcdserver: corrupt cluster"),
    (KW_DETAIL_BAD_LEADER_TRANSFEREE, KW_FAILED_PRECONDITION, "etcdserver: bad leader transferee"),
    (KW_DETAIL_NOT_PRIMARY_LESSOR, KW_UNKNOWN, "not a primary lessor"),
    (KW_DETAIL_WRONG_DOWNGRADE_VERSION, KW_INVALID_ARGUMENT, "etcdserver: wrong downgrade target version format"),
    (KW_DETAIL_INVALID_DOWNGRADE_TARGET, KW_INVALID_ARGUMENT, "etcdserver: invalid downgrade target version"),
    (KW_DETAIL_DOWNGRADE_IN_PROCESS, KW_FAILED_PRECONDITION, "etcdserver: cluster has a downgrade job in progress"),
    (KW_DETAIL_NO_INFLIGHT_DOWNGRADE, KW_FAILED_PRECONDITION, "etcdserver: no inflight downgrade job"),
    (KW_DETAIL_ROOT_USER_NOT_EXIST, KW_FAILED_PRECONDITION, "etcdserver: root user does not exist"),
    (KW_DETAIL_ROOT_ROLE_NOT_EXIST, KW_FAILED_PRECONDITION, "etcdserver: root user does not have root role"),
    (KW_DETAIL_USER_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: user name already exists"),
    (KW_DETAIL_USER_EMPTY, KW_INVALID_ARGUMENT, "etcdserver: user name is empty"),
    (KW_DETAIL_USER_NOT_FOUND, KW_FAILED_PRECONDITION, "etcdserver: user name not found"),
    (KW_DETAIL_ROLE_EXISTS, KW_FAILED_PRECONDITION, "etcdserver: role name already exists"),
    (KW_DETAIL_ROLE_NOT_FOUND, KW_FAILED_PRECONDITION, "etcdserver: role name not found"),
    (KW_DETAIL_ROLE_EMPTY, KW_INVALID_ARGUMENT, "etcdserver: role name is empty"),
    (KW_DETAIL_AUTH_FAILED, KW_INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"),
    (KW_DETAIL_PERMISSION_NOT_GIVEN, KW_INVALID_ARGUMENT, "etcdserver: permission not given"),
    (KW_DETAIL_PERMISSION_DENIED, KW_PERMISSION_DENIED, "etcdserver: permission denied"),
    (KW_DETAIL_ROLE_NOT_GRANTED, KW_FAILED_PRECONDITION, "etcdserver: role is not granted to the user"),
    (KW_DETAIL_PERMISSION_NOT_GRANTED, KW_FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"),
    (KW_DETAIL_AUTH_NOT_ENABLED, KW_FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
    (KW_DETAIL_INVALID_AUTH_TOKEN, KW_UNAUTHENTICATED, "etcdserver: invalid auth token"),
    (KW_DETAIL_INVALID_AUTH_MANAGEMENT, KW_INVALID_ARGUMENT, "etcdserver: invalid auth management"),
    (KW_DETAIL_AUTH_OLD_REVISION, KW_INVALID_ARGUMENT, "etcdserver: revision of auth store is old"),
    (KW_DETAIL_WATCH_EMPTY_RANGE, KW_INVALID_ARGUMENT, "mvcc: watcher range is empty"),
];

zero! {
    kw_slice kw_error kw_writer kw_completion kw_config_field kw_live_option kw_config_item kw_faults kw_host
    kw_plugin kw_descriptor kw_entry kw_evidence kw_principal kw_credential kw_login kw_login_result kw_tls
    kw_authenticator kw_field kw_log kw_clock kw_metrics kw_exposition kw_client kw_identity kw_kv_op
    kw_kv_pair kw_kv_stats kw_kv_store kw_log_entry kw_hard_state kw_log_bounds kw_log_salvage kw_log_usage
    kw_log_batch kw_log_store kw_frame kw_peer kw_transport_sink kw_transport_stats kw_transport kw_caller
    kw_request kw_range kw_range_request kw_cmp kw_op kw_txn kw_txn_request kw_compact_request
    kw_lease_request kw_member_request kw_user_request kw_permission kw_role_request kw_alarm kw_alarm_request
    kw_downgrade_request kw_snapshot_request kw_browse_request kw_inspect_request kw_setting_request
    kw_rule_request kw_quota_request kw_times_request kw_failover_request kw_restore_request kw_close_request
    kw_op_result kw_member kw_member_site kw_lease_info kw_status kw_hash kw_auth_info kw_snapshot_lease
    kw_snapshot_record kw_snapshot_user kw_snapshot_role kw_rule kw_snapshot kw_member_version kw_feature
    kw_versions kw_key_entry kw_listing kw_member_report kw_reload_info kw_prefix_usage kw_quota
    kw_revision_time kw_revision_times kw_failover_info kw_reply kw_event kw_watch_batch kw_delivery
    kw_watch_sink kw_watch kw_node_state kw_kernel kw_sample kw_observer kw_samples kw_touch kw_observed
    kw_request_observer kw_http_request kw_http_response kw_http_responder kw_http_handler kw_http_mount
    kw_http_mounts kw_inner kw_keys kw_live kw_admission_query kw_admission_verdict kw_admission_cost
    kw_admission_delivery kw_key_access kw_policy_query kw_policy_decision kw_admission kw_usage kw_recorder
    kw_connection_source kw_connections
}
