// SPDX-License-Identifier: Apache-2.0
// The table of sites, with the lag of each standby.
import { formatCount, formatDuration } from "../lib/format.js";
import { h, renderName } from "../ui/dom.js";
import { renderBadge, renderCard, renderTable } from "../ui/widgets.js";

/** @import { ClusterReport, SiteStatus } from "../api/messages.js" */

/** @param {SiteStatus} site */
function renderSite(site) {
  const { name, is_primary, members = 0, voters = 0, reachable_members = 0, has_lag } = site;
  const [unknown, about] = [is_primary ? "–" : "Unknown", site.is_lag_estimated ? "about " : ""];
  const reachable = `${reachable_members} of ${members}`;
  return [
    name ? renderName(name) : h("em", { class: "muted" }, "unnamed"),
    is_primary ? renderBadge("Primary", "info") : renderBadge(voters > 0 ? "Voting" : "Standby"),
    reachable_members < members ? renderBadge(reachable, reachable_members > 0 ? "warn" : "bad") : reachable,
    String(voters),
    has_lag ? about + formatCount(BigInt(site.lag_revisions ?? 0)) : unknown,
    has_lag ? about + formatDuration(site.lag_seconds ?? 0) : unknown,
  ];
}

/** @param {ClusterReport} report */
export const renderSites = ({ sites = [] }) =>
  sites.length > 0 &&
  renderCard(
    "Sites",
    null,
    renderTable(
      ["Site", "Role", "Reachable", ">Voters", ">Lag in revisions", ">Lag in time"],
      sites.map(renderSite),
    ),
  );
