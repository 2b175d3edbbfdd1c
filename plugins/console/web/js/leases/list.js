// SPDX-License-Identifier: Apache-2.0
// The list of leases, with its filter and order.
import { read } from "../api/http.js";
import { renderEntryLink } from "../keys/links.js";
import { encodeUtf8, toLatin1 } from "../lib/bytes.js";
import { formatClock, formatCount, formatDuration, formatId, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, mapConcurrently, repeat } from "../lib/tasks.js";
import { parseEscapes } from "../lib/text.js";
import { h } from "../ui/dom.js";
import { replaceUrl } from "../ui/navigation.js";
import { loadInto, renderEmpty } from "../ui/states.js";
import {
  renderBar,
  renderCard,
  renderField,
  renderPageHeader,
  renderPager,
  renderSelect,
  renderTable,
  selectPage,
} from "../ui/widgets.js";
import { readLease, REFRESH_INTERVAL_MS } from "./lease.js";

/** @import { Route } from "../lib/route.js" */
/** @import { Lease } from "./lease.js" */

const PAGE_LEASES = 25;
/** Filtering and sorting take one request for each lease. Reusing a scan this long per lease bounds the load. */
const SCAN_KEPT_MS_PER_LEASE = 20;
const KINDS = { "": "All leases", used: "With keys", unused: "Without keys" };
/** @type {Record<string, {label: string, measure?: (lease: Lease) => number}>} */
const ORDERS = {
  "": { label: "ID" },
  remaining: { label: "Expires first", measure: (lease) => lease.remainingSeconds },
  "-remaining": { label: "Expires last", measure: (lease) => -lease.remainingSeconds },
  granted: { label: "Shortest TTL", measure: (lease) => lease.grantedSeconds },
  "-granted": { label: "Longest TTL", measure: (lease) => -lease.grantedSeconds },
  "-keys": { label: "Most keys", measure: (lease) => -(lease.keys?.length ?? 0) },
};

/** @param {Uint8Array} bytes */
const foldCase = (bytes) => toLatin1(bytes).replace(/[A-Z]+/g, (letters) => letters.toLowerCase());

/** @param {string} text An incomplete escape, as it occurs during typing, is taken literally. */
function parseFilter(text) {
  try {
    return foldCase(parseEscapes(text));
  } catch {
    return foldCase(encodeUtf8(text));
  }
}

/**
 * @param {Lease} lease
 * @param {string} filter
 */
const findKey = ({ keys }, filter) => keys?.find((key) => foldCase(key).includes(filter));

/**
 * @param {Lease[]} leases
 * @param {string} filter
 * @param {string} kind
 * @param {string} order
 */
function selectLeases(leases, filter, kind, order) {
  const { measure = () => 0 } = ORDERS[order];
  return (
    leases
      .filter(({ remainingSeconds }) => remainingSeconds >= 0)
      // A lease whose keys the caller may not read has keys.
      .filter(({ keys }) => !kind || (keys?.length === 0) === (kind === "unused"))
      .filter((lease) => formatId(lease.id).includes(filter) || findKey(lease, filter))
      .sort((left, right) => measure(left) - measure(right))
  );
}

/**
 * @param {Lease} lease
 * @param {string} filter The row shows the first key that matches.
 */
function renderRow(lease, filter) {
  const { id, remainingSeconds, grantedSeconds, keys } = lease;
  const more =
    keys && keys.length > 1 && h("span", { class: "muted" }, `and ${formatCount(keys.length - 1)} more`);
  const first = keys?.length
    ? renderEntryLink({ key: findKey(lease, filter) ?? keys[0] })
    : h("span", { class: "muted" }, keys ? "None" : "No permission");
  const remaining = remainingSeconds < 0 ? "Expired" : formatDuration(remainingSeconds);
  return [
    h("a", { class: "mono", href: formatRoute("leases", { id: formatId(id) }) }, formatId(id)),
    h("span", { class: "row" }, first, more),
    formatDuration(grantedSeconds),
    h("span", { class: "measure" }, remaining, renderBar(remainingSeconds / grantedSeconds)),
  ];
}

function renderNoLeases() {
  const hint = [
    "A lease deletes its keys when it expires. To create one, run ",
    h("code", {}, "keywayctl lease grant 60"),
    ".",
  ];
  return h("div", { class: "card" }, renderEmpty("leases", "No leases", hint));
}

