// SPDX-License-Identifier: Apache-2.0
// The notice above a key or a prefix that lies inside a closed prefix.
import { findClosedPrefix } from "../api/closed.js";
import { monitor } from "../api/monitor.js";
import { fromBase64 } from "../lib/bytes.js";
import { formatRoute } from "../lib/route.js";
import { h, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";

/** @param {Uint8Array} key */
export function renderClosedNotice(key) {
  const closed = findClosedPrefix(monitor.report, key);
  if (!closed) return null;
  const prefix = fromBase64(closed.prefix);
  return renderNotice(
    "warn",
    "The prefix ",
    renderName(prefix),
    ` was closed at revision ${closed.revision ?? 0}${closed.state === "purged" ? ", and has been purged" : ""}.`,
    " This cluster refuses to read or change its keys. ",
    h("a", { href: formatRoute("usage", { prefix }) }, "Show its clients"),
  );
}
