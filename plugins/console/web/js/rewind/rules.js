// SPDX-License-Identifier: Apache-2.0
// Decides what a rewind does with each key. tools/ctl/rewind/rules.json lists the rules, which keywayctl follows too.
import { areEqual, toLatin1 } from "../lib/bytes.js";

/** @typedef {{value: Uint8Array, lease: bigint}} Content */
/** @typedef {{key?: Uint8Array, earlier?: Content, current?: Content}} Versions A missing version means an absent key. */

/**
 * @param {Content | undefined} left
 * @param {Content | undefined} right
 */
export const isSame = (left, right) =>
  left && right ? left.lease === right.lease && areEqual(left.value, right.value) : left === right;

/**
 * @param {Versions} versions
 * @param {boolean} isMissingOnly
 * @param {Set<bigint>} endedLeases
 * @returns {"keep" | "skip" | "create" | "change" | "shrink" | "delete"}
 */
export function chooseAction({ key, earlier, current }, isMissingOnly, endedLeases) {
  if ((isMissingOnly && current) || isSame(earlier, current)) return "keep";
  // The lease's holder relies on such a key, for example as a lock.
  if (current?.lease) return "skip";
  if (!earlier) return "delete";
  // etcd's locks and elections name a key after its lease. Recreating a released one would block all other clients.
  const isLock = key && earlier.lease && toLatin1(key).endsWith(`/${earlier.lease.toString(16)}`);
  if (isLock && !current) return "keep";
  if (endedLeases.has(earlier.lease)) return isSame({ ...earlier, lease: 0n }, current) ? "keep" : "skip";
  if (!current) return "create";
  return earlier.value.length < current.value.length ? "shrink" : "change";
}

/**
 * Puts the steps that free space first, so that a quota that held the earlier state admits it again.
 * @template {Versions} T
 * @param {T[]} steps
 */
export function orderWrites(steps) {
  /** @param {T} step */
  const freesSpace = (step) => ["delete", "shrink"].includes(chooseAction(step, false, new Set()));
  return [...steps.filter(freesSpace), ...steps.filter((step) => !freesSpace(step))];
}
