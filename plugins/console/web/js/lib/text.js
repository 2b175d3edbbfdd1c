// SPDX-License-Identifier: Apache-2.0
// Converts between bytes and text that is safe to show: invalid UTF-8 and invisible characters become escapes.
import { concatBytes, encodeUtf8, toHexByte, toLatin1, fromLatin1 } from "./bytes.js";

/** @typedef {{text: string, isEscape: boolean}} Segment */

const STRICT_UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
// These are the well-formed sequences of RFC 3629. The last alternative captures any other byte.
const UTF8_SEQUENCE = new RegExp(
  String.raw`[\xc2-\xdf][\x80-\xbf]|(?:\xe0[\xa0-\xbf]|[\xe1-\xec\xee\xef][\x80-\xbf]|\xed[\x80-\x9f])[\x80-\xbf]` +
    String.raw`|(?:\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf]{2}|([\x80-\xff])`,
  "g",
);
const INVALID_BYTE_BASE = 0xdc00;
const INVISIBLE = String.raw`[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]`;
// A long run of combining marks would draw over the neighboring lines.
const STACKED_MARK = String.raw`(?<=\p{M}{3})\p{M}`;
const HIDDEN_IN_VALUE = new RegExp(String.raw`(?![ \t\n])${INVISIBLE}|${STACKED_MARK}`, "gu");
const HIDDEN_IN_EDITOR = new RegExp(String.raw`\\|${HIDDEN_IN_VALUE.source}`, "gu");
// These are dashes, slashes, ligatures, and the full-width and mathematical letters.
const LIKE_ASCII = String.raw`[\u2010-\u2013\u2024\u2044\u2212\u2215\ufb00-\ufb06\uff01-\uff5e\u{1d400}-\u{1d7ff}]`;
const HIDDEN_IN_NAME = new RegExp(
  String.raw`\\|^ | $|(?<= ) |(?! )${INVISIBLE}|${STACKED_MARK}|${LIKE_ASCII}`,
  "gu",
);
const ALL_BUT_ASCII = new RegExp(String.raw`${HIDDEN_IN_NAME.source}|[^ -~]`, "gu");
const MIXED_SCRIPTS = /[a-z][\p{sc=Cyrillic}\p{sc=Greek}]|[\p{sc=Cyrillic}\p{sc=Greek}][a-z]/iu;
const SHORT_ESCAPES = new Map(Object.entries({ "\\": "\\\\", "\n": "\\n", "\r": "\\r", "\t": "\\t" }));
const UNESCAPED = new Map([...SHORT_ESCAPES].map(([character, escape]) => [escape, character]));

/**
 * Returns the text of valid UTF-8, including a byte order mark, and null for any other bytes.
 * @param {Uint8Array} bytes
 */
export function decodeStrictly(bytes) {
  try {
    return STRICT_UTF8.decode(bytes);
  } catch {
    return null;
  }
}

/**
 * Decodes UTF-8 without loss. An invalid byte becomes a lone surrogate, which the escaping functions show as \xNN.
 * @param {Uint8Array} bytes
 */
export function decodeText(bytes) {
  return (
    decodeStrictly(bytes) ??
    toLatin1(bytes).replace(UTF8_SEQUENCE, (sequence, invalid) =>
      invalid
        ? String.fromCharCode(INVALID_BYTE_BASE + sequence.charCodeAt(0))
        : STRICT_UTF8.decode(fromLatin1(sequence)),
    )
  );
}

/** @param {string} character */
function escapeCharacter(character) {
  const code = character.codePointAt(0) ?? 0;
  const isInvalidByte = code >= INVALID_BYTE_BASE + 0x80 && code <= INVALID_BYTE_BASE + 0xff;
  const long = code < 0x80 || isInvalidByte ? `\\x${toHexByte(code & 0xff)}` : `\\u{${code.toString(16)}}`;
  return SHORT_ESCAPES.get(character) ?? long;
}

/**
 * @param {string} text
 * @param {RegExp} hidden
 */
function splitAtEscapes(text, hidden) {
  /** @type {Segment[]} */
  const segments = [];
  let end = 0;
  for (const match of text.matchAll(hidden)) {
    if (match.index > end) segments.push({ text: text.slice(end, match.index), isEscape: false });
    const last = segments.at(-1);
    if (last?.isEscape) last.text += escapeCharacter(match[0]);
    else segments.push({ text: escapeCharacter(match[0]), isEscape: true });
    end = match.index + match[0].length;
  }
  if (end < text.length) segments.push({ text: text.slice(end), isEscape: false });
  return segments;
}

/**
 * Splits a part of a value or a message for display. Spaces, tabs, line feeds and backslashes stay as they are.
 * @param {string} text
 */
export const segmentValue = (text) => splitAtEscapes(text, HIDDEN_IN_VALUE);

/**
 * Splits a key or a name for display, so that different names give different text. A name that could imitate another
 * one, because it is not normalized or mixes Latin with Greek or Cyrillic letters, is shown in ASCII only.
 * @param {Uint8Array | string} name
 */
export function segmentName(name) {
  const text = typeof name === "string" ? name : decodeText(name);
  const mayImitate = text.normalize("NFC") !== text || MIXED_SCRIPTS.test(text);
  return splitAtEscapes(text, mayImitate ? ALL_BUT_ASCII : HIDDEN_IN_NAME);
}

/**
 * Returns a key or a name as one line of text, which parseEscapes() converts back.
 * @param {Uint8Array | string} name
 */
export const escapeName = (name) =>
  segmentName(name)
    .map((segment) => segment.text)
    .join("");

/**
 * Returns a value as lines of text, which parseEscapes() converts back.
 * @param {Uint8Array} value
 */
export const escapeValue = (value) => decodeText(value).replace(HIDDEN_IN_EDITOR, escapeCharacter);

/** @param {string} text */
export const hasHiddenCharacters = (text) => text.search(HIDDEN_IN_VALUE) >= 0;

/**
 * Converts text with the escapes \\, \n, \r, \t, \xNN and \u{N} to bytes. Throws a SyntaxError for any other escape.
 * @param {string} text
 */
export function parseEscapes(text) {
  const parts = text.split(/(\\(?:x[0-9a-fA-F]{2}|u\{[0-9a-fA-F]{1,6}\}|[^]?))/);
  return concatBytes(parts.map((part, index) => (index % 2 === 0 ? encodeUtf8(part) : parseEscape(part))));
}

/** @param {string} escape */
function parseEscape(escape) {
  const character = UNESCAPED.get(escape);
  if (character) return encodeUtf8(character);
  const code = parseInt(escape.slice(escape[1] === "x" ? 2 : 3), 16);
  if (escape[1] === "x" && code <= 0xff) return Uint8Array.of(code);
  if (code < 0xd800 || (code > 0xdfff && code <= 0x10ffff)) return encodeUtf8(String.fromCodePoint(code));
  throw new SyntaxError(`${escape} is not a valid escape. Write \\\\ for a backslash, or \\xNN for a byte.`);
}
