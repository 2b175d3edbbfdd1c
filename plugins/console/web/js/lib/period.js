// SPDX-License-Identifier: Apache-2.0
// The period that a page shows. Its URL has either last=1h, which follows the clock, or from=TIME&to=TIME.
import { formatDateTime } from "./format.js";

/** @import { Route } from "./route.js" */
/** @typedef {{fromMs: number, toMs: number}} Interval */
/** @typedef {string | Interval} Period A string is a duration that ends now, such as "15m". */

const DAY_MS = 86_400_000;
const TICK_STEPS = "1s 2s 5s 10s 15s 20s 30s 1m 2m 3m 5m 10m 15m 20m 30m 1h 2h 3h 6h 12h".split(" ");
const UNIT_MS = new Map([
  ["s", 1000],
  ["m", 60_000],
  ["h", 3_600_000],
  ["d", DAY_MS],
]);

/**
 * Returns the milliseconds of a duration such as "15m", or 0 if the text is no duration.
 * @param {string} text
 */
export function parseDurationMs(text) {
  const [, count = "0", unit = ""] = /^(\d{1,4})([smhd])$/.exec(text) ?? [];
  return Number(count) * (UNIT_MS.get(unit) ?? 0);
}

/**
 * Returns null if the URL names no valid period.
 * @param {Route} route
 * @returns {Period | null}
 */
export function readPeriod(route) {
  const [fromMs, toMs] = ["from", "to"].map((name) => Date.parse(route.getText(name)));
  if (fromMs > 0 && fromMs < toMs) return { fromMs, toMs };
  return parseDurationMs(route.getText("last")) > 0 ? route.getText("last") : null;
}

/**
 * Returns the URL parameters of a period. Times are in UTC, so that a shared link shows the same period everywhere.
 * @param {Period | null} period
 */
export function toParameters(period) {
  if (period === null) return {};
  if (typeof period === "string") return { last: period };
  const format = (/** @type {number} */ seconds) =>
    new Date(seconds * 1000).toISOString().replace(".000", "");
  return { from: format(Math.floor(period.fromMs / 1000)), to: format(Math.ceil(period.toMs / 1000)) };
}

/**
 * @param {Period} period
 * @param {number} nowMs
 * @returns {Interval}
 */
export const toInterval = (period, nowMs) =>
  typeof period === "string" ? { fromMs: Math.max(1, nowMs - parseDurationMs(period)), toMs: nowMs } : period;

/** @type {(interval: Interval, timeMs: number) => number} Positions run from 0 to 100. */
export const toPosition = ({ fromMs, toMs }, timeMs) =>
  Math.max(0, Math.min(100, (100 * (timeMs - fromMs)) / (toMs - fromMs)));

/** @type {(interval: Interval, countMax: number) => {timeMs: number, label: string}[]} Ticks are round local times. */
export function listTicks({ fromMs, toMs }, countMax) {
  const stepMsMin = (toMs - fromMs) / countMax;
  const stepMs =
    TICK_STEPS.map(parseDurationMs).find((each) => each >= stepMsMin) ??
    DAY_MS * Math.ceil(stepMsMin / DAY_MS);
  const offsetMs = new Date(fromMs).getTimezoneOffset() * 60_000;
  const [start, end] = stepMs >= DAY_MS ? [5, 10] : [11, stepMs < 60_000 ? 19 : 16];
  const ticks = [];
  for (
    let timeMs = Math.ceil((fromMs - offsetMs) / stepMs) * stepMs + offsetMs;
    timeMs < toMs;
    timeMs += stepMs
  )
    ticks.push({ timeMs, label: formatDateTime(timeMs).slice(start, end) });
  return ticks;
}
