// SPDX-License-Identifier: Apache-2.0
// Formats numbers, sizes and times for people.

const INTEGER = new Intl.NumberFormat("en-US", { maximumFractionDigits: 0 });
// Sizes and durations have no thousands separator, so that they can be typed back.
const THREE_DIGITS = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3, useGrouping: false });
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {number | bigint} count */
export const formatCount = (count) => INTEGER.format(count);

/** @param {number} number */
export const formatCompact = (number) => COMPACT.format(number);

/** @param {number} rate It gets no suffix, so that a higher rate in a column is also a longer number. */
export const formatRate = (rate) =>
  rate > 0 && rate < 0.1 ? "<0.1" : rate < 10 ? String(+rate.toFixed(1)) : formatCount(rate);

/**
 * @param {number | bigint} count
 * @param {string} noun The singular of a noun whose plural ends in s.
 */
export const formatPlural = (count, noun) => `${formatCount(count)} ${noun}${Number(count) === 1 ? "" : "s"}`;

/** @param {number} bytes */
export function formatBytes(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  for (; bytes >= 1024 && unit < units.length - 1; ++unit) bytes /= 1024;
  return `${bytes >= 100 ? Math.round(bytes) : THREE_DIGITS.format(bytes)} ${units[unit]}`;
}

/** @param {number} share A number from 0 to 1. */
export const formatPercent = (share) =>
  share > 0 && share < 0.001 ? "<0.1%" : `${+(share * 100).toFixed(1)}%`;

/** @param {number} seconds */
export function formatDuration(seconds) {
  if (seconds === 0) return "0 s";
  if (seconds < 0.001) return `${THREE_DIGITS.format(seconds * 1e6)} µs`;
  if (seconds < 1) return `${THREE_DIGITS.format(seconds * 1e3)} ms`;
  if (seconds < 60) return `${THREE_DIGITS.format(seconds)} s`;
  if (seconds < 3600) return formatTwoUnits(seconds, 60, "min", "s");
  return seconds < 86400
    ? formatTwoUnits(seconds / 60, 60, "h", "min")
    : formatTwoUnits(seconds / 3600, 24, "d", "h");
}

/**
 * @param {number} count The duration in the smaller unit.
 * @param {number} ratio
 * @param {string} larger
 * @param {string} smaller
 */
function formatTwoUnits(count, ratio, larger, smaller) {
  const rest = Math.floor(count % ratio);
  return `${Math.floor(count / ratio)} ${larger}${rest > 0 ? ` ${rest} ${smaller}` : ""}`;
}

/** @param {number} unixMs */
export const formatClock = (unixMs) => new Date(unixMs).toLocaleTimeString("en-GB");

/**
 * Returns the local date and time, such as "2026-12-30 14:05:09".
 * @param {number} unixMs
 */
export const formatDateTime = (unixMs) =>
  new Date(unixMs - new Date(unixMs).getTimezoneOffset() * 60_000)
    .toISOString()
    .slice(0, 19)
    .replace("T", " ");

/**
 * Returns the local time, with the date unless it is today.
 * @param {number} unixMs
 */
export const formatMoment = (unixMs) =>
  new Date(unixMs).toDateString() === new Date().toDateString()
    ? formatClock(unixMs)
    : formatDateTime(unixMs);

/**
 * Returns whether a local time such as "2026-10-25T02:30" occurs exactly once. A change of the clocks repeats or skips some.
 * @param {string} text
 */
export function isUniqueLocalTime(text) {
  const localMs = Date.parse(`${text}Z`);
  const offsetAt = (/** @type {number} */ unixMs) => new Date(unixMs).getTimezoneOffset() * 60_000;
  const offsets = new Set([offsetAt(localMs - 86_400_000), offsetAt(localMs + 86_400_000)]);
  return [...offsets].filter((offset) => offsetAt(localMs + offset) === offset).length === 1;
}

/** @param {number} unixMs */
export const formatAge = (unixMs) =>
  `${formatDuration(Math.max(0, Math.round((Date.now() - unixMs) / 1000)))} ago`;

/**
 * Returns the ID of a member or a lease in hex, as keywayctl prints it.
 * @param {bigint} id
 */
export const formatId = (id) => BigInt.asUintN(64, id).toString(16).padStart(16, "0");
