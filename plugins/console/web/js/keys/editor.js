// SPDX-License-Identifier: Apache-2.0
// Creates or edits a key. A save fails if the key has changed since the editor read it.
import { isTransient } from "../api/http.js";
import { putKey, readKey } from "../api/keys.js";
import { mayChange, mayCreateUnder, toKeyRange } from "../api/session.js";
import { isKubernetesKey } from "../decode/value.js";
import { areEqual, EMPTY } from "../lib/bytes.js";
import { formatId } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { escapeName, parseEscapes } from "../lib/text.js";
import { h, setChildren } from "../ui/dom.js";
import { guardEdit, navigate } from "../ui/navigation.js";
import { loadInto, renderEmpty, renderFailure, renderNotice, showToast } from "../ui/states.js";
import { renderButton, renderField } from "../ui/widgets.js";
import { describeVersion, maskSecret } from "./describe.js";
import { renderPath } from "./links.js";
import { ValueInput } from "./value_input.js";
import { renderDiff } from "./viewer.js";

/** @import { Version } from "../api/keys.js" */

const KUBERNETES_REFUSAL = "Only the Kubernetes API server may write this object. Use kubectl.";
const PREFIX_REFUSAL = "Only the Kubernetes API server may write under /registry/. Use kubectl.";

class Editor {
  #feedback = h("div", { class: "stack", tabindex: -1 });
  #isDone = false;
  #submit = h("button", { class: "button primary" });
  /** @type {{key: Uint8Array, value: Uint8Array}[]} The writes whose responses were lost. */
  #unconfirmed = [];
  #base;
  #readKey;
  #input;

  /**
   * @param {Version | null} base The version that is edited, or null for a new key.
   * @param {() => Uint8Array} readKeyField
   * @param {string} cancelHref
   * @param {AbortSignal} signal
   */
  constructor(base, readKeyField, cancelHref, signal) {
    this.#base = base;
    this.#readKey = readKeyField;
    this.#input = new ValueInput(base?.value ?? EMPTY);
    const lease = base?.lease ? ` The key keeps its lease ${formatId(base.lease)}.` : "";
    const promise = base
      ? `Saving fails if the key has changed since revision ${base.modRevision}.`
      : "Saving fails if the key exists.";
    this.#submit.textContent = base ? "Save" : "Create key";
    const actions = h(
      "div",
      { class: "row" },
      this.#submit,
      h("a", { class: "button", href: cancelHref }, "Cancel"),
      h("span", { class: "muted" }, promise + lease),
    );
    this.element = h("form", { class: "stack" }, this.#input.element, actions, this.#feedback);
    this.element.addEventListener("submit", (event) => {
      event.preventDefault();
      void this.#save(base);
    });
    this.element.addEventListener("keydown", (event) => {
      if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) this.element.requestSubmit();
    });
    guardEdit(() => this.#isDirty(), signal);
  }

  focus() {
    this.#input.focus();
  }

  #isDirty() {
    try {
      return !this.#isDone && !areEqual(this.#input.readValue(), this.#base?.value ?? EMPTY);
    } catch {
      return true;
    }
  }

