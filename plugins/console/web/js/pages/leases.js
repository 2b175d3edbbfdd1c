// SPDX-License-Identifier: Apache-2.0
// The Leases page, and the view of one lease.
import { findClosedPrefix } from "../api/closed.js";
import { Code, hasCode, write } from "../api/http.js";
import { readKey } from "../api/keys.js";
import { mayChange, session, toKeyRange } from "../api/session.js";
import { renderClosedList } from "../keys/closed.js";
import { PREVIEWED_KEYS, renderPreview } from "../keys/deletion.js";
import { describeVersion } from "../keys/describe.js";
import { renderEntryLink } from "../keys/links.js";
import { readLease, REFRESH_INTERVAL_MS } from "../leases/lease.js";
import { LeaseList } from "../leases/list.js";
import { formatCount, formatDuration, formatId, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { confirmAction } from "../ui/confirm.js";
import { h, setChildren } from "../ui/dom.js";
import { navigate } from "../ui/navigation.js";
import { loadInto, renderEmpty } from "../ui/states.js";
import {
  renderButton,
  renderPageHeader,
  renderPager,
  renderStats,
  renderTable,
  selectPage,
} from "../ui/widgets.js";

/** @import { Route } from "../lib/route.js" */

const PAGE_KEYS = 100;

/**
 * @param {bigint} id
 * @param {Uint8Array[]} keys
 */
async function confirmRevocation(id, keys) {
  const isRevoked = await confirmAction({
    title: "Revoke this lease?",
    body: [
      h(
        "p",
        {},
        `This deletes its ${formatPlural(keys.length, "key")}. A client that holds a lock with it loses the lock.`,
      ),
      keys.length > 0 && renderPreview(keys, keys.length),
    ],
    phrase: formatId(id),
    action: "Revoke lease",
    async run() {
      for (const key of keys.slice(0, PREVIEWED_KEYS)) {
        const { version } = await readKey(key);
        if (version && (await describeVersion(version)).isKubernetes) {
          throw new Error("this lease holds Kubernetes objects, which only the API server may delete");
        }
      }
      try {
        await write("lease/revoke", { ID: id });
        return "Lease revoked";
      } catch (error) {
        if (hasCode(error, Code.NOT_FOUND)) return "The lease has already ended";
        throw error;
      }
    },
  });
  if (isRevoked) navigate(formatRoute("leases"));
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
async function renderLease(route, signal) {
  const text = route.getText("id");
  const lease = /^[0-9a-f]{1,16}$/i.test(text)
    ? await readLease(BigInt.asIntN(64, BigInt(`0x${text}`)), signal)
    : null;
  if (!lease || lease.remainingSeconds < 0)
    return renderEmpty("leases", "No such lease", "It has expired or was revoked.");
  const { id, keys } = lease;
  const mayRevoke = !session.config.read_only && keys?.every((key) => mayChange(toKeyRange(key)));
  const revoke =
    keys && mayRevoke && renderButton("Revoke lease", () => confirmRevocation(id, keys), { kind: "danger" });
  const { page, pageCount, shown } = selectPage(keys ?? [], route.getText("page"), PAGE_KEYS);
  const none = h(
    "p",
    { class: "muted padded" },
    keys ? "No key uses this lease." : "You may not read all keys of this lease.",
  );
  const title = [
    h("a", { href: formatRoute("leases") }, "Leases"),
    " / ",
    h("span", { class: "mono" }, formatId(id)),
  ];
  return h(
    "div",
    { class: "stack" },
    renderPageHeader(title, "The lease deletes its keys when it expires.", revoke),
    renderClosedList(
      "The lease cannot be revoked, because it has keys in closed prefixes:",
      keys?.flatMap((key) => findClosedPrefix(key) ?? []) ?? [],
    ),
    renderStats([
      ["Remaining", formatDuration(lease.remainingSeconds)],
      ["Granted", formatDuration(lease.grantedSeconds)],
      ["Keys", keys ? formatCount(keys.length) : "–"],
    ]),
    h(
      "div",
      { class: "card" },
      shown.length > 0
        ? renderTable(
            ["Key"],
            shown.map((key) => [renderEntryLink({ key })]),
          )
        : none,
      renderPager(page, pageCount, (number) => formatRoute("leases", { id: text, page: number })),
    ),
  );
}

/**
 * @param {HTMLElement} container
 * @param {Route} firstRoute
 * @param {AbortSignal} pageSignal
 */
export function showLeases(container, firstRoute, pageSignal) {
  const nextSignal = createSignalSequence(pageSignal);
  /** @type {LeaseList | null} The list outlives a change of its page, so that it need not read all leases again. */
  let list = null;

  /** @param {Route} route */
  function showView(route) {
    const isList = !route.getText("id");
    if (isList && list) return list.showRoute(route);
    const signal = nextSignal();
    const content = h("div");
    if (container.contains(document.activeElement)) container.closest("main")?.focus();
    list = isList ? new LeaseList(route, signal) : null;
    setChildren(container, list?.elements ?? content);
    if (!isList)
      void repeat(REFRESH_INTERVAL_MS, signal, () =>
        loadInto(content, signal, () => renderLease(route, signal)),
      );
  }

  showView(firstRoute);
  return showView;
}
