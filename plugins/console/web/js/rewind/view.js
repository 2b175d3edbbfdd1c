// SPDX-License-Identifier: Apache-2.0
// The view that returns a prefix to an earlier time or revision, after a preview.
import { cutToOpenRanges } from "../api/closed.js";
import { Code, hasCode } from "../api/http.js";
import { mayChange, toPrefixRange } from "../api/session.js";
import { findRevisionAt } from "../api/times.js";
import { isKubernetesKey } from "../decode/value.js";
import { renderClosedList } from "../keys/closed.js";
import { renderPreview } from "../keys/deletion.js";
import { describeVersion } from "../keys/describe.js";
import { renderEntryLink } from "../keys/links.js";
import { formatCount, formatDateTime, formatPlural, isUniqueLocalTime } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { quoteForShell } from "../lib/shell.js";
import { createSignalSequence } from "../lib/tasks.js";
import { escapeName } from "../lib/text.js";
import { createAgeNote } from "../ui/age.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, setChildren } from "../ui/dom.js";
import { navigate } from "../ui/navigation.js";
import { loadInto, renderEmpty, renderNotice } from "../ui/states.js";
import {
  renderBadge,
  renderButton,
  renderCard,
  renderField,
  renderStats,
  renderTable,
} from "../ui/widgets.js";
import { applySteps, findVanished, planRewind, readRevision, TooLargeError } from "./plan.js";
import { orderWrites } from "./rules.js";

/** @import { Route } from "../lib/route.js" */
/** @import { Outcome, Plan, Step } from "./plan.js" */
/** @typedef {{prefix: Uint8Array, revision: bigint, timeMs: number, isMissingOnly: boolean}} Target */

const SHOWN_STEPS_MAX = 200;
const CREATE = /** @type {const} */ (["Create", "good"]);
const CHANGE = /** @type {const} */ (["Change", "info"]);
const DELETE = /** @type {const} */ (["Delete", "bad"]);

/** @param {Step} step */
const classify = ({ earlier, current }) => (!current ? CREATE : earlier ? CHANGE : DELETE);

/**
 * @param {Target} target
 * @param {string[]} flags
 */
function renderCommand({ prefix, revision, timeMs, isMissingOnly }, ...flags) {
  const point = revision ? `--revision ${revision}` : `--time ${new Date(timeMs).toISOString()}`;
  const words = [point, ...(isMissingOnly ? ["--missing-only"] : []), ...flags, "--", quoteForShell(prefix)];
  // No shell can pass a zero byte, and a shortened prefix would select more keys.
  return h("code", {}, prefix.includes(0) ? "keywayctl rewind" : `keywayctl rewind ${words.join(" ")}`);
}

/** @param {Target} target */
function renderForm({ prefix, revision, timeMs, isMissingOnly }) {
  const time = h("input", { type: "datetime-local", step: 1 });
  const number = h("input", { inputmode: "numeric", pattern: "\\d{1,18}" });
  const missing = h("input", { type: "checkbox", checked: isMissingOnly });
  const checkTime = () =>
    time.setCustomValidity(
      !time.value || isUniqueLocalTime(time.value)
        ? ""
        : "The clocks change then, so this time occurs twice or never. Enter a revision instead.",
    );
  time.addEventListener("input", () => {
    number.value = "";
    checkTime();
  });
  number.addEventListener("input", () => {
    time.value = "";
    checkTime();
  });
  if (revision) number.value = String(revision);
  else if (timeMs) time.value = formatDateTime(timeMs).replace(" ", "T");
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const href = formatRoute("keys", {
      prefix,
      tab: "rewind",
      rev: number.value || undefined,
      time: time.value ? new Date(time.value).toISOString() : undefined,
      missing: missing.checked ? "1" : undefined,
    });
    navigate(href);
  };
  return h(
    "form",
    { class: "card padded stack", onsubmit },
    h("div", { class: "filters" }, renderField("Local time", time), renderField("Or revision", number)),
    h(
      "div",
      { class: "row spread" },
      h("label", { class: "check" }, missing, "Only restore deleted keys"),
      h("button", { class: "button primary" }, "Preview"),
    ),
  );
}

/**
 * Resolves with null if nothing was attempted.
 * @param {Target} target
 * @param {Plan} plan
 */
