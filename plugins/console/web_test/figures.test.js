// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { findOldestMs, listValues, sumValues, toPeriodFields } from "../web/js/api/records.js";
import { cutToPermissions, hasRight, session, toKeyRange, toPrefixRange } from "../web/js/api/session.js";
import { encodeUtf8, toLatin1 } from "../web/js/lib/bytes.js";
import { readPeriod, toParameters } from "../web/js/lib/period.js";
import { formatRoute, Route } from "../web/js/lib/route.js";

test("a step without a recorded value stays unknown", () => {
  const member = { oldest_ms: "900", series: [{ name: "watches", values: [0, "NaN", 7] }] };
  const records = { since_ms: "1000", step_ms: "200", members: [member, { error: "no answer" }] };
  assert.deepEqual(sumValues({ members: [member, {}, member] }, "watches"), [0, NaN, 14]);
  assert.deepEqual(listValues(member, "keys"), []);
  assert.equal(findOldestMs(records), 900);
});

test("a period survives its URL, widened to whole seconds", () => {
  /** @param {Parameters<typeof toParameters>[0]} period */
  const reread = (period) => readPeriod(new Route(formatRoute("cluster", toParameters(period))));
  assert.equal(reread("15m"), "15m");
  assert.equal(reread(null), null);
  assert.deepEqual(reread({ fromMs: 5500, toMs: 5600 }), { fromMs: 5000, toMs: 6000 });
  assert.deepEqual(toPeriodFields("15m"), { since_ms: -900_000 });
});

test("a URL with an invalid period selects none", () => {
  const [early, late] = ["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z"];
  for (const query of [
    "last=0m",
    "last=-1h",
    "last=1",
    "last=1e9d",
    `from=${early}`,
    `from=${late}&to=${early}`,
  ])
    assert.equal(readPeriod(new Route(`#/cluster?${query}`)), null, query);
});

test("ranges are cut to the caller's permissions", () => {
  session.identity = {
    permissions: [
      { key: btoa("b"), range_end: btoa("d") },
      { key: btoa("a"), range_end: btoa("b"), permType: "READWRITE" },
      { key: btoa("f") },
      { key: btoa("x"), range_end: btoa("\0"), permType: "WRITE" },
    ],
  };
  const readable = cutToPermissions(toPrefixRange(new Uint8Array()), "READ");
  assert.deepEqual(
    readable.map(({ start, end }) => [toLatin1(start), end && toLatin1(end)]),
    [
      ["a", "d"],
      ["f", "f\0"],
    ],
  );
  assert.ok(
    hasRight(toKeyRange(encodeUtf8("f")), "READ") && !hasRight(toPrefixRange(encodeUtf8("f")), "READ"),
  );
  assert.ok(
    hasRight(toPrefixRange(encodeUtf8("z")), "WRITE") && !hasRight(toKeyRange(encodeUtf8("b")), "WRITE"),
  );
});
