// SPDX-License-Identifier: Apache-2.0
// The Usage page: which prefixes hold the most data.
import { findServingMember, monitor } from "../api/monitor.js";
import { session } from "../api/session.js";
import { listExpanded } from "../keys/levels.js";
import { formatEntryRoute, renderEntryLink, renderPath } from "../keys/links.js";
import { EMPTY } from "../lib/bytes.js";
import { formatBytes, formatCount, formatPercent, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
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
import { loadQuotas } from "../usage/quotas.js";

/** @import { Entry } from "../api/keys.js" */
/** @import { Route } from "../lib/route.js" */
/** @typedef {{largest: Entry[], entries: number, keys: number, bytes: number, next: string}} Totals */

const SHOWN_ENTRIES = 50;
const PAGE_ENTRIES = 1000;
/** The page reads this many entries of a level, and more when the user continues. */
const ROUND_ENTRIES = 50_000;

/**
 * Adds the next entries of a level to the totals.
 * @param {Uint8Array} prefix
 * @param {Totals} totals
 * @param {AbortSignal} signal
 */
async function measureRound(prefix, totals, signal) {
  const entriesMax = totals.entries + ROUND_ENTRIES;
  do {
    const { entries, next } = await listExpanded(prefix, { limit: PAGE_ENTRIES, start: totals.next }, signal);
    for (const { count, size } of entries) {
      totals.keys += count;
      totals.bytes += size;
    }
    totals.entries += entries.length;
    totals.largest = [...totals.largest, ...entries]
      .sort((left, right) => right.size - left.size)
      .slice(0, SHOWN_ENTRIES);
    totals.next = next;
  } while (totals.next && totals.entries < entriesMax);
}

/**
 * @param {Uint8Array} prefix
 * @param {Totals} totals
 */
function renderLargest(prefix, { largest, bytes }) {
  if (largest.length === 0)
    return renderEmpty("usage", "No keys", "No key that you may read starts with this prefix.");
  const rows = largest.map((entry) => [
    renderEntryLink(entry, prefix.length, {
      href: entry.isPrefix ? formatRoute("usage", { prefix: entry.key }) : formatEntryRoute(entry),
    }),
    formatCount(entry.count),
    formatBytes(Math.round(entry.size / entry.count)),
    formatBytes(entry.size),
    h(
      "span",
      { class: "measure wide" },
      formatPercent(entry.size / (bytes || 1)),
      renderBar(entry.size / (bytes || 1)),
    ),
  ]);
  return renderTable(["Name", ">Keys", ">Average size", ">Size", ">Share"], rows);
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
  const createTotals = () => ({ largest: [], entries: 0, keys: 0, bytes: 0, next: "" });
  /** @type {Totals | undefined} */
  let shown;
  const [stats, quotas, table] = [h("div"), h("div"), h("div")];
  const showTotals = () => shown && updateChildren(stats, renderTotals(prefix, shown));

  /** @type {(earlier: Totals) => Promise<void>} */
  const measure = (earlier) => {
    table.replaceChildren();
    if (session.identity.is_admin && prefix.length === 0)
      void loadQuotas(signal).then((card) => setChildren(quotas, card));
    return loadInto(table, signal, async () => {
      const totals = { ...earlier };
      await measureRound(prefix, totals, signal);
      shown = totals;
      showTotals();
      const summary = `These are the largest of ${totals.next ? "the first " : ""}${formatPlural(totals.entries, "name")}.`;
      const footer = h(
        "footer",
        {},
        h("span", { class: "muted" }, summary),
        totals.next && renderButton("Continue", () => measure(totals)),
      );
      return [renderLargest(prefix, totals), totals.entries > SHOWN_ENTRIES && footer];
    });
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
      "The prefixes that hold the most data. Open one to see its parts.",
      renderButton("Refresh", () => measure(createTotals())),
    ),
    stats,
    quotas,
    renderCard(title, browse, table),
  );
  monitor.addEventListener("report", showTotals, { signal });
  void measure(createTotals());
}