async function confirmRewind({ prefix, revision }, { steps, leased, deletions }) {
  const pending = orderWrites(steps);
  /** @type {Outcome} */
  const outcome = { previousRevision: 0n, conflicts: [], expired: [], leased, closed: [], vanished: [] };
  const progress = h("p", { class: "muted", role: "status" });
  const isHarmless = steps.every((step) => classify(step) === CREATE);
  const showProgress = () => {
    progress.textContent = `Done: ${formatCount(steps.length - pending.length)} of ${formatCount(steps.length)}.`;
  };
  await confirmAction({
    title: `Rewind ${formatPlural(steps.length, "key")}?`,
    body: [
      h("p", {}, "Keys under ", renderName(prefix), ` return to their state at revision ${revision}.`),
      h("p", {}, "The changes are ordinary writes, in several transactions. Watchers see them."),
      progress,
    ],
    phrase: isHarmless ? "" : escapeName(prefix) || "all keys",
    action: `Rewind ${formatPlural(steps.length, "key")}`,
    isHarmless,
    async run() {
      await applySteps(prefix, pending, deletions, outcome, showProgress);
      outcome.vanished = await findVanished(prefix, steps, outcome);
      const count = steps.length - outcome.conflicts.length - outcome.expired.length - outcome.closed.length;
      return `Rewound ${formatPlural(count, "key")}`;
    },
  });
  return pending.length < steps.length ? outcome : null;
}

/**
 * @param {string} text
 * @param {Step[]} steps
 */
const renderSkipped = (text, steps) =>
  steps.length > 0 &&
  renderNotice(
    "warn",
    h("p", {}, text),
    renderPreview(
      steps.map(({ key }) => key),
      steps.length,
      Infinity,
    ),
  );

/**
 * @param {Uint8Array} prefix
 * @param {Outcome} outcome
 */
const renderOutcome = (prefix, { previousRevision, conflicts, expired, leased, closed, vanished }) => [
  renderNotice(
    "neutral",
    `The state before this rewind is revision ${previousRevision}. `,
    h(
      "a",
      { href: formatRoute("keys", { prefix, tab: "rewind", rev: previousRevision }) },
      "Preview its undo",
    ),
  ),
  renderSkipped("These keys changed after the preview, and were left alone:", conflicts),
  renderSkipped("These keys were skipped, because their lease ended after the preview:", expired),
  renderSkipped("These keys were skipped, because they have a live lease:", leased),
  renderSkipped("These keys were skipped, because their prefix was closed after the preview:", closed),
  renderSkipped("These keys were restored, but have been deleted again:", vanished),
];

/** @param {Step[]} steps */
async function hasKubernetesObjects(steps) {
  for (const { key, earlier, current } of steps) {
    if (isKubernetesKey(key)) return true;
    for (const version of [earlier, current]) {
      if (version && (await describeVersion(version)).isKubernetes) return true;
    }
  }
  return false;
}

/**
 * @param {Target} target
 * @param {Plan} plan
 * @param {(outcome: Outcome) => void} onApplied
 * @returns {Promise<import("../ui/dom.js").Child>}
 */
async function renderPlan(target, plan, onApplied) {
  const { steps, expired, leased, closed } = plan;
  const skipped = [
    renderClosedList(
      "Closed prefixes are left alone. If one has moved, rewind it in its new cluster:",
      closed,
    ),
    renderSkipped("These keys are left out, because a client holds them with a live lease:", leased),
    renderSkipped("These keys are left out, because their lease has ended:", expired),
  ];
  if (steps.length === 0) {
    const explanation = `No key needs to change to match revision ${target.revision}.`;
    return [skipped, h("div", { class: "card" }, renderEmpty("check", "Nothing to rewind", explanation))];
  }
  const isKubernetes = await hasKubernetesObjects(steps);
  const rewind = async () => {
    const outcome = await confirmRewind(target, plan);
    if (outcome) onApplied(outcome);
  };
  const rows = steps.slice(0, SHOWN_STEPS_MAX).map((step) => {
    const [label, tone] = classify(step);
    const href = formatRoute("keys", { key: step.key, tab: "history", rev: step.earlier?.modRevision });
    return [renderBadge(label, tone), renderEntryLink(step, 0, { href })];
  });
  const rest = steps.length - rows.length;
  return [
    renderStats(
      [CREATE, CHANGE, DELETE].map((kind) => [
        `Keys to ${kind[0].toLowerCase()}`,
        formatCount(steps.filter((step) => classify(step) === kind).length),
      ]),
    ),
    skipped,
    isKubernetes &&
      renderNotice(
        "neutral",
        "The console does not write Kubernetes objects. Stop kube-controller-manager, and run ",
        renderCommand(target),
      ),
    renderCard(
      `Preview of revision ${target.revision}`,
      !isKubernetes &&
        cutToOpenRanges(toPrefixRange(target.prefix)).every(mayChange) &&
        renderButton("Rewind", rewind, { kind: "danger" }),
      renderTable(["Action", "Key"], rows),
      rest > 0 && h("footer", {}, h("span", { class: "muted" }, `and ${formatCount(rest)} more`)),
    ),
  ];
}

