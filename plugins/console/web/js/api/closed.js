// SPDX-License-Identifier: Apache-2.0
// Interprets the closed prefixes of the cluster report, which only an administrator receives.
import { fromBase64, hasPrefix } from "../lib/bytes.js";

/** @import { ClosedPrefix, ClusterReport } from "./messages.js" */

/**
 * Returns the outermost closed or purged prefix that holds a key or a prefix.
 * @param {ClusterReport | null} report
 * @param {Uint8Array} key
 */
export const findClosedPrefix = (report, key) =>
  report?.closed_prefixes?.find(
    ({ prefix, state }) => state !== "reopened" && hasPrefix(key, fromBase64(prefix)),
  );

/**
 * Returns the closed prefixes that lie inside a prefix or hold it. Those with clients come first.
 * @param {ClusterReport | null} report
 * @param {Uint8Array} openPrefix
 */
export const listClosedPrefixes = (report, openPrefix) =>
  (report?.closed_prefixes ?? [])
    .filter(
      ({ prefix }) => hasPrefix(fromBase64(prefix), openPrefix) || hasPrefix(openPrefix, fromBase64(prefix)),
    )
    .sort((left, right) => Number(isInUse(right)) - Number(isInUse(left)));

/** @param {ClosedPrefix} closed */
export const isInUse = ({ clients = [], has_more_clients = false }) => clients.length > 0 || has_more_clients;

/** @param {ClosedPrefix} closed */
export const describeState = ({ state = "" }) => state.charAt(0).toUpperCase() + state.slice(1);
