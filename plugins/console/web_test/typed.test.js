// SPDX-License-Identifier: Apache-2.0
// Tests the sizes that users type, and the shell words that they copy.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import test from "node:test";
import { encodeUtf8 } from "../web/js/lib/bytes.js";
import { formatBytes } from "../web/js/lib/format.js";
import { quoteForShell } from "../web/js/lib/shell.js";
import { formatExactSize, parseLimitSize, parseSize } from "../web/js/lib/size.js";

test("a size survives formatting and parsing", () => {
  assert.equal(parseSize(" 10 mib "), 10n << 20n);
  assert.equal(parseSize("7"), 7n);
  assert.throws(() => parseLimitSize("7"), /ambiguous.*7B/);
  assert.deepEqual(["7B", "0", "4096"].map(parseLimitSize), [7n, 0n, 4096n]);
  for (const bytes of [1n, 1000n, 1025n, 3n << 30n, 5_000_000n])
    assert.equal(parseSize(formatExactSize(bytes)), bytes);
});

test("sizes have the same grammar as on the server", () => {
  const file = new URL("../../../sdk/cpp/quantity_vectors.json", import.meta.url);
  for (const [text, bytes] of JSON.parse(readFileSync(file, "utf8")).bytes) {
    if (bytes === null) assert.throws(() => parseSize(text), /is not a size/, text);
    else assert.equal(parseSize(text), BigInt(bytes), text);
  }
});

test("a displayed size can be typed back", () => {
  for (const bytes of [0, 1023, 1023 << 20, 3 << 29])
    assert.equal(parseSize(formatBytes(bytes)), BigInt(bytes));
});

test("Bash reads a quoted prefix back byte for byte", () => {
  const everyByte = Uint8Array.from({ length: 255 }, (_, i) => i + 1);
  for (const bytes of [everyByte, ...["", "/plain/", "a'b $(echo c)\n\\1"].map(encodeUtf8)]) {
    assert.deepEqual(execFileSync("bash", ["-c", `printf %s ${quoteForShell(bytes)}`]), Buffer.from(bytes));
  }
});
