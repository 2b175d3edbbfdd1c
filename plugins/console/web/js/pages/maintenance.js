// SPDX-License-Identifier: Apache-2.0
// The Maintenance page: backups, compaction and defragmentation.
import { call, write } from "../api/http.js";
import { findServingMember, getMemberName, monitor } from "../api/monitor.js";
import { mayAdminister, session } from "../api/session.js";
import { renderBackups } from "../cluster/backups.js";
import { followReport } from "../cluster/report.js";
import { formatBytes, formatCount, formatPlural } from "../lib/format.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderButton, renderCard, renderFacts, renderField, renderPageHeader } from "../ui/widgets.js";

/** @import { Route } from "../lib/route.js" */

const DEFRAGMENT_TIMEOUT_MS = 3_600_000;

function getRevisions() {
  const compacted = BigInt(findServingMember()?.figures?.compact_revision ?? 0);
  return { current: BigInt(monitor.report?.header?.revision ?? 0), oldest: compacted > 1n ? compacted : 1n };
}

/**
 * @param {bigint} kept The number of revisions before the current one that stay readable.
 * @param {HTMLElement} feedback
 */
async function confirmCompaction(kept, feedback) {
  await monitor.pollCluster();
  if (!monitor.report) return;
  const { current, oldest } = getRevisions();
  const revision = current - kept;
  const reason = `There is nothing to compact: the history has only ${formatPlural(current - oldest, "earlier revision")}.`;
  setChildren(feedback, revision <= oldest && renderNotice("neutral", reason));
  if (revision <= oldest) return;
  await confirmAction({
    title: `Compact to revision ${revision}?`,
    body: [
      renderNotice(
        "warn",
        `This permanently deletes the history of ${formatPlural(revision - oldest, "revision")}, from ${oldest} to ${revision - 1n}.`,
      ),
      h(
        "p",
        {},
        "Current values stay. Replaced and deleted values from those revisions cannot be restored. Watchers that are further behind must list their keys again.",
      ),
    ],
    phrase: String(revision),
    action: "Compact",
    async run() {
      await write("kv/compaction", { revision });
      return `Compacted to revision ${revision}`;
    },
  });
}

function confirmDefragmentation() {
  const member = findServingMember();
  return confirmAction({
    title: "Defragment this member?",
    body: h(
      "p",
      {},
      "Member ",
      renderName(member ? getMemberName(member) : location.host),
      " rewrites its store. It keeps serving and loses no data, but its disk is busy meanwhile.",
    ),
    action: "Defragment",
    isHarmless: true,
    async run() {
      await call("maintenance/defragment", {}, { timeoutMs: DEFRAGMENT_TIMEOUT_MS });
      return "Defragmentation finished";
    },
  });
}

/** @param {HTMLElement} facts */
function renderCompaction(facts) {
  const kept = h("input", {
    inputmode: "numeric",
    pattern: "\\d{1,18}",
    title: "A whole number",
    value: 1000,
    required: true,
  });
  const feedback = h("div", { role: "status" });
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    void confirmCompaction(BigInt(kept.value), feedback);
  };
  const form = h(
    "form",
    { class: "row bottom", onsubmit },
    renderField("Earlier revisions to keep", kept),
    h("button", { class: "button danger" }, "Compact…"),
  );
  const explanation = h(
    "p",
    { class: "muted" },
    "Every write keeps the previous value as history. Compaction deletes old history, so that its space can be reused.",
  );
  return renderCard(
    "Compaction",
    null,
    h("div", { class: "padded stack" }, explanation, facts, mayAdminister() && form, feedback),
  );
}

/** @param {HTMLElement} facts */
function renderDefragmentation(facts) {
  const explanation = [
    "Defragmentation returns free space to the file system. It acts on the member that serves this page. For all members, run ",
    h("code", {}, "keywayctl defrag --cluster"),
    ".",
  ];
  const action = mayAdminister() && h("div", {}, renderButton("Defragment…", confirmDefragmentation));
  return renderCard(
    "Defragmentation",
    null,
    h("div", { class: "padded stack" }, h("p", { class: "muted" }, explanation), facts, action),
  );
}

/**
 * @param {HTMLElement} container
 * @param {Route} _route
 * @param {AbortSignal} signal
 */
export function showMaintenance(container, _route, signal) {
  const [backups, history, space] = [h("div"), h("div"), h("div")];
  const tasks = h(
    "div",
    { class: "columns even", hidden: true },
    renderCompaction(history),
    renderDefragmentation(space),
  );
  const reason = session.config.read_only
    ? "The console is in read-only mode."
    : "Only an administrator can run these tasks.";
  setChildren(
    container,
    renderPageHeader("Maintenance", "Backups, history and disk space."),
    !mayAdminister() && renderNotice("neutral", reason),
    backups,
    tasks,
  );
  followReport(
    backups,
    signal,
    () => {
      const { current, oldest } = getRevisions();
      const member = findServingMember();
      const [size, used] = [Number(member?.status?.dbSize ?? 0), Number(member?.status?.dbSizeInUse ?? 0)];
      updateChildren(
        history,
        renderFacts([
          ["Current revision", formatCount(current)],
          ["Oldest revision", formatCount(oldest)],
        ]),
      );
      updateChildren(
        space,
        renderFacts([
          ["Member", member && renderName(getMemberName(member))],
          ["On disk", formatBytes(size)],
          ["Free inside the store", formatBytes(Math.max(0, size - used))],
        ]),
      );
      return renderBackups(signal);
    },
    tasks,
  );
}
