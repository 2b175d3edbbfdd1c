// SPDX-License-Identifier: Apache-2.0
// The Keys page: a search form, the tree, and the view that the URL selects.
import { closedChanges, describeRules, findClosedPrefix, listClosedPrefixes } from "../api/closed.js";
import { monitor } from "../api/monitor.js";
import { toPrefixRange } from "../api/session.js";
import { renderClosedNotice } from "../keys/closed.js";
import { showCreator, showEditor } from "../keys/editor.js";
import { showKey } from "../keys/key.js";
import { renderPath } from "../keys/links.js";
import { showPrefix } from "../keys/prefix.js";
import { createSearchForm, showSearch } from "../keys/search.js";
import { KeyTree } from "../keys/tree.js";
import { EMPTY } from "../lib/bytes.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence } from "../lib/tasks.js";
import { h, setChildren, updateChildren } from "../ui/dom.js";
import { isIdle, reloadView } from "../ui/navigation.js";

/** @import { Route } from "../lib/route.js" */

/**
 * Keeps the notice current, and reloads the view when a close or a reopening changes what it can read.
 * @param {HTMLElement} notice
 * @param {Uint8Array} selected
 * @param {string} tab
 * @param {AbortSignal} signal
 */
function followClosedPrefixes(notice, selected, tab, signal) {
  const describe = () =>
    tab === "changes" || tab === "deleted"
      ? describeRules(listClosedPrefixes(toPrefixRange(selected)))
      : Boolean(findClosedPrefix(selected));
  const shown = describe();
  const update = () => {
    updateChildren(notice, renderClosedNotice(selected));
    if (describe() !== shown && isIdle()) reloadView();
  };
  closedChanges.addEventListener("change", update, { signal });
  monitor.addEventListener("poll", update, { signal });
  update();
}

/**
 * @param {HTMLElement} container
 * @param {Route} firstRoute
 * @param {AbortSignal} pageSignal
 */
export function showKeys(container, firstRoute, pageSignal) {
  const search = createSearchForm(pageSignal);
  const tree = new KeyTree(pageSignal);
  const pane = h("section", { class: "detail", "aria-label": "Selection", tabindex: -1 });
  const nextSignal = createSignalSequence(pageSignal);
  const root = h("a", { class: "tree-root", href: formatRoute("keys") }, "All keys");
  setChildren(
    container,
    h("header", { class: "keys-header" }, h("h1", {}, "Keys"), search.element),
    h("div", { class: "tree-pane" }, root, tree.element),
    pane,
  );

  /** @param {Route} route */
  function showView(route) {
    const signal = nextSignal();
    const [key, text, tab] = [route.getBytes("key"), route.getBytes("find"), route.getText("tab")];
    const prefix = route.getBytes("prefix") ?? EMPTY;
    const view = h("div", { class: "stack" });
    if (pane.contains(document.activeElement)) pane.focus({ preventScroll: true });
    const selected = key?.length ? key : prefix;
    const notice = h("div", { class: "closed-notice" });
    pane.replaceChildren(notice, view);
    pane.scrollTop = 0;
    // In a narrow window the whole page scrolls, and the tree gives way to a key, a search or a form.
    scrollTo(0, 0);
    container.classList.toggle("has-key", Boolean(key?.length));
    container.classList.toggle("has-task", Boolean(text?.length) || tab === "new");
    search.showRoute(route);
    tree.select(selected, !key?.length);
    followClosedPrefixes(notice, selected, tab, signal);
    if (findClosedPrefix(selected) && (key?.length || tab === "new"))
      return setChildren(view, h("header", { class: "detail-header" }, h("h2", {}, renderPath(selected))));
    if (text?.length) showSearch(view, text, route, signal);
    else if (key?.length && tab === "edit") void showEditor(view, key, signal);
    else if (key?.length) showKey(view, key, route, signal);
    else if (tab === "new") showCreator(view, prefix, signal);
    else showPrefix(view, prefix, route, signal);
  }

  showView(firstRoute);
  return showView;
}
