// SPDX-License-Identifier: Apache-2.0
// Shows whether a view receives changes.
import { h, setChildren } from "../ui/dom.js";
import { describeError } from "../ui/states.js";

export function createLiveIndicator() {
  const element = h("span", { class: "health neutral", role: "status" }, "Connecting…");
  return {
    element,
    /** @param {boolean} isLive */
    showState(isLive) {
      element.className = `health ${isLive ? "good" : "warn"}`;
      element.textContent = isLive ? "Live" : "Reconnecting…";
    },
    /** @param {unknown} error */
    showFailure(error) {
      element.className = "health bad";
      setChildren(element, "No live updates. ", describeError(error));
    },
  };
}
