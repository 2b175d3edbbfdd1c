// SPDX-License-Identifier: Apache-2.0
// A user's row in the table, and the dialogs that change users.
import { isTransient, write } from "../api/http.js";
import { fetchIdentity, logInWithPassword, mayAdminister, session } from "../api/session.js";
import { escapeName } from "../lib/text.js";
import { h, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import {
  renderBadge,
  renderField,
  renderRemoveButton,
  renderRowAction,
  renderSelect,
} from "../ui/widgets.js";
import { confirmChange, readAuth, renderNameInput, ROOT } from "./change.js";

/** @import { Child } from "../ui/dom.js" */

/** @param {string} user */
const isCaller = (user) => Boolean(session.identity.auth_enabled) && user === session.identity.user;

/**
 * Warns before a user loses the role root. The caller may depend on any such user, because a single sign-on rule can map an
 * identity to a stored user of another name, and the server does not report that mapping.
 * @param {string} user
 */
function renderLockoutWarning(user) {
  if (!session.identity.auth_enabled) return null;
  const reason = isCaller(user)
    ? "You are logged in as this user, so you lose your administrator rights."
    : "This user is an administrator. If your single sign-on identity is mapped to it, you lose those rights too.";
  const title = h("strong", {}, "You may lock yourself out. ");
  return renderNotice("warn", title, reason, " Only another administrator can undo the change.");
}

function createPasswordFields() {
  const attributes = { type: "password", autocomplete: "new-password", required: true };
  const inputs = [h("input", attributes), h("input", attributes)];
  return {
    inputs,
    fields: [renderField("New password", inputs[0]), renderField("Repeat the password", inputs[1])],
    readPassword() {
      if (inputs[0].value !== inputs[1].value) throw new Error("the two passwords differ. Type them again");
      return inputs[0].value;
    },
  };
}

export function addUser() {
  const name = renderNameInput();
  const { inputs, fields, readPassword } = createPasswordFields();
  const noPassword = h("input", { type: "checkbox" });
  noPassword.addEventListener("change", () => {
    for (const input of inputs) input.disabled = noPassword.checked;
  });
  const choice = h(
    "label",
    { class: "check" },
    noPassword,
    "No password (certificate or single sign-on only)",
  );
  return confirmChange({
    title: "Add a user",
    body: [renderField("Name", name), fields, choice],
    action: "Add user",
    isHarmless: true,
    async run() {
      const secret = noPassword.checked ? { options: { no_password: true } } : { password: readPassword() };
      await write("auth/user/add", { name: name.value, ...secret });
      return "User added";
    },
  });
}

/**
 * Replaces a token that the new password has ended. A certificate or a single sign-on token stays in use.
 * @param {string} user
 * @param {string} password
 */
async function keepSession(user, password) {
  const hasEnded = await fetchIdentity().then(
    () => false,
    (error) => !isTransient(error),
  );
  // The password has changed in any case. If this login fails, the monitor asks for one.
  if (hasEnded) await logInWithPassword(user, password).catch(() => {});
}

/** @param {string} user */
function changePassword(user) {
  const { fields, readPassword } = createPasswordFields();
  const effect = " must log in again. A user who was added without a password cannot be given one.";
  const warning =
    "This is your own user. This page stays logged in, but your next login needs the new password.";
  return confirmChange({
    title: "Change the password",
    body: [
      h("p", {}, "Clients that use the password of ", renderName(user), effect),
      isCaller(user) && renderNotice("warn", warning),
      fields,
    ],
    action: "Change password",
    isHarmless: true,
    async run() {
      const password = readPassword();
      await write("auth/user/changepw", { name: user, password });
      if (isCaller(user)) await keepSession(user, password);
      return "Password changed";
    },
  });
}

/**
 * @param {string} user
 * @param {string[]} roles
 */
const deleteUser = (user, roles) =>
  confirmChange({
    title: "Delete this user?",
    body: [
      h("p", {}, "The user ", renderName(user), " loses all access at once. The keys that it wrote stay."),
      (isCaller(user) || roles.includes(ROOT)) && renderLockoutWarning(user),
    ],
    phrase: escapeName(user),
    action: "Delete user",
    async run() {
      await write("auth/user/delete", { name: user });
      return "User deleted";
    },
  });

/**
 * @param {string} user
 * @param {string[]} choices
 */
function grantRole(user, choices) {
  const role = renderSelect({ ...choices.map(escapeName) });
  const warning = renderNotice("warn", "The role root permits everything, including changes to all users.");
  const showWarning = () => (warning.hidden = choices[role.selectedIndex] !== ROOT);
  role.addEventListener("change", showWarning);
  showWarning();
  return confirmChange({
    title: "Grant a role",
    body: [
      h("p", {}, "The role goes to the user ", renderName(user), "."),
      renderField("Role", role),
      warning,
    ],
    action: "Grant",
    isHarmless: true,
    async run() {
      await write("auth/user/grant", { user, role: choices[role.selectedIndex] });
      return "Role granted";
    },
  });
}

/**
 * @param {string} user
 * @param {string} role
 */
function revokeRole(user, role) {
  const warning = role === ROOT && renderLockoutWarning(user);
  return confirmChange({
    title: "Revoke this role?",
    body: [
      h("p", {}, "The user ", renderName(user), " loses the role ", renderName(role), " at once."),
      warning,
    ],
    phrase: warning ? escapeName(user) : "",
    action: "Revoke",
    async run() {
      await write("auth/user/revoke", { name: user, role });
      return "Role revoked";
    },
  });
}

/**
 * @param {string[]} roles
 * @param {(role: string) => Child} [renderAction]
 */
export function renderRoles(roles = [], renderAction) {
  if (roles.length === 0) return h("span", { class: "muted" }, "None");
  return h(
    "span",
    { class: "row" },
    roles.map((role) => h("span", { class: "badge neutral chip" }, renderName(role), renderAction?.(role))),
  );
}

/**
 * @param {string} user
 * @param {string[]} allRoles
 * @param {AbortSignal} signal
 */
export async function loadUserRow(user, allRoles, signal) {
  const { roles = [] } = await readAuth("user/get", { name: user }, signal);
  const name = [renderName(user), isCaller(user) && [" ", renderBadge("You", "info")]];
  if (!mayAdminister()) return [name, renderRoles(roles)];
  const subject = `user ${escapeName(user)}`;
  // The server keeps the user root and its role root while authentication is on.
  const isProtected = user === ROOT && session.identity.auth_enabled;
  // The role root can be granted even if it does not exist yet.
  const choices = [...allRoles.filter((role) => role !== ROOT), ROOT].filter((role) => !roles.includes(role));
  /** @param {string} role */
  const renderRevoke = (role) =>
    !(isProtected && role === ROOT) &&
    renderRemoveButton(`Revoke role ${escapeName(role)} from ${subject}`, () => revokeRole(user, role));
  const remove = renderRowAction("Delete", subject, () => deleteUser(user, roles), "danger");
  if (isProtected) Object.assign(remove, { disabled: true, title: "Needed while authentication is on" });
  return [
    name,
    renderRoles(roles, renderRevoke),
    [
      choices.length > 0 && renderRowAction("Grant role", subject, () => grantRole(user, choices)),
      renderRowAction("Change password", subject, () => changePassword(user)),
      remove,
    ],
  ];
}
