// SPDX-License-Identifier: Apache-2.0
// Moves between views, and asks before an unsaved edit is lost.

/** @type {(() => boolean) | null} */
let hasUnsavedEdit = null;

/**
 * @param {() => boolean} isDirty
 * @param {AbortSignal} signal The guard ends with this signal.
 */
export function guardEdit(isDirty, signal) {
  hasUnsavedEdit = isDirty;
  signal.addEventListener("abort", () => (hasUnsavedEdit = null));
  addEventListener("beforeunload", (event) => isDirty() && event.preventDefault(), { signal });
}

export const mayLeave = () => !hasUnsavedEdit?.() || confirm("Discard your unsaved changes?");

/**
 * Records a choice within the current view in its URL.
 * @param {string} href
 */
export const replaceUrl = (href) => history.replaceState(null, "", href);

/** @param {string} href */
export function navigate(href) {
  location.hash = href;
}

export const reloadView = () => dispatchEvent(new HashChangeEvent("hashchange"));
