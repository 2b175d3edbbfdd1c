// SPDX-License-Identifier: Apache-2.0
// Follows the changes of key ranges. All ranges of a view share one connection.
import { sleep } from "../lib/tasks.js";
import { isClosedRange, loadClosedPrefixes } from "./closed.js";
import { ApiError, Code, hasCode, isTransient, readStream } from "./http.js";
import { encodeRange, readRange, toVersion } from "./keys.js";

/** @import { Version } from "./keys.js" */
/** @import { WatchResponse } from "./messages.js" */
/** @import { KeyRange } from "./session.js" */
/**
 * @typedef {object} Watcher
 * @property {(changes: Version[]) => void} onChanges
 * @property {(isLive: boolean) => void} onState
 * @property {() => void} onGap Compaction removed changes while the connection was down.
 * @property {string[]} [filters] The kinds of events to leave out, such as "NOPUT".
 */

const RECONNECT_DELAY_MS = 1000;

/**
 * @param {object[]} requests
 * @param {AbortSignal} signal
 */
export const openWatch = (requests, signal) =>
  /** @type {AsyncGenerator<WatchResponse>} */ (readStream("watch", requests, signal));

/** @param {WatchResponse} response */
export const listChanges = (response) => (response.events ?? []).map((event) => toVersion(event.kv));

/** @param {WatchResponse} response */
export const toCancelError = (response) =>
  new ApiError(Code.INTERNAL, `the server ended the watch: ${response.cancel_reason ?? "no reason given"}`);

/**
 * A watch inside a closed prefix ends as compacted, however often it resumes. Only a read gets the reason. This returns
 * whether the range is closed, and throws a refusal that no closed prefix explains.
 * @param {KeyRange} range
 * @param {AbortSignal} signal
 */
async function checkIsClosed(range, signal) {
  const probe = () => readRange({ ...encodeRange(range), count_only: true }, signal);
  try {
    await probe();
    return false;
  } catch (error) {
    if (!hasCode(error, Code.FAILED_PRECONDITION)) return false;
  }
  await loadClosedPrefixes(signal);
  if (!isClosedRange(range)) await probe(); // It succeeds if the prefix has been reopened meanwhile.
  return true;
}

/**
 * Reports changes until the signal aborts. After a lost connection it resumes where it stopped. It leaves out the ranges
 * that lie inside a closed prefix, so that they do not end the others.
 * @param {KeyRange[]} ranges
 * @param {bigint} startRevision 0 starts now.
 * @param {AbortSignal} signal
 * @param {Watcher} watcher
 */
export async function followChanges(ranges, startRevision, signal, watcher) {
  const nextRevisions = ranges.map(() => startRevision);
  while (!signal.aborted) {
    const requests = ranges.flatMap((range, i) => {
      const fields = { watch_id: i + 1, start_revision: nextRevisions[i], filters: watcher.filters };
      return isClosedRange(range) ? [] : { create_request: { ...encodeRange(range), ...fields } };
    });
    try {
      for await (const response of requests.length > 0 ? openWatch(requests, signal) : []) {
        const i = Number(response.watch_id) - 1;
        if (response.compact_revision) {
          if (await checkIsClosed(ranges[i], signal)) break;
          nextRevisions[i] = BigInt(response.compact_revision);
          watcher.onGap();
          break;
        }
        if (response.canceled) throw toCancelError(response);
        if (response.created) {
          nextRevisions[i] ||= BigInt(response.header?.revision ?? 0) + 1n;
          watcher.onState(true);
        }
        const changes = listChanges(response);
        if (changes.length === 0) continue;
        nextRevisions[i] = changes[changes.length - 1].modRevision + 1n;
        watcher.onChanges(changes);
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!isTransient(error) && !hasCode(error, Code.UNAUTHENTICATED)) throw error;
    }
    watcher.onState(false);
    await sleep(RECONNECT_DELAY_MS, signal);
  }
}
