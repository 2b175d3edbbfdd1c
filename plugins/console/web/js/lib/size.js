// SPDX-License-Identifier: Apache-2.0
// Reads and writes the sizes that users type. The grammar is that of kw_parse_bytes() in keyway/option.h.

/** @type {[unit: string, bytes: bigint][]} */
const UNITS = [
  ["GiB", 1n << 30n],
  ["GB", 10n ** 9n],
  ["MiB", 1n << 20n],
  ["MB", 10n ** 6n],
  ["KiB", 1024n],
  ["kB", 1000n],
  ["B", 1n],
];

const SIZE = /^\+?(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([-+]?\d{1,3}))?\s*(?:([kmgtpe])(i?)b?|b|bytes?)?$/i;

/**
 * Returns the bytes, rounded up, or null if the text is no size.
 * @param {string} text
 */
function readSize(text) {
  const match = SIZE.exec(text);
  if (!match) return null;
  const [, whole, fraction = "", exponent = "0", prefix = "", binary] = match;
  const factor = (binary ? 1024n : 1000n) ** BigInt(prefix ? "kmgtpe".indexOf(prefix.toLowerCase()) + 1 : 0);
  const shift = BigInt(exponent) - BigInt(fraction.length);
  const scaled = BigInt(whole + fraction) * factor * 10n ** (shift > 0n ? shift : 0n);
  const divisor = 10n ** (shift < 0n ? -shift : 0n);
  if (!prefix && scaled % divisor !== 0n) return null;
  const bytes = (scaled + divisor - 1n) / divisor;
  // Kubernetes prints 1.2Gi in thousandths of a byte, as 1288490188800m. That must not pass for megabytes.
  return bytes < (text.endsWith("m") ? 10n ** 15n : 1n << 63n) ? bytes : null;
}

/** @param {string} text A number with an optional unit, such as "1.5 MiB". */
export function parseSize(text) {
  const bytes = readSize(text.trim());
  if (bytes === null) throw new Error(`"${text}" is not a size. Type a number with a unit, such as 10MiB`);
  return bytes;
}

/**
 * Reads the size of a quota or a rate. A small number without a unit was probably meant to have one.
 * @param {string} text
 */
export function parseLimitSize(text) {
  const bytes = parseSize(text);
  if (bytes > 0n && bytes < 1000n && !/[a-z]$/i.test(text.trim()))
    throw new Error(
      `${bytes} is ambiguous, because it has no unit. Type ${bytes}B for bytes, or a unit such as ${bytes}MiB`,
    );
  return bytes;
}

/** @param {bigint} bytes */
export function formatExactSize(bytes) {
  const [name, unit] = UNITS.find(([, each]) => bytes % each === 0n) ?? ["B", 1n];
  return `${bytes / unit}${name}`;
}
