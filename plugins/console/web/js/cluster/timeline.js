// SPDX-License-Identifier: Apache-2.0
// The card that shows what happened in a period: a strip with each member's states, and one line for each incident.
import { formatDuration, formatMoment, formatPlural } from "../lib/format.js";
import { toPosition } from "../lib/period.js";
import { renderTimeAxis } from "../ui/chart.js";
import { h, renderMessage, renderName, svg } from "../ui/dom.js";
import { renderCard } from "../ui/widgets.js";
import { renderMomentLink } from "./events.js";

/** @import { Interval } from "../lib/period.js" */
/** @import { Incident } from "./incidents.js" */
/** @import { Span } from "./spans.js" */

const LABELS = {
  leader: "Leader",
  follower: "Follower",
  impaired: "Impaired",
  leaderless: "No leader",
  stopped: "Stopped",
  down: "Down",
  unknown: "No record",
};
/** In percent. A second of downtime stays visible in a day. */
const SPAN_WIDTH_MIN = 0.5;

/** @type {(period: Interval, spans: Span[]) => SVGElement} */
function renderStrip(period, spans) {
  const boxes = spans.map(({ state, fromMs, toMs }) => {
    const x = Math.min(toPosition(period, fromMs), 100 - SPAN_WIDTH_MIN);
    const width = Math.max(SPAN_WIDTH_MIN, toPosition(period, toMs) - x);
    const title = svg("title", {}, `${LABELS[state]} from ${formatMoment(fromMs)} to ${formatMoment(toMs)}`);
    return svg("rect", { class: `is-${state}`, x: `${x}%`, width: `${width}%`, height: "100%" }, title);
  });
  return svg("svg", { class: "strip is-unknown" }, boxes);
}

/** @type {(period: Interval, incident: Incident) => HTMLElement} */
function renderIncident(period, { fromMs, toMs, tone, text, details }) {
  const seconds = Math.round((Math.min(toMs, period.toMs) - fromMs) / 1000);
  const rest = details.map((detail) => ` · ${detail}`).join("");
  const line = h(
    "span",
    {},
    h("strong", {}, renderMessage(text)),
    h("span", { class: "muted" }, renderMessage(rest)),
  );
  line.title = line.textContent ?? "";
  const duration = seconds > 0 && formatDuration(seconds) + (toMs >= period.toMs ? " or more" : "");
  return h(
    "li",
    {},
    renderMomentLink(fromMs, toMs),
    h("span", { class: `health ${tone}` }, line),
    h("small", {}, duration),
  );
}

/** @type {(period: Interval, rows: {name: string, spans: Span[]}[], incidents: Incident[]) => HTMLElement} */
export function renderTimeline(period, rows, incidents) {
  const legend = Object.entries(LABELS).map(([state, label]) =>
    h("span", {}, h("i", { class: `is-${state}` }), label),
  );
  const strips = rows.map(({ name, spans }) => [renderName(name), renderStrip(period, spans)]);
  const lines = incidents.map((incident) => renderIncident(period, incident));
  return renderCard(
    `${lines.length > 0 ? formatPlural(lines.length, "incident") : "No incidents recorded"} in this period`,
    h("div", { class: "chart-legend" }, legend),
    h(
      "div",
      { class: "strips", role: "group", "aria-label": "States of the members" },
      strips,
      renderTimeAxis(period, innerWidth < 900 ? 4 : 12),
    ),
    lines.length > 0 && h("ul", { class: "events incidents", "aria-label": "Incidents" }, lines),
  );
}
