// SPDX-License-Identifier: Apache-2.0
// The deletions under a prefix that the store's history still has. It shows no values, so it cannot show a secret.
import { findClosedPrefix } from "../api/closed.js";
import { RevisionTimes } from "../api/times.js";
import { followChanges } from "../api/watch.js";
import { formatCount, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { repeat } from "../lib/tasks.js";
import { h, updateChildren } from "../ui/dom.js";
import { reloadView } from "../ui/navigation.js";
import { renderEmpty, renderError } from "../ui/states.js";
import { ACTIONS, renderTable } from "../ui/widgets.js";
import { renderEntryLink } from "./links.js";
import { renderWriteTime } from "./time.js";

/** @import { Version } from "../api/keys.js" */
/** @import { KeyRange } from "../api/session.js" */
/** @import { createLiveIndicator } from "./live.js" */
/**
 * @typedef {object} Deletion The keys that one revision deleted.
 * @property {Uint8Array[]} keys The first of them.
 * @property {number} count
 * @property {boolean} hasOpenKey One of them lies outside all closed prefixes, so it can be restored.
 */

const SHOWN_REVISIONS_MAX = 100;
const SHOWN_KEYS_MAX = 8;
const RENDER_INTERVAL_MS = 300;

/**
 * @param {Uint8Array} prefix
 * @param {bigint} revision
 * @param {Deletion} deletion
 * @param {RevisionTimes} times
 */
function renderDeletion(prefix, revision, { keys, count, hasOpenKey }, times) {
  const links = keys.map((key) =>
    h("div", {}, renderEntryLink({ key }, 0, { href: formatRoute("keys", { key, tab: "history" }) })),
  );
  const href = formatRoute("keys", { prefix, tab: "rewind", rev: revision - 1n, missing: "1" });
  return [
    renderWriteTime(times.get(revision)) ?? "–",
    [
      links,
      count > keys.length && h("div", { class: "muted" }, `and ${formatCount(count - keys.length)} more`),
    ],
    String(revision),
    hasOpenKey &&
      h(
        "a",
        { class: "button small", href, "aria-label": `Preview undo: revision ${revision}` },
        "Preview undo",
      ),
  ];
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} prefix
 * @param {KeyRange[]} ranges
 * @param {ReturnType<typeof createLiveIndicator>} live
 * @param {AbortSignal} signal
 */
export function showDeleted(container, prefix, ranges, live, signal) {
  /** @type {Map<bigint, Deletion>} The newest revision comes first. */
  let deletions = new Map();
  let [total, isDue] = [0, true];
  const times = new RevisionTimes();
  const [summary, table] = [h("span", { class: "muted" }), h("div")];

  /** @param {Version[]} changes */
  function onChanges(changes) {
    for (const { key, modRevision } of changes) {
      const deletion = deletions.get(modRevision) ?? { keys: [], count: 0, hasOpenKey: false };
      deletion.hasOpenKey ||= !findClosedPrefix(key);
      if (++deletion.count <= SHOWN_KEYS_MAX) deletion.keys.push(key);
      deletions.set(modRevision, deletion);
    }
    const sorted = [...deletions].sort(([left], [right]) => (left > right ? -1 : 1));
    deletions = new Map(sorted.slice(0, SHOWN_REVISIONS_MAX));
    total += changes.length;
    isDue = true;
  }

  function render() {
    const isCut = deletions.size === SHOWN_REVISIONS_MAX;
    // The server does not report the end of a replay, so a count of zero would prove nothing.
    summary.textContent =
      total === 0
        ? "Deletions since the last compaction"
        : `${formatPlural(total, "deletion")} since the last compaction.${isCut ? " The newest are shown." : ""}`;
    const rows = [...deletions].map(([revision, deletion]) =>
      renderDeletion(prefix, revision, deletion, times),
    );
    updateChildren(
      table,
      rows.length > 0
        ? renderTable(["Time", "Keys", ">Revision", ACTIONS], rows)
        : renderEmpty(
            "trash",
            "No deletion found so far",
            "Deleted keys appear here as the server finds them.",
          ),
    );
  }

  const watcher = { onChanges, onState: live.showState, onGap() {}, filters: ["NOPUT"] };
  const card = h("div", { class: "card" }, h("header", {}, summary), table);
  followChanges(ranges, 1n, signal, watcher).catch((error) => {
    live.showFailure(error);
    card.replaceChildren(renderError(error, reloadView));
  });
  container.append(card);
  void repeat(RENDER_INTERVAL_MS, signal, async () => {
    if (!isDue) return;
    isDue = false;
    render();
    if (await times.load([...deletions.keys()], signal)) render();
  });
}
