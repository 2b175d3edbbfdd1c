// SPDX-License-Identifier: Apache-2.0
// The table of members, and the view of one member with its plugins.
import { write } from "../api/http.js";
import { getMemberId, getMemberName, isUnreachable, listMembers, monitor } from "../api/monitor.js";
import { mayAdminister } from "../api/session.js";
import { formatBytes, formatCount, formatDuration, formatId, formatPercent } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { escapeName } from "../lib/text.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderMessage, renderName, renderText } from "../ui/dom.js";
import { navigate } from "../ui/navigation.js";
import { renderEmpty, renderNotice } from "../ui/states.js";
import {
  renderBadge,
  renderBar,
  renderButton,
  renderCard,
  renderFacts,
  renderPageHeader,
  renderTable,
} from "../ui/widgets.js";

/** @import { MemberReport, Plugin } from "../api/messages.js" */
/** @import { MemberRecord } from "../api/records.js" */

const QUOTA_SHARE_HIGH = 0.8;

/** @param {MemberReport} report */
function renderRole(report) {
  const { role } = report;
  if (isUnreachable(report)) return renderBadge("Unreachable", "bad");
  if (role === "leader") return renderBadge("Leader", "info");
  if (role === "fenced") return renderBadge("Fenced", "warn");
  if (role === "standby") return renderBadge("Standby");
  if (role === "read replica") return renderBadge("Read replica");
  return role === "learner" ? renderBadge("Learner", "warn") : renderBadge("Follower");
}

/** @param {MemberReport} report */
export function renderQuota({ status }) {
  const share = Number(status?.dbSizeInUse ?? 0) / Number(status?.dbSizeQuota ?? Infinity);
  return h(
    "span",
    { class: "measure" },
    formatPercent(share),
    renderBar(share, share > QUOTA_SHARE_HIGH ? "bad" : "info"),
  );
}

/** @param {MemberReport} report */
export const renderMemberLink = (report) =>
  h(
    "a",
    { href: formatRoute("cluster", { member: formatId(getMemberId(report)) }) },
    renderName(getMemberName(report)),
  );

/**
 * @param {MemberReport} report
 * @param {MemberRecord[]} records
 */
function formatUptime({ member, time_ms }, records) {
  const uptimeMs = Number(time_ms) - Number(records.find(({ ID }) => ID === member.ID)?.started_ms);
  return uptimeMs >= 0 ? formatDuration(Math.floor(uptimeMs / 1000)) : "–";
}

/** @param {string[]} urls */
const renderUrls = (urls = []) => urls.map((url) => h("div", {}, renderName(url)));

/** @param {MemberRecord[]} records */
export function renderMembers(records) {
  const rows = listMembers().map((report) => {
    const isServing = report.member.ID === monitor.report?.header?.member_id;
    const figures = [
      renderText(report.version ?? ""),
      formatUptime(report, records),
      formatCount(Number(report.lag ?? 0)),
      formatBytes(Number(report.status?.dbSize ?? 0)),
      renderQuota(report),
    ];
    return [
      h(
        "span",
        { class: "row" },
        renderMemberLink(report),
        report.site && h("small", { class: "muted" }, "in ", renderName(report.site)),
        isServing && h("small", { class: "muted" }, "serves this page"),
      ),
      renderRole(report),
      renderUrls(report.member.clientURLs),
      ...figures.map((figure) => (report.error ? "–" : figure)),
    ];
  });
  const headings = [
    "Member",
    "Role",
    "Client URLs",
    "Version",
    ">Uptime",
    ">Lag in entries",
    ">Size on disk",
    ">Quota used",
  ];
  return renderCard("Members", null, renderTable(headings, rows));
}

/** @param {Plugin} plugin */
function renderPlugin({ id = "", section = "", version = "", options = [] }) {
  const rows = options
    .toSorted((left, right) => Number(left.is_default ?? false) - Number(right.is_default ?? false))
    .map(({ key = "", values = [], is_default }) => [
      renderName(key),
      values.map((value) => h("div", {}, renderName(value))),
      is_default ? h("span", { class: "muted" }, "Default") : renderBadge("Configured", "info"),
    ]);
  const summary = h(
    "summary",
    {},
    h("strong", {}, renderName(id)),
    h("span", { class: "muted grow" }, renderText(`[${section}]`)),
    renderText(version),
  );
  const content =
    rows.length > 0
      ? renderTable(["Option", "Value", "Source"], rows)
      : h("p", { class: "muted padded" }, "This plugin has no options, or you lack the role root.");
  return h("details", {}, summary, content);
}

