// SPDX-License-Identifier: Apache-2.0
// Tells the age of a result that the page does not renew by itself.
import { closedChanges } from "../api/closed.js";
import { monitor } from "../api/monitor.js";
import { session } from "../api/session.js";
import { formatClock } from "../lib/format.js";
import { h } from "./dom.js";
import { reloadView } from "./navigation.js";
import { renderButton } from "./widgets.js";

/**
 * Returns a line that appears once the store is newer than the result, and a function that records each result.
 * @param {string} action The label of the button that repeats the view.
 * @param {AbortSignal} signal
 */
export function createAgeNote(action, signal) {
  const text = h("span", { class: "muted" });
  const element = h("div", { class: "row spread", hidden: true }, text, renderButton(action, reloadView));
  let [shownRevision, hasOtherRules] = [0n, false];
  const update = () => {
    const hasChanged = hasOtherRules || BigInt(session.identity.header?.revision ?? 0) > shownRevision;
    element.hidden = shownRevision === 0n || !hasChanged;
  };
  closedChanges.addEventListener("change", () => (hasOtherRules = true), { signal });
  monitor.addEventListener("poll", update, { signal });
  return {
    element,
    /** @param {bigint} revision That of the result, or 0 if none is shown. */
    setRevision(revision) {
      [shownRevision, hasOtherRules] = [revision, false];
      text.textContent = `This result is from ${formatClock(Date.now())}. The store has changed since then.`;
      update();
    },
  };
}
