// SPDX-License-Identifier: Apache-2.0
// Reads and writes keys. Every write is a transaction that compares mod_revision.
import { fromBase64, toBase64 } from "../lib/bytes.js";
import { read, write } from "./http.js";
import { toPrefixRange } from "./session.js";

/** @import { KeysResponse, KeyValue, RangeResponse, TxnResponse } from "./messages.js" */
/** @import { KeyRange } from "./session.js" */
/**
 * @typedef {object} Version One version of a key.
 * @property {Uint8Array} key
 * @property {Uint8Array} value
 * @property {bigint} createRevision
 * @property {bigint} modRevision
 * @property {bigint} number It counts from 1 since the key was created. A deletion has the number 0.
 * @property {bigint} lease
 */
/**
 * @typedef {object} Entry A key, or a prefix with the keys under it.
 * @property {Uint8Array} key
 * @property {boolean} isPrefix
 * @property {number} count
 * @property {number} size
 * @property {number} historySize It is set only in a listing of history.
 * @property {bigint} modRevision
 * @property {boolean} keyMatches
 * @property {boolean} valueMatches
 */
/** @typedef {{entries: Entry[], next: string, examined: number, revision: bigint}} Listing */

/** Dispatches "write" after each change that this page made. */
export const localWrites = new EventTarget();

/**
 * @param {KeyValue} kv
 * @returns {Version}
 */
export const toVersion = (kv) => ({
  key: fromBase64(kv.key),
  value: fromBase64(kv.value),
  createRevision: BigInt(kv.create_revision ?? 0),
  modRevision: BigInt(kv.mod_revision ?? 0),
  number: BigInt(kv.version ?? 0),
  lease: BigInt(kv.lease ?? 0),
});

/** @param {KeyRange} range */
export const encodeRange = ({ start, end }) => ({
  key: toBase64(start),
  range_end: toBase64(end ?? Uint8Array.of(0)),
});

/**
 * @param {object} request
 * @param {AbortSignal} [signal]
 */
export async function readRange(request, signal) {
  const response = /** @type {RangeResponse} */ (await read("kv/range", request, signal));
  return {
    versions: (response.kvs ?? []).map(toVersion),
    count: Number(response.count ?? 0),
    revision: BigInt(response.header?.revision ?? 0),
  };
}

/**
 * @param {Uint8Array} key
 * @param {AbortSignal} [signal]
 * @param {bigint} atRevision 0 reads the current version.
 */
export async function readKey(key, signal, atRevision = 0n) {
  const { versions, revision } = await readRange({ key: toBase64(key), revision: atRevision }, signal);
  return { version: versions.at(0) ?? null, revision };
}

/**
 * @param {"list" | "find"} operation
 * @param {Uint8Array} prefix
 * @param {object} fields The other fields of the request.
 * @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
export async function scanKeys(operation, prefix, fields, signal) {
  const request = { prefix: toBase64(prefix), ...fields };
  const response = /** @type {KeysResponse} */ (await read(`keyway/keys/${operation}`, request, signal));
  return {
    entries: (response.entries ?? []).map((entry) => ({
      key: fromBase64(entry.key),
      isPrefix: entry.is_prefix ?? false,
      count: Number(entry.count ?? 0),
      size: Number(entry.size ?? 0),
      historySize: Number(entry.history_size ?? 0),
      modRevision: BigInt(entry.mod_revision ?? 0),
      keyMatches: entry.key_matches ?? false,
      valueMatches: entry.value_matches ?? false,
    })),
    next: response.next ?? "",
    examined: Number(response.examined ?? 0),
    revision: BigInt(response.header?.revision ?? 0),
  };
}

/**
 * @param {object} comparison
 * @param {object} operation
 */
async function writeIf(comparison, operation) {
  const request = { compare: [{ target: "MOD", ...comparison }], success: [operation] };
  const response = /** @type {TxnResponse} */ (await write("kv/txn", request));
  localWrites.dispatchEvent(new Event("write"));
  return response.succeeded ?? false;
}

/**
 * Writes a value and keeps the key's lease. Returns false if the key no longer has the expected version.
 * @param {Uint8Array} key
 * @param {Uint8Array} value
 * @param {Version | null} expected Null expects that the key does not exist.
 */
export const putKey = (key, value, expected) =>
  writeIf(
    { key: toBase64(key), result: "EQUAL", mod_revision: expected?.modRevision ?? 0n },
    { request_put: { key: toBase64(key), value: toBase64(value), ignore_lease: expected !== null } },
  );

/**
 * Returns false if the key no longer has this version.
 * @param {Pick<Version, "key" | "modRevision">} expected
 */
export const deleteKey = ({ key, modRevision }) =>
  writeIf(
    { key: toBase64(key), result: "EQUAL", mod_revision: modRevision },
    { request_delete_range: { key: toBase64(key) } },
  );

/**
 * Returns false if a key with the prefix was written after the revision.
 * @param {Uint8Array} prefix
 * @param {bigint} revision
 */
export function deletePrefix(prefix, revision) {
  const range = encodeRange(toPrefixRange(prefix));
  return writeIf({ ...range, result: "LESS", mod_revision: revision + 1n }, { request_delete_range: range });
}
