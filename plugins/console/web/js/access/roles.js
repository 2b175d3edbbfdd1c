// SPDX-License-Identifier: Apache-2.0
// A role's row in the table, and the dialogs that change roles.
import { write } from "../api/http.js";
import { mayAdminister, session } from "../api/session.js";
import { escapeName } from "../lib/text.js";
import { h, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderBadge, renderField, renderRemoveButton, renderRowAction } from "../ui/widgets.js";
import { confirmChange, readAuth, renderNameInput, ROOT } from "./change.js";
import { createPermissionFields, describeScope, renderPermissions } from "./permissions.js";

/** @import { Permission } from "../api/messages.js" */

/**
 * Only an administrator changes roles, and the role root permits everything, so such a change cannot lock the caller out.
 * @param {string} role
 */
const renderOwnRoleNote = (role) =>
  session.identity.roles?.includes(role) &&
  renderNotice("neutral", "You have this role. You keep your access through the role root.");

export function addRole() {
  const name = renderNameInput();
  return confirmChange({
    title: "Add a role",
    body: renderField("Name", name),
    action: "Add role",
    isHarmless: true,
    async run() {
      await write("auth/role/add", { name: name.value });
      return "Role added";
    },
  });
}

/**
 * @param {string} role
 * @param {Permission[]} permissions
 */
const deleteRole = (role, permissions) =>
  confirmChange({
    title: "Delete this role?",
    body: [
      h("p", {}, "All users and single sign-on identities lose the role ", renderName(role), "."),
      permissions.length > 0 && h("div", { class: "preview" }, renderPermissions(permissions)),
      renderOwnRoleNote(role),
    ],
    phrase: escapeName(role),
    action: "Delete role",
    async run() {
      await write("auth/role/delete", { role });
      return "Role deleted";
    },
  });

/** @param {string} role */
function grantPermission(role) {
  const { fields, readPermission } = createPermissionFields();
  const effect = ". It replaces a permission for exactly the same keys.";
  return confirmChange({
    title: "Grant a permission",
    body: [h("p", {}, "The permission goes to the role ", renderName(role), effect), fields],
    action: "Grant",
    isHarmless: true,
    async run() {
      await write("auth/role/grant", { name: role, perm: readPermission() });
      return "Permission granted";
    },
  });
}

/**
 * @param {string} role
 * @param {Permission} permission
 */
const revokePermission = (role, permission) =>
  confirmChange({
    title: "Revoke this permission?",
    body: [
      h("p", {}, "The role ", renderName(role), " loses it at once. Watches that depend on it are canceled."),
      h("div", { class: "preview" }, renderPermissions([permission])),
      renderOwnRoleNote(role),
    ],
    action: "Revoke",
    async run() {
      await write("auth/role/revoke", { role, key: permission.key, range_end: permission.range_end });
      return "Permission revoked";
    },
  });

/**
 * @param {string} role
 * @param {AbortSignal} signal
 */
export async function loadRoleRow(role, signal) {
  const subject = `role ${escapeName(role)}`;
  if (role === ROOT) {
    const rights = [renderBadge("Administer", "bad"), "the cluster and all keys"];
    const actions = session.identity.auth_enabled
      ? h("span", { class: "muted" }, "Needed while authentication is on")
      : renderRowAction("Delete", subject, () => deleteRole(role, []), "danger");
    return [renderName(role), h("div", { class: "permission" }, rights), mayAdminister() && actions];
  }
  const { perm = [] } = await readAuth("role/get", { role }, signal);
  if (!mayAdminister()) return [renderName(role), renderPermissions(perm)];
  return [
    renderName(role),
    renderPermissions(perm, (permission) =>
      renderRemoveButton(`Revoke ${describeScope(permission)} from ${subject}`, () =>
        revokePermission(role, permission),
      ),
    ),
    [
      renderRowAction("Grant permission", subject, () => grantPermission(role)),
      renderRowAction("Delete", subject, () => deleteRole(role, perm), "danger"),
    ],
  ];
}
