// SPDX-License-Identifier: Apache-2.0
// The Cluster page, and the view of one member.
import { findServingMember, getMemberName, listMembers, monitor, summarizeHealth } from "../api/monitor.js";
import { createMemberView, renderMembers } from "../cluster/members.js";
import { createPastView } from "../cluster/past.js";
import { renderProblems, renderSlowRequests } from "../cluster/problems.js";
import { followReport } from "../cluster/report.js";
import { renderSites } from "../cluster/sites.js";
import { formatCount, formatPlural } from "../lib/format.js";
import { readPeriod, toParameters } from "../lib/period.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence } from "../lib/tasks.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { navigate } from "../ui/navigation.js";
import { createPeriodMenu } from "../ui/period.js";
import { renderPageHeader, renderStats } from "../ui/widgets.js";

/** @import { ClusterReport } from "../api/messages.js" */
/** @import { MemberRecord } from "../api/records.js" */
/** @import { Period } from "../lib/period.js" */
/** @import { Route } from "../lib/route.js" */

const DEFAULT_PERIOD = "1h";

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
  // A member may respond and still be unable to stand in for another.
  const isDoubtful =
    spare > 0 &&
    members.every(({ error }) => !error) &&
    report.checks?.some(({ name, state }) => name === "redundancy" && state !== "verified");
  const leader = members.find(({ member }) => member.ID === report.leader);
  const serving = findServingMember();
  const health = summarizeHealth();
  return renderStats([
    [
      "Status",
      h("span", { class: `health ${health.tone}` }, health.text),
      isDoubtful ? "redundancy not verified" : tolerance,
    ],
    ["Members", `${members.filter(({ error }) => !error).length} of ${members.length}`, "reachable"],
    [
      "Leader",
      leader ? renderName(getMemberName(leader)) : "None",
      `term ${serving?.status?.raftTerm ?? "unknown"}`,
    ],
    ["Revision", formatCount(BigInt(report.header?.revision ?? 0)), "newest on this member"],
  ]);
}

/**
 * Returns a function that shows another period.
 * @param {HTMLElement} container
 * @param {AbortSignal} signal
 */
function showOverview(container, signal) {
  /** @param {Period | null} period */
  const choose = (period) => navigate(formatRoute("cluster", toParameters(period)));
  const [state, members] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const menu = createPeriodMenu(choose);
  /** @type {MemberRecord[]} */
  let records = [];
  const updateMembers = () =>
    updateChildren(
      members,
      monitor.report && [renderMembers(records), renderSites(monitor.report), renderSlowRequests()],
    );
  /** @param {MemberRecord[]} latest */
  const keepRecords = (latest) => {
    records = latest;
    updateMembers();
  };
  const past = createPastView(choose, keepRecords, signal);
  setChildren(
    container,
    renderPageHeader("Cluster", "The health now, and what happened in the chosen period.", menu.element),
    state,
    past.element,
    members,
  );
  followReport(state, signal, (report) => [renderSummary(report), renderProblems(report)]);
  monitor.addEventListener("report", updateMembers, { signal });
  updateMembers();
  return (/** @type {Period} */ period) => {
    menu.show(period);
    past.show(period);
  };
}

/**
 * @param {HTMLElement} container
 * @param {string} id
 * @param {AbortSignal} signal
 */
function showMember(container, id, signal) {
  const live = h("div", { class: "stack" });
  const { render, pluginCard } = createMemberView(id);
  setChildren(container, live, pluginCard);
  followReport(live, signal, render, pluginCard);
}

/**
 * @param {HTMLElement} container
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showCluster(container, route, signal) {
  const nextSignal = createSignalSequence(signal);
  /** @type {((period: Period) => void) | null} */
  let showPeriod = null;
  /** @param {Route} shown */
  const showView = (shown) => {
    const id = shown.getText("member");
    // Another period keeps the overview, and with it the focus and the scroll position.
    if (container.hasChildNodes() && (id || !showPeriod)) container.parentElement?.focus();
    if (id) {
      showPeriod = null;
      return showMember(container, id, nextSignal());
    }
    showPeriod ??= showOverview(container, nextSignal());
    showPeriod(readPeriod(shown) ?? DEFAULT_PERIOD);
  };
  showView(route);
  return showView;
}
