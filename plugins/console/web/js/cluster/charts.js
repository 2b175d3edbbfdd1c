// SPDX-License-Identifier: Apache-2.0
// The live charts of the Cluster page, with one line for each member.
import { getMemberName, listMembers, monitor } from "../api/monitor.js";
import { formatBytes, formatCompact, formatDuration } from "../lib/format.js";
import { Chart } from "../ui/chart.js";
import { h } from "../ui/dom.js";
import { computeQuantile, computeRequestRate } from "./series.js";

/** @import { MemberReport } from "../api/messages.js" */
/** @typedef {(earlier: MemberReport, later: MemberReport) => number | null} Measure */

/** A quantile covers this many intervals, because one interval of a quiet cluster has few observations. */
const QUANTILE_INTERVALS = 5;

/**
 * @param {Measure} measure
 * @param {number} intervals How many samples earlier the first report of each pair lies.
 */
function collectSeries(measure, intervals) {
  const series = listMembers().map((current) => {
    const reports = monitor.samples.map(({ members }) =>
      members.find(({ member, error }) => member.ID === current.member.ID && !error),
    );
    const values = reports.map((later, i) => {
      const earlier = reports.slice(Math.max(0, i - intervals), i + 1).find(Boolean);
      return earlier && later ? measure(earlier, later) : null;
    });
    return { name: getMemberName(current), values };
  });
  return { timesMs: monitor.samples.map(({ timeMs }) => timeMs), series };
}

/** @param {AbortSignal} signal */
export function createCharts(signal) {
  const requests = new Chart("Requests", "per second", formatCompact);
  const latency = new Chart("Request latency", "99th percentile", formatDuration);
  const fsync = new Chart("Log fsync time", "99th percentile", formatDuration);
  const size = new Chart("Size against quota", "the axis ends at the quota", formatBytes);
  const element = h(
    "div",
    { class: "charts" },
    [requests, latency, fsync, size].map((chart) => chart.element),
  );
  const update = () => {
    element.hidden = !monitor.report;
    requests.update(collectSeries(computeRequestRate, 1));
    latency.update(
      collectSeries(
        (a, b) => computeQuantile(a.request_seconds, b.request_seconds, 0.99),
        QUANTILE_INTERVALS,
      ),
    );
    fsync.update(
      collectSeries((a, b) => computeQuantile(a.fsync_seconds, b.fsync_seconds, 0.99), QUANTILE_INTERVALS),
    );
    const top = Math.max(0, ...listMembers().map(({ status }) => Number(status?.dbSizeQuota ?? 0)));
    size.update({ ...collectSeries((_, { status }) => Number(status?.dbSizeInUse ?? 0), 0), top });
  };
  monitor.addEventListener("report", update, { signal });
  update();
  return element;
}
