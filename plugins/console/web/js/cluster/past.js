// SPDX-License-Identifier: Apache-2.0
// The part of the Cluster page that shows a period of the members' flight records: incidents, charts, events and top clients.
import { getClusterTimeMs, isUnreachable, listMembers } from "../api/monitor.js";
import { findOldestMs, getRecordName, readRecords, toPeriodFields } from "../api/records.js";
import { session } from "../api/session.js";
import { fetchRanking, renderTopClients } from "../clients/ranking.js";
import { toInterval } from "../lib/period.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { h, renderMessage, renderName, updateChildren } from "../ui/dom.js";
import { describeError, renderLoading, renderNotice } from "../ui/states.js";
import { renderCard } from "../ui/widgets.js";
import { CHARTED_SERIES, createCharts } from "./charts.js";
import { renderEvents } from "./events.js";
import { listIncidents } from "./incidents.js";
import { getTimeMs, listSpans } from "./spans.js";
import { renderTimeline } from "./timeline.js";

/** @import { MemberRecord, Records } from "../api/records.js" */
/** @import { Ranking } from "../clients/ranking.js" */
/** @import { Interval, Period } from "../lib/period.js" */

const SERIES = [...CHARTED_SERIES, "failed_per_second", "canceled_per_second", "has_leader", "is_leader"];
const POINTS = 240;
const REFRESH_MS_MIN = 2000;
const REFRESH_MS_MAX = 10_000;
/** The events of a start precede its first figures. */
const LEAD_MS = 10_000;
const TOP_CLIENTS = 3;
/** The source of a short surge may rank low in the whole period. */
const RANKED_CLIENTS = 50;

/** @param {MemberRecord[]} members */
function renderMissingRecords(members) {
  const errors = new Set(members.flatMap(({ error }) => error ?? []));
  const sentences = [...errors].map((error) => [
    "No record from ",
    members
      .filter((member) => member.error === error)
      .map((member, i) => [i > 0 && ", ", renderName(getRecordName(member))]),
    ": ",
    renderMessage(error.replace(/\.?$/, ". ")),
  ]);
  return sentences.length > 0 && renderNotice("neutral", sentences);
}

/**
 * @param {Period} period
 * @param {object} fields The fields of the request that select the period.
 * @param {AbortSignal} signal
 */
async function loadTopClients(period, fields, signal) {
  if (!session.identity.is_admin) return {};
  try {
    const ranking = await fetchRanking({ ...fields, limit: RANKED_CLIENTS }, signal);
    return { ranking, card: renderTopClients(ranking, period, TOP_CLIENTS) };
  } catch (error) {
    return { card: renderCard("Top clients", null, h("p", { class: "muted padded" }, describeError(error))) };
  }
}

/**
 * @param {Records} records
 * @param {Ranking} ranking
 */
function summarizePeriod(records, ranking) {
  const nowMs = getClusterTimeMs();
  const interval = { fromMs: Number(records.since_ms), toMs: Math.min(nowMs, Number(records.until_ms)) };
  const rows = (records.members ?? []).map((member) => {
    const isDown = listMembers().some((report) => report.member.ID === member.ID && isUnreachable(report));
    return { name: getRecordName(member), spans: listSpans(records, member, nowMs, isDown) };
  });
  const incidents = listIncidents(records, rows, ranking);
  const changes = (records.events ?? []).filter(({ kind }) => kind === "setting" || kind === "member");
  const marks = incidents.map(({ fromMs, tone, text }) => ({ timeMs: fromMs, tone, text }));
  for (const event of changes)
    marks.push({ timeMs: getTimeMs(event), tone: "neutral", text: event.text ?? "" });
  return { interval, rows, incidents, marks };
}

/**
 * @param {(interval: Interval) => void} onSelect
 * @param {(members: MemberRecord[]) => void} onRecords
 * @param {AbortSignal} signal
 */
export function createPastView(onSelect, onRecords, signal) {
  const charts = createCharts(onSelect);
  const [notice, events, clients] = [h("div", {}, renderLoading()), h("div"), h("div")];
  const timeline = h("div", { class: "timeline" });
  const content = h(
    "div",
    { class: "stack", hidden: true },
    timeline,
    charts.element,
    h("div", { class: "period-lists" }, events, clients),
  );
  const nextSignal = createSignalSequence(signal);

  /** @param {Period} period */
  function show(period) {
    const periodSignal = nextSignal();
    clients.replaceChildren();
    // The link that chose the period may be far below the charts.
    if (timeline.getBoundingClientRect().top < 0) timeline.scrollIntoView();
    let oldestMs = 0;
    // A record that is younger than a duration fills the whole width of the charts.
    const isYoung = () =>
      typeof period === "string" &&
      oldestMs < Infinity &&
      oldestMs > toInterval(period, getClusterTimeMs()).fromMs;
    let isShown = false;
    const refresh = async () => {
      try {
        const fields = isYoung() ? { since_ms: oldestMs - LEAD_MS } : toPeriodFields(period);
        const top = loadTopClients(period, fields, periodSignal);
        const records = await readRecords({ ...fields, points: POINTS, series: SERIES }, periodSignal);
        const wasKnown = oldestMs > 0;
        oldestMs = findOldestMs(records);
        if (!wasKnown && isYoung()) return void (await refresh());
        const { members = [] } = records;
        members.sort((left, right) => getRecordName(left).localeCompare(getRecordName(right)));
        isShown = members.some(({ error }) => !error);
        const { ranking = {}, card } = await top;
        if (periodSignal.aborted) return;
        content.hidden = !isShown;
        updateChildren(notice, renderMissingRecords(members));
        onRecords(members);
        const { interval, rows, incidents, marks } = summarizePeriod(records, ranking);
        updateChildren(timeline, renderTimeline(interval, rows, incidents));
        charts.update(records, interval, marks);
        updateChildren(events, renderEvents(records.events ?? []));
        updateChildren(clients, card);
      } catch (error) {
        if (periodSignal.aborted) return;
        content.hidden = !isShown;
        const effect = isShown
          ? "The charts and events are out of date. "
          : "There are no charts or events. ";
        updateChildren(notice, renderNotice("neutral", effect, describeError(error)));
      }
    };
    const { fromMs, toMs } = toInterval(period, getClusterTimeMs());
    const stepMs = Math.max(REFRESH_MS_MIN, (toMs - fromMs) / POINTS / 4);
    void repeat(
      toMs < getClusterTimeMs() - REFRESH_MS_MAX ? REFRESH_MS_MAX : Math.min(REFRESH_MS_MAX, stepMs),
      periodSignal,
      refresh,
    );
  }
  return { element: h("div", { class: "past stack tight" }, notice, content), show };
}
