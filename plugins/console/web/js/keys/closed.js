// SPDX-License-Identifier: Apache-2.0
// The badge and the notices that mark closed prefixes.
import { findClosedPrefix } from "../api/closed.js";
import { session } from "../api/session.js";
import { formatCount } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { h, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderBadge } from "../ui/widgets.js";

/** @import { Rule } from "../api/closed.js" */

const NAMED_PREFIXES_MAX = 5;

/** @param {Uint8Array} key */
export function renderClosedBadge(key) {
  const closed = findClosedPrefix(key);
  return closed && renderBadge(closed.isPurged ? "Purged" : "Closed", "warn");
}

/**
 * Renders the notice above a key or a prefix that lies inside a closed prefix.
 * @param {Uint8Array} key
 */
export function renderClosedNotice(key) {
  const closed = findClosedPrefix(key);
  if (!closed) return null;
  const { prefix, revision, isPurged } = closed;
  return renderNotice(
    "warn",
    "The prefix ",
    renderName(prefix),
    ` was closed at revision ${revision}${isPurged ? ", and has been purged" : ""}.`,
    " This cluster refuses to read or change its keys. ",
    session.identity.is_admin && h("a", { href: formatRoute("usage", { prefix }) }, "Show its clients"),
  );
}

/**
 * Renders a notice that ends with the names of closed prefixes, or nothing if there are none.
 * @param {string} text
 * @param {Rule[]} rules
 */
export function renderClosedList(text, rules) {
  const unique = [...new Set(rules)];
  const names = unique
    .slice(0, NAMED_PREFIXES_MAX)
    .map(({ prefix }, i) => [i > 0 && ", ", renderName(prefix)]);
  const rest = unique.length - names.length;
  return (
    unique.length > 0 &&
    renderNotice("neutral", `${text} `, names, rest > 0 && ` and ${formatCount(rest)} more`)
  );
}
