// SPDX-License-Identifier: Apache-2.0
// The rankings of users, addresses and prefixes by their load, and by what they hold.
import { call } from "../api/http.js";
import { mayAdminister } from "../api/session.js";
import { renderMomentLink } from "../cluster/events.js";
import { fromBase64 } from "../lib/bytes.js";
import { formatBytes, formatCount, formatRate } from "../lib/format.js";
import { toParameters } from "../lib/period.js";
import { formatRoute } from "../lib/route.js";
import { decodeStrictly, escapeName } from "../lib/text.js";
import { h, renderMessage, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { ACTIONS, renderCard, renderRowAction, renderStats, renderTable } from "../ui/widgets.js";

/** @import { Period } from "../lib/period.js" */
/** @import { Child } from "../ui/dom.js" */
/** @import { Selector } from "./limits.js" */
/** @typedef {Partial<Record<string, number>>} Load Rates per second, as in limits.proto. */
/** @typedef {{connections?: string, watches?: string, leases?: string}} Holdings */
/** @typedef {{name?: string, load?: Load, holdings?: Holdings, peak_requests?: number, peak_ms?: string}} Consumer */
/** @typedef {{name?: string, error?: string, enforces_limits?: boolean, waiting_requests?: string}} MemberLoad */
/**
 * @typedef {object} Ranking
 * @property {Consumer[]} [users]
 * @property {Consumer[]} [addresses]
 * @property {Consumer[]} [prefixes]
 * @property {Load} [total]
 * @property {Holdings} [total_holdings]
 * @property {MemberLoad[]} [members]
 * @property {{id?: string, waiting_requests?: string}[]} [queues]
 * @property {string} [until_ms] It is set if the ranking covers a past period.
 */

export const LOAD_ORDERS = {
  REQUESTS: "Requests",
  BYTES: "Bytes",
  VISITED_KEYS: "Visited keys",
  WATCH_BYTES: "Watch traffic",
};
export const HOLDING_ORDERS = {
  CONNECTIONS: "Connections",
  WATCHES: "Watches",
  LEASES: "Leases",
  LOGINS: "Logins",
};

const LOAD_HEADINGS = [">Requests/s", ">Bytes/s", ">Visited keys/s", ">Watch bytes/s", ">Refused/s"];
const HOLDING_HEADINGS = [">Connections", ">Watches", ">Leases", ">Logins/s"];
/** @type {[list: "users" | "addresses" | "prefixes", title: string, field: keyof Selector, unnamed: string][]} */
const LISTS = [
  ["users", "Users", "user", "anonymous"],
  ["addresses", "Addresses", "address", "no address"],
  ["prefixes", "Prefixes", "prefix", "no key"],
];

/**
 * @param {{since_ms?: number, order?: string, limit?: number, prefix_depth?: number}} request
 * @param {AbortSignal} signal
 */
export async function fetchRanking(request, signal) {
  return /** @type {Ranking} */ (await call("keyway/top", request, { signal }));
}

/** @param {Consumer} consumer */
const formatLoad = ({ load = {} }) => [
  formatRate(load.requests ?? 0),
  formatBytes(Math.round((load.request_bytes ?? 0) + (load.response_bytes ?? 0))),
  formatRate(load.visited_keys ?? 0),
  formatBytes(Math.round(load.watch_bytes ?? 0)),
  formatRate(load.refused_requests ?? 0),
];

/** @param {Consumer} consumer */
const formatHoldings = ({ holdings = {}, load }) => [
  ...[holdings.connections, holdings.watches, holdings.leases].map((count) =>
    formatCount(BigInt(count ?? 0)),
  ),
  formatRate(load?.logins ?? 0),
];

/** @param {Consumer} consumer */
const renderPeak = ({ peak_requests = 0, peak_ms }) =>
  peak_ms
    ? [formatRate(peak_requests), h("span", { class: "muted" }, " at "), renderMomentLink(Number(peak_ms))]
    : "–";

/**
 * Returns null for a row that no rule can select.
 * @param {keyof Selector} field
 * @param {string} name In base64.
 * @returns {Selector | null}
 */
function toSelector(field, name) {
  const value = field === "prefix" ? name : decodeStrictly(fromBase64(name));
  return value ? { [field]: value } : null;
}

/** @param {MemberLoad} member */
const renderMissingMember = ({ name = "", error }) =>
  error &&
  renderNotice("warn", "Member ", renderName(name), " is missing from the ranking: ", renderMessage(error));

/** @param {MemberLoad} member */
const renderUnenforced = ({ name = "", error, enforces_limits }) =>
  !error &&
  !enforces_limits &&
  renderNotice("warn", "Member ", renderName(name), " runs no plugin that enforces the limits.");

/**
 * @param {Ranking} ranking
 * @param {boolean} showsHoldings
 */
export function renderTotals({ total, total_holdings, members = [], until_ms }, showsHoldings) {
  const [requests, bytes, keys, watchBytes] = formatLoad({ load: total });
  const [connections, watches, leases, logins] = formatHoldings({ load: total, holdings: total_holdings });
  const waiting = members.reduce((sum, member) => sum + Number(member.waiting_requests ?? 0), 0);
  const [rate, held] = until_ms ? ["per second, on average", "at most"] : ["per second", "now"];
  /** @type {Parameters<typeof renderStats>[0]} */
  const stats = showsHoldings
    ? [
        ["Connections", connections, held],
        ["Watches", watches, held],
        ["Leases", leases, held],
        ["Logins", logins, rate],
      ]
    : [
        ["Requests", requests, until_ms ? rate : `${rate}, with ${formatRate(waiting)} delayed now`],
        ["Bytes", bytes, "per second, in and out"],
        ["Visited keys", keys, rate],
        ["Watch traffic", watchBytes, rate],
      ];
  return [
    renderStats(stats),
    h(
      "div",
      { class: "stack tight" },
      members.map(renderMissingMember),
      !until_ms && members.map(renderUnenforced),
    ),
  ];
}

/**
 * @param {Ranking} ranking
 * @param {boolean} showsHoldings
 * @param {{onLimit: (selector: Selector) => unknown, onDisconnect: (selector: Selector) => unknown}} actions
 */
export function renderRankings(ranking, showsHoldings, { onLimit, onDisconnect }) {
  const showsPeak = Boolean(ranking.until_ms) && !showsHoldings;
  const headings = ["Name", ...(showsHoldings ? HOLDING_HEADINGS : LOAD_HEADINGS)];
  if (showsPeak) headings.push(">Peak on one member");
  if (mayAdminister()) headings.push(ACTIONS);
  return LISTS.map(([list, title, field, unnamed]) => {
    if (showsHoldings && field === "prefix") return null;
    const rows = (ranking[list] ?? []).map((consumer) => {
      const name = fromBase64(consumer.name);
      const selector = toSelector(field, consumer.name ?? "");
      /** @type {Child[]} */
      const row = [
        name.length > 0 ? renderName(name) : h("em", { class: "muted" }, unnamed),
        ...(showsHoldings ? formatHoldings(consumer) : formatLoad(consumer)),
      ];
      if (showsPeak) row.push(renderPeak(consumer));
      row.push(
        selector && [
          field !== "prefix" &&
            renderRowAction("Disconnect", escapeName(name), () => onDisconnect(selector), "danger"),
          renderRowAction("Limit", escapeName(name), () => onLimit(selector)),
        ],
      );
      return row;
    });
    const none = ranking.until_ms
      ? "Nothing was recorded in this period."
      : "No load in the last few seconds.";
    return renderCard(
      title,
      null,
      rows.length > 0 ? renderTable(headings, rows) : h("p", { class: "muted padded" }, none),
    );
  });
}

/**
 * Renders the first rows of each list as one table.
 * @param {Ranking} ranking
 * @param {Period} period
 * @param {number} rowsMax
 */
export function renderTopClients(ranking, period, rowsMax) {
  const rows = LISTS.flatMap(([list, , field]) =>
    (ranking[list] ?? [])
      .filter(({ name, load }) => name && load?.requests)
      .slice(0, rowsMax)
      .map((consumer) => [
        [h("span", { class: "muted" }, `${field} `), renderName(fromBase64(consumer.name))],
        formatLoad(consumer)[0],
        renderPeak(consumer),
      ]),
  );
  return renderCard(
    "Top clients",
    h("a", { href: formatRoute("clients", toParameters(period)) }, "All clients of this period"),
    rows.length > 0
      ? renderTable(["Client", ">Requests/s", ">Peak on one member"], rows)
      : h("p", { class: "muted padded" }, "No request was recorded in this period."),
  );
}
