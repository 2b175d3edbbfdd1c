// SPDX-License-Identifier: Apache-2.0
// Ends the session's token on the server, and reports the result.
import { call, Code, hasCode } from "../api/http.js";
import { h, setChildren } from "./dom.js";
import { describeError, renderEmpty, renderLoading } from "./states.js";
import { renderButton } from "./widgets.js";

/**
 * Shows its progress in the container, and resolves with a sentence about the token. After a failure, the user chooses
 * between another attempt and leaving the token valid.
 * @param {HTMLElement} container
 * @param {string} token
 * @returns {Promise<string>}
 */
export async function endToken(container, token) {
  setChildren(container, renderLoading("Logging out…"));
  try {
    const { is_ended } = /** @type {{is_ended?: boolean}} */ (await call("keyway/logout", {}, { token }));
    if (!is_ended) return "A token of this kind cannot be ended, so it stays valid until it expires.";
  } catch (error) {
    // An invalid token has expired, or was ended by an attempt whose response was lost.
    if (!hasCode(error, Code.UNAUTHENTICATED)) return offerRetry(container, token, error);
  }
  return "The token is no longer valid.";
}

/**
 * @param {HTMLElement} container
 * @param {string} token
 * @param {unknown} error
 * @returns {Promise<string>}
 */
const offerRetry = (container, token, error) =>
  new Promise((resolve) => {
    const retry = renderButton("Try again", () => resolve(endToken(container, token)), { kind: "primary" });
    const skip = renderButton("Continue anyway", () => resolve("The token may stay valid until it expires."));
    const actions = h("div", { class: "row" }, retry, skip);
    setChildren(
      container,
      renderEmpty("alert", "The token may still be valid", describeError(error), actions),
    );
    retry.focus();
  });
