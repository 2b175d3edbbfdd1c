// SPDX-License-Identifier: Apache-2.0
// Converts a value to the text of an editor and back, without changing a byte that the user did not edit.
import { encodeUtf8, toHexByte } from "./bytes.js";
import { decodeStrictly, escapeValue, hasHiddenCharacters, parseEscapes } from "./text.js";

/** @typedef {"Text" | "Escaped" | "Hex"} Notation */
/**
 * @typedef {object} Draft
 * @property {string} text The initial content of the editor. It has no carriage return, which a browser would drop.
 * @property {string} hint
 * @property {(text: string) => Uint8Array} parse Throws a SyntaxError for malformed text.
 */

const BOM = "\ufeff";

/**
 * @param {Uint8Array} value
 * @returns {Draft | null}
 */
function draftText(value) {
  const whole = decodeStrictly(value);
  if (whole === null) return null;
  const bom = whole.startsWith(BOM) ? BOM : "";
  const usesCrlf = whole.includes("\r\n") && !/(?<!\r)\n/.test(whole);
  const text = (usesCrlf ? whole.replaceAll("\r\n", "\n") : whole).slice(bom.length);
  if (text.includes("\r") || text.includes("\0")) return null;
  return {
    text,
    hint: `UTF-8${bom ? " with a byte order mark" : ""}, ${usesCrlf ? "CRLF" : "LF"} line endings.`,
    parse: (edited) => encodeUtf8(bom + (usesCrlf ? edited.replaceAll("\n", "\r\n") : edited)),
  };
}

/** @param {string} text */
function parseHex(text) {
  const digits = text.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) {
    throw new SyntaxError("The value is not valid hex. Write two digits from 0-9 and a-f for each byte.");
  }
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/**
 * Returns null if the notation cannot hold the value. Only "Text" has that limit.
 * @param {Uint8Array} value
 * @param {Notation} notation
 * @returns {Draft | null}
 */
export function createDraft(value, notation) {
  if (notation === "Text") return draftText(value);
  if (notation === "Escaped") {
    const hint = "Write \\xNN for a byte, \\u{N} for a character, and \\\\ for a backslash.";
    return { text: escapeValue(value), hint, parse: parseEscapes };
  }
  const pairs = Array.from(value, (byte, index) => toHexByte(byte) + (index % 16 === 15 ? "\n" : " "));
  return { text: pairs.join("").trimEnd(), hint: "Two hex digits for each byte.", parse: parseHex };
}

/**
 * Returns the simplest notation in which every byte of the value is visible.
 * @param {Uint8Array} value
 * @returns {Notation}
 */
export function chooseNotation(value) {
  const draft = draftText(value);
  return draft && !hasHiddenCharacters(draft.text) ? "Text" : "Escaped";
}