/**
 * @param {Target} target
 * @param {AbortSignal} signal
 * @param {(outcome: Outcome) => void} onApplied
 * @param {(revision: bigint) => void} onPlanned
 */
async function loadPreview(target, signal, onApplied, onPlanned) {
  if (!target.revision && target.timeMs > Date.now())
    return renderNotice("warn", "This time is in the future. Choose an earlier one.");
  const found = target.revision ? null : await findRevisionAt(target.timeMs, signal);
  const fromBackups = ["If you have backups, run ", renderCommand(target, "--from FOLDER_OR_URL")];
  if (found?.revision === 0n) {
    const oldest = found.oldestMs ? ` The oldest known time is ${formatDateTime(found.oldestMs)}.` : "";
    return renderNotice("warn", `The members know no revision at this time.${oldest} `, fromBackups);
  }
  if (found?.isExact === false) {
    const missing = target.isMissingOnly ? "1" : undefined;
    const href = formatRoute("keys", { prefix: target.prefix, tab: "rewind", rev: found.revision, missing });
    return renderNotice(
      "warn",
      `The exact revision at this time is unknown. Revision ${found.revision} may lack changes that were made after ${formatDateTime(found.untilMs)}. `,
      h("a", { href }, "Preview that revision"),
    );
  }
  const resolved = { ...target, revision: found?.revision ?? target.revision };
  try {
    const plan = await planRewind(resolved.prefix, resolved.revision, resolved.isMissingOnly, signal);
    onPlanned(plan.revision);
    return await renderPlan(resolved, plan, onApplied);
  } catch (error) {
    if (error instanceof TooLargeError)
      return renderNotice(
        "neutral",
        "This prefix is too large for the console. Run ",
        renderCommand(resolved),
      );
    if (!hasCode(error, Code.OUT_OF_RANGE)) throw error;
    const newest = await readRevision(target.prefix);
    if (resolved.revision > newest)
      return renderNotice(
        "warn",
        `Revision ${resolved.revision} does not exist yet. The store is at revision ${newest}.`,
      );
    return renderNotice(
      "warn",
      `The store's history does not include revision ${resolved.revision}. `,
      fromBackups,
    );
  }
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} prefix
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showRewind(container, prefix, route, signal) {
  const target = {
    prefix,
    revision: /^\d{1,18}$/.test(route.getText("rev")) ? BigInt(route.getText("rev")) : 0n,
    timeMs: Date.parse(route.getText("time")) || 0,
    isMissingOnly: Boolean(route.getText("missing")),
  };
  const [outcome, preview] = [h("div", { class: "stack" }), h("div", { class: "stack" })];
  const age = createAgeNote("Preview again", signal);
  container.append(renderForm(target), outcome, age.element, preview);
  const nextSignal = createSignalSequence(signal);
  /** @param {Outcome} [applied] */
  const load = (applied) => {
    if (applied) setChildren(outcome, renderOutcome(prefix, applied));
    preview.replaceChildren();
    age.setRevision(0n);
    const previewSignal = nextSignal();
    void loadInto(preview, previewSignal, () => loadPreview(target, previewSignal, load, age.setRevision));
  };
  if (target.revision || target.timeMs) load();
  else preview.append(renderEmpty("leases", "Choose a time or a revision", "The preview changes nothing."));
}
