// SPDX-License-Identifier: Apache-2.0
// Alarms, the findings and checks of `keywayctl doctor`, and slow requests.
import { write } from "../api/http.js";
import { getMemberName, isVerified, listMembers } from "../api/monitor.js";
import { mayAdminister } from "../api/session.js";
import { fromBase64 } from "../lib/bytes.js";
import { formatClock, formatDuration, formatMoment, formatPlural } from "../lib/format.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderMessage, renderName, renderText } from "../ui/dom.js";
import { renderBadge, renderButton, renderCard, renderTable } from "../ui/widgets.js";
import { renderMomentLink } from "./events.js";

/** @import { Alarm, Check, ClusterReport, Finding, SlowRequest } from "../api/messages.js" */
/** @import { Tone } from "../ui/widgets.js" */

const SLOW_REQUESTS_MAX = 30;
/** The other findings are folded away, so that the incidents stay on the screen. */
const SHOWN_FINDINGS = 3;
/** The alarm with this member ID is the fence of a migration. Disarming it would let both clusters accept writes. */
const MIGRATION_FENCE_ID = String(0x6d696772617465n);
/** @type {[state: string, label: string, tone: Tone][]} */
const CHECK_STATES = [
  ["violated", "Violated", "bad"],
  ["could_not_run", "Not checked", "warn"],
  ["verified", "Verified", "good"],
];

/** @param {Alarm[]} alarms They are of one kind. */
function renderAlarm(alarms) {
  const names = alarms.map(({ memberID }, i) => {
    const report = listMembers().find(({ member }) => member.ID === memberID);
    return [i > 0 && ", ", renderName(report ? getMemberName(report) : BigInt(memberID ?? 0).toString(16))];
  });
  const disarm = () =>
    confirmAction({
      title: `Disarm the ${alarms[0].alarm} alarm?`,
      body: h(
        "p",
        {},
        "Remove its cause first. Otherwise the alarm returns, or clients may read damaged data.",
      ),
      action: "Disarm",
      async run() {
        for (const alarm of alarms) await write("maintenance/alarm", { action: "DEACTIVATE", ...alarm });
        return "Alarm disarmed";
      },
    });
  return h(
    "div",
    { class: "row", role: "alert" },
    h("span", { class: "health bad" }, h("span", {}, `${alarms[0].alarm} alarm on `, names)),
    mayAdminister() && renderButton("Disarm", disarm),
  );
}

/**
 * A full store is one problem of the whole cluster, but each damaged member is repaired separately.
 * @param {Alarm[]} alarms
 */
function renderAlarms(alarms) {
  const full = alarms.filter(({ alarm }) => alarm === "NOSPACE");
  const others = alarms.filter((alarm) => !full.includes(alarm) && alarm.memberID !== MIGRATION_FENCE_ID);
  return [full.length > 0 && renderAlarm(full), others.map((alarm) => renderAlarm([alarm]))];
}

/** @param {string} subject */
function renderSubject(subject) {
  if (subject === "cluster") return "The cluster";
  return subject.startsWith("site ")
    ? ["Site ", renderName(subject.slice(5))]
    : ["Member ", renderName(subject)];
}

/**
 * The command is shown within its advice, which may have a condition for running it.
 * @param {Finding} finding
 */
function renderFinding({ member = "", finding = "", advice = "", name, severity, since_ms, client }) {
  const summary = h(
    "summary",
    {},
    severity === "critical" ? renderBadge("Critical", "bad") : renderBadge("Warning", "warn"),
    h(
      "span",
      { class: "finding-text" },
      h("strong", {}, renderSubject(member), " ", renderMessage(finding)),
      h(
        "span",
        { class: "finding-next muted" },
        client && ["Client ", renderName(client), " · "],
        renderMessage(advice),
      ),
    ),
    since_ms && h("small", { class: "muted" }, `since ${formatMoment(Number(since_ms))}`),
  );
  const facts = [
    name && renderName(name),
    since_ms && [" · first seen at ", renderMomentLink(Number(since_ms))],
  ];
  return h(
    "details",
    { class: "finding", "data-key": `${name} ${member}` },
    summary,
    h("p", { class: "muted" }, facts),
  );
}

