// SPDX-License-Identifier: Apache-2.0
// Searches keys and values on the server. The results hold no values, so they cannot show a secret.
import { closedChanges } from "../api/closed.js";
import { scanKeys } from "../api/keys.js";
import { session } from "../api/session.js";
import { EMPTY, encodeUtf8, fromBase64, hasPrefix, toBase64 } from "../lib/bytes.js";
import { formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { decodeText, escapeName, parseEscapes } from "../lib/text.js";
import { createAgeNote } from "../ui/age.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { renderIcon } from "../ui/icons.js";
import { navigate } from "../ui/navigation.js";
import { renderEmpty, renderError, renderLoading } from "../ui/states.js";
import { renderBadge, renderButton, renderTable } from "../ui/widgets.js";
import { renderEntryLink } from "./links.js";

/** @import { Entry } from "../api/keys.js" */
/** @import { Route } from "../lib/route.js" */

const TARGETS = [
  { name: "keys", label: "Keys", target: "KEYS" },
  { name: "values", label: "Values", target: "VALUES" },
  { name: "both", label: "Keys and values", target: "KEYS_AND_VALUES" },
];
// A search stops at either limit until the user continues it.
const ROUND_RESULTS = 100;
const ROUND_KEYS = 1_000_000;

/** @param {Route} route */
const findTarget = (route) => TARGETS.find(({ name }) => name === route.getText("in")) ?? TARGETS[0];

/**
 * Converts typed text to bytes. Text with a malformed escape is taken literally.
 * @param {string} text
 */
export function parseTyped(text) {
  try {
    return parseEscapes(text);
  } catch {
    return encodeUtf8(text);
  }
}

/** @param {AbortSignal} signal */
export function createSearchForm(signal) {
  let prefix = /** @type {Uint8Array} */ (EMPTY);
  const input = h("input", {
    type: "search",
    "aria-label": "Search",
    "aria-keyshortcuts": "/",
    spellcheck: "false",
    required: true,
  });
  const menu = h(
    "select",
    { "aria-label": "Search in" },
    TARGETS.map(({ name, label }) => h("option", { value: name }, label)),
  );
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    navigate(formatRoute("keys", { find: parseTyped(input.value), in: menu.value, prefix }));
  };
  /** @param {KeyboardEvent} event */
  const focusOnSlash = (event) => {
    if (event.key !== "/" || document.activeElement?.closest("input, textarea, select, dialog")) return;
    event.preventDefault();
    input.select();
  };
  document.addEventListener("keydown", focusOnSlash, { signal });
  const box = h(
    "div",
    { class: "search-box" },
    renderIcon("search"),
    input,
    h("kbd", { "aria-hidden": "true" }, "/"),
  );
  return {
    element: h(
      "form",
      { class: "search", role: "search", onsubmit },
      box,
      menu,
      h("button", { class: "button" }, "Search"),
    ),
    /** @param {Route} route */
    showRoute(route) {
      prefix = route.getBytes("prefix") ?? EMPTY;
      input.placeholder =
        prefix.length > 0 ? `Search under ${escapeName(prefix.subarray(0, 100))}` : "Search all keys";
      input.value = escapeName(route.getBytes("find") ?? "");
      if (input.value) menu.value = findTarget(route).name;
    },
  };
}

/**
 * Returns the text in lower case and in upper case, as far as the server takes these for different texts.
 * @param {Uint8Array} text
 */
function listOtherCases(text) {
  const typed = decodeText(text);
  /** @param {string} each */
  const foldAscii = (each) => each.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
  return [typed.toLowerCase(), typed.toUpperCase()].filter((other) => foldAscii(other) !== foldAscii(typed));
}

/**
 * @param {Uint8Array} text
 * @param {Uint8Array} prefix
 * @param {Route} route
 */
function renderScope(text, prefix, route) {
  const { name, label } = findTarget(route);
  const parameters = { find: text, in: name, prefix, secrets: route.getText("secrets") || undefined };
  const everywhere = h(
    "a",
    { href: formatRoute("keys", { ...parameters, prefix: undefined }) },
    "Search everywhere",
  );
  const includeSecrets = h(
    "a",
    { href: formatRoute("keys", { ...parameters, secrets: "1" }) },
    "Include them",
  );
  return h(
    "p",
    { class: "muted" },
    `${label} that contain this text, ignoring the case of A to Z. `,
    listOtherCases(text).map((find) => [
      h("a", { href: formatRoute("keys", { ...parameters, find }) }, "Search for ", renderName(find)),
      ". ",
    ]),
    prefix.length > 0 && ["Only keys under ", renderName(prefix), " are searched. ", everywhere, ". "],
    name !== "keys" &&
      !parameters.secrets && ["Values under secret prefixes are skipped. ", includeSecrets, "."],
  );
}

