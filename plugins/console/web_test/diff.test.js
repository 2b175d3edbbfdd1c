// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { collapseUnchanged, diffLines } from "../web/js/lib/diff.js";
import { Random, SEED } from "./random.js";

/**
 * Returns the number of unchanged lines, after checking that the diff reproduces both texts.
 * @param {string[]} before
 * @param {string[]} after
 */
function checkDiff(before, after) {
  const lines = diffLines(before, after);
  /** @param {string} kind */
  const listWithout = (kind) => lines.filter((line) => line.kind !== kind).map((line) => line.text);
  assert.deepEqual([listWithout("added"), listWithout("removed")], [before, after]);
  return lines.filter((line) => line.kind === "same").length;
}

/**
 * @param {string[]} before
 * @param {string[]} after
 */
function measureLongestCommonSubsequence(before, after) {
  let row = Array(after.length + 1).fill(0);
  for (const line of before) {
    const next = [0];
    after.forEach((other, j) => next.push(line === other ? row[j] + 1 : Math.max(row[j + 1], next[j])));
    row = next;
  }
  return row[after.length];
}

test(`a diff is correct and minimal (seed ${SEED})`, () => {
  const random = new Random();
  const drawLines = () => Array.from({ length: random.below(14) }, () => random.pick(["a", "b", "c", ""]));
  for (let i = 0; i < 3000; ++i) {
    const [before, after] = [drawLines(), drawLines()];
    assert.equal(checkDiff(before, after), measureLongestCommonSubsequence(before, after));
  }
});

test("beyond its limit a diff replaces the changed region as a whole", () => {
  const before = Array.from({ length: 200_001 }, (_, i) => String(i));
  const after = before.map((line, i) => (i % 2 === 0 ? line : "changed"));
  assert.equal(checkDiff(before, after), 2);
});

test("unchanged lines far from a change collapse", () => {
  const shown = collapseUnchanged(diffLines([..."abcdefghijk"], [..."abcdeXghijk"]), 1);
  assert.equal(shown.map(({ text }) => text).join(), "4 unchanged lines,e,f,X,g,4 unchanged lines");
});
