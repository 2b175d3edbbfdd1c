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

/** Returns whether the view can be replaced without losing the user's input, or interrupting an action. */
export const isIdle = () => !hasUnsavedEdit?.() && !document.querySelector("dialog");

export const mayLeave = () => !hasUnsavedEdit?.() || confirm("Discard your unsaved changes?");

/**
 * Records a choice within the current view in its URL.
 * @param {string} href
 */
export const replaceUrl = (href) => history.replaceState(null, "", href);

/** @param {string} href The current view's own URL reloads it. */
export function navigate(href) {
  if (href === location.hash) reloadView();
  else location.hash = href;
}

/**
 * Makes a link to the current view reload it, which the browser does not do.
 * @param {MouseEvent} event
 */
export function reloadOnOwnLink({ target, ctrlKey, metaKey, shiftKey }) {
  const link = target instanceof Element ? target.closest("a") : null;
  if (link?.href === location.href && !ctrlKey && !metaKey && !shiftKey) reloadView();
}

export const reloadView = () => dispatchEvent(new HashChangeEvent("hashchange"));
