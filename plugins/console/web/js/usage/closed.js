// SPDX-License-Identifier: Apache-2.0
// The closed prefixes, and the clients that still use them. Only an administrator's cluster report has them.
import { getMemberName, listMembers, monitor } from "../api/monitor.js";
import { fromBase64, hasPrefix } from "../lib/bytes.js";
import { formatCount, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { h, renderName } from "../ui/dom.js";
import { renderBadge, renderCard, renderTable } from "../ui/widgets.js";

/** @import { ClosedPrefix, ClusterReport } from "../api/messages.js" */

const SHOWN_PREFIXES = 100;
const SHOWN_CLIENTS = 10;

/** @param {ClosedPrefix} closed */
const isInUse = ({ clients = [], has_more_clients = false }) => clients.length > 0 || has_more_clients;

/** @param {ClosedPrefix} closed */
const describeState = ({ state = "" }) => state.charAt(0).toUpperCase() + state.slice(1);

/**
 * Returns the closed prefixes that lie inside a prefix or hold it. Those with clients come first.
 * @param {ClusterReport | null} report
 * @param {Uint8Array} openPrefix
 */
export const listReportedPrefixes = (report, openPrefix) =>
  (report?.closed_prefixes ?? [])
    .filter(
      ({ prefix }) => hasPrefix(fromBase64(prefix), openPrefix) || hasPrefix(openPrefix, fromBase64(prefix)),
    )
    .sort((left, right) => Number(isInUse(right)) - Number(isInUse(left)));

/** @param {ClosedPrefix} closed */
function renderClients(closed) {
  if (!isInUse(closed)) return h("span", { class: "muted" }, "None");
  const { clients = [], has_more_clients } = closed;
  const lines = clients
    .slice(0, SHOWN_CLIENTS)
    .map(({ user, address = "", requests = "0", seconds_ago = "0" }) =>
      h(
        "div",
        {},
        user && [renderName(fromBase64(user)), " at "],
        renderName(address),
        h(
          "span",
          { class: "muted" },
          ` · ${formatPlural(Number(requests), "request")}, ${seconds_ago} s ago`,
        ),
      ),
    );
  const hasMore = has_more_clients || clients.length > SHOWN_CLIENTS;
  return [lines, hasMore && h("div", { class: "muted" }, "More clients are not listed.")];
}

/** @param {ClosedPrefix} closed */
function renderState(closed) {
  const lagging = listMembers().filter(({ member }) => closed.lagging_members?.includes(member.ID ?? ""));
  return [
    h(
      "span",
      { class: "row" },
      renderBadge(describeState(closed)),
      isInUse(closed) && renderBadge("In use", "warn"),
    ),
    lagging.map((report) =>
      h("div", { class: "muted" }, "Not applied on ", renderName(getMemberName(report))),
    ),
  ];
}

/** @param {Uint8Array} openPrefix Only the closed prefixes that overlap it are shown. */
export function renderClosedPrefixes(openPrefix) {
  const all = listReportedPrefixes(monitor.report, openPrefix);
  if (all.length === 0) return null;
  const rows = all.slice(0, SHOWN_PREFIXES).map((closed) => {
    const prefix = fromBase64(closed.prefix);
    return [
      h("a", { href: formatRoute("usage", { prefix }) }, renderName(prefix)),
      renderState(closed),
      renderClients(closed),
      closed.revision,
      formatCount(Number(closed.keys ?? 0)),
    ];
  });
  const silent = listMembers().filter(({ error }) => error);
  const remarks = [
    all.length > rows.length && `These are the first ${rows.length} of ${formatCount(all.length)}. `,
    silent.map((report) => [
      "Member ",
      renderName(getMemberName(report)),
      " sent no report, and may lack a rule. ",
    ]),
    ["Use ", h("code", {}, "keywayctl prefix"), " to reopen or purge a prefix."],
  ];
  return renderCard(
    "Closed prefixes",
    null,
    renderTable(
      ["Prefix", "State", "Clients refused in the last minute", ">Closed at revision", ">Keys"],
      rows,
    ),
    h("footer", {}, h("span", { class: "muted" }, remarks)),
  );
}