/**
 * @param {Uint8Array} text
 * @param {Uint8Array} prefix
 * @param {Route} route
 */
function createRequest(text, prefix, route) {
  const secretPrefixes = (session.config.secret_prefixes ?? []).filter(
    (secret) => hasPrefix(prefix, fromBase64(secret)) || hasPrefix(fromBase64(secret), prefix),
  );
  return {
    text: toBase64(text),
    target: findTarget(route).target,
    ignore_case: true,
    skip_value_prefixes: route.getText("secrets") ? [] : secretPrefixes,
  };
}

/**
 * Offers the next steps after a search without matches.
 * @param {Uint8Array} text
 * @param {Uint8Array} prefix
 * @param {Route} route
 */
function renderAlternatives(text, prefix, route) {
  const both = formatRoute("keys", { find: text, in: "both", prefix });
  const history = formatRoute("keys", { key: text, tab: "history" });
  return h(
    "div",
    { class: "row" },
    findTarget(route).name !== "both" && h("a", { class: "button", href: both }, "Search keys and values"),
    h("a", { class: "button", href: history }, "Look for a deleted key with this name"),
  );
}

/**
 * @param {Entry} entry
 * @param {RegExp} marked
 */
const renderMatch = (entry, marked) => [
  renderEntryLink(entry, 0, { marked: entry.keyMatches ? marked : undefined }),
  h(
    "span",
    { class: "row" },
    entry.keyMatches && renderBadge("Key"),
    entry.valueMatches && renderBadge("Value", "info"),
  ),
  String(entry.modRevision),
];

/**
 * Returns the pattern that finds the literal text in a result.
 * @param {Uint8Array} text
 */
function createMatcher(text) {
  return new RegExp(`(${decodeText(text.subarray(0, 1024)).replace(/[\\^$.*+?()[\]{}|]/g, "\\$&")})`, "i");
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} text
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showSearch(container, text, route, signal) {
  const prefix = route.getBytes("prefix") ?? EMPTY;
  const request = createRequest(text, prefix, route);
  const marked = createMatcher(text);
  const results = h("div", { class: "card" });
  /** @type {Entry[]} */
  const entries = [];
  let [examined, start, isRunning] = [0, "", false];
  const age = createAgeNote("Search again", signal);

  function render() {
    const rows = entries.map((entry) => renderMatch(entry, marked));
    const state = isRunning ? "Searching…" : start ? "More keys remain." : "The search is complete.";
    const none = isRunning
      ? renderLoading("Searching…")
      : renderEmpty(
          "search",
          start ? "No matches yet" : "No matches",
          "The text is literal and has no wildcards.",
          renderAlternatives(text, prefix, route),
        );
    updateChildren(
      results,
      rows.length > 0 ? renderTable(["Key", "Match in", ">Revision"], rows) : none,
      h(
        "footer",
        {},
        h(
          "span",
          { class: "muted", role: "status" },
          `Found ${entries.length} in ${formatPlural(examined, "key")}. ${state}`,
        ),
        !isRunning && start && renderButton("Continue", runRound),
      ),
    );
  }

  async function runRound() {
    const [resultsMax, examinedMax] = [entries.length + ROUND_RESULTS, examined + ROUND_KEYS];
    try {
      do {
        isRunning = true;
        render();
        const listing = await scanKeys(
          "find",
          prefix,
          { ...request, limit: resultsMax - entries.length, start },
          signal,
        );
        if (!start) age.setRevision(listing.revision);
        entries.push(...listing.entries);
        examined += listing.examined;
        start = listing.next;
      } while (start && entries.length < resultsMax && examined < examinedMax);
      isRunning = false;
      render();
    } catch (error) {
      setChildren(results, renderError(error, runRound));
    }
  }

  const title = h("h2", {}, "Search for ", renderName(text));
  setChildren(
    container,
    h("header", { class: "detail-header" }, h("div", {}, title, renderScope(text, prefix, route))),
    age.element,
    results,
  );
  closedChanges.addEventListener("change", () => isRunning || render(), { signal });
  void runRound();
}
