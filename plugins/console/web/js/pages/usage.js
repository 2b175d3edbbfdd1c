// SPDX-License-Identifier: Apache-2.0
// The Usage page: which prefixes hold the most data.
import { findServingMember, monitor } from "../api/monitor.js";
import { session } from "../api/session.js";
import { listExpanded } from "../keys/levels.js";
import { formatEntryRoute, renderEntryLink, renderPath } from "../keys/links.js";
import { EMPTY, toLatin1 } from "../lib/bytes.js";
import { formatBytes, formatClock, formatCount, formatPercent, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { h, setChildren, updateChildren } from "../ui/dom.js";
import { loadInto, renderEmpty } from "../ui/states.js";
import {
  renderBar,
  renderButton,
  renderCard,
  renderPageHeader,
  renderStats,
  renderTable,
} from "../ui/widgets.js";
import { renderClosedPrefixes } from "../usage/closed.js";
import { showQuotas } from "../usage/quotas.js";

/** @import { Entry } from "../api/keys.js" */
/** @import { Route } from "../lib/route.js" */
/**
 * @typedef {object} Totals
 * @property {Entry[]} largest
 * @property {number} entries
 * @property {number} keys
 * @property {number} bytes
 * @property {number} historyBytes
 * @property {Map<string, Entry>} [history] The entries with history that no entry with live keys has matched yet.
 * @property {string} next
 */

const SHOWN_ENTRIES = 50;
const PAGE_ENTRIES = 1000;
/** The page reads this many entries of a level, and more when the user continues. */
const ROUND_ENTRIES = 50_000;
const REFRESH_INTERVAL_MS = 3000;
/** Measuring can be expensive, so the page rests ten times as long as it took. */
const REST_FACTOR = 10;

/** @param {Entry} entry */
const sumBytes = ({ size, historySize }) => size + historySize;

/**
 * Returns the entries of a level that have old versions, by their keys.
 * @param {Uint8Array} prefix
 * @param {AbortSignal} signal
 */
async function loadHistory(prefix, signal) {
  /** @type {Map<string, Entry>} */
  const history = new Map();
  let start = "";
  do {
    const { entries, next } = await listExpanded(
      prefix,
      { limit: PAGE_ENTRIES, start, history: true },
      signal,
    );
    for (const entry of entries) history.set(toLatin1(entry.key), entry);
    start = next;
  } while (start && history.size < ROUND_ENTRIES);
  return history;
}

/**
 * Adds the next entries of a level to the totals.
 * @param {Uint8Array} prefix
 * @param {Totals} totals
 * @param {AbortSignal} signal
 */
async function measureRound(prefix, totals, signal) {
  const entriesMax = totals.entries + ROUND_ENTRIES;
  const history = new Map(totals.history ?? (await loadHistory(prefix, signal)));
  totals.history = history;
  do {
    const page = await listExpanded(prefix, { limit: PAGE_ENTRIES, start: totals.next }, signal);
    const { next } = page;
    for (const entry of page.entries) {
      entry.historySize = history.get(toLatin1(entry.key))?.historySize ?? 0;
      history.delete(toLatin1(entry.key));
    }
    // The remaining names have only deleted keys.
    const entries = next ? page.entries : [...page.entries, ...history.values()];
    for (const { count, size, historySize } of entries) {
      totals.keys += count;
      totals.bytes += size;
      totals.historyBytes += historySize;
    }
    totals.entries += entries.length;
    totals.largest = [...totals.largest, ...entries]
      .sort((left, right) => sumBytes(right) - sumBytes(left))
      .slice(0, SHOWN_ENTRIES);
    totals.next = next;
  } while (totals.next && totals.entries < entriesMax);
}

/**
 * @param {Uint8Array} prefix
 * @param {Totals} totals
 */
function renderLargest(prefix, { largest, bytes, historyBytes }) {
  const totalBytes = bytes + historyBytes || 1;
  if (largest.length === 0)
    return renderEmpty("usage", "No keys", "No key that you may read starts with this prefix.");
  const rows = largest.map((entry) => [
    renderEntryLink(entry, prefix.length, {
      href: entry.isPrefix ? formatRoute("usage", { prefix: entry.key }) : formatEntryRoute(entry),
    }),
    formatCount(entry.count),
    formatBytes(Math.round(entry.size / (entry.count || 1))),
    formatBytes(entry.size),
    formatBytes(entry.historySize),
    h(
      "span",
      { class: "measure wide" },
      formatPercent(sumBytes(entry) / totalBytes),
      renderBar(sumBytes(entry) / totalBytes),
    ),
  ]);
  return renderTable(["Name", ">Keys", ">Average size", ">Size", ">History", ">Share"], rows);
}

/**
 * @param {Uint8Array} prefix
 * @param {Totals} totals
 */
function renderTotals(prefix, { keys, bytes, next }) {
  const more = next ? "+" : "";
  const scope =
    prefix.length > 0
      ? "under this prefix"
      : session.identity.is_admin
        ? "in the store"
        : "that you may read";
  /** @type {Parameters<typeof renderStats>[0]} */
  const stats = [
    ["Keys", formatCount(keys) + more, scope],
    ["Current data", formatBytes(bytes) + more, "keys and their latest values"],
  ];
  const status = findServingMember()?.status;
  if (status?.dbSizeQuota) {
    const [used, quota] = [Number(status.dbSizeInUse ?? 0), Number(status.dbSizeQuota)];
    stats.push(["Whole store", formatBytes(used), "with history and overhead"]);
    stats.push(["Quota used", formatPercent(used / quota), `of ${formatBytes(quota)}`]);
  }
  return renderStats(stats);
}

/**
 * @param {HTMLElement} container
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showUsage(container, route, signal) {
  const prefix = route.getBytes("prefix") ?? EMPTY;
  /** @returns {Totals} */
  const createTotals = () => ({ largest: [], entries: 0, keys: 0, bytes: 0, historyBytes: 0, next: "" });
  /** @type {Totals | undefined} */
  let shown;
  const [stats, closed, quotas, table] = [h("div"), h("div"), h("div"), h("div")];
  const showClosed = () => updateChildren(closed, renderClosedPrefixes(prefix));
  const showTotals = () => shown && updateChildren(stats, renderTotals(prefix, shown));

  const age = h("span", { class: "muted" });
  const nextSignal = createSignalSequence(signal);
  // A measurement that the user has continued is too large to repeat unasked.
  let isContinued = false;

  /** @type {(earlier: Totals) => Promise<void>} */
  const measure = (earlier) => {
    const loadSignal = nextSignal();
    isContinued = earlier.entries > 0;
    return loadInto(table, loadSignal, async () => {
      const totals = { ...earlier };
      const startMs = Date.now();
      await measureRound(prefix, totals, loadSignal);
      if (!isContinued) age.textContent = `As of ${formatClock(startMs)}`;
      shown = totals;
      showTotals();
      const summary = `These are the largest of ${totals.next ? "the first " : ""}${formatPlural(totals.entries, "name")}.`;
      const footer = h(
        "footer",
        {},
        h("span", { class: "muted" }, summary),
        totals.next && renderButton("Continue", () => measureNow(totals)),
      );
      return [renderLargest(prefix, totals), totals.entries > SHOWN_ENTRIES && footer];
    });
  };
  /** @param {Totals} earlier */
  const measureNow = (earlier) => {
    table.replaceChildren();
    return Promise.all([measure(earlier), showQuotas(quotas, prefix, signal)]);
  };
  const title =
    prefix.length > 0
      ? [h("a", { href: formatRoute("usage") }, "All keys"), " › ", renderPath(prefix, "usage")]
      : "All keys";
  const browse = h("a", { href: formatRoute("keys", { prefix }) }, "Browse these keys");
  setChildren(
    container,
    renderPageHeader(
      "Usage",
      "The prefixes that hold the most data, including the history that a compaction removes. Open one to see its parts.",
      age,
      renderButton("Refresh", () => measureNow(createTotals())),
    ),
    stats,
    closed,
    quotas,
    renderCard(title, browse, table),
  );
  monitor.addEventListener("report", showTotals, { signal });
  monitor.addEventListener("report", showClosed, { signal });
  showClosed();
  void repeat(REFRESH_INTERVAL_MS, signal, () => showQuotas(quotas, prefix, signal), REST_FACTOR);
  void repeat(
    REFRESH_INTERVAL_MS,
    signal,
    async () => void (isContinued || (await measure(createTotals()))),
    REST_FACTOR,
  );
}
