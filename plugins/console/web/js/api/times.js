// SPDX-License-Identifier: Apache-2.0
// Translates between revisions and times.
import { call } from "./http.js";

/** @typedef {{revision?: string, earliest_us?: string, latest_us?: string}} TimeEntry */
/** @typedef {{revision?: string, current_until_us?: string, oldest_us?: string, times?: TimeEntry[]}} TimesResponse */
/** @typedef {{timeMs: number, isExact: boolean}} WriteTime If it is not exact, the write may be older. */

const REVISIONS_PER_REQUEST = 100;
const EXACT_WITHIN_MS = 1000;

/** @param {string} [microseconds] */
const toMs = (microseconds = "0") => Number(microseconds) / 1000;

/** Remembers the times of the revisions that one view shows. */
export class RevisionTimes {
  /** @type {Map<bigint, WriteTime | null>} Null stands for a time that is unknown, or was requested. */
  #times = new Map();

  /** @param {bigint} revision */
  get(revision) {
    return this.#times.get(revision) ?? null;
  }

  /**
   * Requests the times that it has not requested before, and returns whether it has learned one. It never fails, because a
   * view is complete without times.
   * @param {bigint[]} revisions
   * @param {AbortSignal} signal
   */
  async load(revisions, signal) {
    const missing = [...new Set(revisions)].filter((revision) => !this.#times.has(revision));
    for (const revision of missing) this.#times.set(revision, null);
    let hasLearned = false;
    for (let i = 0; i < missing.length; i += REVISIONS_PER_REQUEST) {
      const request = { revisions: missing.slice(i, i + REVISIONS_PER_REQUEST) };
      const { times = [] } = /** @type {TimesResponse} */ (
        await call("keyway/times", request, { signal }).catch(() => ({}))
      );
      for (const { revision = "0", earliest_us, latest_us } of times.filter((each) => each.latest_us)) {
        const timeMs = toMs(latest_us);
        this.#times.set(BigInt(revision), { timeMs, isExact: timeMs - toMs(earliest_us) <= EXACT_WITHIN_MS });
        hasLearned = true;
      }
    }
    return hasLearned;
  }
}

/**
 * Returns the newest revision at a time, or 0 if the members know no time as old as that. If `isExact` is false, later
 * revisions may have existed at that time.
 * @param {number} timeMs
 * @param {AbortSignal} signal
 */
export async function findRevisionAt(timeMs, signal) {
  const request = { time_us: BigInt(Math.max(1, timeMs * 1000)) };
  const response = /** @type {TimesResponse} */ (await call("keyway/times", request, { signal }));
  const untilMs = toMs(response.current_until_us);
  return {
    revision: BigInt(response.revision ?? 0),
    oldestMs: toMs(response.oldest_us),
    untilMs,
    isExact: untilMs + EXACT_WITHIN_MS >= timeMs,
  };
}
