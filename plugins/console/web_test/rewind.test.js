// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { chooseAction, orderWrites } from "../web/js/rewind/rules.js";

/** @typedef {{value: string, lease?: "live" | "ended"} | null} Cell */
/** @type {{rows: {earlier: Cell, current: Cell, rewind: string, missing_only: string}[]}} */
const { rows } = JSON.parse(
  readFileSync(new URL("../../../tools/ctl/rewind/rules.json", import.meta.url), "utf8"),
);
const LEASES = { none: 0n, live: 1n, ended: 2n };
/** @param {Cell} version */
const toContent = (version) =>
  version
    ? { value: new TextEncoder().encode(version.value), lease: LEASES[version.lease ?? "none"] }
    : undefined;
const steps = rows.map((row) => ({ row, earlier: toContent(row.earlier), current: toContent(row.current) }));

test("the console follows the rules of keywayctl rewind", () => {
  const ended = new Set([LEASES.ended]);
  for (const step of steps) {
    const actions = [false, true].map((isMissingOnly) => chooseAction(step, isMissingOnly, ended));
    assert.deepEqual(actions, [step.row.rewind, step.row.missing_only], JSON.stringify(step.row));
  }
});

test("a released lock is not recreated", () => {
  const earlier = { value: new Uint8Array(), lease: 0xabn };
  const actions = ["/lock/ab", "/service/1ab"].map((name) =>
    chooseAction({ key: new TextEncoder().encode(name), earlier }, false, new Set()),
  );
  assert.deepEqual(actions, ["keep", "create"]);
});

test("writes that free space come first", () => {
  const actions = orderWrites(steps).map(({ row }) => row.rewind);
  assert.deepEqual(actions.slice(0, 2), ["delete", "shrink"]);
  assert.equal(actions.length, rows.length);
});
