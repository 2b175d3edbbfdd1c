// SPDX-License-Identifier: Apache-2.0
// The closed prefixes that overlap the caller's permissions. The monitor keeps them current.
import { compareBytes, findPrefixEnd, fromBase64, hasPrefix } from "../lib/bytes.js";
import { call, Code, hasCode } from "./http.js";

/** @import { PrefixRules } from "./messages.js" */
/** @import { KeyRange } from "./session.js" */
/** @typedef {{prefix: Uint8Array, end: Uint8Array, isPurged: boolean, revision: string}} Rule */

/** @type {Rule[]} Only the outermost, in key order. */
let rules = [];

/** Dispatches "change" when a prefix has been closed, purged or reopened. */
export const closedChanges = new EventTarget();

/** @param {Rule[]} list */
export const describeRules = (list) => list.map(({ prefix, isPurged }) => `${prefix} ${isPurged}`).join(";");

/** @param {PrefixRules} response */
export function setClosedPrefixes({ prefixes = [] }) {
  const before = describeRules(rules);
  rules = [];
  for (const rule of prefixes) {
    const [prefix, outer] = [fromBase64(rule.prefix), rules.at(-1)];
    if (outer && hasPrefix(prefix, outer.prefix)) continue;
    const { is_purged: isPurged = false, revision = "0" } = rule;
    rules.push({ prefix, end: findPrefixEnd(prefix), isPurged, revision });
  }
  if (describeRules(rules) !== before) closedChanges.dispatchEvent(new Event("change"));
}

/** @param {AbortSignal} [signal] */
export async function loadClosedPrefixes(signal) {
  try {
    setClosedPrefixes(/** @type {PrefixRules} */ (await call("keyway/prefixes/own", {}, { signal })));
  } catch (error) {
    // During an upgrade, `keywayctl console` may reach a member that lacks this call.
    if (!hasCode(error, Code.UNIMPLEMENTED)) throw error;
  }
}

/**
 * Returns the closed or purged prefix that holds a key or a prefix.
 * @param {Uint8Array} key
 */
export const findClosedPrefix = (key) => rules.find(({ prefix }) => hasPrefix(key, prefix));

/**
 * Returns the closed prefixes that overlap a range. Each of them refuses a write of that range.
 * @param {KeyRange} range
 */
export const listClosedPrefixes = ({ start, end }) =>
  rules.filter((rule) => compareBytes(start, rule.end) < 0 && (!end || compareBytes(rule.prefix, end) < 0));

/**
 * Returns the parts of a range that lie outside all closed prefixes.
 * @param {KeyRange} range
 */
export function cutToOpenRanges({ start, end }) {
  /** @type {KeyRange[]} */
  const parts = [];
  for (const rule of listClosedPrefixes({ start, end })) {
    if (compareBytes(start, rule.prefix) < 0) parts.push({ start, end: rule.prefix });
    start = rule.end;
  }
  if (!end || compareBytes(start, end) < 0) parts.push({ start, end });
  return parts;
}

/**
 * Returns whether one closed prefix holds the whole range, and therefore refuses to read or watch it.
 * @param {KeyRange} range
 */
export const isClosedRange = (range) => cutToOpenRanges(range).length === 0;
