// SPDX-License-Identifier: Apache-2.0
// Describes stored values, and masks the secret ones.
import { ApiError, Code } from "../api/http.js";
import { isSecretKey } from "../api/session.js";
import { PROTOBUF_MAGIC } from "../decode/kubernetes.js";
import { describeValue } from "../decode/value.js";
import { hasPrefix } from "../lib/bytes.js";
import { h, setChildren } from "../ui/dom.js";
import { renderEmpty } from "../ui/states.js";
import { renderButton } from "../ui/widgets.js";

/** @import { Schema } from "../decode/kubernetes.js" */
/** @import { Description } from "../decode/value.js" */
/** @import { Child } from "../ui/dom.js" */

/** @type {Schema | undefined} It is loaded for the first Kubernetes object. */
let schema;

/** @returns {Promise<Schema>} */
async function fetchSchema() {
  try {
    return await (await fetch("data/kubernetes-schema.json")).json();
  } catch {
    throw new ApiError(Code.UNAVAILABLE, "the Kubernetes schema could not be loaded");
  }
}

/**
 * @param {{key: Uint8Array, value: Uint8Array}} version
 * @returns {Promise<Description>}
 */
export async function describeVersion({ key, value }) {
  if (hasPrefix(value, PROTOBUF_MAGIC)) schema ??= await fetchSchema();
  const description = describeValue(key, value, schema ?? { kinds: {}, messages: [] });
  return { ...description, isSecret: description.isSecret || isSecretKey(key) };
}

/**
 * Keeps secret content out of the page until the user asks for it. Every view that shows a value goes through here.
 * @param {boolean} isSecret
 * @param {() => Child} render
 */
export function maskSecret(isSecret, render) {
  if (!isSecret) return render();
  const container = h("div", { class: "secret" });
  /** @param {boolean} isRevealed */
  const show = (isRevealed) => {
    const toggle = renderButton(isRevealed ? "Hide" : "Reveal", () => show(!isRevealed).focus());
    const hidden = () =>
      renderEmpty("lock", "This value is secret", "It stays hidden until you reveal it.", toggle);
    setChildren(
      container,
      isRevealed ? [h("div", { class: "secret-bar" }, "This value is secret.", toggle), render()] : hidden(),
    );
    return toggle;
  };
  show(false);
  return container;
}
