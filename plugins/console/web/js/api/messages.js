// SPDX-License-Identifier: Apache-2.0
// The JSON messages of the console's API. Bytes are base64, 64-bit numbers are strings, and default values are omitted.

/** @typedef {{member_id?: string, revision?: string}} Header */
/** @typedef {{read_only?: boolean, secret_prefixes?: string[], version?: string, proxy?: boolean}} Config */
/** @typedef {{permType?: "READ" | "WRITE" | "READWRITE", key?: string, range_end?: string}} Permission */
/**
 * @typedef {object} Identity
 * @property {Header} [header]
 * @property {boolean} [auth_enabled]
 * @property {string} [user]
 * @property {string[]} [roles]
 * @property {boolean} [is_admin]
 * @property {Permission[]} [permissions]
 */
/**
 * @typedef {object} KeyValue
 * @property {string} [key]
 * @property {string} [value]
 * @property {string} [create_revision]
 * @property {string} [mod_revision]
 * @property {string} [version]
 * @property {string} [lease]
 */
/** @typedef {{header?: Header, kvs?: KeyValue[], count?: string}} RangeResponse */
/** @typedef {{header?: Header, succeeded?: boolean}} TxnResponse */
/**
 * @typedef {object} KeyEntry
 * @property {string} [key]
 * @property {boolean} [is_prefix]
 * @property {string} [count]
 * @property {string} [size]
 * @property {string} [mod_revision]
 * @property {boolean} [key_matches]
 * @property {boolean} [value_matches]
 * @property {string} [history_size]
 */
/** @typedef {{header?: Header, entries?: KeyEntry[], next?: string, examined?: string}} KeysResponse */
/**
 * @typedef {object} WatchResponse
 * @property {Header} [header]
 * @property {string} [watch_id]
 * @property {boolean} [created]
 * @property {boolean} [canceled]
 * @property {string} [compact_revision]
 * @property {string} [cancel_reason]
 * @property {{type?: "PUT" | "DELETE", kv: KeyValue}[]} [events]
 */
/** @typedef {{key?: string, values?: string[], is_default?: boolean}} PluginOption */
/** @typedef {{section?: string, id?: string, version?: string, options?: PluginOption[]}} Plugin */
/**
 * @typedef {object} SlowRequest
 * @property {string} [time_ms]
 * @property {string} [kind]
 * @property {number} [took_ms]
 * @property {{name?: string, ms?: number}[]} [phases]
 * @property {number} [code]
 * @property {string} [user]
 * @property {string} [key]
 */
/**
 * @typedef {object} Status
 * @property {Header} [header]
 * @property {string} [dbSize]
 * @property {string} [dbSizeInUse]
 * @property {string} [dbSizeQuota]
 * @property {string} [raftTerm]
 * @property {string} [raftAppliedIndex]
 */
/**
 * @typedef {object} MemberReport
 * @property {{ID?: string, name?: string, peerURLs?: string[], clientURLs?: string[], isLearner?: boolean}} member
 * @property {string} [role]
 * @property {string} [site]
 * @property {number} [leader_priority]
 * @property {string} [error]
 * @property {string} [lag]
 * @property {string} [version]
 * @property {string} [time_ms]
 * @property {Status} [status]
 * @property {Partial<Record<string, number>>} [figures]
 * @property {Plugin[]} [plugins]
 * @property {SlowRequest[]} [slow_requests]
 */
/** @typedef {{memberID?: string, alarm?: string}} Alarm */
/**
 * @typedef {object} SiteStatus
 * @property {string} [name]
 * @property {boolean} [is_primary]
 * @property {number} [members]
 * @property {number} [voters]
 * @property {number} [reachable_members]
 * @property {boolean} [has_lag]
 * @property {string} [lag_revisions]
 * @property {number} [lag_seconds]
 * @property {boolean} [is_lag_estimated]
 */
/**
 * @typedef {object} Finding
 * @property {string} [member] A member's name, "cluster" or "site NAME".
 * @property {string} [finding]
 * @property {string} [advice]
 * @property {string} [name]
 * @property {string} [severity]
 * @property {string} [since_ms]
 * @property {string} [client]
 */
/** @typedef {{prefixes?: {prefix?: string, is_purged?: boolean, revision?: string}[]}} PrefixRules */
/** @typedef {{name?: string, state?: string, promise?: string, detail?: string}} Check */
/**
 * @typedef {object} ClosedPrefix
 * @property {string} [prefix]
 * @property {string} [state] "closed", "purged", or "reopened" while a member that lags still has the rule.
 * @property {string} [revision]
 * @property {string} [keys]
 * @property {{user?: string, address?: string, requests?: string, seconds_ago?: string}[]} [clients]
 * @property {boolean} [has_more_clients]
 * @property {string[]} [lagging_members]
 */
/**
 * @typedef {object} ClusterReport
 * @property {Header} [header]
 * @property {string} [leader]
 * @property {MemberReport[]} [members]
 * @property {SiteStatus[]} [sites]
 * @property {Alarm[]} [alarms]
 * @property {Finding[]} [findings]
 * @property {Check[]} [checks]
 * @property {ClosedPrefix[]} [closed_prefixes]
 */
/** @typedef {{member_id?: string, value?: string, source?: string, file_value?: string, error?: string}} MemberSetting */
/**
 * @typedef {object} Setting
 * @property {string} name
 * @property {string} [description]
 * @property {string} [type]
 * @property {boolean} [is_set]
 * @property {string} [cluster_value]
 * @property {MemberSetting[]} [members]
 * @property {boolean} [members_differ]
 * @property {boolean} [is_hidden]
 */
/**
 * @typedef {object} MemberConfig
 * @property {string} [ID]
 * @property {string} [name]
 * @property {string} [error]
 * @property {boolean} [ignores_cluster_settings]
 * @property {string[]} [pending_restart]
 * @property {string} [reload_time_ms]
 * @property {string} [reload_error]
 */
/** @typedef {{header?: Header, settings?: Setting[], members?: MemberConfig[]}} SettingList */
/** @typedef {{applied?: string[], warnings?: string[], pending_restart?: string[]}} ReloadResult */

export {};
