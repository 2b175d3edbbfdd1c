// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { cutToPermissions, hasRight, session, toKeyRange, toPrefixRange } from "../web/js/api/session.js";
import { computeQuantile, computeRequestRate } from "../web/js/cluster/series.js";
import { encodeUtf8, toLatin1 } from "../web/js/lib/bytes.js";

test("a quantile covers only the observations between two reports", () => {
  const bounds = [1, 2, 4];
  const [earlier, later] = [
    [50, 0, 0, 0],
    [50, 10, 10, 0],
  ].map((counts) => ({ bounds, counts }));
  assert.equal(computeQuantile(earlier, later, 0.75), 3);
  assert.equal(computeQuantile(later, later, 0.75), null);
  assert.equal(computeQuantile(later, earlier, 0.75), null);
});

test("a restart leaves a gap in the request rate", () => {
  const earlier = { member: {}, time_ms: "1000", figures: { requests_total: 10 } };
  assert.equal(
    computeRequestRate(earlier, { member: {}, time_ms: "3000", figures: { requests_total: 50 } }),
    20,
  );
  assert.equal(computeRequestRate(earlier, { member: {}, time_ms: "3000" }), null);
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