export class LeaseList {
  #filter = h("input", { type: "search", autocapitalize: "off", spellcheck: "false" });
  #kind = renderSelect(KINDS);
  #order = renderSelect(Object.fromEntries(Object.entries(ORDERS).map(([name, { label }]) => [name, label])));
  #progress = h("p", { class: "muted", hidden: true });
  #content = h("div");
  #page = "";
  /** @type {{leases: Promise<Lease[]>, timeMs: number, keptUntilMs: number} | null} */
  #scan = null;
  #signal;
  #nextSignal;

  /**
   * @param {Route} route
   * @param {AbortSignal} signal
   */
  constructor(route, signal) {
    this.#signal = signal;
    this.#nextSignal = createSignalSequence(signal);
    const oninput = () => {
      this.#page = "";
      replaceUrl(this.#formatHref());
      void this.#refresh();
    };
    const controls = [
      renderField("ID or key contains", this.#filter),
      renderField("Show", this.#kind),
      renderField("Sort by", this.#order),
    ];
    this.elements = [
      renderPageHeader("Leases", "Keys with a lease are deleted unless a client keeps the lease alive."),
      h("div", { class: "filters", role: "search", oninput }, controls),
      this.#progress,
      this.#content,
    ];
    this.#readRoute(route);
    void repeat(REFRESH_INTERVAL_MS, signal, () => this.#refresh());
  }

  /** @param {Route} route */
  showRoute(route) {
    this.#readRoute(route);
    void this.#refresh();
  }

  /** @param {Route} route */
  #readRoute(route) {
    const [kind, order] = [route.getText("show"), route.getText("sort")];
    this.#filter.value = route.getText("filter");
    this.#kind.value = Object.hasOwn(KINDS, kind) ? kind : "";
    this.#order.value = Object.hasOwn(ORDERS, order) ? order : "";
    this.#page = route.getText("page");
  }

  /** @param {string} [page] */
  #formatHref(page) {
    const [filter, show, sort] = [this.#filter, this.#kind, this.#order].map(
      ({ value }) => value || undefined,
    );
    return formatRoute("leases", { filter, show, sort, page });
  }

  #refresh() {
    const signal = this.#nextSignal();
    return loadInto(this.#content, signal, () => this.#render(signal));
  }

  /**
   * Reads all leases, unless a scan is running or recent. A new filter does not interrupt a scan.
   * @param {bigint[]} ids
   */
  #scanLeases(ids) {
    if (this.#scan && Date.now() < this.#scan.keptUntilMs) return this.#scan;
    let count = 0;
    const leases = mapConcurrently(ids, async (id) => {
      const lease = await readLease(id, this.#signal);
      this.#progress.textContent = `Read ${formatCount(++count)} of ${formatPlural(ids.length, "lease")}…`;
      return lease;
    });
    const scan = { leases, timeMs: Date.now(), keptUntilMs: Infinity };
    this.#progress.hidden = ids.length * SCAN_KEPT_MS_PER_LEASE < REFRESH_INTERVAL_MS;
    void leases
      .then(
        () => (scan.keptUntilMs = Date.now() + ids.length * SCAN_KEPT_MS_PER_LEASE),
        () => (scan.keptUntilMs = 0),
      )
      .then(() => (this.#progress.hidden = true));
    return (this.#scan = scan);
  }

  /** @param {AbortSignal} signal */
  async #render(signal) {
    const { leases = [] } = /** @type {{leases?: {ID: string}[]}} */ (await read("lease/leases", {}, signal));
    if (leases.length === 0) return renderNoLeases();
    const ids = leases.map(({ ID }) => BigInt(ID)).sort((left, right) => (left < right ? -1 : 1));
    const [filter, kind, order] = [parseFilter(this.#filter.value), this.#kind.value, this.#order.value];
    const scan = filter || kind || order ? this.#scanLeases(ids) : null;
    const all = scan && (await scan.leases);
    const selected = all && selectLeases(all, filter, kind, order);
    const { page, pageCount, shown } = selectPage(
      /** @type {(Lease | bigint)[]} */ (selected ?? ids),
      this.#page,
      PAGE_LEASES,
    );
    const rows = await mapConcurrently(shown, async (each) =>
      renderRow(typeof each === "bigint" ? await readLease(each, signal) : each, filter),
    );
    const total = formatPlural((all ?? ids).length, "lease");
    return renderCard(
      selected && (filter || kind) ? `${formatCount(selected.length)} of ${total}` : total,
      scan && h("span", { class: "muted" }, `As of ${formatClock(scan.timeMs)}`),
      rows.length > 0
        ? renderTable(["ID", "Keys", ">Granted", ">Remaining"], rows)
        : renderEmpty(
            "search",
            "No lease matches",
            "The filter searches IDs, and the keys that you may read.",
          ),
      renderPager(page, pageCount, (number) => this.#formatHref(number)),
    );
  }
}
