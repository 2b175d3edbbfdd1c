// SPDX-License-Identifier: Apache-2.0
// Tests the sizes that users type, and the shell words that they copy.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import test from "node:test";
import { encodeUtf8 } from "../web/js/lib/bytes.js";
import { quoteForShell } from "../web/js/lib/shell.js";
import { formatExactSize, parseSize } from "../web/js/lib/size.js";

test("a size survives formatting and parsing", () => {
  assert.equal(parseSize(" 10 mib "), 10n << 20n);
  assert.equal(parseSize("7"), 7n);
  for (const bytes of [1n, 1000n, 1025n, 3n << 30n, 5_000_000n])
    assert.equal(parseSize(formatExactSize(bytes)), bytes);
});

test("a mistyped size is refused", () => {
  for (const text of ["", "MiB", "-1", "1.5MiB", "1 parsec"])
    assert.throws(() => parseSize(text), /is not a size/);
});

test("Bash reads a quoted prefix back byte for byte", () => {
  const everyByte = Uint8Array.from({ length: 255 }, (_, i) => i + 1);
  for (const bytes of [everyByte, ...["", "/plain/", "a'b $(echo c)\n\\1"].map(encodeUtf8)]) {
    assert.deepEqual(execFileSync("bash", ["-c", `printf %s ${quoteForShell(bytes)}`]), Buffer.from(bytes));
  }
});
