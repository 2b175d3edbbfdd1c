// SPDX-License-Identifier: Apache-2.0
// The dialog that confirms an action before it runs, and asks for its parameters.
import { h, setChildren } from "./dom.js";
import { renderFailure, showToast } from "./states.js";
import { renderButton } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/**
 * @typedef {object} Confirmation
 * @property {string} title
 * @property {Child} body It says what the action changes or removes, and may have fields.
 * @property {string} action The label of the button.
 * @property {string} [phrase] The text that the user must type first.
 * @property {boolean} [isHarmless] The action removes nothing.
 * @property {() => Promise<string>} run Returns the message of success. If it throws, the dialog shows the error.
 */

/**
 * Resolves when the dialog has closed, with true if the action succeeded.
 * @param {Confirmation} confirmation
 * @returns {Promise<boolean>}
 */
export function confirmAction({ title, body, action, phrase = "", isHarmless, run }) {
  let [isRunning, hasSucceeded] = [false, false];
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
    submit.textContent = isRunning ? "Working…" : action;
    cancel.disabled = isRunning;
  }

  /** @param {Event} event */
  async function onsubmit(event) {
    event.preventDefault();
    isRunning = true;
    updateButtons();
    try {
      showToast(await run());
      hasSucceeded = true;
      dialog.close();
    } catch (error) {
      setChildren(failure, renderFailure(error));
    }
    isRunning = false;
    updateButtons();
    if (dialog.open) focusFirstField();
  }

  function focusFirstField() {
    const field = form.querySelector("input:enabled, select, textarea");
    (field instanceof HTMLElement ? field : cancel).focus();
  }

  const prompt = h("span", {}, "Type ", h("code", { class: "name" }, phrase), " to confirm");
  const form = h(
    "form",
    { class: "stack", onsubmit },
    h("h2", {}, title),
    body,
    phrase && h("label", { class: "field" }, prompt, input),
    failure,
    h("div", { class: "row end" }, cancel, submit),
  );
  const dialog = h(
    "dialog",
    { "aria-label": title, oncancel: (event) => isRunning && event.preventDefault() },
    form,
  );
  updateButtons();
  document.body.append(dialog);
  dialog.showModal();
  focusFirstField();
  return new Promise((resolve) => {
    dialog.addEventListener("close", () => {
      dialog.remove();
      resolve(hasSucceeded);
    });
  });
}
