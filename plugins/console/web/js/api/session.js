// SPDX-License-Identifier: Apache-2.0
// The console's configuration and the caller's identity. The server enforces every right; the pages use this module only
// to hide actions that would fail.
import { compareBytes, concatBytes, findPrefixEnd, fromBase64, hasPrefix } from "../lib/bytes.js";
import { isClosedRange, listClosedPrefixes } from "./closed.js";
import { ApiError, call, Code, credentials } from "./http.js";

/** @import { Config, Identity, Permission } from "./messages.js" */
/** @import { SsoConfig } from "./issuer.js" */
/** @typedef {{start: Uint8Array, end: Uint8Array | null}} KeyRange A null end means that there is no upper bound. */

const ZERO = Uint8Array.of(0);
const IDENTITY_TIMEOUT_MS = 8000;

export const session = {
  /** @type {Config & {sso?: SsoConfig | null}} */
  config: {},
  /** @type {Identity} */
  identity: {},
};

export async function loadConfig() {
  session.config = /** @type {Config} */ (await call("config", {}));
}

/**
 * @param {string} [token] Without it, the current credentials are used.
 * @param {AbortSignal} [signal]
 */
export const fetchIdentity = async (token, signal) =>
  /** @type {Identity} */ (
    await call("keyway/whoami", {}, { token, signal, timeoutMs: IDENTITY_TIMEOUT_MS })
  );

/** @param {Identity} identity */
export const isAnonymous = (identity) => Boolean(identity.auth_enabled) && !identity.user;

/** Returns a text that changes whenever the caller's name, roles or permissions do. */
export const describeRights = () => JSON.stringify({ ...session.identity, header: undefined });

/** @param {string} token */
export async function logInWithToken(token) {
  if (!/^[!-~]+$/.test(token)) {
    throw new ApiError(Code.INVALID_ARGUMENT, "a token consists of ASCII characters without spaces");
  }
  const identity = await fetchIdentity(token);
  if (isAnonymous(identity)) throw new ApiError(Code.UNAUTHENTICATED, "the token belongs to no user");
  credentials.token = token;
  session.identity = identity;
}

/**
 * @param {string} name
 * @param {string} password
 */
export async function logInWithPassword(name, password) {
  const response = await call("auth/authenticate", { name, password, allowLocal: true }, { token: "" });
  await logInWithToken(/** @type {{token: string}} */ (response).token);
}

/** @param {Uint8Array} key */
export const isSecretKey = (key) =>
  (session.config.secret_prefixes ?? []).some((prefix) => hasPrefix(key, fromBase64(prefix)));

export const mayAdminister = () => Boolean(session.identity.is_admin) && !session.config.read_only;

/**
 * Converts etcd's notation, in which an empty end selects one key and a zero byte means no upper bound.
 * @param {Uint8Array} start
 * @param {Uint8Array} end
 * @returns {KeyRange}
 */
function toRange(start, end) {
  if (end.length === 0) return { start, end: concatBytes([start, ZERO]) };
  return { start: start.length === 0 ? ZERO : start, end: compareBytes(end, ZERO) === 0 ? null : end };
}

/** @param {Uint8Array} key */
export const toKeyRange = (key) => toRange(key, new Uint8Array());

/** @param {Uint8Array} prefix */
export const toPrefixRange = (prefix) => toRange(prefix, findPrefixEnd(prefix));

/** @param {Permission} permission */
export const toPermissionRange = (permission) =>
  toRange(fromBase64(permission.key), fromBase64(permission.range_end));

/**
 * @param {Uint8Array | null} left
 * @param {Uint8Array | null} right
 */
const compareEnds = (left, right) =>
  left && right ? compareBytes(left, right) : Number(!left) - Number(!right);

/**
 * Returns the parts of a range on which the caller has a right, in order and without overlaps.
 * @param {KeyRange} range
 * @param {"READ" | "WRITE"} right
 * @returns {KeyRange[]}
 */
export function cutToPermissions(range, right) {
  if (session.identity.is_admin) return [range];
  const parts = (session.identity.permissions ?? [])
    .filter(({ permType = "READ" }) => permType.includes(right))
    .map(toPermissionRange)
    .map(({ start, end }) => ({
      start: compareBytes(start, range.start) > 0 ? start : range.start,
      end: compareEnds(end, range.end) < 0 ? end : range.end,
    }))
    .filter(({ start, end }) => compareEnds(start, end) < 0)
    .sort((left, right) => compareBytes(left.start, right.start));
  /** @type {KeyRange[]} */
  const merged = [];
  for (const part of parts) {
    const last = merged.at(-1);
    if (!last || compareEnds(last.end, part.start) < 0) merged.push(part);
    else if (compareEnds(last.end, part.end) < 0) last.end = part.end;
  }
  return merged;
}

/**
 * @param {KeyRange} range
 * @param {"READ" | "WRITE"} right
 */
export function hasRight(range, right) {
  const [first] = cutToPermissions(range, right);
  return (
    Boolean(first) && compareBytes(first.start, range.start) === 0 && compareEnds(first.end, range.end) === 0
  );
}

/**
 * A write compares revisions, so it needs the right to read as well.
 * @param {KeyRange} range
 */
export const mayChange = (range) =>
  !session.config.read_only &&
  hasRight(range, "WRITE") &&
  hasRight(range, "READ") &&
  listClosedPrefixes(range).length === 0;

/** @param {Uint8Array} prefix */
export const mayCreateUnder = (prefix) =>
  !session.config.read_only &&
  cutToPermissions(toPrefixRange(prefix), "WRITE").some((range) => !isClosedRange(range));
