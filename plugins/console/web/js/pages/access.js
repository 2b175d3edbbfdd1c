// SPDX-License-Identifier: Apache-2.0
// The page of users and roles.
import { accessChanges, readAuth } from "../access/change.js";
import { renderPermissions } from "../access/permissions.js";
import { addRole, loadRoleRow } from "../access/roles.js";
import { addUser, loadUserRow, renderRoles } from "../access/users.js";
import { mayAdminister, session } from "../api/session.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence, mapConcurrently, repeat } from "../lib/tasks.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { replaceUrl } from "../ui/navigation.js";
import { loadInto, renderEmpty, renderNotice } from "../ui/states.js";
import {
  ACTIONS,
  renderButton,
  renderCard,
  renderFacts,
  renderPageHeader,
  renderPager,
  renderTable,
  selectPage,
} from "../ui/widgets.js";

/** @import { Child } from "../ui/dom.js" */
/** @import { Route } from "../lib/route.js" */
/** @typedef {{filter?: string, users?: string, roles?: string}} View The filter, and the page of each table. */

const PAGE_NAMES = 25;
const REFRESH_INTERVAL_MS = 5000;
const TABLES = {
  users: { title: "Users", headings: ["User", "Roles"], action: "Add user", add: addUser },
  roles: { title: "Roles", headings: ["Role", "Permissions"], action: "Add role", add: addRole },
};

/**
 * @param {keyof typeof TABLES} kind
 * @param {string[]} names
 * @param {View} view
 * @param {(name: string) => Promise<Child[]>} loadRow
 */
async function renderDirectory(kind, names, view, loadRow) {
  const { title, headings, action, add } = TABLES[kind];
  const filter = view.filter?.toLowerCase() ?? "";
  const matches = names.filter((name) => name.toLowerCase().includes(filter));
  const { page, pageCount, shown } = selectPage(matches, view[kind] ?? "", PAGE_NAMES);
  const rows = await mapConcurrently(shown, loadRow);
  return renderCard(
    title,
    mayAdminister() && renderButton(action, add, { icon: "plus" }),
    rows.length > 0
      ? renderTable(mayAdminister() ? [...headings, ACTIONS] : headings, rows)
      : renderEmpty("access", `No ${kind}`, filter && "No name contains this text."),
    renderPager(page, pageCount, (number) => formatRoute("access", { ...view, [kind]: number })),
  );
}

/**
 * @param {View} view
 * @param {AbortSignal} signal
 */
async function renderDirectories(view, signal) {
  if (!session.identity.is_admin)
    return renderNotice("neutral", "Only an administrator can list and change users and roles.");
  const [{ users = [] }, { roles = [] }] = await Promise.all([
    readAuth("user/list", {}, signal),
    readAuth("role/list", {}, signal),
  ]);
  return [
    await renderDirectory("users", users, view, (user) => loadUserRow(user, roles, signal)),
    await renderDirectory("roles", roles, view, (role) => loadRoleRow(role, signal)),
  ];
}

function renderCaller() {
  const { auth_enabled, user = "", roles, permissions, is_admin } = session.identity;
  if (!auth_enabled) {
    const advice = [
      "Every client that reaches the cluster has all rights. To change that, add the user root, grant it the role root, and run ",
      h("code", {}, "keywayctl auth enable"),
      ".",
    ];
    return renderNotice("warn", h("strong", {}, "Authentication is off. "), advice);
  }
  const facts = renderFacts([
    ["User", renderName(user)],
    ["Roles", renderRoles(roles)],
    ["Permissions", is_admin ? "All" : renderPermissions(permissions)],
  ]);
  return renderCard("Your access", null, h("div", { class: "padded" }, facts));
}

/**
 * @param {HTMLElement} container
 * @param {Route} route
 * @param {AbortSignal} signal
 */
export function showAccess(container, route, signal) {
  /** @type {View} */
  let view = Object.fromEntries(
    ["filter", "users", "roles"].map((name) => [name, route.getText(name) || undefined]),
  );
  const [caller, directories] = [h("div"), h("div", { class: "stack" })];
  const filter = h("input", {
    type: "search",
    "aria-label": "Filter by name",
    placeholder: "Filter by name",
    value: view.filter,
  });
  const nextSignal = createSignalSequence(signal);
  const refresh = () => {
    const loadSignal = nextSignal();
    filter.hidden = !session.identity.is_admin;
    updateChildren(caller, renderCaller());
    return loadInto(directories, loadSignal, () => renderDirectories(view, loadSignal));
  };
  filter.addEventListener("input", () => {
    view = { filter: filter.value || undefined };
    replaceUrl(formatRoute("access", view));
    void refresh();
  });
  setChildren(
    container,
    renderPageHeader("Users and roles", "A role grants access to ranges of keys.", filter),
    session.config.read_only && renderNotice("neutral", "The console is in read-only mode."),
    caller,
    directories,
  );
  accessChanges.addEventListener("change", refresh, { signal });
  void repeat(REFRESH_INTERVAL_MS, signal, refresh);
}
