// SPDX-License-Identifier: Apache-2.0
// Derives each member's states from the flight records, without the DOM. Series are as coarse as a step of the charts, so
// events supply the exact times where they can.
import { getRecordName, listValues } from "../api/records.js";

/** @import { MemberRecord, RecordedEvent, Records } from "../api/records.js" */
/** @import { Interval } from "../lib/period.js" */
/** @typedef {"follower" | "leader" | "leaderless" | "impaired" | "stopped" | "down"} State */
/** @typedef {Interval & {state: State, text?: string}} Span The text completes a sentence about the member. */

const SAMPLE_MS = 2000;
/** The newest figures are up to this old. */
const RECORDING_DELAY_MS = 10_000;
/** Old figures are merged into steps of this length. */
const MERGED_STEP_MS = 30_000;

/** @type {(event: RecordedEvent | undefined, fallbackMs?: number) => number} */
export const getTimeMs = (event, fallbackMs = 0) => Number(event?.time_ms ?? fallbackMs);

/**
 * Returns the intervals of consecutive marked steps, and bridges pauses of up to `pauseMs`.
 * @param {Records} records
 * @param {boolean[]} marks
 */
export function findRuns({ since_ms, step_ms }, marks, pauseMs = 0) {
  /** @type {(Interval & {steps: number[]})[]} */
  const runs = [];
  for (const [step, isMarked] of marks.entries()) {
    if (!isMarked) continue;
    const fromMs = Number(since_ms ?? 0) + step * Number(step_ms);
    if (fromMs - (runs.at(-1)?.toMs ?? -Infinity) > pauseMs) runs.push({ fromMs, toMs: 0, steps: [] });
    const run = runs[runs.length - 1];
    run.toMs = fromMs + Number(step_ms);
    run.steps.push(step);
  }
  return runs;
}

/** @type {(records: Records, member: MemberRecord, own: RecordedEvent[], nowMs: number) => Span[]} */
function listOutages(records, member, own, nowMs) {
  const gaps = findRuns(records, listValues(member, "is_leader").map(Number.isNaN)).filter(
    ({ fromMs }) => fromMs > Number(member.oldest_ms) && fromMs < nowMs - RECORDING_DELAY_MS,
  );
  /** @type {Span[]} */
  const spans = [];
  const restarts = own.filter(({ kind }) => kind === "restart");
  for (const [i, event] of restarts.entries()) {
    const timeMs = getTimeMs(event);
    if (event.name === "started_after_crash") {
      const gap = gaps.find(({ toMs }) => Math.abs(toMs - timeMs) <= Number(records.step_ms));
      const fromMs = Date.parse(event.fields?.alive_time ?? "") || (gap?.fromMs ?? timeMs);
      spans.push({ fromMs, toMs: timeMs, state: "down", text: "was down after a crash" });
    } else if (event.name === "stopped") {
      const toMs = getTimeMs(restarts[i + 1], Number(records.until_ms));
      spans.push({ fromMs: timeMs, toMs, state: "stopped", text: "was stopped" });
    }
  }
  for (const { fromMs, toMs } of gaps) {
    if (!spans.some((span) => span.fromMs <= toMs && fromMs <= span.toMs))
      spans.push({ fromMs, toMs, state: "down", text: "was down or paused" });
  }
  return spans;
}

/** @type {(records: Records, own: RecordedEvent[]) => Span[]} */
function listImpairments(records, own) {
  const changes = own.filter(
    ({ kind, name }) => kind === "restart" || name === "member_impaired" || name === "member_recovered",
  );
  const [state, text] = /** @type {const} */ (["impaired", "sent its clients elsewhere"]);
  return changes.flatMap((event, i) => {
    if (i === 0 && event.name === "member_recovered")
      return { fromMs: Number(records.since_ms), toMs: getTimeMs(event), state, text };
    if (event.name !== "member_impaired") return [];
    const toMs = getTimeMs(changes[i + 1], Number(records.until_ms));
    return {
      fromMs: getTimeMs(event),
      toMs,
      state,
      text: event.fields ? `${text}: ${event.fields.cause}` : text,
    };
  });
}

/** @type {(records: Records, member: MemberRecord, own: RecordedEvent[]) => Span[]} */
function listLeaderless(records, member, own) {
  const stepMs = Math.max(Number(records.step_ms), MERGED_STEP_MS);
  /** @type {(name: string, fromMs: number) => (event: RecordedEvent) => boolean} */
  const isInStep = (name, fromMs) => (event) =>
    event.name === name && getTimeMs(event) >= fromMs && getTimeMs(event) <= fromMs + stepMs + SAMPLE_MS;
  const marks = listValues(member, "has_leader").map((value) => value === 0);
  return findRuns(records, marks).flatMap((run) => {
    const loss = own.find(isInStep("leader_lost", run.fromMs - SAMPLE_MS));
    // Every member is briefly without a leader when it starts.
    if (getTimeMs(loss, Infinity) > run.toMs && run.toMs - run.fromMs <= 2 * stepMs) return [];
    const fromMs = getTimeMs(loss, run.fromMs);
    const electedMs = getTimeMs(records.events?.findLast(isInStep("leader_elected", run.toMs - stepMs)));
    // A member that is cut off stays without a leader after the others have elected one.
    const isEnd = electedMs > fromMs && run.toMs - electedMs <= Number(records.step_ms);
    return { fromMs, toMs: isEnd ? electedMs : run.toMs, state: "leaderless", text: "had no leader" };
  });
}

/**
 * Returns the states of a member. A later span covers an earlier one, and a time without a span is unknown.
 * @param {Records} records
 * @param {MemberRecord} member
 * @param {number} nowMs
 * @param {boolean} isUnreachable Such a member sends no record, so its peers tell when they lost it.
 * @returns {Span[]}
 */
export function listSpans(records, member, nowMs, isUnreachable) {
  const { events = [] } = records;
  if (member.error) {
    const loss = events.findLast(
      ({ name, fields }) => name === "peer_lost" && fields?.peer === BigInt(member.ID ?? 0).toString(16),
    );
    if (!isUnreachable || Number(records.until_ms) < nowMs - RECORDING_DELAY_MS) return [];
    return [{ fromMs: getTimeMs(loss, nowMs), toMs: nowMs, state: "down", text: "is unreachable" }];
  }
  const own = events.filter(({ members }) => members?.includes(getRecordName(member)));
  /** @type {(state: State, shareMin: number) => Span[]} */
  const listRole = (state, shareMin) => {
    const marks = listValues(member, "is_leader").map((share) => share >= shareMin);
    // The newest sample is still being taken.
    const extend = (/** @type {number} */ toMs) => (toMs > nowMs - SAMPLE_MS ? nowMs : toMs);
    return findRuns(records, marks).map(({ fromMs, toMs }) => ({ fromMs, toMs: extend(toMs), state }));
  };
  return [
    ...listRole("follower", 0),
    ...listRole("leader", 0.5),
    ...listImpairments(records, own),
    ...listLeaderless(records, member, own),
    ...listOutages(records, member, own, nowMs),
  ];
}
