// SPDX-License-Identifier: Apache-2.0
// The view of a prefix: its contents, live changes, deleted keys and rewind. The empty prefix is the overview of the store.
import { findClosedPrefix, isClosedRange, listClosedPrefixes } from "../api/closed.js";
import { Code, hasCode } from "../api/http.js";
import { scanKeys } from "../api/keys.js";
import { findServingMember, listMembers, monitor, summarizeHealth } from "../api/monitor.js";
import { cutToPermissions, mayChange, mayCreateUnder, session, toPrefixRange } from "../api/session.js";
import { isKubernetesKey } from "../decode/value.js";
import { concatBytes, EMPTY, listAncestors } from "../lib/bytes.js";
import { formatBytes, formatCount, formatPercent, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { escapeName } from "../lib/text.js";
import { showRewind } from "../rewind/view.js";
import { h, setChildren, updateChildren } from "../ui/dom.js";
import { renderIcon } from "../ui/icons.js";
import { navigate } from "../ui/navigation.js";
import { describeError, loadInto, renderEmpty, renderError, renderNotice } from "../ui/states.js";
import { renderBar, renderButton, renderStats, renderTable, renderTabs } from "../ui/widgets.js";
import { showChanges } from "./changes.js";
import { renderClosedList } from "./closed.js";
import { showDeleted } from "./deleted.js";
import { confirmPrefixDeletion } from "./deletion.js";
import { listExpanded } from "./levels.js";
import { renderEntryLink, renderPath } from "./links.js";
import { createLiveIndicator } from "./live.js";
import { parseTyped } from "./search.js";

/** @import { Listing } from "../api/keys.js" */
/** @import { Route } from "../lib/route.js" */

const PAGE_ENTRIES = 100;
const TABS = new Map([
  ["", "Contents"],
  ["changes", "Live changes"],
  ["deleted", "Deleted keys"],
  ["rewind", "Rewind"],
]);

/** @param {Uint8Array} prefix */
const renderCreateLink = (prefix) =>
  mayCreateUnder(prefix) &&
  !isKubernetesKey(prefix) &&
  h(
    "a",
    { class: "button primary", href: formatRoute("keys", { prefix, tab: "new" }) },
    renderIcon("plus"),
    "New key",
  );

/** @param {Listing} listing The first page of the top level. */
function renderOverview({ entries, next, revision }) {
  const member = findServingMember();
  const counted = entries.reduce((sum, entry) => sum + entry.count, 0);
  const total = next && session.identity.is_admin ? member?.figures?.keys : undefined;
  const keys = total === undefined ? `${formatCount(counted)}${next ? "+" : ""}` : formatCount(total);
  const [used, quota] = [Number(member?.status?.dbSizeInUse ?? 0), Number(member?.status?.dbSizeQuota ?? 0)];
  const compacted = member?.figures?.compact_revision ?? 0;
  /** @type {Parameters<typeof renderStats>[0]} */
  const stats = [
    ["Keys", keys, session.identity.is_admin ? "in the store" : "that you may read"],
    [
      "Revision",
      formatCount(revision),
      member && (compacted > 0 ? `history from ${formatCount(compacted)}` : "never compacted"),
    ],
  ];
  if (quota > 0) {
    const health = summarizeHealth();
    stats.push(["Size", formatBytes(used), `${formatPercent(used / quota)} of ${formatBytes(quota)}`]);
    stats.push([
      "Cluster",
      h("a", { class: `health ${health.tone}`, href: formatRoute("cluster") }, health.text),
      formatPlural(listMembers().length, "member"),
    ]);
  }
  return renderStats(stats);
}

/**
 * @param {Uint8Array} prefix
 * @param {Listing} listing
 */
function renderEntries(prefix, { entries }) {
  const largest = Math.max(1, ...entries.map((entry) => entry.count));
  const hasPrefixes = entries.some((entry) => entry.isPrefix);
  // A prefix in the URL can end inside a name.
  const levelLength = listAncestors(prefix).at(-1)?.length ?? 0;
  const rows = entries.map((entry) => [
    renderEntryLink(entry, levelLength),
    hasPrefixes
      ? entry.isPrefix &&
        h("span", { class: "measure" }, formatCount(entry.count), renderBar(entry.count / largest))
      : String(entry.modRevision),
    formatBytes(entry.size),
  ]);
  return renderTable(["Name", hasPrefixes ? ">Keys" : ">Modified at revision", ">Size"], rows);
}

/**
 * @param {Uint8Array} prefix
 * @param {boolean} isFiltered
 */
function renderNoKeys(prefix, isFiltered) {
  if (isFiltered)
    return renderEmpty("search", "No such names", "No name in this level starts with that text.");
  if (prefix.length > 0 || !session.identity.is_admin) {
    return renderEmpty("folder", "No keys here", "No key that you may read starts with this prefix.");
  }
  const hint = ["Create the first key here, or run ", h("code", {}, "keywayctl put greeting hello"), "."];
  return renderEmpty("keys", "The store is empty", hint);
}

/**
 * Renders a permission error with a prefix field, because a deeper prefix may be readable. Rethrows other errors.
 * @param {unknown} error
 */
function renderDenial(error) {
  if (!hasCode(error, Code.PERMISSION_DENIED)) throw error;
  const label = "Open a prefix that you may read";
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    const typed = /** @type {HTMLFormElement} */ (event.target).querySelector("input")?.value ?? "";
    navigate(formatRoute("keys", { prefix: parseTyped(typed) }));
  };
  const input = h("input", { type: "search", "aria-label": label, placeholder: `${label}, such as /app/` });
  return [h("header", {}, h("form", { class: "grow", onsubmit }, input)), renderError(error)];
}

