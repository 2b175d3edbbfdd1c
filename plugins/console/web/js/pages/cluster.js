// SPDX-License-Identifier: Apache-2.0
// The Cluster page, and the view of one member.
import { findServingMember, getMemberName, listMembers, monitor, summarizeHealth } from "../api/monitor.js";
import { createCharts } from "../cluster/charts.js";
import { createMemberView, renderMembers } from "../cluster/members.js";
import { renderProblems, renderSlowRequests } from "../cluster/problems.js";
import { followReport } from "../cluster/report.js";
import { renderSites } from "../cluster/sites.js";
import { formatCount, formatPlural } from "../lib/format.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { renderPageHeader, renderStats } from "../ui/widgets.js";

/** @import { ClusterReport } from "../api/messages.js" */
/** @import { Route } from "../lib/route.js" */

/** @param {ClusterReport} report */
function renderSummary(report) {
  const members = listMembers();
  const voters = members.filter(({ member }) => !member.isLearner);
  const spare = voters.filter(({ error }) => !error).length - Math.floor(voters.length / 2) - 1;
  const tolerance =
    spare < 0
      ? "no quorum"
      : spare === 0
        ? "tolerates no failure"
        : `tolerates ${formatPlural(spare, "failure")}`;
  const isPartial = members.some(({ is_unchecked }) => is_unchecked);
  const leader = members.find(({ member }) => member.ID === report.leader);
  const serving = findServingMember();
  const health = summarizeHealth();
  return renderStats([
    [
      "Status",
      h("span", { class: `health ${health.tone}` }, health.text),
      isPartial ? "upgrade not finalized" : tolerance,
    ],
    [
      "Members",
      `${members.filter(({ error }) => !error).length} of ${members.length}`,
      isPartial ? "checked" : "reachable",
    ],
    [
      "Leader",
      leader ? renderName(getMemberName(leader)) : "None",
      `term ${serving?.status?.raftTerm ?? "unknown"}`,
    ],
    ["Revision", formatCount(BigInt(report.header?.revision ?? 0)), "newest on this member"],
  ]);
}

/**
 * @param {HTMLElement} container
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showCluster(container, route, signal) {
  const live = h("div", { class: "stack" });
  if (route.getText("member")) {
    const { render, pluginCard } = createMemberView(route.getText("member"));
    pluginCard.hidden = true;
    setChildren(container, live, pluginCard);
    return followReport(live, signal, render);
  }
  const slow = h("div");
  const updateSlow = () => updateChildren(slow, monitor.report && renderSlowRequests());
  setChildren(
    container,
    renderPageHeader("Cluster", "Members, health and load. The page updates every two seconds."),
    live,
    createCharts(signal),
    slow,
  );
  followReport(live, signal, (report) => [
    renderSummary(report),
    renderSites(report),
    renderMembers(),
    renderProblems(report),
  ]);
  monitor.addEventListener("report", updateSlow, { signal });
  updateSlow();
}
