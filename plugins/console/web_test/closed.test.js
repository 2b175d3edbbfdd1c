// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { findClosedPrefix, listClosedPrefixes } from "../web/js/api/closed.js";
import { encodeUtf8 } from "../web/js/lib/bytes.js";

const report = {
  closed_prefixes: [
    { prefix: btoa("/a/"), state: "closed" },
    { prefix: btoa("/a/b/"), state: "purged", clients: [{ address: "10.0.0.7" }] },
    { prefix: btoa("/c/"), state: "reopened" },
  ],
};

test("a key belongs to the outermost closed prefix that holds it", () => {
  /** @param {string} key */
  const find = (key) => atob(findClosedPrefix(report, encodeUtf8(key))?.prefix ?? "");
  assert.deepEqual(["/a/", "/a/b/x", "/a", "/ab/", "/", "/c/x"].map(find), ["/a/", "/a/", "", "", "", ""]);
  assert.equal(findClosedPrefix(null, encodeUtf8("/a/")), undefined);
  assert.equal(findClosedPrefix({}, encodeUtf8("/a/")), undefined);
});

test("a level lists the closed prefixes that overlap it, and those in use first", () => {
  /** @param {string} open */
  const list = (open) => listClosedPrefixes(report, encodeUtf8(open)).map(({ prefix = "" }) => atob(prefix));
  assert.deepEqual(list(""), ["/a/b/", "/a/", "/c/"]);
  assert.deepEqual(list("/a/x/"), ["/a/"]);
  assert.deepEqual(list("/d/"), []);
});
