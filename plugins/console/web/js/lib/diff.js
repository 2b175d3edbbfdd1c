// SPDX-License-Identifier: Apache-2.0
// A line diff with Myers' algorithm, bounded in time and memory.

/**
 * @typedef {object} DiffLine
 * @property {"same" | "removed" | "added" | "gap"} kind A gap stands for unchanged lines that are left out.
 * @property {string} text
 */

const EDITS_MAX = 1000;
const STEPS_MAX = 5_000_000;

/**
 * Finds how far each diagonal reaches after each number of edits. Returns null if that exceeds the limits.
 * @param {string[]} before
 * @param {string[]} after
 */
function traceEdits(before, after) {
  /** @type {Int32Array[]} Row d holds diagonal k at index k + d. */
  const trace = [];
  let steps = 0;
  for (let d = 0; d <= EDITS_MAX && steps < STEPS_MAX; ++d) {
    const row = new Int32Array(2 * d + 1);
    trace.push(row);
    for (let k = -d; k <= d; k += 2) {
      let x = d === 0 ? 0 : stepBack(trace[d - 1], d, k).next;
      for (; x < before.length && x - k < after.length && before[x] === after[x - k]; ++steps) ++x;
      row[k + d] = x;
      if (x >= before.length && x - k >= after.length) return trace;
    }
  }
  return null;
}

/**
 * Returns the edit that leads to diagonal k: its kind, and the position in the old text before and after it.
 * @param {Int32Array} previous The row for d - 1 edits.
 * @param {number} d
 * @param {number} k
 */
function stepBack(previous, d, k) {
  const isAdded = k === -d || (k !== d && previous[k + d - 2] < previous[k + d]);
  const x = previous[isAdded ? k + d : k + d - 2];
  return { isAdded, x, next: isAdded ? x : x + 1 };
}

/**
 * @param {DiffLine["kind"]} kind
 * @param {string[]} lines
 * @returns {DiffLine[]}
 */
const markLines = (kind, lines) => lines.map((text) => ({ kind, text }));

/**
 * @param {string[]} before
 * @param {string[]} after
 */
function diffMiddle(before, after) {
  const trace = traceEdits(before, after);
  if (!trace) return markLines("removed", before).concat(markLines("added", after));
  /** @type {DiffLine[]} */
  const reversed = [];
  let x = before.length;
  let k = before.length - after.length;
  for (let d = trace.length - 1; d > 0; --d) {
    const edit = stepBack(trace[d - 1], d, k);
    while (x > edit.next) reversed.push({ kind: "same", text: before[--x] });
    k += edit.isAdded ? 1 : -1;
    x = edit.x;
    reversed.push(
      edit.isAdded ? { kind: "added", text: after[x - k] } : { kind: "removed", text: before[x] },
    );
  }
  return markLines("same", before.slice(0, x)).concat(reversed.reverse());
}

/**
 * Returns all lines of both texts. Beyond the limits, the changed region counts as removed and added as a whole.
 * @param {string[]} before
 * @param {string[]} after
 */
export function diffLines(before, after) {
  const shorter = Math.min(before.length, after.length);
  let head = 0;
  while (head < shorter && before[head] === after[head]) ++head;
  let tail = 0;
  while (head + tail < shorter && before.at(-1 - tail) === after.at(-1 - tail)) ++tail;
  return markLines("same", before.slice(0, head)).concat(
    diffMiddle(before.slice(head, before.length - tail), after.slice(head, after.length - tail)),
    markLines("same", before.slice(before.length - tail)),
  );
}

/**
 * Replaces the unchanged lines that are more than `context` lines away from a change with gaps.
 * @param {DiffLine[]} lines
 * @param {number} context
 */
export function collapseUnchanged(lines, context) {
  /** @type {DiffLine[]} */
  const shown = [];
  for (let start = 0, end = 0; start < lines.length; start = end) {
    while (end < lines.length && lines[end].kind === "same") ++end;
    const first = start === 0 ? 0 : start + context;
    const last = end === lines.length ? end : end - context;
    if (last - first > 2) {
      const gap = markLines("gap", [`${last - first} unchanged lines`]);
      shown.push(...lines.slice(start, first), ...gap, ...lines.slice(last, end));
    } else {
      shown.push(...lines.slice(start, end));
    }
    if (end < lines.length) shown.push(lines[end++]);
  }
  return shown;
}
