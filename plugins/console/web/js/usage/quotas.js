// SPDX-License-Identifier: Apache-2.0
// The storage quotas of prefixes with their usage, and the dialogs that change them.
import { read, write } from "../api/http.js";
import { mayAdminister } from "../api/session.js";
import { fromBase64, hasPrefix, toBase64 } from "../lib/bytes.js";
import { formatBytes, formatCount } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { formatExactSize, parseLimitSize } from "../lib/size.js";
import { escapeName, parseEscapes } from "../lib/text.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, updateChildren } from "../ui/dom.js";
import { describeError } from "../ui/states.js";
import {
  ACTIONS,
  renderBadge,
  renderBar,
  renderButton,
  renderCard,
  renderField,
  renderFieldRow,
  renderInput,
  renderRowAction,
  renderTable,
} from "../ui/widgets.js";

/**
 * @typedef {object} Quota
 * @property {string} [prefix]
 * @property {boolean} [each_child]
 * @property {boolean} [report_only]
 * @property {string} [keys]
 * @property {string} [keys_max]
 * @property {string} [bytes]
 * @property {string} [bytes_max]
 * @property {string} [history_bytes]
 */

const SHARE_HIGH = 0.8;

/**
 * @param {(count: number) => string} format
 * @param {string} used
 * @param {string} [limit]
 */
function renderUsage(format, used = "0", limit) {
  if (!limit) return format(Number(used));
  const share = Number(used) / Number(limit);
  const text = `${format(Number(used))} of ${format(Number(limit))}`;
  return h("span", { class: "measure" }, text, renderBar(share, share > SHARE_HIGH ? "bad" : "info"));
}

/** @param {Quota} quota */
const describeScope = ({ prefix, each_child }) =>
  `${each_child ? "each child of " : ""}${prefix ? escapeName(fromBase64(prefix)) : "all keys"}`;

/** @param {Quota} quota */
const renderScope = (quota) =>
  h("p", {}, "The quota of ", h("span", { class: "name" }, describeScope(quota)));

/**
 * Opens the dialog for a new quota if `quota` has no limit, and otherwise for changing it.
 * @param {Quota} quota
 * @param {Quota[]} quotas
 */
function confirmQuota(quota, quotas) {
  const isNew = !quota.keys_max && !quota.bytes_max;
  const prefix = renderInput(escapeName(fromBase64(quota.prefix)), { placeholder: "All keys" });
  const eachChild = h("input", { type: "checkbox" });
  const keys = renderInput(quota.keys_max ?? "", {
    inputmode: "numeric",
    pattern: "\\d{1,18}",
    placeholder: "No limit",
  });
  const bytes = renderInput(quota.bytes_max ? formatExactSize(BigInt(quota.bytes_max)) : "", {
    placeholder: "No limit",
  });
  const reportOnly = h("input", { type: "checkbox", checked: quota.report_only });
  return confirmAction({
    title: isNew ? "Add a quota" : "Change this quota",
    body: [
      isNew
        ? [
            renderField("Key prefix", prefix),
            h("label", { class: "check" }, eachChild, "Limit each child of the prefix separately"),
          ]
        : renderScope(quota),
      renderFieldRow(renderField("Keys", keys), renderField("Size, such as 100MiB", bytes)),
      h("label", { class: "check" }, reportOnly, "Report only, and refuse no write"),
    ],
    action: "Save",
    isHarmless: true,
    isChecked: true,
    async run(check) {
      const scope = isNew
        ? { prefix: toBase64(parseEscapes(prefix.value)), each_child: eachChild.checked }
        : quota;
      if (
        isNew &&
        quotas.some(
          ({ prefix = "", each_child = false }) => prefix === scope.prefix && each_child === scope.each_child,
        )
      )
        throw new Error("this quota exists already. Choose Change in its row");
      const limits = {
        keys_max: BigInt(keys.value),
        bytes_max: bytes.value.trim() ? parseLimitSize(bytes.value) : 0n,
      };
      if (!limits.keys_max && !limits.bytes_max) throw new Error("enter a number of keys, a size or both");
      await write("keyway/quotas/set", {
        prefix: scope.prefix,
        each_child: scope.each_child,
        report_only: reportOnly.checked,
        ...limits,
        check,
      });
      return "Quota saved";
    },
  });
}

/** @param {Quota} quota */
const confirmRemoval = (quota) =>
  confirmAction({
    title: "Remove this quota?",
    body: [renderScope(quota), h("p", { class: "muted" }, "No key is deleted. Other quotas still apply.")],
    action: "Remove quota",
    isChecked: true,
    async run(check) {
      await write("keyway/quotas/remove", { prefix: quota.prefix, each_child: quota.each_child, check });
      return "Quota removed";
    },
  });

/**
 * @param {Quota[]} quotas
 * @param {Uint8Array} openPrefix Only the quotas that can apply to its keys are shown.
 * @param {() => unknown} refresh
 */
function renderQuotas(quotas, openPrefix, refresh) {
  const rows = quotas.flatMap((quota) => {
    const prefix = fromBase64(quota.prefix);
    if (!hasPrefix(prefix, openPrefix) && !hasPrefix(openPrefix, prefix)) return [];
    const subject = `quota of ${describeScope(quota)}`;
    const row = [
      h(
        "span",
        { class: "row" },
        h(
          "a",
          { href: formatRoute("usage", { prefix }) },
          prefix.length > 0 ? renderName(prefix) : "All keys",
        ),
        quota.each_child && renderBadge("Each child, the fullest shown"),
        quota.report_only && renderBadge("Report only"),
      ),
      renderUsage(formatCount, quota.keys, quota.keys_max),
      renderUsage(formatBytes, quota.bytes, quota.bytes_max),
      formatBytes(Number(quota.history_bytes ?? 0)),
      [
        renderRowAction("Change", subject, () => confirmQuota(quota, quotas).then(refresh)),
        renderRowAction("Remove", subject, () => confirmRemoval(quota).then(refresh), "danger"),
      ],
    ];
    return [row];
  });
  const headings = ["Prefix", ">Keys", ">Size", ">History"];
  if (!mayAdminister()) return rows.length > 0 && renderCard("Quotas", null, renderTable(headings, rows));
  const add = () => confirmQuota({ prefix: toBase64(openPrefix) }, quotas).then(refresh);
  return renderCard(
    "Quotas",
    renderButton("Add a quota", add, { icon: "plus" }),
    rows.length > 0
      ? renderTable([...headings, ACTIONS], rows)
      : h("p", { class: "muted padded" }, "No quota limits these keys, so they can fill the whole store."),
  );
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} openPrefix
 * @param {AbortSignal} signal
 */
export async function showQuotas(container, openPrefix, signal) {
  try {
    const { quotas = [] } = /** @type {{quotas?: Quota[]}} */ (
      await read("keyway/quotas/list", { history: true }, signal)
    );
    updateChildren(
      container,
      renderQuotas(quotas, openPrefix, () => showQuotas(container, openPrefix, signal)),
    );
  } catch (error) {
    const reason = h("p", { class: "muted padded" }, "The quotas cannot be listed. ", describeError(error));
    if (!signal.aborted) updateChildren(container, mayAdminister() && renderCard("Quotas", null, reason));
  }
}
