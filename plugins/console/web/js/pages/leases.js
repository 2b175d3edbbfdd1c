// SPDX-License-Identifier: Apache-2.0
// The Leases page, and the view of one lease.
import { Code, hasCode, read, write } from "../api/http.js";
import { readKey } from "../api/keys.js";
import { mayChange, session, toKeyRange } from "../api/session.js";
import { PREVIEWED_KEYS, renderPreview } from "../keys/deletion.js";
import { describeVersion } from "../keys/describe.js";
import { renderEntryLink } from "../keys/links.js";
import { compareBytes, fromBase64 } from "../lib/bytes.js";
import { formatCount, formatDuration, formatId, formatPlural } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { mapConcurrently, repeat } from "../lib/tasks.js";
import { confirmAction } from "../ui/confirm.js";
import { h, setChildren } from "../ui/dom.js";
import { navigate } from "../ui/navigation.js";
import { loadInto, renderEmpty } from "../ui/states.js";
import {
  renderBar,
  renderButton,
  renderCard,
  renderPageHeader,
  renderPager,
  renderStats,
  renderTable,
  selectPage,
} from "../ui/widgets.js";

/** @import { Route } from "../lib/route.js" */
/** @typedef {{TTL?: string, grantedTTL?: string, keys?: string[]}} TimeToLiveResponse */
/**
 * @typedef {object} Lease
 * @property {bigint} id
 * @property {number} remainingSeconds It is negative if the lease does not exist.
 * @property {number} grantedSeconds
 * @property {Uint8Array[] | null} keys It is null if the caller may not read all of them.
 */

const PAGE_LEASES = 25;
const PAGE_KEYS = 100;
const REFRESH_INTERVAL_MS = 5000;

/**
 * @param {bigint} id
 * @param {AbortSignal} [signal]
 * @param {boolean} withKeys
 * @returns {Promise<Lease>}
 */
async function readLease(id, signal, withKeys = true) {
  try {
    const response = /** @type {TimeToLiveResponse} */ (
      await read("lease/timetolive", { ID: id, keys: withKeys }, signal)
    );
    const keys = withKeys ? (response.keys ?? []).map((key) => fromBase64(key)).sort(compareBytes) : null;
    return {
      id,
      remainingSeconds: Number(response.TTL ?? 0),
      grantedSeconds: Number(response.grantedTTL ?? 0),
      keys,
    };
  } catch (error) {
    if (withKeys && hasCode(error, Code.PERMISSION_DENIED)) return readLease(id, signal, false);
    throw error;
  }
}

/** @param {Lease} lease */
function renderRow({ id, remainingSeconds, grantedSeconds, keys }) {
  const more =
    keys && keys.length > 1 && h("span", { class: "muted" }, `and ${formatCount(keys.length - 1)} more`);
  const first = keys?.length
    ? renderEntryLink({ key: keys[0] })
    : h("span", { class: "muted" }, keys ? "None" : "No permission");
  const remaining = remainingSeconds < 0 ? "Expired" : formatDuration(remainingSeconds);
  return [
    h("a", { class: "mono", href: formatRoute("leases", { id: formatId(id) }) }, formatId(id)),
    h("span", { class: "row" }, first, more),
    formatDuration(grantedSeconds),
    h("span", { class: "measure" }, remaining, renderBar(remainingSeconds / grantedSeconds)),
  ];
}

/**
 * @param {Route} route
 * @param {AbortSignal} signal
 */
async function renderList(route, signal) {
  const { leases = [] } = /** @type {{leases?: {ID: string}[]}} */ (await read("lease/leases", {}, signal));
  if (leases.length === 0) {
    const hint = [
      "A lease deletes its keys when it expires. To create one, run ",
      h("code", {}, "keywayctl lease grant 60"),
      ".",
    ];
    return h("div", { class: "card" }, renderEmpty("leases", "No leases", hint));
  }
  const ids = leases.map(({ ID }) => BigInt(ID)).sort((left, right) => (left < right ? -1 : 1));
  const { page, pageCount, shown } = selectPage(ids, route.getText("page"), PAGE_LEASES);
  const rows = (await mapConcurrently(shown, (id) => readLease(id, signal))).map(renderRow);
  return renderCard(
    formatPlural(ids.length, "lease"),
    null,
    renderTable(["ID", "Keys", ">Granted", ">Remaining"], rows),
    renderPager(page, pageCount, (number) => formatRoute("leases", { page: number })),
  );
}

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
      await write("lease/revoke", { ID: id });
      return "Lease revoked";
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
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showLeases(container, route, signal) {
  const content = h("div");
  const isList = !route.getText("id");
  setChildren(
    container,
    isList &&
      renderPageHeader("Leases", "Keys with a lease are deleted unless a client keeps the lease alive."),
    content,
  );
  void repeat(REFRESH_INTERVAL_MS, signal, () =>
    loadInto(content, signal, () => (isList ? renderList : renderLease)(route, signal)),
  );
}
