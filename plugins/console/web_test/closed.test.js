// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { cutToOpenRanges, findClosedPrefix, setClosedPrefixes } from "../web/js/api/closed.js";
import { EMPTY, encodeUtf8, toLatin1 } from "../web/js/lib/bytes.js";
import { listReportedPrefixes } from "../web/js/usage/closed.js";

setClosedPrefixes({ prefixes: ["/a/", "/a/b/", "/c/"].map((prefix) => ({ prefix: btoa(prefix) })) });

test("a key belongs to the outermost closed prefix that holds it", () => {
  /** @param {string} key */
  const find = (key) => toLatin1(findClosedPrefix(encodeUtf8(key))?.prefix ?? EMPTY);
  assert.deepEqual(["/a/", "/a/b/x", "/a", "/ab/", "/", "/c/x"].map(find), ["/a/", "/a/", "", "", "", "/c/"]);
});

test("a range is cut to its open parts", () => {
  /** @type {(start: string, end?: string) => string[]} */
  const cut = (start, end) =>
    cutToOpenRanges({ start: encodeUtf8(start), end: end ? encodeUtf8(end) : null }).map(
      (part) => `${toLatin1(part.start)} ${toLatin1(part.end ?? EMPTY)}`,
    );
  assert.deepEqual(cut("/"), ["/ /a/", "/a0 /c/", "/c0 "]);
  assert.deepEqual(cut("/a/x", "/c/x"), ["/a0 /c/"]);
  assert.deepEqual(cut("/a0", "/c/"), ["/a0 /c/"]);
  assert.deepEqual(cut("/a/", "/a0"), []);
  assert.deepEqual(cut("/a/x", "/a/y"), []);
});

test("a level lists the reported prefixes that overlap it, and those in use first", () => {
  const report = {
    closed_prefixes: [
      { prefix: btoa("/a/"), state: "closed" },
      { prefix: btoa("/a/b/"), state: "purged", clients: [{ address: "10.0.0.7" }] },
      { prefix: btoa("/c/"), state: "reopened" },
    ],
  };
  /** @param {string} open */
  const list = (open) =>
    listReportedPrefixes(report, encodeUtf8(open)).map(({ prefix = "" }) => atob(prefix));
  assert.deepEqual(list(""), ["/a/b/", "/a/", "/c/"]);
  assert.deepEqual(list("/a/x/"), ["/a/"]);
  assert.deepEqual(list("/d/"), []);
});
