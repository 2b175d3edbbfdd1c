// SPDX-License-Identifier: Apache-2.0
// Reads and writes the sizes that users type, without rounding.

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

/** @param {string} text A whole number with an optional unit, such as "10MiB". */
export function parseSize(text) {
  const [, digits, name] = /^(\d{1,12})\s*([a-z]*)$/i.exec(text.trim()) ?? [];
  const unit = UNITS.find(([each]) => each.toLowerCase() === (name || "B").toLowerCase());
  if (!digits || !unit)
    throw new Error(`"${text}" is not a size. Type a whole number with a unit, such as 10MiB`);
  return BigInt(digits) * unit[1];
}

/** @param {bigint} bytes */
export function formatExactSize(bytes) {
  const [name, unit] = UNITS.find(([, each]) => bytes % each === 0n) ?? ["B", 1n];
  return `${bytes / unit}${name}`;
}