/**
 * @param {HTMLElement} container
 * @param {HTMLElement} overview
 * @param {Uint8Array} prefix
 * @param {Route} route
 * @param {(isEmpty: boolean) => void} onListed
 * @param {AbortSignal} signal
 */
function showContents(container, overview, prefix, route, onListed, signal) {
  const name = route.getBytes("name");
  const start = /^[\w+/]*={0,2}$/.test(route.getText("start")) ? route.getText("start") : "";
  const isTop = prefix.length === 0 && !name && !start;
  /** @type {Listing | undefined} */
  let top;
  const showOverview = () => top && updateChildren(overview, renderOverview(top));
  monitor.addEventListener("report", showOverview, { signal });

  const label = "Name starts with…";
  const filter = h("input", {
    type: "search",
    "aria-label": label,
    placeholder: label,
    value: escapeName(name ?? ""),
  });
  /** @param {Event} event */
  const onsubmit = (event) => {
    event.preventDefault();
    navigate(formatRoute("keys", { prefix, name: filter.value ? parseTyped(filter.value) : undefined }));
  };
  const filterBar = h("header", { hidden: !name }, h("form", { class: "grow", onsubmit }, filter));
  const table = h("div");
  container.append(h("div", { class: "card" }, filterBar, table));
  if (name) filter.focus();

  const render = async () => {
    const request = { limit: PAGE_ENTRIES, start };
    const listing = await (isTop
      ? listExpanded(prefix, request, signal)
      : scanKeys("list", concatBytes([prefix, name ?? EMPTY]), request, signal));
    if (isTop) top = listing;
    onListed(listing.entries.length === 0 && !listing.next && !name && !start);
    showOverview();
    if (listing.next || start) filterBar.hidden = false;
    const pager = [
      start && h("a", { class: "button", href: formatRoute("keys", { prefix, name }) }, "First page"),
      listing.next &&
        h(
          "a",
          { class: "button", href: formatRoute("keys", { prefix, name, start: listing.next }) },
          "Next page",
        ),
    ];
    const content =
      listing.entries.length > 0 ? renderEntries(prefix, listing) : renderNoKeys(prefix, Boolean(name));
    return [content, (start || listing.next) && h("footer", {}, pager)];
  };
  monitor.refreshOnRevision(signal, () => loadInto(table, signal, () => render().catch(renderDenial)));
}

/**
 * Shows the live changes or the deleted keys, as far as the caller can watch the prefix.
 * @param {HTMLElement} container
 * @param {Uint8Array} prefix
 * @param {string} tab
 * @param {ReturnType<typeof createLiveIndicator>} live
 * @param {AbortSignal} signal
 */
function showFeed(container, prefix, tab, live, signal) {
  const ranges = cutToPermissions(toPrefixRange(prefix), "READ");
  const closed = ranges.filter(isClosedRange).flatMap(listClosedPrefixes);
  container.append(renderClosedList("This view leaves out the closed prefixes:", closed) || "");
  live.element.hidden = ranges.every(isClosedRange);
  if (ranges.length === 0)
    container.append(
      renderEmpty("lock", "No permission", "Your roles allow reading no key with this prefix."),
    );
  if (live.element.hidden) return;
  if (tab === "changes") showChanges(container, ranges, live, signal);
  else showDeleted(container, prefix, ranges, live, signal);
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} prefix
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showPrefix(container, prefix, route, signal) {
  // A closed prefix still lists its keys, but refuses the other views.
  const tabs = new Map([...TABS].slice(0, findClosedPrefix(prefix) ? 1 : TABS.size));
  const tab = tabs.has(route.getText("tab")) ? route.getText("tab") : "";
  const overview = h("div");
  const remove = () =>
    confirmPrefixDeletion(prefix).catch((error) =>
      setChildren(overview, renderNotice("bad", describeError(error))),
    );
  const actions = h("div", { class: "row" });
  const showActions = (isEmpty = false) => {
    const mayDelete = prefix.length > 0 && !isEmpty && mayChange(toPrefixRange(prefix));
    updateChildren(
      actions,
      renderCreateLink(prefix),
      mayDelete && renderButton("Delete all", remove, { kind: "danger", icon: "trash" }),
    );
  };
  showActions();
  if (tab) monitor.addEventListener("revision", () => showActions(), { signal });
  const live = tab === "changes" || tab === "deleted" ? createLiveIndicator() : null;
  setChildren(
    container,
    h(
      "header",
      { class: "detail-header" },
      h("h2", {}, prefix.length > 0 ? renderPath(prefix) : "All keys"),
      actions,
    ),
    overview,
    renderTabs(
      "Views of the prefix",
      [...tabs].map(([name, label]) => [
        label,
        formatRoute("keys", { prefix, tab: name || undefined }),
        name === tab,
      ]),
      live?.element,
    ),
  );
  if (live) showFeed(container, prefix, tab, live, signal);
  else if (tab === "rewind") showRewind(container, prefix, route, signal);
  else showContents(container, overview, prefix, route, showActions, signal);
}
