// SPDX-License-Identifier: Apache-2.0
// Reads the members' flight records. recorder.proto defines the messages.
import { parseDurationMs } from "../lib/period.js";
import { call } from "./http.js";

/** @import { Period } from "../lib/period.js" */
/**
 * @typedef {object} MemberRecord
 * @property {string} [ID]
 * @property {string} [name]
 * @property {string} [error]
 * @property {string} [started_ms]
 * @property {string} [oldest_ms]
 * @property {{name?: string, values?: (number | string)[]}[]} [series] A gap is the string "NaN".
 */
/**
 * @typedef {object} RecordedEvent
 * @property {string} [time_ms]
 * @property {string} [kind]
 * @property {string} [name]
 * @property {string} [level]
 * @property {string} [text]
 * @property {string[]} [members]
 * @property {boolean} [is_cluster_wide]
 * @property {Partial<Record<string, string>>} [fields]
 */
/**
 * @typedef {object} Records
 * @property {string} [since_ms]
 * @property {string} [until_ms]
 * @property {string} [step_ms]
 * @property {MemberRecord[]} [members]
 * @property {RecordedEvent[]} [events]
 */

/**
 * Returns the fields of a request that select a period. A duration counts back from the member's clock, not the browser's.
 * @param {Period | null} period
 */
export function toPeriodFields(period) {
  if (period === null) return {};
  if (typeof period === "string") return { since_ms: -parseDurationMs(period) };
  return { since_ms: period.fromMs, until_ms: period.toMs };
}

/**
 * @param {object} request
 * @param {AbortSignal} signal
 */
export async function readRecords(request, signal) {
  return /** @type {Records} */ (await call("keyway/records", request, { signal }));
}

/** @param {MemberRecord} member */
export const getRecordName = ({ name, ID }) => name || BigInt(ID ?? 0).toString(16);

/** @type {(member: MemberRecord, name: string) => number[]} A step without a value is NaN. */
export const listValues = ({ series = [] }, name) =>
  series.find((each) => each.name === name)?.values?.map(Number) ?? [];

/** @type {(records: Records, name: string) => number[]} A step in which no member has a value is NaN. */
export function sumValues({ members = [] }, name) {
  /** @type {number[]} */
  const sums = [];
  for (const member of members) {
    listValues(member, name).forEach((value, i) => (sums[i] = sums[i] >= 0 ? sums[i] + (value || 0) : value));
  }
  return sums;
}

/**
 * Returns the time of the oldest figures of any member, or Infinity if there are none.
 * @param {Records} records
 */
export const findOldestMs = ({ members = [] }) =>
  Math.min(...members.map(({ oldest_ms }) => Number(oldest_ms ?? Infinity)));
