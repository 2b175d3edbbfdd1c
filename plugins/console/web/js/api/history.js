// SPDX-License-Identifier: Apache-2.0
// Reads the earlier versions of a key.
import { toBase64 } from "../lib/bytes.js";
import { Code, hasCode } from "./http.js";
import { readKey } from "./keys.js";
import { listChanges, openWatch, toCancelError } from "./watch.js";

/** @import { Version } from "./keys.js" */

/**
 * Returns the version that a write replaced. Returns null if the write created the key, or if that version is compacted.
 * @param {Version} version
 * @param {AbortSignal} signal
 */
export async function readPredecessor(version, signal) {
  if (version.number === 1n) return null;
  try {
    return (await readKey(version.key, signal, version.modRevision - 1n)).version;
  } catch (error) {
    if (hasCode(error, Code.OUT_OF_RANGE)) return null;
    throw error;
  }
}

/**
 * Replays the changes of a key before a revision, oldest first, as far as compaction has left them. Only a replay can find
 * a deleted key. It ends at the first later change, because the server does not report that a replay has caught up.
 * @param {Uint8Array} key
 * @param {bigint} beforeRevision
 * @param {AbortSignal} signal
 * @param {bigint} startRevision
 * @returns {AsyncGenerator<Version[]>}
 */
export async function* replayChanges(key, beforeRevision, signal, startRevision = 1n) {
  const request = { create_request: { key: toBase64(key), start_revision: startRevision } };
  let compactRevision = 0n;
  for await (const response of openWatch([request], signal)) {
    compactRevision = BigInt(response.compact_revision ?? 0);
    if (compactRevision > 0n) break;
    if (response.canceled) throw toCancelError(response);
    const changes = listChanges(response);
    yield changes.filter((change) => change.modRevision < beforeRevision);
    if (changes.some((change) => change.modRevision >= beforeRevision)) return;
  }
  if (compactRevision > 0n && compactRevision < beforeRevision) {
    yield* replayChanges(key, beforeRevision, signal, compactRevision);
  }
}
