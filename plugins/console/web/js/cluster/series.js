// SPDX-License-Identifier: Apache-2.0
// Computes the values of the charts from two reports of a member.

/** @import { Histogram, MemberReport } from "../api/messages.js" */

/**
 * Returns the requests per second between two reports, or null if the member restarted between them.
 * @param {MemberReport} earlier
 * @param {MemberReport} later
 */
export function computeRequestRate(earlier, later) {
  const requests = (later.figures?.requests_total ?? 0) - (earlier.figures?.requests_total ?? 0);
  const seconds = (Number(later.time_ms) - Number(earlier.time_ms)) / 1000;
  return requests >= 0 && seconds > 0 ? requests / seconds : null;
}

/**
 * Estimates a quantile of the observations between two histograms, by interpolating within its bucket. Returns null if
 * there were no observations, or if the member restarted.
 * @param {Histogram | undefined} earlier
 * @param {Histogram | undefined} later
 * @param {number} quantile
 */
export function computeQuantile(earlier, later, quantile) {
  const bounds = later?.bounds ?? [];
  const counts = (later?.counts ?? []).map((count, i) => count - (earlier?.counts?.[i] ?? 0));
  let rank = quantile * counts.reduce((sum, count) => sum + count, 0);
  if (rank === 0 || counts.some((count) => count < 0)) return null;
  for (const [i, upper] of bounds.entries()) {
    const lower = bounds[i - 1] ?? 0;
    if (rank <= counts[i]) return lower + ((upper - lower) * rank) / counts[i];
    rank -= counts[i];
  }
  return bounds.at(-1) ?? null;
}
