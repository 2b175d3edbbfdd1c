// SPDX-License-Identifier: Apache-2.0
// The Clients page: which users, addresses and prefixes cause the load, and the limits on them.
import { call, isLeaderless } from "../api/http.js";
import { session } from "../api/session.js";
import { confirmLimit, renderLimits } from "../clients/limits.js";
import { renderRankings, renderTotals } from "../clients/ranking.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { h, setChildren } from "../ui/dom.js";
import { replaceUrl } from "../ui/navigation.js";
import { loadInto, renderEmpty } from "../ui/states.js";
import { renderField, renderPageHeader, renderSelect } from "../ui/widgets.js";

/** @import { Limit } from "../clients/limits.js" */
/** @import { Ranking } from "../clients/ranking.js" */
/** @import { Route } from "../lib/route.js" */

const REFRESH_INTERVAL_MS = 2000;
const ORDERS = {
  REQUESTS: "Requests",
  BYTES: "Bytes",
  VISITED_KEYS: "Visited keys",
  WATCH_BYTES: "Watch traffic",
};
const DEPTHS = { 1: "1 segment", 2: "2 segments", 3: "3 segments", 4: "4 segments" };

/**
 * @param {HTMLElement} container
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showClients(container, route, signal) {
  const subtitle = "The heaviest consumers of all members. The page updates every two seconds.";
  // A caller without the right would only fill the audit log with refusals.
  if (!session.identity.is_admin) {
    const refusal = renderEmpty(
      "lock",
      "No permission",
      "Only an administrator can see the load of other clients.",
    );
    return setChildren(container, renderPageHeader("Clients", subtitle), refusal);
  }
  const [order, depth] = [renderSelect(ORDERS), renderSelect(DEPTHS)];
  order.value = Object.hasOwn(ORDERS, route.getText("sort")) ? route.getText("sort") : "REQUESTS";
  depth.value = Object.hasOwn(DEPTHS, route.getText("depth")) ? route.getText("depth") : "2";
  const content = h("div", { class: "stack" });
  const nextSignal = createSignalSequence(signal);

  /** @param {AbortSignal} loadSignal */
  async function render(loadSignal) {
    const options = { signal: loadSignal };
    const [ranking, { limits = [] }] = /** @type {[Ranking, {limits?: Limit[]}]} */ (
      await Promise.all([
        call("keyway/top", { order: order.value, prefix_depth: Number(depth.value) }, options),
        call("keyway/limits/list", { serializable: isLeaderless() }, options),
      ])
    );
    return [
      renderTotals(ranking),
      renderLimits(limits, ranking, refresh),
      renderRankings(ranking, (selector) => confirmLimit(selector, limits).then(refresh)),
    ];
  }

  /** @returns {Promise<void>} */
  function refresh() {
    const loadSignal = nextSignal();
    return loadInto(content, loadSignal, () => render(loadSignal));
  }

  for (const select of [order, depth]) {
    select.addEventListener("change", () => {
      replaceUrl(formatRoute("clients", { sort: order.value, depth: depth.value }));
      void refresh();
    });
  }
  const header = renderPageHeader(
    "Clients",
    subtitle,
    renderField("Rank by", order),
    renderField("Prefix length", depth),
  );
  setChildren(container, header, content);
  void repeat(REFRESH_INTERVAL_MS, signal, refresh);
}
