// SPDX-License-Identifier: Apache-2.0
// Condenses states, events and load into incidents, without the DOM. Trouble that starts together is one incident.
import { sumValues } from "../api/records.js";
import { fromBase64 } from "../lib/bytes.js";
import { formatPercent, formatRate } from "../lib/format.js";
import { escapeName } from "../lib/text.js";
import { findRuns, getTimeMs } from "./spans.js";

/** @import { RecordedEvent, Records } from "../api/records.js" */
/** @import { Ranking } from "../clients/ranking.js" */
/** @import { Interval } from "../lib/period.js" */
/** @import { Tone } from "../ui/widgets.js" */
/** @import { Span } from "./spans.js" */
/** @typedef {Interval & {tone: Tone, text: string, isEcho?: boolean}} Episode An echo adds nothing to its cause. */
/** @typedef {Episode & {details: string[]}} Incident */

const TOGETHER_MS = 30_000;
const PAUSE_MS = 10_000;
const SURGE_FACTOR = 5;
const SURGE_RATE_MIN = 100;
const FAILED_SHARE_MIN = 0.02;
const ELECTION_MS_MAX = 10_000;
/** The members' states already show these events. */
const STATE_EVENTS = ["started_after_crash", "member_impaired"];
const ECHOES = ["peer_lost", "leader_lost", "member_down", "peer_link_down"];

/** @type {(records: Records, ranking: Ranking) => Episode[]} */
function listSurges(records, { users = [], addresses = [] }) {
  const rates = sumValues(records, "requests_per_second");
  const known = rates.filter(Number.isFinite).sort((left, right) => left - right);
  // The lower quartile is the usual rate even if the surge fills most of the period.
  const usual = known[Math.floor(known.length / 4)];
  const marks = rates.map((rate) => rate > Math.max(SURGE_RATE_MIN, SURGE_FACTOR * usual));
  return findRuns(records, marks, PAUSE_MS).map(({ fromMs, toMs, steps }) => {
    const peak = Math.max(...steps.map((step) => rates[step]));
    const client = [...users, ...addresses].find(
      ({ name, peak_ms, peak_requests = 0 }) =>
        name &&
        Number(peak_ms) >= fromMs &&
        Number(peak_ms) <= toMs + PAUSE_MS &&
        peak_requests >= peak / SURGE_FACTOR,
    );
    const source = client ? `, led by ${escapeName(fromBase64(client.name))}` : "";
    return {
      fromMs,
      toMs,
      tone: "warn",
      text: `Requests surged to ${formatRate(peak)} a second${source}`,
    };
  });
}

/** @type {(records: Records) => Episode[]} */
function listFailures(records) {
  const rates = sumValues(records, "requests_per_second");
  const shares = sumValues(records, "failed_per_second").map((failed, step) => failed / rates[step]);
  const marks = shares.map((share) => share >= FAILED_SHARE_MIN);
  return findRuns(records, marks, TOGETHER_MS).map(({ fromMs, toMs, steps }) => {
    const share = Math.min(1, Math.max(...steps.map((step) => shares[step])));
    return { fromMs, toMs, tone: "bad", text: `Up to ${formatPercent(share)} of requests failed` };
  });
}

/** The subject of a finding is "cluster", "site NAME" or the name of a member. */
const nameSubject = (subject = "") =>
  subject === "cluster" ? "the cluster" : subject.startsWith("site ") ? subject : `member ${subject}`;

/**
 * Every warning counts, even one that this release does not know.
 * @type {(events: RecordedEvent[]) => Episode[]}
 */
function listWarnings(events) {
  // The first election of a new cluster is no incident. It is missing if its winner sends no record.
  const isNew = events.some(({ name }) => name === "cluster_bootstrapped");
  const firstElection = isNew && events.find(({ kind }) => kind === "election");
  return events.flatMap((event) => {
    const { name = "", level, fields = {}, members = [] } = event;
    const isElection = name === "leader_elected" && event !== firstElection;
    if ((level === "info" && !isElection) || STATE_EVENTS.includes(name)) return [];
    const subject = event.is_cluster_wide || isElection ? "" : `member ${escapeName(members[0])}: `;
    const text =
      fields.finding && fields.text ? `${nameSubject(fields.subject)} ${fields.text}` : subject + event.text;
    return {
      fromMs: getTimeMs(event),
      toMs: getTimeMs(event),
      tone: isElection ? "info" : level === "error" ? "bad" : "warn",
      text: text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase()),
      isEcho: ECHOES.includes(fields.finding ?? name),
    };
  });
}

/**
 * Returns the incidents of a period, newest first. Each outage and each surge has its own.
 * @param {Records} records
 * @param {{name: string, spans: Span[]}[]} rows
 * @param {Ranking} ranking
 * @returns {Incident[]}
 */
export function listIncidents(records, rows, ranking) {
  /** @type {(state: Span["state"], tone: Tone) => Episode[]} */
  const select = (state, tone) =>
    rows.flatMap(({ name, spans }) =>
      spans
        .filter((span) => span.state === state)
        .map(({ fromMs, toMs, text }) => {
          const isEcho = state === "leaderless" && toMs - fromMs < ELECTION_MS_MAX;
          return { fromMs, toMs, tone, text: `Member ${escapeName(name)} ${text}`, isEcho };
        }),
    );
  /** @type {(episode: Episode) => Incident} */
  const toIncident = (episode) => ({ ...episode, details: [] });
  const incidents = [...select("down", "bad"), ...select("stopped", "info")].map(toIncident);
  const others = [
    ...select("impaired", "warn"),
    ...select("leaderless", "warn"),
    ...listFailures(records),
    ...listWarnings(records.events ?? []),
  ];
  // Trouble also accompanies the end of an incident, unless that is only the end of the period.
  const lastStepMs = Number(records.until_ms) - Number(records.step_ms);
  for (const episode of others.sort((left, right) => Number(left.isEcho ?? 0) - Number(right.isEcho ?? 0))) {
    const measureDistance = (/** @type {Interval} */ { fromMs, toMs }) =>
      Math.min(
        Math.abs(episode.fromMs - fromMs),
        toMs < lastStepMs ? Math.abs(episode.fromMs - toMs) : Infinity,
      );
    const [nearest] = incidents
      .filter((each) => measureDistance(each) <= TOGETHER_MS && episode.toMs <= each.toMs + TOGETHER_MS)
      .sort((left, right) => measureDistance(left) - measureDistance(right));
    if (!nearest) {
      incidents.push(toIncident(episode));
    } else if (!episode.isEcho && ![nearest.text, ...nearest.details].includes(episode.text)) {
      nearest.details.push(episode.text);
      if (episode.tone === "bad" || nearest.tone === "info") nearest.tone = episode.tone;
    }
  }
  return [...incidents, ...listSurges(records, ranking).map(toIncident)].sort(
    (left, right) => right.fromMs - left.fromMs,
  );
}
