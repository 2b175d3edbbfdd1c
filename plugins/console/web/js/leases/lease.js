// SPDX-License-Identifier: Apache-2.0
// Reads one lease with its keys.
import { Code, hasCode, read } from "../api/http.js";
import { compareBytes, fromBase64 } from "../lib/bytes.js";

/** @typedef {{TTL?: string, grantedTTL?: string, keys?: string[]}} TimeToLiveResponse */
/**
 * @typedef {object} Lease
 * @property {bigint} id
 * @property {number} remainingSeconds It is negative if the lease does not exist.
 * @property {number} grantedSeconds
 * @property {Uint8Array[] | null} keys It is null if the caller may not read all of them.
 */

export const REFRESH_INTERVAL_MS = 5000;

/**
 * @param {bigint} id
 * @param {AbortSignal} [signal]
 * @param {boolean} withKeys
 * @returns {Promise<Lease>}
 */
export async function readLease(id, signal, withKeys = true) {
  try {
    const response = /** @type {TimeToLiveResponse} */ (
      await read("lease/timetolive", { ID: id, keys: withKeys }, signal)
    );
    const keys = withKeys ? (response.keys ?? []).map((key) => fromBase64(key)).sort(compareBytes) : null;
    return {
      id,
      remainingSeconds: Number(response.TTL ?? 0),
      grantedSeconds: Number(response.grantedTTL ?? 0),
      keys,
    };
  } catch (error) {
    if (withKeys && hasCode(error, Code.PERMISSION_DENIED)) return readLease(id, signal, false);
    throw error;
  }
}
