// SPDX-License-Identifier: Apache-2.0
// The login form.
import { isTransient } from "../api/http.js";
import { logInWithPassword, logInWithToken } from "../api/session.js";
import { h, setChildren } from "./dom.js";
import { describeError, renderNotice } from "./states.js";
import { renderButton, renderField } from "./widgets.js";

const QUORUM_ADVICE =
  " The member may be down, or the cluster may have no leader. A password login needs a leader, but a token or a client certificate does not.";

const isEncryptedOrLocal = () =>
  location.protocol === "https:" || /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/.test(location.hostname);

/**
 * Shows the form in the container, and resolves after a successful login.
 * @param {HTMLElement} container
 * @param {string} reason
 * @returns {Promise<void>}
 */
export function requestLogin(container, reason) {
  const name = h("input", {
    autocomplete: "username",
    autocapitalize: "off",
    spellcheck: "false",
    required: true,
  });
  const password = h("input", { type: "password", autocomplete: "current-password", required: true });
  const token = h("input", { type: "password", autocomplete: "off", required: true });
  const fields = h("div", { class: "stack" });
  const failure = h("div");
  const submit = h("button", { class: "button primary" }, "Log in");
  const toggle = renderButton("", () => showFields(!token.isConnected), { kind: "quiet" });

  /** @param {boolean} usesToken */
  function showFields(usesToken) {
    setChildren(
      fields,
      usesToken
        ? renderField("Token", token)
        : [renderField("User", name), renderField("Password", password)],
    );
    toggle.textContent = usesToken ? "Use a password instead" : "Use a token instead";
    failure.replaceChildren();
    (usesToken ? token : name).focus();
  }

  return new Promise((resolve) => {
    /** @param {Event} event */
    async function onsubmit(event) {
      event.preventDefault();
      submit.disabled = true;
      try {
        await (token.isConnected
          ? logInWithToken(token.value.trim())
          : logInWithPassword(name.value, password.value));
        container.replaceChildren();
        resolve();
      } catch (error) {
        const advice = isTransient(error) && !token.isConnected && QUORUM_ADVICE;
        setChildren(failure, renderNotice("bad", describeError(error), advice));
        submit.disabled = false;
        (token.isConnected ? token : password).select();
      }
    }
    const warning =
      "This connection is not encrypted. Others on the network can read your password and your data. Use TLS.";
    const form = h(
      "form",
      { class: "gate-card stack", onsubmit },
      h("img", { src: "icon.svg", alt: "", width: 40, height: 40 }),
      h("div", {}, h("h1", {}, "Log in to Keyway"), h("p", { class: "muted" }, reason)),
      !isEncryptedOrLocal() && renderNotice("warn", warning),
      [fields, failure, submit, toggle],
    );
    setChildren(container, form);
    showFields(false);
  });
}
