// SPDX-License-Identifier: Apache-2.0
// Keys and values are byte strings. The console acts on these bytes, never on the text that it shows for them.

export const EMPTY = new Uint8Array();
const SLASH = 0x2f;

/** @param {string} text */
export const encodeUtf8 = (text) => new TextEncoder().encode(text);

/**
 * Returns a string with one character for each byte, which can serve as the key of a Map.
 * @param {Uint8Array} bytes
 */
export function toLatin1(bytes) {
  let text = "";
  for (let i = 0; i < bytes.length; i += 8192) text += String.fromCharCode(...bytes.subarray(i, i + 8192));
  return text;
}

/**
 * @param {string} text
 * @returns {Uint8Array}
 */
export function fromLatin1(text) {
  const bytes = new Uint8Array(text.length);
  for (let i = 0; i < text.length; ++i) bytes[i] = text.charCodeAt(i);
  return bytes;
}

/** @param {Uint8Array} bytes */
export const toBase64 = (bytes) => btoa(toLatin1(bytes));

/** @param {string} [text] The gateway omits empty fields. */
export const fromBase64 = (text = "") => fromLatin1(atob(text));

/** @param {number} byte */
export const toHexByte = (byte) => byte.toString(16).padStart(2, "0");

/**
 * Orders byte strings as the store does.
 * @param {Uint8Array} left
 * @param {Uint8Array} right
 */
export function compareBytes(left, right) {
  const length = Math.min(left.length, right.length);
  for (let i = 0; i < length; ++i) {
    if (left[i] !== right[i]) return left[i] - right[i];
  }
  return left.length - right.length;
}

/**
 * @param {Uint8Array} left
 * @param {Uint8Array} right
 */
export const areEqual = (left, right) => compareBytes(left, right) === 0;

/**
 * @param {Uint8Array} bytes
 * @param {Uint8Array} prefix
 */
export const hasPrefix = (bytes, prefix) => areEqual(bytes.subarray(0, prefix.length), prefix);

/**
 * @param {Uint8Array[]} parts
 * @returns {Uint8Array}
 */
export function concatBytes(parts) {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    bytes.set(part, offset);
    offset += part.length;
  }
  return bytes;
}

/**
 * Returns the end of the range of all keys with this prefix. A single zero byte means that the range has no end.
 * @param {Uint8Array} prefix
 * @returns {Uint8Array}
 */
export function findPrefixEnd(prefix) {
  const end = prefix.slice(0, prefix.findLastIndex((byte) => byte !== 0xff) + 1);
  if (end.length === 0) return Uint8Array.of(0);
  ++end[end.length - 1];
  return end;
}

/**
 * Returns the prefixes of a key that end with a slash, shortest first.
 * @param {Uint8Array} key
 */
export function listAncestors(key) {
  const ancestors = [];
  for (let i = key.indexOf(SLASH); i >= 0; i = key.indexOf(SLASH, i + 1))
    ancestors.push(key.subarray(0, i + 1));
  return ancestors;
}
