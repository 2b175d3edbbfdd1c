// SPDX-License-Identifier: Apache-2.0
// The dialog that confirms an action before it runs, and asks for its parameters.
import { Code, hasCode } from "../api/http.js";
import { h, renderMessage, setChildren } from "./dom.js";
import { renderFailure, renderNotice, showToast } from "./states.js";
import { renderButton } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/**
 * @typedef {object} Confirmation
 * @property {string} title
 * @property {Child} body It says what the action changes or removes, and may have fields.
 * @property {string} action The label of the button.
 * @property {string} [phrase] The text that the user must type first.
 * @property {boolean} [isHarmless] The action removes nothing.
 * @property {boolean} [isChecked] The request has the field `check`, with which the server may return a warning.
 * @property {(check: boolean) => Promise<string>} run Returns the message of success, which may be empty. If it throws,
 *   the dialog shows the error. `check` is false once the user has seen the warning about the present input.
 */

/** @param {string} text */
const renderWarning = (text) =>
  renderNotice("warn", h("strong", {}, "Nothing was changed yet. "), renderMessage(text));

/**
 * @param {HTMLElement} form
 * @param {HTMLElement} fallback
 */
function focusFirstField(form, fallback) {
  const field = form.querySelector("input:enabled, select, textarea");
  (field instanceof HTMLElement ? field : fallback).focus();
}

/** @param {HTMLDialogElement} dialog */
async function showUntilClosed(dialog) {
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
}

/**
 * Resolves when the dialog has closed, with true if the action succeeded.
 * @param {Confirmation} confirmation
 * @returns {Promise<boolean>}
 */
export function confirmAction({ title, body, action, phrase = "", isHarmless, isChecked, run }) {
  let [isRunning, hasSucceeded, hasWarned] = [false, false, false];
  const failure = h("div");
  const submit = h("button", { class: `button ${isHarmless ? "primary" : "danger solid"}` }, action);
  const input = h("input", {
    class: "mono",
    autocomplete: "off",
    spellcheck: "false",
    oninput: updateButtons,
  });
  const cancel = renderButton("Cancel", () => dialog.close());

  function updateButtons() {
    submit.disabled = isRunning || input.value !== phrase;
    submit.textContent = isRunning ? "Working…" : hasWarned ? `${action} anyway` : action;
    cancel.disabled = isRunning;
  }

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    isRunning = true;
    updateButtons();
    try {
      const message = await run(!hasWarned);
      if (message) showToast(message);
      hasSucceeded = true;
      dialog.close();
    } catch (error) {
      const warning = isChecked && hasCode(error, Code.ABORTED) ? error.message : "";
      hasWarned ||= warning !== "";
      setChildren(failure, warning ? renderWarning(warning) : renderFailure(error));
    }
    isRunning = false;
    updateButtons();
    if (dialog.open) focusFirstField(form, cancel);
  }

  function dropWarning() {
    if (!hasWarned) return;
    hasWarned = false;
    failure.replaceChildren();
    updateButtons();
  }

  const prompt = h("span", {}, "Type ", h("code", { class: "name" }, phrase), " to confirm");
  const form = h(
    "form",
    { class: "stack", onsubmit, oninput: dropWarning },
    h("h2", {}, title),
    body,
    phrase && h("label", { class: "field" }, prompt, input),
    failure,
    h("div", { class: "row end" }, cancel, submit),
  );
  const dialog = h("dialog", { "aria-label": title }, form);
  dialog.addEventListener("cancel", (event) => isRunning && event.preventDefault());
  updateButtons();
  const closed = showUntilClosed(dialog);
  focusFirstField(form, cancel);
  return closed.then(() => hasSucceeded);
}