/** @param {Check[]} checks */
function renderChecks(checks) {
  const groups = CHECK_STATES.map(([state, label, tone]) => ({
    label,
    tone,
    group: checks.filter((check) => check.state === state),
  })).filter(({ group }) => group.length > 0);
  const counts = groups.map(({ label, group }) => `${group.length} ${label.toLowerCase()}`);
  const items = groups.map(({ label, tone, group }) =>
    group.map(({ promise = "", detail }) =>
      h(
        "li",
        {},
        renderBadge(label, tone),
        h(
          "span",
          {},
          renderMessage(promise),
          " ",
          detail && h("span", { class: "muted" }, renderMessage(detail)),
        ),
      ),
    ),
  );
  return h(
    "details",
    { "data-key": "checks" },
    h("summary", { class: "muted" }, `Checks of keywayctl doctor: ${counts.join(", ")}`),
    h("ul", { class: "checks" }, items),
  );
}

/** @param {ClusterReport} report The server sends the worst finding first. */
export function renderProblems(report) {
  const { alarms = [], findings = [], checks = [] } = report;
  const rest = findings.slice(SHOWN_FINDINGS);
  const title =
    findings.length > 0
      ? formatPlural(findings.length, "finding")
      : isVerified(report)
        ? "Nothing is wrong now"
        : "No findings";
  return h(
    "section",
    { class: "card findings", "aria-label": "Alarms and findings" },
    h("header", {}, h("h2", {}, title), renderAlarms(alarms)),
    h(
      "div",
      {},
      findings.slice(0, SHOWN_FINDINGS).map(renderFinding),
      rest.length > 0 &&
        h(
          "details",
          { "data-key": "more" },
          h(
            "summary",
            {},
            `${rest.length} more`,
            h(
              "span",
              { class: "finding-names muted" },
              renderText([...new Set(rest.map(({ name }) => name))].join(", ")),
            ),
          ),
          rest.map(renderFinding),
        ),
    ),
    renderChecks(checks),
  );
}

/** @param {SlowRequest} request */
const renderPhases = ({ phases = [] }) =>
  phases
    .filter(({ ms }) => ms)
    .toSorted((left, right) => (right.ms ?? 0) - (left.ms ?? 0))
    .map(({ name = "", ms = 0 }, i) =>
      h(
        "span",
        { class: i === 0 ? "phase" : "phase muted" },
        renderText(name),
        ` ${formatDuration(ms / 1000)}`,
      ),
    );

export function renderSlowRequests() {
  const rows = listMembers()
    .flatMap((report) =>
      (report.slow_requests ?? []).map((request) => ({ request, member: getMemberName(report) })),
    )
    .sort((left, right) => Number(right.request.time_ms) - Number(left.request.time_ms))
    .slice(0, SLOW_REQUESTS_MAX)
    .map(({ request, member }) => [
      h(
        "time",
        { title: new Date(Number(request.time_ms)).toString() },
        formatClock(Number(request.time_ms)),
      ),
      renderName(member),
      h(
        "span",
        { class: "row" },
        renderText(request.kind ?? ""),
        Boolean(request.code) && renderBadge(`Failed with code ${request.code}`, "bad"),
      ),
      [
        renderName(fromBase64(request.key)),
        request.user && h("div", { class: "muted" }, "by ", renderName(fromBase64(request.user))),
      ],
      formatDuration((request.took_ms ?? 0) / 1000),
      renderPhases(request),
    ]);
  const none = h(
    "p",
    { class: "muted padded" },
    "No request has taken longer than ",
    h("code", {}, "[node] slow_request"),
    " since the members started.",
  );
  return renderCard(
    "Slow requests",
    null,
    rows.length > 0 ? renderTable(["Time", "Member", "Request", "Key", ">Duration", "Phases"], rows) : none,
  );
}
