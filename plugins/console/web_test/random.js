// SPDX-License-Identifier: Apache-2.0
// Seeded random inputs. KEYWAY_SEED repeats or varies a run.
import { concatBytes, encodeUtf8 } from "../web/js/lib/bytes.js";

export const SEED = Number(process.env.KEYWAY_SEED ?? 1);

const FRAGMENTS = [
  ...[
    "a",
    "b",
    " ",
    "/",
    "\\",
    "x41",
    "\n",
    "\r",
    "\r\n",
    "\t",
    "\0",
    "\ufeff",
    "\u202e",
    "\u200b",
    "é",
    "e\u0301",
  ].map(encodeUtf8),
  ...["\u0430", "😀", "%", "&", "#", "\ufffd"].map(encodeUtf8),
  ...[[0xff], [0xc3], [0x80], [0xed, 0xb2, 0x80], [0xc0, 0xaf], [0xf4, 0x90, 0x80, 0x80]].map((bytes) =>
    Uint8Array.from(bytes),
  ),
];

export class Random {
  #state = SEED >>> 0;

  /** @param {number} limit The result is below it. */
  below(limit) {
    this.#state = (Math.imul(this.#state, 1664525) + 1013904223) >>> 0;
    return Math.floor((this.#state / 2 ** 32) * limit);
  }

  /**
   * @template Item
   * @param {Item[]} items
   */
  pick(items) {
    return items[this.below(items.length)];
  }

  /** Returns a few bytes that are rich in escapes, line endings and invalid UTF-8. */
  drawHostileBytes() {
    return concatBytes(Array.from({ length: this.below(7) }, () => this.pick(FRAGMENTS)));
  }

  /** @param {Uint8Array} sample */
  mutate(sample) {
    let bytes = sample;
    for (let count = 1 + this.below(4); count > 0; --count) {
      const [at, from] = [this.below(bytes.length + 1), this.below(bytes.length + 1)];
      const inserted = this.pick([
        Uint8Array.of(this.below(256)),
        bytes.subarray(from, from + this.below(20)),
      ]);
      bytes = concatBytes([bytes.subarray(0, at), inserted, bytes.subarray(at + this.pick([0, 1, 1, 1, 9]))]);
    }
    return bytes;
  }
}
