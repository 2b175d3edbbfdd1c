// SPDX-License-Identifier: Apache-2.0
// Shows permissions, and converts the fields of a form to a permission.
import { areEqual, compareBytes, EMPTY, findPrefixEnd, fromBase64, toBase64 } from "../lib/bytes.js";
import { escapeName, parseEscapes } from "../lib/text.js";
import { h, renderName } from "../ui/dom.js";
import { renderBadge, renderField, renderSelect } from "../ui/widgets.js";
import { renderNameInput } from "./change.js";

/** @import { Permission } from "../api/messages.js" */
/** @import { Child } from "../ui/dom.js" */

const RIGHTS = { READ: "Read", WRITE: "Write", READWRITE: "Read and write" };
const SCOPES = { prefix: "Keys with a prefix", key: "One key", range: "A range of keys", all: "All keys" };
const ZERO = Uint8Array.of(0);

/**
 * Returns the keys that a permission covers, as words and keys.
 * @param {Permission} permission
 * @returns {(string | Uint8Array)[]}
 */
function splitScope(permission) {
  const [key, end] = [fromBase64(permission.key), fromBase64(permission.range_end)];
  const isUnbounded = areEqual(end, ZERO);
  if (end.length === 0) return ["the key ", key];
  if (isUnbounded && (key.length === 0 || areEqual(key, end))) return ["all keys"];
  if (areEqual(end, findPrefixEnd(key))) return ["keys under ", key];
  return isUnbounded ? ["keys from ", key] : ["keys from ", key, " up to ", end];
}

/** @param {Permission} permission */
export const describeScope = (permission) =>
  splitScope(permission)
    .map((part) => (typeof part === "string" ? part : escapeName(part)))
    .join("");

/**
 * @param {Permission[]} permissions
 * @param {(permission: Permission) => Child} [renderAction]
 */
export function renderPermissions(permissions = [], renderAction) {
  if (permissions.length === 0) return h("span", { class: "muted" }, "None");
  return permissions.map((permission) => {
    const right = permission.permType ?? "READ";
    const scope = splitScope(permission).map((part) => (typeof part === "string" ? part : renderName(part)));
    return h(
      "div",
      { class: "permission" },
      renderBadge(RIGHTS[right], right === "READ" ? "neutral" : "warn"),
      h("span", {}, scope),
      renderAction?.(permission),
    );
  });
}

/**
 * Returns a range in etcd's notation.
 * @param {string} scope A key of SCOPES.
 * @param {string} keyText
 * @param {string} endText
 */
function parseRange(scope, keyText, endText) {
  if (scope === "all") return [ZERO, ZERO];
  const key = parseEscapes(keyText);
  if (scope === "key") return [key, EMPTY];
  if (scope === "prefix") return [key, findPrefixEnd(key)];
  const end = endText ? parseEscapes(endText) : ZERO;
  if (!areEqual(end, ZERO) && compareBytes(key, end) >= 0)
    throw new Error("the range is empty. Its end must sort after its first key");
  return [key, end];
}

/** Returns the fields of a form, and a function that reads their permission or throws an error. */
export function createPermissionFields() {
  const [right, scope] = [renderSelect(RIGHTS), renderSelect(SCOPES)];
  const [key, end] = [renderNameInput(), renderNameInput(false)];
  const keyLabel = h("span");
  const keyField = h("label", { class: "field" }, keyLabel, key);
  const endField = renderField("End, not included (empty for no end)", end);
  const hint = h("p", { class: "muted" }, String.raw`Write \xNN for a byte, and \\ for a backslash.`);
  const showScope = () => {
    keyLabel.textContent = { prefix: "Prefix", range: "First key" }[scope.value] ?? "Key";
    key.disabled = keyField.hidden = hint.hidden = scope.value === "all";
    endField.hidden = scope.value !== "range";
  };
  scope.addEventListener("change", showScope);
  showScope();
  return {
    fields: [renderField("Access", right), renderField("Scope", scope), keyField, endField, hint],
    readPermission() {
      const [first, last] = parseRange(scope.value, key.value, end.value);
      return { permType: right.value, key: toBase64(first), range_end: toBase64(last) };
    },
  };
}
