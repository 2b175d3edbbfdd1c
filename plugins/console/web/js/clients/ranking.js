// SPDX-License-Identifier: Apache-2.0
// The rankings of users, addresses and prefixes by their load.
import { mayAdminister } from "../api/session.js";
import { fromBase64 } from "../lib/bytes.js";
import { formatBytes, formatCompact } from "../lib/format.js";
import { decodeStrictly, escapeName } from "../lib/text.js";
import { h, renderName, renderText } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { ACTIONS, renderCard, renderRowAction, renderStats, renderTable } from "../ui/widgets.js";

/** @import { Selector } from "./limits.js" */
/** @typedef {Partial<Record<string, number>>} Load Rates per second, as in limits.proto. */
/** @typedef {{name?: string, load?: Load}} Consumer */
/** @typedef {{name?: string, error?: string, enforces_limits?: boolean, waiting_requests?: string}} MemberLoad */
/**
 * @typedef {object} Ranking
 * @property {Consumer[]} [users]
 * @property {Consumer[]} [addresses]
 * @property {Consumer[]} [prefixes]
 * @property {Load} [total]
 * @property {MemberLoad[]} [members]
 * @property {{id?: string, waiting_requests?: string}[]} [queues]
 */

const HEADINGS = [">Requests/s", ">Bytes/s", ">Visited keys/s", ">Watch bytes/s", ">Refused/s"];

/** @param {Load} load */
const formatLoad = ({
  requests = 0,
  request_bytes = 0,
  response_bytes = 0,
  visited_keys = 0,
  watch_bytes = 0,
  refused_requests = 0,
} = {}) => [
  formatCompact(requests),
  formatBytes(Math.round(request_bytes + response_bytes)),
  formatCompact(visited_keys),
  formatBytes(Math.round(watch_bytes)),
  formatCompact(refused_requests),
];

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
function renderMemberProblem({ name = "", error, enforces_limits }) {
  const subject = ["Member ", renderName(name)];
  if (error) return renderNotice("warn", subject, " is missing from the ranking: ", renderText(error));
  return !enforces_limits && renderNotice("warn", subject, " runs no plugin that enforces the limits.");
}

/** @param {Ranking} ranking */
export function renderTotals({ total, members = [] }) {
  const [requests, bytes, keys, watchBytes] = formatLoad(total);
  const waiting = members.reduce((sum, member) => sum + Number(member.waiting_requests ?? 0), 0);
  return [
    renderStats([
      ["Requests", requests, `per second, with ${formatCompact(waiting)} delayed now`],
      ["Bytes", bytes, "per second, in and out"],
      ["Visited keys", keys, "per second"],
      ["Watch traffic", watchBytes, "per second"],
    ]),
    h("div", { class: "stack tight" }, members.map(renderMemberProblem)),
  ];
}

/**
 * @param {Ranking} ranking
 * @param {(selector: Selector) => unknown} onLimit
 */
export function renderRankings({ users = [], addresses = [], prefixes = [] }, onLimit) {
  /** @type {[title: string, field: keyof Selector, unnamed: string, consumers: Consumer[]][]} */
  const lists = [
    ["Users", "user", "anonymous", users],
    ["Addresses", "address", "no address", addresses],
    ["Prefixes", "prefix", "no key", prefixes],
  ];
  return lists.map(([title, field, unnamed, consumers]) => {
    const rows = consumers.map(({ name = "", load }) => {
      const selector = toSelector(field, name);
      return [
        name ? renderName(fromBase64(name)) : h("em", { class: "muted" }, unnamed),
        ...formatLoad(load),
        selector && renderRowAction("Limit", escapeName(fromBase64(name)), () => onLimit(selector)),
      ];
    });
    const content =
      rows.length > 0
        ? renderTable(["Name", ...HEADINGS, ...(mayAdminister() ? [ACTIONS] : [])], rows)
        : h("p", { class: "muted padded" }, "No load in the last few seconds.");
    return renderCard(title, null, content);
  });
}
