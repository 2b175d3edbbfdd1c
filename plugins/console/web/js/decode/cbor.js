// SPDX-License-Identifier: Apache-2.0
// Decodes CBOR (RFC 8949), in which Kubernetes can store custom resources.
import { concatBytes } from "../lib/bytes.js";
import { decodeStrictly, decodeText } from "../lib/text.js";
import { Budget, ByteReader, DecodeError, Numeral } from "./datum.js";

/** @import { Datum } from "./datum.js" */

const Major = { UNSIGNED: 0, NEGATIVE: 1, BYTES: 2, TEXT: 3, ARRAY: 4, MAP: 5, TAG: 6, SIMPLE: 7 };
const INDEFINITE = 31;
const BREAK = 0xff;
const BASE64_TAG = 22n;
const SELF_DESCRIBED_TAG = 55799n;

/** @param {number} bits */
function convertHalfFloat(bits) {
  const exponent = (bits >> 10) & 0x1f;
  const fraction = bits & 0x3ff;
  const sign = bits & 0x8000 ? -1 : 1;
  if (exponent === 0x1f) return fraction === 0 ? sign * Infinity : NaN;
  return sign * (exponent === 0 ? fraction * 2 ** -24 : (fraction + 1024) * 2 ** (exponent - 25));
}

/**
 * @param {number} info
 * @param {bigint} argument
 * @returns {Datum}
 */
function convertSimple(info, argument) {
  if (info === 20 || info === 21) return info === 21;
  if (info === 22 || info === 23) return null;
  if (info < 25) return `simple(${argument})`;
  if (info === 25) return new Numeral(convertHalfFloat(Number(argument)));
  const view = new DataView(new ArrayBuffer(8));
  view.setBigUint64(0, argument);
  return new Numeral(info === 26 ? view.getFloat32(4) : view.getFloat64(0));
}

class CborParser {
  /** @param {Uint8Array} bytes */
  constructor(bytes) {
    this.reader = new ByteReader(bytes);
    this.budget = new Budget(bytes.length);
  }

  /** Reads the head of an item. The argument is null for an indefinite length. */
  #readHead() {
    const first = this.reader.readByte();
    const [major, info] = [first >> 5, first & 0x1f];
    if (info === INDEFINITE && major >= Major.BYTES && major <= Major.MAP)
      return { major, info, argument: null };
    if (info > 27) throw new DecodeError("it has a malformed CBOR item");
    if (info < 24) return { major, info, argument: BigInt(info) };
    const digits = this.reader.readBytes(1 << (info - 24));
    return { major, info, argument: digits.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n) };
  }

  /**
   * @template Element
   * @param {bigint | null} count
   * @param {() => Element} readElement
   */
  #readElements(count, readElement) {
    const elements = [];
    while (count === null ? this.reader.peekByte() !== BREAK : elements.length < count) {
      elements.push(readElement());
    }
    if (count === null) this.reader.readByte();
    return elements;
  }

  /**
   * @param {number} major
   * @param {bigint | null} length
   */
  #readString(major, length) {
    if (length !== null) return this.reader.readBytes(length);
    const chunks = this.#readElements(null, () => {
      this.budget.spendNode(0);
      const head = this.#readHead();
      if (head.major !== major || head.argument === null)
        throw new DecodeError("it has a malformed CBOR string");
      return this.reader.readBytes(head.argument);
    });
    return concatBytes(chunks);
  }

  /**
   * @param {bigint | null} count
   * @param {number} depth
   */
  #readMap(count, depth) {
    /** @type {Map<string, Datum>} */
    const fields = new Map();
    this.#readElements(count, () => {
      const key = this.readItem(depth + 1);
      const name = key instanceof Numeral ? key.text : key;
      if (typeof name !== "string" || fields.has(name)) {
        throw new DecodeError("a CBOR map has a duplicate key, or a key that is neither text nor a number");
      }
      fields.set(name, this.readItem(depth + 1));
    });
    return fields;
  }

  /**
   * @param {bigint} tag
   * @param {number} depth
   * @returns {Datum}
   */
  #readTagged(tag, depth) {
    if (tag === BASE64_TAG && this.reader.peekByte() >> 5 === Major.BYTES) {
      return this.#readString(Major.BYTES, this.#readHead().argument);
    }
    const item = this.readItem(depth + 1);
    return tag === SELF_DESCRIBED_TAG ? item : new Map([[`tag(${tag})`, item]]);
  }

  /**
   * @param {number} depth
   * @returns {Datum}
   */
  readItem(depth) {
    this.budget.spendNode(depth);
    const { major, info, argument } = this.#readHead();
    switch (major) {
      case Major.UNSIGNED:
        return new Numeral(argument ?? 0n);
      case Major.NEGATIVE:
        return new Numeral(-1n - (argument ?? 0n));
      case Major.BYTES: {
        // Kubernetes encodes its strings as byte strings, and marks binary data with a tag.
        const bytes = this.#readString(major, argument);
        return decodeStrictly(bytes) ?? bytes;
      }
      case Major.TEXT:
        return decodeText(this.#readString(major, argument));
      case Major.ARRAY:
        return this.#readElements(argument, () => this.readItem(depth + 1));
      case Major.MAP:
        return this.#readMap(argument, depth);
      case Major.TAG:
        return this.#readTagged(argument ?? 0n, depth);
      default:
        return convertSimple(info, argument ?? 0n);
    }
  }
}

/** @param {Uint8Array} bytes */
export function decodeCbor(bytes) {
  const parser = new CborParser(bytes);
  const datum = parser.readItem(0);
  if (!parser.reader.isAtEnd) throw new DecodeError("it has bytes after the end of the CBOR item");
  return datum;
}
