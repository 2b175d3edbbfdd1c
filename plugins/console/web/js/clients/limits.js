// SPDX-License-Identifier: Apache-2.0
// The table of rate limits, and the dialogs that change them.
import { write } from "../api/http.js";
import { mayAdminister } from "../api/session.js";
import { fromBase64, toBase64 } from "../lib/bytes.js";
import { formatBytes, formatCount, formatDuration } from "../lib/format.js";
import { formatExactSize, parseLimitSize } from "../lib/size.js";
import { escapeName, parseEscapes } from "../lib/text.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName } from "../ui/dom.js";
import {
  ACTIONS,
  renderBadge,
  renderButton,
  renderCard,
  renderField,
  renderFieldRow,
  renderInput,
  renderRowAction,
  renderSelect,
  renderTable,
} from "../ui/widgets.js";

/** @import { Ranking } from "./ranking.js" */
/** @typedef {{user?: string, address?: string, prefix?: string}} Selector The prefix is in base64. */
/**
 * @typedef {object} Limit
 * @property {Selector} selector
 * @property {string} [requests_per_second]
 * @property {string} [bytes_per_second]
 * @property {keyof typeof PRIORITIES} [priority]
 * @property {boolean} [exempt]
 * @property {boolean} [block]
 * @property {string} [queue_requests]
 * @property {string} [expires_ms]
 * @property {string} [id]
 * @property {string} [remaining_ms]
 */

const PRIORITIES = { UNSET: "Default", LOW: "Low", NORMAL: "Normal", HIGH: "High" };
const EXPIRIES = { 0: "Never", 900_000: "In 15 minutes", 3_600_000: "In an hour", 86_400_000: "In a day" };

/**
 * @param {Selector} selector
 * @returns {[label: string, value: string | Uint8Array][]}
 */
function listConditions({ user = "", address = "", prefix }) {
  /** @type {[string, string | Uint8Array][]} */
  const conditions = [
    ["user", user],
    ["address", address],
    ["prefix", fromBase64(prefix)],
  ];
  return conditions.filter(([, value]) => value.length > 0);
}

/** @param {Selector} selector */
const describeSelector = (selector) =>
  listConditions(selector)
    .map(([label, value]) => `${label} ${escapeName(value)}`)
    .join(", ");

/** @param {Selector} selector */
export const renderSelector = (selector) =>
  listConditions(selector).map(([label, value]) =>
    h("div", {}, h("span", { class: "muted" }, `${label} `), renderName(value)),
  );

/**
 * @param {Selector} left
 * @param {Selector} right
 */
const areSame = (left, right) =>
  left.user === right.user && left.address === right.address && left.prefix === right.prefix;

/**
 * Opens the dialog for a new rule, or for the rule that has this selector.
 * @param {Selector} selector
 * @param {Limit[]} limits
 */
export function confirmLimit(selector, limits) {
  const old = limits.find((limit) => areSame(limit.selector, selector));
  const user = renderInput(selector.user ?? "");
  const address = renderInput(selector.address ?? "");
  const prefix = renderInput(escapeName(fromBase64(selector.prefix)));
  const requests = renderInput(old?.requests_per_second ?? "", {
    inputmode: "numeric",
    pattern: "\\d{1,18}",
  });
  const bytes = renderInput(old?.bytes_per_second ? formatExactSize(BigInt(old.bytes_per_second)) : "");
  bytes.placeholder = "10MiB";
  const priority = renderSelect(PRIORITIES);
  priority.value = old?.priority ?? "UNSET";
  const expiry = renderSelect({ ...EXPIRIES, ...(old?.expires_ms ? { keep: "As before" } : {}) });
  expiry.value = old?.expires_ms ? "keep" : "0";
  const exempt = h("input", { type: "checkbox", checked: old?.exempt });
  const block = h("input", { type: "checkbox", checked: old?.block });
  return confirmAction({
    title: old ? "Change this limit" : "Add a limit",
    body: [
      old
        ? h("div", {}, renderSelector(selector))
        : [
            h(
              "p",
              { class: "muted" },
              "The rule applies to the requests that match every field that you fill in.",
            ),
            renderFieldRow(renderField("User", user), renderField("Address or network", address)),
            renderField("Key prefix", prefix),
          ],
      renderFieldRow(renderField("Requests per second", requests), renderField("Bytes per second", bytes)),
      renderFieldRow(renderField("Priority", priority), renderField("Expires", expiry)),
      h("label", { class: "check" }, exempt, "Exempt from less specific rules"),
      h("label", { class: "check" }, block, "Block these requests entirely"),
      h("p", { class: "muted" }, "Each member allows these rates. Requests above them are delayed."),
    ],
    action: "Save",
    isHarmless: true,
    isChecked: true,
    async run(check) {
      const typed = {
        user: user.value,
        address: address.value.trim(),
        prefix: toBase64(parseEscapes(prefix.value)),
      };
      const allowance = {
        requests_per_second: requests.value || 0,
        bytes_per_second: bytes.value.trim() ? parseLimitSize(bytes.value) : 0,
        priority: priority.value,
        exempt: exempt.checked,
      };
      const limit = {
        selector: old ? selector : typed,
        ...(block.checked ? { block: true } : allowance),
        queue_requests: old?.queue_requests,
        expires_ms: expiry.value === "keep" ? old?.expires_ms : 0,
      };
      await write("keyway/limits/set", { limit, expires_in_ms: Number(expiry.value) || 0, check });
      return "Limit saved";
    },
  });
}

/** @param {Selector} selector */
const confirmRemoval = (selector) =>
  confirmAction({
    title: "Remove this limit?",
    body: [
      h("div", {}, renderSelector(selector)),
      h("p", {}, "The requests that it delays continue at once."),
    ],
    action: "Remove limit",
    async run() {
      await write("keyway/limits/remove", { selector });
      return "Limit removed";
    },
  });

/**
 * @param {Limit[]} limits
 * @param {Ranking} ranking
 * @param {() => unknown} refresh
 */
export function renderLimits(limits, { queues = [], until_ms }, refresh) {
  const rows = limits.map((limit) => {
    const { selector, requests_per_second, bytes_per_second, priority, remaining_ms } = limit;
    const subject = describeSelector(selector);
    return [
      [
        renderSelector(selector),
        limit.exempt && renderBadge("Exempt", "info"),
        limit.block && renderBadge("Blocked", "bad"),
      ],
      priority ? PRIORITIES[priority] : "–",
      remaining_ms ? `in ${formatDuration(Math.ceil(Number(remaining_ms) / 1000))}` : "Never",
      requests_per_second ? formatCount(BigInt(requests_per_second)) : "–",
      bytes_per_second ? formatBytes(Number(bytes_per_second)) : "–",
      until_ms ? "–" : formatCount(BigInt(queues.find(({ id }) => id === limit.id)?.waiting_requests ?? 0)),
      [
        renderRowAction("Change", subject, () => confirmLimit(selector, limits).then(refresh)),
        renderRowAction("Remove", subject, () => confirmRemoval(selector).then(refresh), "danger"),
      ],
    ];
  });
  const headings = ["Applies to", "Priority", "Expires", ">Requests/s", ">Bytes/s", ">Delayed now"];
  return renderCard(
    "Limits",
    mayAdminister() &&
      renderButton("Add a limit", () => confirmLimit({}, limits).then(refresh), { icon: "plus" }),
    rows.length > 0
      ? renderTable([...headings, ...(mayAdminister() ? [ACTIONS] : [])], rows)
      : h(
          "p",
          { class: "muted padded" },
          "No client is limited. Under overload, members still share their time fairly.",
        ),
  );
}
