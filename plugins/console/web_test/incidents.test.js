// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { test } from "node:test";

import { listIncidents } from "../web/js/cluster/incidents.js";
import { listSpans } from "../web/js/cluster/spans.js";
import { formatRate } from "../web/js/lib/format.js";
import { listTicks } from "../web/js/lib/period.js";

/** @import { MemberRecord, RecordedEvent } from "../web/js/api/records.js" */

/**
 * Each letter is a step: leader, follower, no leader, or a dot for a gap.
 * @type {(name: string, steps: string, more?: Record<string, number[]>) => MemberRecord}
 */
function makeMember(name, steps, more = {}) {
  const select = (/** @type {string} */ letters) =>
    [...steps].map((step) => (step === "." ? "NaN" : Number(letters.includes(step))));
  const series = Object.entries({ is_leader: select("L"), has_leader: select("LF"), ...more });
  return { name, oldest_ms: "1", series: series.map(([key, values]) => ({ name: key, values })) };
}

/** @type {(seconds: number, member: string, name: string, more?: RecordedEvent) => RecordedEvent} */
const makeEvent = (seconds, member, name, more) => ({
  time_ms: String(seconds * 1000),
  members: [member],
  name,
  text: name,
  level: "warn",
  ...more,
});

/** @type {(members: MemberRecord[], events: RecordedEvent[], stepSeconds?: number, ranking?: object) => string[]} */
function describe(members, events, stepSeconds = 10, ranking = {}) {
  const nowMs = 10_000 * stepSeconds;
  const records = { since_ms: "0", until_ms: String(nowMs), step_ms: String(nowMs / 10), members, events };
  const rows = members.map((member) => ({
    name: member.name ?? "",
    spans: listSpans(records, member, nowMs, member.error === "silent"),
  }));
  return listIncidents(records, rows, ranking).map(
    ({ fromMs, toMs, text, details }) => `${fromMs / 1000}-${toMs / 1000} ${[text, ...details].join("; ")}`,
  );
}

const RESTART = { kind: "restart", level: "info" };
const CRASH = [
  makeEvent(21, "b", "peer_lost", { fields: { peer: "ff" } }),
  makeEvent(22, "b", "leader_lost"),
  makeEvent(23, "b", "leader_elected", { level: "info", text: "b leads" }),
  makeEvent(33, "b", "finding_raised", { level: "error", fields: { finding: "member_down" } }),
  makeEvent(52, "a", "started_after_crash", {
    kind: "restart",
    fields: { alive_time: "1970-01-01T00:00:20Z" },
  }),
  makeEvent(60, "b", "finding_cleared", { level: "info" }),
];

test("a crash is one incident with its exact times, even within one step", () => {
  const expected = ["20-52 Member a was down after a crash; B leads"];
  assert.deepEqual(describe([makeMember("a", "LL...NFFFF"), makeMember("b", "FFNLLLLLLL")], CRASH), expected);
  assert.deepEqual(
    describe([makeMember("a", "NFFFFFFFFF"), makeMember("b", "NLLLLLLLLL")], CRASH, 360),
    expected,
  );
});

test("the gap dates a crash whose event has no fields, and reveals a pause", () => {
  const start = makeEvent(52, "a", "started_after_crash", { kind: "restart" });
  assert.deepEqual(describe([makeMember("a", "FF...FF.FF")], [start]), [
    "70-80 Member a was down or paused",
    "20-52 Member a was down after a crash",
  ]);
});

test("a member without a record is down only if it is unreachable", () => {
  const events = CRASH.slice(0, 4);
  assert.deepEqual(describe([{ name: "a", ID: "255", error: "silent" }], events), [
    "21-100 Member a is unreachable; B leads",
  ]);
  assert.deepEqual(describe([{ name: "a", ID: "255", error: "no recorder" }], events), ["23-23 B leads"]);
});

test("a new cluster and an unfinished step are no incidents", () => {
  const events = [
    makeEvent(20, "a", "cluster_bootstrapped", { level: "info" }),
    { ...CRASH[2], kind: "election" },
  ];
  assert.deepEqual(describe([makeMember("a", "..NLLLLLL.")], events), []);
});

test("each stop of a rolling restart has its own line", () => {
  const events = [
    makeEvent(11, "a", "stopped", RESTART),
    makeEvent(12, "a", "started", RESTART),
    makeEvent(15, "b", "stopped", RESTART),
    makeEvent(17, "b", "started", RESTART),
  ];
  assert.deepEqual(describe([makeMember("a", "FNFFFFFFFF"), makeMember("b", "FFFFFFFFFF")], events), [
    "15-17 Member b was stopped",
    "11-12 Member a was stopped",
  ]);
});

test("a member that is cut off has no leader after the others have elected one", () => {
  const events = [makeEvent(22, "a", "leader_lost"), CRASH[2]];
  assert.deepEqual(describe([makeMember("a", "LLNNNFFFFF")], events), [
    "22-50 Member a had no leader; B leads",
  ]);
});

test("an impairment may start before the period, or outlast it", () => {
  const events = [
    makeEvent(5, "a", "member_recovered", { level: "info" }),
    makeEvent(80, "a", "member_impaired", { fields: { cause: "slow disk" } }),
  ];
  assert.deepEqual(describe([makeMember("a", "FFFFFFFFFF")], events), [
    "80-100 Member a sent its clients elsewhere: slow disk",
    "0-5 Member a sent its clients elsewhere",
  ]);
});

test("a long outage does not hide an unknown warning", () => {
  assert.deepEqual(describe([makeMember("a", "F.......FF")], [makeEvent(400, "b", "new_fault")], 100), [
    "400-400 Member b: new_fault",
    "100-800 Member a was down or paused",
  ]);
});

test("a surge names the client that peaked then, and failures count on a quiet cluster", () => {
  const member = makeMember("a", "LLLLLLLLLL", {
    requests_per_second: [5, 4640, 3000, 5, 5, 50, 5, 5, 0.5, 5],
    failed_per_second: [0, 1, 0, 0, 0, 0, 0, 0, 0.5, 0],
  });
  const users = [
    { name: btoa("quiet"), peak_ms: "15000", peak_requests: 5 },
    { name: btoa("batch\n"), peak_ms: "15000", peak_requests: 4600 },
  ];
  assert.deepEqual(describe([member], [], 10, { users }), [
    "80-90 Up to 100% of requests failed",
    "10-30 Requests surged to 4,640 a second, led by batch\\n",
  ]);
});

test("rates have no suffix, and ticks are round local times", () => {
  assert.deepEqual([0, 0.01, 4.67, 4640].map(formatRate), ["0", "<0.1", "4.7", "4,640"]);
  const hour = { fromMs: Date.parse("2020-06-15T12:07"), toMs: Date.parse("2020-06-15T13:07") };
  assert.deepEqual(
    listTicks(hour, 4).map(({ label }) => label),
    ["12:15", "12:30", "12:45", "13:00"],
  );
});
