// SPDX-License-Identifier: Apache-2.0
// The tree that all decoders produce, and the limits that they share.

/** @typedef {null | boolean | string | Numeral | Uint8Array | Datum[] | Map<string, Datum>} Datum */

export const INPUT_BYTES_MAX = 4 << 20;
const DEPTH_MAX = 64;
const NODES_MAX = 200_000;

/** A number as text, because a JavaScript number cannot hold every 64-bit integer. */
export class Numeral {
  /** @param {string | number | bigint} value */
  constructor(value) {
    this.text = String(value);
  }
}

/** The input is malformed or exceeds a limit. */
export class DecodeError extends Error {}

/** Bounds the depth and the work of one decoding. */
export class Budget {
  #nodes = 0;

  /** @param {number} inputBytes */
  constructor(inputBytes) {
    if (inputBytes > INPUT_BYTES_MAX) throw new DecodeError("it is larger than 4 MiB");
  }

  /** @param {number} depth */
  spendNode(depth) {
    if (depth > DEPTH_MAX) throw new DecodeError(`it is nested more than ${DEPTH_MAX} levels deep`);
    if (++this.#nodes > NODES_MAX) throw new DecodeError(`it has more than ${NODES_MAX} elements`);
  }
}

/** Reads bytes in order, and throws a DecodeError at the end of the input. */
export class ByteReader {
  #bytes;
  #offset = 0;

  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.#bytes = bytes;
  }

  get isAtEnd() {
    return this.#offset === this.#bytes.length;
  }

  peekByte() {
    if (this.isAtEnd) throw new DecodeError("it is truncated");
    return this.#bytes[this.#offset];
  }

  readByte() {
    const byte = this.peekByte();
    ++this.#offset;
    return byte;
  }

  /** @param {number | bigint} count */
  readBytes(count) {
    if (count > this.#bytes.length - this.#offset) throw new DecodeError("it is truncated");
    return this.#bytes.subarray(this.#offset, (this.#offset += Number(count)));
  }
}

/**
 * Follows a path of field names. Returns undefined if a field is missing.
 * @param {Datum | undefined} datum
 * @param {string[]} path
 */
export function findField(datum, ...path) {
  for (const name of path) datum = datum instanceof Map ? datum.get(name) : undefined;
  return datum;
}
