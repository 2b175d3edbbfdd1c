// SPDX-License-Identifier: Apache-2.0
// Loading, empty and error states, notices and toasts.
import { Code, hasCode, isLeaderless, isTransient } from "../api/http.js";
import { session } from "../api/session.js";
import { sleep } from "../lib/tasks.js";
import { h, renderMessage, updateChildren } from "./dom.js";
import { renderIcon } from "./icons.js";
import { renderButton } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { IconName } from "./icons.js" */
/** @import { Tone } from "./widgets.js" */

const TOAST_MS = 4000;
const RETRY_DELAY_MS = 2000;

/** @param {string} label */
export const renderLoading = (label = "Loading…") =>
  h("div", { class: "state loading", role: "status" }, h("span", { class: "spinner" }), label);

/**
 * @param {IconName} icon
 * @param {string} title
 * @param {Child} explanation
 * @param {Child} [action]
 */
export const renderEmpty = (icon, title, explanation, action) =>
  h("div", { class: "state" }, renderIcon(icon), h("h3", {}, title), h("p", {}, explanation), action);

/**
 * @param {Tone} tone
 * @param {Child[]} content
 */
export function renderNotice(tone, ...content) {
  const icon = tone === "good" ? "check" : tone === "warn" || tone === "bad" ? "alert" : "info";
  const attributes = { class: `notice ${tone}`, role: tone === "bad" ? "alert" : undefined };
  return h("div", attributes, renderIcon(icon), h("div", {}, content));
}

/**
 * Returns the message of an error as a sentence.
 * @param {unknown} error
 */
export function describeError(error) {
  const message = (error instanceof Error ? error.message : String(error)).replace(
    /^(etcdserver|keyway): /,
    "",
  );
  // A message may start with the name of an option or a file, whose case matters.
  const sentence = message.replace(/^[a-z](?=[a-z]*[:,]?(?: |$))/, (letter) => letter.toUpperCase());
  return renderMessage(message.endsWith(".") ? sentence : `${sentence}.`);
}

/**
 * @param {unknown} error
 * @param {() => unknown} [retry]
 */
export function renderError(error, retry) {
  if (hasCode(error, Code.PERMISSION_DENIED)) {
    const source = session.identity.is_admin
      ? "An access policy denies"
      : "Your roles or an access policy deny";
    return renderEmpty("lock", "No permission", [`${source} this view. `, describeError(error)]);
  }
  if (hasCode(error, Code.FAILED_PRECONDITION))
    return renderEmpty(
      "lock",
      "The cluster refused this request",
      describeError(error),
      retry && renderButton("Retry", retry),
    );
  if (isTransient(error) && isLeaderless()) {
    return renderEmpty(
      "cluster",
      "Waiting for a leader",
      "This view needs a quorum.",
      retry && renderButton("Retry", retry),
    );
  }
  const advice = isTransient(error) && " The member may be down, or the cluster may have no leader.";
  return renderEmpty(
    "alert",
    "The request failed",
    [describeError(error), advice],
    retry && renderButton("Retry", retry),
  );
}

/**
 * Renders the failure of a request that changes something.
 * @param {unknown} error
 */
export const renderFailure = (error) =>
  renderNotice(
    "bad",
    describeError(error),
    isTransient(error) && " The change may or may not have been applied.",
  );

/**
 * @param {HTMLElement} container
 * @param {unknown} error
 */
function markStale(container, error) {
  if (container.querySelector(":scope > .stale")) return;
  const notice = renderNotice("warn", h("strong", {}, "This is out of date. "), describeError(error));
  notice.classList.add("stale");
  container.prepend(notice);
}

/**
 * Fills a container with the result of a request, or with its error. During an outage or a new login it keeps what the
 * container shows below a warning, and repeats the request.
 * @param {HTMLElement} container
 * @param {AbortSignal} signal
 * @param {() => Promise<Child>} render
 * @returns {Promise<void>}
 */
export async function loadInto(container, signal, render) {
  if (!container.hasChildNodes()) container.append(renderLoading());
  while (!signal.aborted) {
    try {
      const content = await render();
      if (signal.aborted) return;
      container.querySelector(":scope > .stale")?.remove();
      updateChildren(container, content);
      container.dataset.loaded = "true";
      return;
    } catch (error) {
      if (signal.aborted) return;
      if (!isTransient(error) && !hasCode(error, Code.UNAUTHENTICATED)) {
        return updateChildren(
          container,
          renderError(error, () => loadInto(container, signal, render)),
        );
      }
      if (container.dataset.loaded) markStale(container, error);
      else updateChildren(container, renderError(error));
      await sleep(RETRY_DELAY_MS, signal);
    }
  }
}

/** @param {string} message */
export function showToast(message) {
  const toast = h("div", { class: "toast" }, renderIcon("check"), message);
  document.getElementById("toasts")?.replaceChildren(toast);
  setTimeout(() => toast.remove(), TOAST_MS);
}
