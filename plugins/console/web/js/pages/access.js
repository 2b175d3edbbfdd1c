// SPDX-License-Identifier: Apache-2.0
// The page of users and roles.
import { read } from "../api/http.js";
import { session } from "../api/session.js";
import { areEqual, findPrefixEnd, fromBase64 } from "../lib/bytes.js";
import { formatRoute } from "../lib/route.js";
import { mapConcurrently } from "../lib/tasks.js";
import { h, renderName, setChildren } from "../ui/dom.js";
import { loadInto, renderEmpty, renderNotice } from "../ui/states.js";
import {
  renderBadge,
  renderCard,
  renderFacts,
  renderPageHeader,
  renderPager,
  renderTable,
  selectPage,
} from "../ui/widgets.js";

/** @import { Permission } from "../api/messages.js" */
/** @import { Route } from "../lib/route.js" */
/** @typedef {{users?: string[], roles?: string[], perm?: Permission[]}} AuthResponse */

const PAGE_NAMES = 25;
const RIGHTS = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" };

/**
 * @param {string} path
 * @param {object} request
 * @param {AbortSignal} signal
 */
const readAuth = async (path, request, signal) =>
  /** @type {AuthResponse} */ (await read(`auth/${path}`, request, signal));

/** @param {Permission} permission */
function renderScope(permission) {
  const [key, end] = [fromBase64(permission.key), fromBase64(permission.range_end)];
  const isUnbounded = areEqual(end, Uint8Array.of(0));
  if (end.length === 0) return ["the key ", renderName(key)];
  if (isUnbounded && (key.length === 0 || areEqual(key, end))) return "all keys";
  if (areEqual(end, findPrefixEnd(key))) return ["keys under ", renderName(key)];
  return ["keys from ", renderName(key), !isUnbounded && [" up to ", renderName(end)]];
}

/** @param {Permission[]} permissions */
function renderPermissions(permissions = []) {
  if (permissions.length === 0) return h("span", { class: "muted" }, "None");
  return permissions.map((permission) => {
    const right = permission.permType ?? "READ";
    return h(
      "div",
      { class: "permission" },
      renderBadge(RIGHTS[right], right === "READ" ? "neutral" : "warn"),
      h("span", {}, renderScope(permission)),
    );
  });
}

/** @param {string[]} roles */
function renderRoles(roles = []) {
  if (roles.length === 0) return h("span", { class: "muted" }, "None");
  return h(
    "span",
    { class: "row" },
    roles.map((role) => h("span", { class: "badge neutral" }, renderName(role))),
  );
}

/**
 * @param {"user" | "role"} kind
 * @param {Route} route
 * @param {AbortSignal} signal
 */
async function renderDirectory(kind, route, signal) {
  const { users, roles } = await readAuth(`${kind}/list`, {}, signal);
  const { page, pageCount, shown } = selectPage(users ?? roles ?? [], route.getText(`${kind}s`), PAGE_NAMES);
  if (shown.length === 0) {
    return renderEmpty("access", `No ${kind}s`, [
      "To add one, run ",
      h("code", {}, `keywayctl ${kind} add NAME`),
      ".",
    ]);
  }
  const rows = await mapConcurrently(shown, async (name) => {
    if (kind === "user")
      return [renderName(name), renderRoles((await readAuth("user/get", { name }, signal)).roles)];
    if (name === "root")
      return [
        renderName(name),
        h("div", { class: "permission" }, renderBadge("Administer", "bad"), "the cluster and all keys"),
      ];
    return [renderName(name), renderPermissions((await readAuth("role/get", { role: name }, signal)).perm)];
  });
  const pages = { users: route.getText("users") || undefined, roles: route.getText("roles") || undefined };
  return [
    renderTable(kind === "user" ? ["User", "Roles"] : ["Role", "Permissions"], rows),
    renderPager(page, pageCount, (number) => formatRoute("access", { ...pages, [`${kind}s`]: number })),
  ];
}

function renderCaller() {
  const { auth_enabled, user = "", roles, permissions, is_admin } = session.identity;
  if (!auth_enabled) {
    const advice = [
      "Every client that reaches the cluster has all rights. To change that, add the user root and run ",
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
  setChildren(
    container,
    renderPageHeader(
      "Users and roles",
      "A role grants access to ranges of keys. Change users and roles with keywayctl.",
    ),
    renderCaller(),
  );
  if (!session.identity.is_admin)
    return container.append(
      renderNotice("neutral", "Only an administrator can list the other users and roles."),
    );
  const [users, roles] = [h("div"), h("div")];
  container.append(
    h("div", { class: "columns" }, renderCard("Users", null, users), renderCard("Roles", null, roles)),
  );
  void loadInto(users, signal, () => renderDirectory("user", route, signal));
  void loadInto(roles, signal, () => renderDirectory("role", route, signal));
}