  /** @param {Uint8Array} key */
  #finish(key) {
    this.#isDone = true;
    navigate(formatRoute("keys", { key }));
  }

  /** @param {Version | null} expected */
  async #save(expected) {
    if (this.#submit.disabled) return;
    this.#submit.disabled = true;
    try {
      const [key, value] = [this.#readKey(), this.#input.readValue()];
      if (key.length === 0) throw new Error("the key must not be empty");
      if (isKubernetesKey(key)) throw new Error(PREFIX_REFUSAL);
      if ((await describeVersion({ key, value })).isKubernetes) throw new Error(KUBERNETES_REFUSAL);
      if (await this.#write(key, value, expected)) {
        showToast(this.#base ? "Saved" : "Created");
        return this.#finish(key);
      }
      setChildren(this.#feedback, await this.#renderConflict(key));
    } catch (error) {
      setChildren(this.#feedback, renderFailure(error));
    } finally {
      this.#submit.disabled = false;
    }
    this.#feedback.focus();
  }

  /**
   * Returns false if another client has changed the key. A value that this editor has written is no conflict.
   * @param {Uint8Array} key
   * @param {Uint8Array} value
   * @param {Version | null} expected
   * @returns {Promise<boolean>}
   */
  async #write(key, value, expected) {
    try {
      if (await putKey(key, value, expected)) return true;
    } catch (error) {
      if (isTransient(error)) this.#unconfirmed.push({ key, value });
      throw error;
    }
    const { version } = await readKey(key);
    if (!version) return false;
    const isOwn = this.#unconfirmed.some(
      (each) => areEqual(each.key, key) && areEqual(each.value, version.value),
    );
    if (areEqual(version.value, value)) return isOwn || this.#base !== null;
    return isOwn && this.#write(key, value, version);
  }

  /** @param {Uint8Array} key */
  async #renderConflict(key) {
    if (!this.#base) {
      const link = h("a", { href: formatRoute("keys", { key }) }, "open the existing key");
      return renderNotice(
        "bad",
        h("strong", {}, "This key already exists. "),
        "Choose another name, or ",
        link,
        ".",
      );
    }
    const { version } = await readKey(key);
    const title = version
      ? `Conflict: the key changed at revision ${version.modRevision}. `
      : "Conflict: the key was deleted. ";
    const mayOverwrite = !version || !(await describeVersion(version)).isKubernetes;
    const overwrite = renderButton(
      version ? "Overwrite with my value" : "Create it again",
      () => this.#save(version),
      { kind: "danger" },
    );
    return [
      renderNotice("bad", h("strong", {}, title), "Your edit was not saved, and is still in the editor."),
      version && (await renderDiff(key, this.#base.value, version.value, "The other change")),
      h(
        "div",
        { class: "row" },
        mayOverwrite && overwrite,
        renderButton("Discard my edit", () => this.#finish(key)),
      ),
    ];
  }
}

const renderRefusal = (
  explanation = "The console is in read-only mode, or your roles do not allow writing here.",
) => h("div", { class: "card" }, renderEmpty("lock", "Read-only", explanation));

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} key
 * @param {AbortSignal} signal
 */
export async function showEditor(container, key, signal) {
  /** @type {Editor | undefined} It outlives hiding a secret, so that the edit is kept. */
  let editor;
  await loadInto(container, signal, async () => {
    const { version } = await readKey(key, signal);
    const header = h("header", { class: "detail-header" }, h("h2", {}, renderPath(key)));
    if (!version)
      return [header, renderEmpty("file", "This key does not exist", "It may have been deleted.")];
    const description = await describeVersion(version);
    if (description.isKubernetes) return [header, renderRefusal(KUBERNETES_REFUSAL)];
    if (isKubernetesKey(key)) return [header, renderRefusal(PREFIX_REFUSAL)];
    if (!mayChange(toKeyRange(key))) return [header, renderRefusal()];
    const render = () =>
      (editor ??= new Editor(version, () => key, formatRoute("keys", { key }), signal)).element;
    return [header, maskSecret(description.isSecret, render)];
  });
  editor?.focus();
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} prefix
 * @param {AbortSignal} signal
 */
export function showCreator(container, prefix, signal) {
  const header = h("header", { class: "detail-header" }, h("h2", {}, "New key"));
  if (isKubernetesKey(prefix)) return setChildren(container, header, renderRefusal(PREFIX_REFUSAL));
  if (!mayCreateUnder(prefix)) return setChildren(container, header, renderRefusal());
  const placeholder = "/app/config/timeout";
  const field = h("input", {
    class: "mono",
    value: escapeName(prefix),
    placeholder,
    spellcheck: "false",
    required: true,
  });
  const editor = new Editor(null, () => parseEscapes(field.value), formatRoute("keys", { prefix }), signal);
  editor.element.prepend(renderField("Key", field));
  setChildren(container, header, editor.element);
  field.focus();
  field.setSelectionRange(field.value.length, field.value.length);
}
