// SPDX-License-Identifier: Apache-2.0
// The view of one key, which follows its changes.
import { readKey } from "../api/keys.js";
import { mayChange, toKeyRange } from "../api/session.js";
import { followChanges } from "../api/watch.js";
import { isKubernetesKey } from "../decode/value.js";
import { formatId } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { h, setChildren, updateChildren } from "../ui/dom.js";
import { renderIcon } from "../ui/icons.js";
import { reloadView, replaceUrl } from "../ui/navigation.js";
import { loadInto, renderEmpty, renderNotice } from "../ui/states.js";
import { renderBadge, renderButton, renderFacts, renderTabs } from "../ui/widgets.js";
import { confirmKeyDeletion } from "./deletion.js";
import { describeVersion } from "./describe.js";
import { HistoryView } from "./history.js";
import { renderPath } from "./links.js";
import { createLiveIndicator } from "./live.js";
import { renderValue } from "./viewer.js";

/** @import { Version } from "../api/keys.js" */
/** @import { Description } from "../decode/value.js" */
/** @import { Route } from "../lib/route.js" */

/** Changes of a busy key are shown together at this interval. */
const RENDER_INTERVAL_MS = 200;

/**
 * @param {Uint8Array} key
 * @param {Version | null} version
 * @param {Description | null} description
 */
function renderHeader(key, version, description) {
  const mayEdit = version && !description?.isKubernetes && mayChange(toKeyRange(key));
  const title = h("header", { class: "detail-header" }, h("h2", {}, renderPath(key)));
  if (!version || !description) return title;
  const edit = h(
    "a",
    { class: "button", href: formatRoute("keys", { key, tab: "edit" }) },
    renderIcon("edit"),
    "Edit",
  );
  const remove = renderButton("Delete", () => confirmKeyDeletion(version), { kind: "danger", icon: "trash" });
  // A foreign value under the Kubernetes prefix can still be deleted.
  const actions = isKubernetesKey(key) ? [remove] : [edit, remove];
  title.append(h("div", { class: "row" }, mayEdit ? actions : renderBadge("Read-only")));
  const leaseId = formatId(version.lease);
  const facts = renderFacts([
    ["Format", description.label],
    ["Version", String(version.number)],
    ["Modified", `revision ${version.modRevision}`],
    ["Created", `revision ${version.createRevision}`],
    [
      "Lease",
      version.lease
        ? h("a", { class: "mono", href: formatRoute("leases", { id: leaseId }) }, leaseId)
        : "none",
    ],
  ]);
  return h("div", { class: "stack" }, title, facts);
}

/** @param {Uint8Array} key */
function renderMissing(key) {
  const history = h(
    "a",
    { class: "button", href: formatRoute("keys", { key, tab: "history" }) },
    "Show history",
  );
  const explanation =
    "It was never written, or it has been deleted. A deleted key stays in the history until compaction.";
  return h("div", { class: "card" }, renderEmpty("file", "This key does not exist", explanation, history));
}

/**
 * @param {HTMLElement} container
 * @param {Uint8Array} key
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showKey(container, key, route, signal) {
  const isHistory = route.getText("tab") === "history";
  const [header, body] = [h("div"), h("div", { class: "stack" })];
  const live = createLiveIndicator();
  let preferred = route.getText("as");

  /** @param {string} syntax */
  const onChoose = (syntax) => replaceUrl(formatRoute("keys", { key, as: (preferred = syntax) }));

  /** @param {Version | null} version */
  async function showVersion(version) {
    const description = version && (await describeVersion(version));
    updateChildren(header, renderHeader(key, version, description));
    if (isHistory) return;
    if (!version || !description) return setChildren(body, renderMissing(key));
    const reason =
      "Change this object with kubectl. A write here would bypass the validation of the API server.";
    const focusedLabel = body.contains(document.activeElement) && document.activeElement?.textContent;
    setChildren(
      body,
      renderValue(version, description, { preferred, onChoose }),
      description.isKubernetes && renderNotice("neutral", reason),
    );
    [...body.querySelectorAll("button")]
      .find((button) => button.textContent === focusedLabel)
      ?.focus({ preventScroll: true });
  }

  /**
   * @param {bigint} revision
   * @param {HistoryView | null} history
   */
  function followKey(revision, history) {
    /** @type {Version[]} */
    let pending = [];
    const showPending = () => {
      const latest = pending[pending.length - 1];
      history?.addChanges(pending);
      showVersion(latest.number > 0n ? latest : null).catch(live.showFailure);
      pending = [];
    };
    /** @param {Version[]} changes */
    const onChanges = (changes) => {
      if (pending.length === 0) setTimeout(showPending, RENDER_INTERVAL_MS);
      pending = history ? pending.concat(changes) : changes;
    };
    const watcher = { onChanges, onGap: reloadView, onState: live.showState };
    followChanges([toKeyRange(key)], revision + 1n, signal, watcher).catch(live.showFailure);
  }

  void loadInto(container, signal, async () => {
    const current = await readKey(key, signal);
    await showVersion(current.version);
    followKey(
      current.revision,
      isHistory ? new HistoryView(body, key, current, route.getText("rev"), signal) : null,
    );
    const tabs = renderTabs(
      "Views of the key",
      [
        ["Value", formatRoute("keys", { key }), !isHistory],
        ["History", formatRoute("keys", { key, tab: "history" }), isHistory],
      ],
      live.element,
    );
    return [header, tabs, body];
  });
}
