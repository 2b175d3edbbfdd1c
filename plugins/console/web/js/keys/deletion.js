// SPDX-License-Identifier: Apache-2.0
// Confirms the deletion of a key or of a prefix.
import { deleteKey, deletePrefix, encodeRange, readKey, readRange } from "../api/keys.js";
import { toPrefixRange } from "../api/session.js";
import { KUBERNETES_PREFIX } from "../decode/value.js";
import { hasPrefix } from "../lib/bytes.js";
import { formatCount, formatPlural } from "../lib/format.js";
import { escapeName } from "../lib/text.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { describeVersion } from "./describe.js";

/** @import { Version } from "../api/keys.js" */

export const PREVIEWED_KEYS = 8;

/**
 * Lists the first keys that an action removes.
 * @param {Uint8Array[]} keys
 * @param {number} count The number of all keys.
 */
export const renderPreview = (keys, count, shownMax = PREVIEWED_KEYS) =>
  h(
    "ul",
    { class: "preview" },
    keys.slice(0, shownMax).map((key) => h("li", {}, renderName(key))),
    count > shownMax && h("li", { class: "muted" }, `and ${formatCount(count - shownMax)} more`),
  );

/** @param {Version} version */
export const confirmKeyDeletion = (version) =>
  confirmAction({
    title: "Delete this key?",
    body: [
      renderPreview([version.key], 1),
      h("p", {}, "You can restore it from its history until the next compaction."),
    ],
    action: "Delete key",
    async run() {
      if (await deleteKey(version)) return "Deleted";
      // The response to an earlier attempt may have been lost.
      if (!(await readKey(version.key)).version) return "The key is already deleted";
      throw new Error(
        `the key has changed since revision ${version.modRevision}, so it was not deleted. Review it again`,
      );
    },
  });

/** @param {Uint8Array} prefix */
const readFirstKeys = (prefix) => readRange({ ...encodeRange(toPrefixRange(prefix)), limit: PREVIEWED_KEYS });

/** @param {Uint8Array} prefix */
export async function confirmPrefixDeletion(prefix) {
  const { versions, count, revision } = await readFirstKeys(prefix);
  if (count === 0) throw new Error("no key starts with this prefix, so there is nothing to delete");
  const registry = hasPrefix(KUBERNETES_PREFIX, prefix)
    ? (await readFirstKeys(KUBERNETES_PREFIX)).versions
    : [];
  const descriptions = await Promise.all([...versions, ...registry].map(describeVersion));
  if (descriptions.some(({ isKubernetes }) => isKubernetes)) {
    throw new Error(
      "this prefix holds Kubernetes objects, which only the API server may delete. Use kubectl",
    );
  }
  return confirmAction({
    title: `Delete ${formatPlural(count, "key")}?`,
    body: [
      renderNotice("warn", "This deletes every key that starts with ", renderName(prefix), "."),
      renderPreview(
        versions.map(({ key }) => key),
        count,
      ),
    ],
    phrase: escapeName(prefix),
    action: `Delete ${formatPlural(count, "key")}`,
    async run() {
      if (await deletePrefix(prefix, revision)) return `Deleted ${formatPlural(count, "key")}`;
      throw new Error(
        "a key with this prefix was written after this dialog opened, so nothing was deleted. Review the keys again",
      );
    },
  });
}
