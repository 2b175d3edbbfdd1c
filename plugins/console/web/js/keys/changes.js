// SPDX-License-Identifier: Apache-2.0
// The feed of changes under a prefix. It shows no values, so it cannot show a secret.
import { followChanges } from "../api/watch.js";
import { formatBytes, formatClock, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { h, updateChildren } from "../ui/dom.js";
import { renderEmpty } from "../ui/states.js";
import { renderBadge, renderButton, renderTable } from "../ui/widgets.js";
import { renderEntryLink } from "./links.js";

/** @import { Version } from "../api/keys.js" */
/** @import { KeyRange } from "../api/session.js" */
/** @import { createLiveIndicator } from "./live.js" */
/** @typedef {{key: Uint8Array, revision: bigint, number: bigint, size: number, timeMs: number}} Change */

const SHOWN_CHANGES_MAX = 100;
const RENDER_INTERVAL_MS = 300;

/** @param {Change} change */
const renderChange = ({ key, revision, number, size, timeMs }) => [
  h("span", { class: "muted" }, formatClock(timeMs)),
  number === 0n
    ? renderBadge("Deleted", "bad")
    : number === 1n
      ? renderBadge("Created", "good")
      : renderBadge("Updated", "info"),
  renderEntryLink({ key }, 0, { href: formatRoute("keys", { key, tab: "history", rev: revision }) }),
  String(revision),
  number > 0n && formatBytes(size),
];

/**
 * @param {HTMLElement} container
 * @param {KeyRange[]} ranges
 * @param {ReturnType<typeof createLiveIndicator>} live
 * @param {AbortSignal} signal
 */
export function showChanges(container, ranges, live, signal) {
  /** @type {Change[]} */
  let shown = [];
  let [count, rendered, hasGap, isPaused] = [0, "", false, true];
  const nextSignal = createSignalSequence(signal);
  const [summary, table] = [h("span", { class: "muted" }), h("div")];

  /** @param {Version[]} changes */
  function onChanges(changes) {
    const timeMs = Date.now();
    const newest = changes.slice(-SHOWN_CHANGES_MAX).map(({ key, modRevision, number, value }) => ({
      key,
      revision: modRevision,
      number,
      size: value.length,
      timeMs,
    }));
    shown = [...newest.reverse(), ...shown].slice(0, SHOWN_CHANGES_MAX);
    count += changes.length;
  }

  function togglePause() {
    const watchSignal = nextSignal();
    isPaused = !isPaused;
    pause.textContent = isPaused ? "Resume" : "Pause";
    live.element.hidden = isPaused;
    hasGap ||= isPaused;
    if (isPaused) return;
    const watcher = { onChanges, onState: live.showState, onGap: () => (hasGap = true) };
    followChanges(ranges, 0n, watchSignal, watcher).catch((error) => {
      hasGap = true;
      live.showFailure(error);
    });
  }

  const pause = renderButton("", togglePause);
  togglePause();
  container.append(h("div", { class: "card" }, h("header", {}, summary, pause), table));
  void repeat(RENDER_INTERVAL_MS, signal, async () => {
    if (rendered === `${count} ${hasGap}`) return;
    rendered = `${count} ${hasGap}`;
    const limit = count > shown.length ? ` The newest ${shown.length} are shown.` : "";
    summary.textContent = `${formatPlural(count, "change")} received.${limit}${hasGap ? " Some may have been missed." : ""}`;
    const waiting = renderEmpty(
      "leases",
      "Waiting for changes",
      "Writes and deletions under this prefix appear here as they happen.",
    );
    updateChildren(
      table,
      count === 0
        ? waiting
        : renderTable(["Time", "Change", "Key", ">Revision", ">Size"], shown.map(renderChange)),
    );
  });
}
