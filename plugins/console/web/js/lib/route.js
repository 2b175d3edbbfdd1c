// SPDX-License-Identifier: Apache-2.0
// Every view has a URL of the form #/page?name=value. The values are bytes, because they may be keys.
import { encodeUtf8, fromLatin1, toHexByte, toLatin1 } from "./bytes.js";
import { decodeText } from "./text.js";

/** @typedef {Record<string, Uint8Array | string | bigint | undefined>} Parameters */

export class Route {
  /** @param {string} fragment */
  constructor(fragment) {
    const [, page = "", query = ""] = /^#\/?([^?]*)\??(.*)$/s.exec(fragment) ?? [];
    this.page = page || "keys";
    /** @type {Map<string, Uint8Array>} */
    this.parameters = new Map();
    for (const [, name, value] of query.matchAll(/(?:^|&)(\w+)=([^&]*)/g)) {
      const decoded = toLatin1(encodeUtf8(value)).replace(/%([0-9a-f]{2})/gi, (_, hex) =>
        String.fromCharCode(parseInt(hex, 16)),
      );
      this.parameters.set(name, fromLatin1(decoded));
    }
  }

  /** @param {string} name */
  getBytes(name) {
    return this.parameters.get(name);
  }

  /** @param {string} name */
  getText(name) {
    const bytes = this.parameters.get(name);
    return bytes ? decodeText(bytes) : "";
  }
}

/**
 * @param {string} page
 * @param {Parameters} parameters Undefined values are left out.
 */
export function formatRoute(page, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, value]) => {
    if (value === undefined) return [];
    const raw = toLatin1(value instanceof Uint8Array ? value : encodeUtf8(String(value)));
    return `${name}=${raw.replace(/[^\w./:~-]/g, (byte) => `%${toHexByte(byte.charCodeAt(0))}`)}`;
  });
  return `#/${page}${pairs.length > 0 ? "?" : ""}${pairs.join("&")}`;
}
