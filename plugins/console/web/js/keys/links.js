// SPDX-License-Identifier: Apache-2.0
// Links to keys and prefixes. Their targets are always views of the console, never stored text.
import { listAncestors } from "../lib/bytes.js";
import { formatRoute } from "../lib/route.js";
import { h, renderName } from "../ui/dom.js";
import { renderIcon } from "../ui/icons.js";
import { renderClosedBadge } from "./closed.js";

const CRUMBS_MAX = 16;

/** @param {{key: Uint8Array, isPrefix?: boolean}} entry */
export const formatEntryRoute = ({ key, isPrefix }) =>
  formatRoute("keys", isPrefix ? { prefix: key } : { key });

/**
 * Renders the part of a key after the prefix of its level. A key can also be equal to that prefix.
 * @param {Uint8Array} key
 * @param {number} prefixLength
 * @param {RegExp} [marked]
 */
export const renderSuffix = (key, prefixLength, marked) =>
  key.length > prefixLength
    ? renderName(key.subarray(prefixLength), marked)
    : h("em", { class: "muted" }, "the prefix as a key");

/**
 * @param {{key: Uint8Array, isPrefix?: boolean}} entry
 * @param {number} prefixLength
 * @param {{href?: string, marked?: RegExp}} options
 */
export function renderEntryLink(entry, prefixLength = 0, { href = formatEntryRoute(entry), marked } = {}) {
  const link = h(
    "a",
    { class: "entry", href },
    renderIcon(entry.isPrefix ? "folder" : "file"),
    renderSuffix(entry.key, prefixLength, marked),
  );
  const badge = renderClosedBadge(entry.key);
  return badge ? h("span", { class: "row" }, link, badge) : link;
}

/**
 * Renders a key or a prefix in which each ancestor is a link.
 * @param {Uint8Array} path
 * @param {string} page The page that the links open.
 */
export function renderPath(path, page = "keys") {
  const ancestors = listAncestors(path)
    .filter((ancestor) => ancestor.length < path.length)
    .slice(0, CRUMBS_MAX);
  const crumbs = ancestors.map((prefix, i) =>
    h("a", { href: formatRoute(page, { prefix }) }, renderSuffix(prefix, ancestors[i - 1]?.length ?? 0)),
  );
  return h("span", { class: "path" }, crumbs, renderSuffix(path, ancestors.at(-1)?.length ?? 0));
}
