// SPDX-License-Identifier: Apache-2.0
// Formats stored bytes for a command that the user copies into a shell.
import { toHexByte, toLatin1 } from "./bytes.js";

/**
 * Returns one word of Bash or zsh. It contains only printable ASCII, so nothing in it is hidden from the reader.
 * @param {Uint8Array} bytes They must not contain a zero byte, which no argument can hold.
 */
export function quoteForShell(bytes) {
  const text = toLatin1(bytes);
  if (/^[\w./:@-]+$/.test(text)) return text;
  return `$'${text.replace(/[^\w./:@-]/g, (byte) => `\\x${toHexByte(byte.charCodeAt(0))}`)}'`;
}