/** @param {bigint} id */
async function confirmRemoval(id) {
  const report = listMembers().find((each) => getMemberId(each) === id);
  if (!report) return;
  const voters = listMembers().filter((each) => each !== report && !each.member.isLearner);
  const reachable = voters.filter((each) => !each.error).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  const isRemoved = await confirmAction({
    title: "Remove this member?",
    body: [
      h(
        "p",
        {},
        renderName(getMemberName(report)),
        ` (${formatId(id)}) leaves the cluster permanently. It can rejoin only with an empty data directory.`,
      ),
      renderNotice(
        reachable > quorum ? "neutral" : "warn",
        `Voters that remain: ${voters.length}. Known to be reachable: ${reachable}. Needed for a quorum: ${quorum}.`,
      ),
    ],
    phrase: escapeName(getMemberName(report)),
    action: "Remove member",
    async run() {
      await write("cluster/member/remove", { ID: id });
      return "Member removed";
    },
  });
  if (isRemoved) navigate(formatRoute("cluster"));
}

/**
 * Returns a function that renders the member from the latest report.
 * @param {string} id
 */
export function createMemberView(id) {
  // The list of plugins is kept between reports, so that opened plugins stay open.
  const plugins = h("div", { class: "plugins" });
  const pluginCard = renderCard(
    "Plugins",
    h("span", { class: "muted" }, "Durations are in milliseconds and sizes in bytes. Secrets are masked."),
    plugins,
  );
  let shownPlugins = "";
  /** @param {MemberReport} report */
  const updatePlugins = (report) => {
    const current = JSON.stringify(report.plugins ?? []);
    pluginCard.hidden = !report.plugins;
    if (current !== shownPlugins) plugins.replaceChildren(...(report.plugins ?? []).map(renderPlugin));
    shownPlugins = current;
  };
  const render = () => {
    const report = listMembers().find((each) => formatId(getMemberId(each)) === id);
    updatePlugins(report ?? { member: {} });
    if (!report)
      return renderEmpty("cluster", "No such member", "It may have been removed from the cluster.");
    const { member, status, figures, error } = report;
    const remove =
      mayAdminister() &&
      renderButton("Remove member", () => confirmRemoval(getMemberId(report)), { kind: "danger" });
    const title = [
      h("a", { href: formatRoute("cluster") }, "Cluster"),
      " / ",
      renderName(getMemberName(report)),
    ];
    const identity = renderFacts([
      ["Role", renderRole(report)],
      ["Site", report.site ? renderName(report.site) : "–"],
      ["Leader priority", String(report.leader_priority ?? 0)],
      ["Version", renderText(report.version ?? "unknown")],
      ["Client URLs", renderUrls(member.clientURLs)],
      ["Peer URLs", renderUrls(member.peerURLs)],
    ]);
    const state = renderFacts([
      ["Raft term", status?.raftTerm],
      ["Applied index", formatCount(BigInt(status?.raftAppliedIndex ?? 0))],
      ["Lag in entries", formatCount(Number(report.lag ?? 0))],
      ["Open watches", formatCount(figures?.watchers ?? 0)],
      ["In use", formatBytes(Number(status?.dbSizeInUse ?? 0))],
      ["On disk", formatBytes(Number(status?.dbSize ?? 0))],
      ["Quota", formatBytes(Number(status?.dbSizeQuota ?? 0))],
      ["Limits and compaction", h("a", { href: formatRoute("settings") }, "See the settings")],
    ]);
    return [
      renderPageHeader(title, `Member ID ${id}`, remove),
      error &&
        renderNotice(
          isUnreachable(report) ? "bad" : "neutral",
          h("strong", {}, "This member sent no report: "),
          renderMessage(error),
        ),
      h("div", { class: "card padded stack" }, identity, !error && state),
    ];
  };
  return { render, pluginCard };
}
