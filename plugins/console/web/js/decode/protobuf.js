// SPDX-License-Identifier: Apache-2.0
// Reads the protobuf wire format without a schema.
import { decodeStrictly, hasHiddenCharacters } from "../lib/text.js";
import { ByteReader, DecodeError, Numeral } from "./datum.js";

/** @import { Budget, Datum } from "./datum.js" */
/** @typedef {bigint | Uint8Array} WireValue */
/** @typedef {Map<number, WireValue[]>} WireMessage */

const GUESSED_DEPTH_MAX = 16;

/** @param {ByteReader} reader */
export function readVarint(reader) {
  let value = 0n;
  for (let shift = 0n; shift < 70n; shift += 7n) {
    const byte = reader.readByte();
    value |= BigInt(byte & 0x7f) << shift;
    if (byte < 0x80) return BigInt.asUintN(64, value);
  }
  throw new DecodeError("it has a malformed protobuf integer");
}

/**
 * @param {ByteReader} reader
 * @param {bigint} wireType
 * @returns {WireValue}
 */
function readWireValue(reader, wireType) {
  if (wireType === 0n) return readVarint(reader);
  if (wireType === 2n) return reader.readBytes(readVarint(reader));
  if (wireType !== 1n && wireType !== 5n) throw new DecodeError(`it has the protobuf wire type ${wireType}`);
  return reader.readBytes(wireType === 1n ? 8 : 4).reduceRight((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
}

/**
 * Returns the values of each field of a message.
 * @param {Uint8Array} bytes
 * @param {Budget} budget
 * @param {number} depth
 */
export function readMessage(bytes, budget, depth) {
  /** @type {WireMessage} */
  const fields = new Map();
  for (const reader = new ByteReader(bytes); !reader.isAtEnd;) {
    budget.spendNode(depth);
    const tag = readVarint(reader);
    if (tag < 8n || tag > 0xffffffffn) throw new DecodeError("it has a malformed protobuf field number");
    const number = Number(tag >> 3n);
    const values = fields.get(number) ?? [];
    values.push(readWireValue(reader, tag & 7n));
    fields.set(number, values);
  }
  return fields;
}

/**
 * @param {WireMessage} message
 * @param {number} number
 */
export function getBytesField(message, number) {
  const value = message.get(number)?.at(-1);
  return value instanceof Uint8Array ? value : new Uint8Array();
}

/**
 * @param {WireMessage} message
 * @param {number} number
 */
export function getIntegerField(message, number) {
  const value = message.get(number)?.at(-1);
  return typeof value === "bigint" ? BigInt.asIntN(64, value) : 0n;
}

/**
 * Decodes a field that no schema describes. Bytes are shown as text, as a message with numbered fields, or as bytes.
 * @param {WireValue[]} values
 * @param {Budget} budget
 * @param {number} depth
 * @returns {Datum}
 */
export function guessField(values, budget, depth) {
  const items = values.map((value) => {
    if (typeof value === "bigint") return new Numeral(BigInt.asIntN(64, value));
    const text = decodeStrictly(value);
    if (text !== null && !text.startsWith("\n") && !hasHiddenCharacters(text)) return text;
    if (depth > GUESSED_DEPTH_MAX) return text ?? value;
    try {
      const fields = [...readMessage(value, budget, depth)];
      return new Map(fields.map(([number, inner]) => [String(number), guessField(inner, budget, depth + 1)]));
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return text ?? value;
    }
  });
  return items.length === 1 ? items[0] : items;
}
