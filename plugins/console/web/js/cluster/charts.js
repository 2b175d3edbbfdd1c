// SPDX-License-Identifier: Apache-2.0
// The charts of the Cluster page, with one line for each member.
import { getRecordName, listValues, sumValues } from "../api/records.js";
import { formatBytes, formatCompact, formatDuration, formatPercent, formatRate } from "../lib/format.js";
import { Chart } from "../ui/chart.js";
import { h } from "../ui/dom.js";

/** @import { Records } from "../api/records.js" */
/** @import { Interval } from "../lib/period.js" */
/** @import { Mark, Series } from "../ui/chart.js" */

/** @type {[series: string, title: string, unit: string, format: (value: number) => string, limit?: string][]} */
const CHARTS = [
  ["requests_per_second", "Requests", "per second", formatRate],
  ["errors_per_second", "Errors", "per second", formatCompact],
  ["latency_p99_seconds", "Request latency", "99th percentile", formatDuration],
  ["cpu_cores", "CPU", "of one core", formatPercent],
  ["memory_bytes", "Memory", "", formatBytes, "memory_limit_bytes"],
  ["fsync_p99_seconds", "Log fsync time", "99th percentile", formatDuration],
  ["connections", "Connections", "open", formatCompact],
  ["watches", "Watches", "open", formatCompact],
  ["db_used_bytes", "Store size", "in use", formatBytes, "db_quota_bytes"],
];

const MARK_LABELS = {
  bad: "Failure",
  warn: "Warning",
  info: "Stop or election",
  neutral: "Change of settings or members",
};

/** @type {(records: Records, values: number[]) => Series["points"]} Each value is at the middle of its step. */
const toPoints = ({ since_ms, step_ms }, values) =>
  values.flatMap((value, i) =>
    value >= 0 ? { timeMs: Number(since_ms ?? 0) + (i + 0.5) * Number(step_ms), value } : [],
  );

/** @type {(records: Records) => Series[] | null} Returns null if the stored records have errors without a cause. */
function listErrorsByCause(records) {
  for (const member of records.members ?? []) {
    const known = listValues(member, "failed_per_second");
    if (listValues(member, "errors_per_second").some((value, i) => value > 0 && !Number.isFinite(known[i])))
      return null;
  }
  const [all, failed, canceled] = ["errors", "failed", "canceled"].map((name) =>
    sumValues(records, `${name}_per_second`),
  );
  const rest = all.map((value, i) => Math.max(0, value - (failed[i] || 0) - (canceled[i] || 0)));
  return [
    { name: "client left", tone: "neutral", points: toPoints(records, canceled) },
    { name: "rejected", tone: "warn", points: toPoints(records, rest) },
    { name: "server fault", tone: "bad", points: toPoints(records, failed) },
  ];
}

export const CHARTED_SERIES = CHARTS.flatMap(([series, , , , limit]) => (limit ? [series, limit] : series));

/** @param {(interval: Interval) => void} onSelect */
export function createCharts(onSelect) {
  const charts = CHARTS.map(([, title, , format]) => new Chart(title, format, onSelect));
  /** @type {(records: Records, interval: Interval, marks: Mark[]) => void} */
  function update(records, interval, marks) {
    const { members = [] } = records;
    CHARTS.forEach(([name, , plainUnit, format, limitName = ""], i) => {
      const byMember = members.map((member) => ({
        name: getRecordName(member),
        points: toPoints(records, listValues(member, name)),
      }));
      const series = (name === "errors_per_second" && listErrorsByCause(records)) || byMember;
      const limit = Math.min(
        ...members.map((member) => listValues(member, limitName).findLast(Number.isFinite) || Infinity),
      );
      const unit = limit < Infinity ? `limit ${format(limit)}` : plainUnit;
      charts[i].update({ ...interval, stepMs: Number(records.step_ms), series, marks, unit });
    });
  }
  const labels = Object.entries(MARK_LABELS).map(([tone, label]) =>
    h("span", {}, h("i", { class: `dot toned ${tone}` }), label),
  );
  const cards = charts.map((chart) => chart.element);
  return {
    element: h("div", { class: "charts" }, h("div", { class: "chart-legend" }, labels), cards),
    update,
  };
}
