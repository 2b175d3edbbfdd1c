// SPDX-License-Identifier: Apache-2.0
// The recorded events of a period, such as elections, restarts and changes of settings.
import { formatCount, formatMoment, formatPlural } from "../lib/format.js";
import { toParameters } from "../lib/period.js";
import { formatRoute } from "../lib/route.js";
import { h, renderMessage, renderName } from "../ui/dom.js";
import { renderCard } from "../ui/widgets.js";

/** @import { RecordedEvent } from "../api/records.js" */
/** @import { Mark } from "../ui/chart.js" */

const SHOWN_EVENTS_MAX = 200;
const SURROUNDING_MS = 120_000;

/**
 * @param {RecordedEvent} event
 * @returns {Mark["tone"]}
 */
const toTone = ({ level, kind }) =>
  level === "error" ? "bad" : level === "warn" ? "warn" : kind === "election" ? "info" : "neutral";

/**
 * Renders a time as a link to the charts of the minutes around it.
 * @param {number} timeMs
 */
export function renderMomentLink(timeMs, endMs = timeMs) {
  const period = { fromMs: timeMs - SURROUNDING_MS, toMs: endMs + SURROUNDING_MS };
  return h(
    "a",
    { href: formatRoute("cluster", toParameters(period)), title: "Show the charts around this time" },
    h("time", { datetime: new Date(timeMs).toISOString() }, formatMoment(timeMs)),
  );
}

/** @param {RecordedEvent} event */
function renderEvent(event) {
  const { time_ms, text = "", members = [], is_cluster_wide } = event;
  const names = members.map((name, i) => [i > 0 && ", ", renderName(name)]);
  return h(
    "li",
    {},
    renderMomentLink(Number(time_ms)),
    h(
      "span",
      { class: `health ${toTone(event)}` },
      h(
        "span",
        {},
        !is_cluster_wide && [h("strong", {}, names), ": "],
        renderMessage(text),
        is_cluster_wide && h("small", { class: "muted" }, " · seen by ", names),
      ),
    ),
  );
}

/** @param {RecordedEvent[]} events They are ordered from oldest to newest. */
export function renderEvents(events) {
  const shown = events.slice(-SHOWN_EVENTS_MAX).reverse();
  const count =
    shown.length < events.length
      ? `the newest ${shown.length} of ${formatCount(events.length)}`
      : `${formatPlural(shown.length, "event")}, newest first`;
  return renderCard(
    "Events",
    shown.length > 0 && h("span", { class: "muted" }, count),
    shown.length > 0
      ? h("ul", { class: "events", "aria-label": "Events" }, shown.map(renderEvent))
      : h(
          "p",
          { class: "muted padded" },
          "No election, restart, alarm or change was recorded in this period.",
        ),
  );
}
