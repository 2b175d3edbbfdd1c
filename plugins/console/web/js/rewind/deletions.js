// SPDX-License-Identifier: Apache-2.0
// Records the keys that other clients delete after a preview. A transaction cannot tell a key that has stayed absent from
// one that was written and deleted again, so a rewind needs this history.
import { toPrefixRange } from "../api/session.js";
import { followChanges } from "../api/watch.js";
import { toLatin1 } from "../lib/bytes.js";
import { sleep } from "../lib/tasks.js";

/** @import { Version } from "../api/keys.js" */

const POLL_INTERVAL_MS = 5;
const TIMEOUT_MS = 15_000;

export class DeletionWatch {
  /** @type {Map<string, bigint>} The revision of each key's last deletion. */
  #deletions = new Map();
  #seenRevision;
  /** @type {Error | null} */
  #failure = null;
  #signal;

  /**
   * @param {Uint8Array} prefix
   * @param {bigint} revision The revision of the preview.
   * @param {AbortSignal} signal
   */
  constructor(prefix, revision, signal) {
    this.#seenRevision = revision;
    this.#signal = signal;
    /** @param {Version[]} changes */
    const onChanges = (changes) => {
      for (const { key, number, modRevision } of changes) {
        if (number === 0n) this.#deletions.set(toLatin1(key), modRevision);
        this.#seenRevision = modRevision;
      }
    };
    const onGap = () => {
      this.#failure = new Error(
        "the history since the preview has been compacted, so deletions by other clients are unknown. Preview the rewind again",
      );
    };
    // Puts are not filtered out, because the rewind's own writes show how far the watch has come.
    followChanges([toPrefixRange(prefix)], revision + 1n, signal, { onChanges, onGap, onState() {} }).catch(
      (error) => (this.#failure = error),
    );
  }

  /**
   * Resolves once all changes up to a revision have arrived. It rejects if deletions may have been missed.
   * @param {bigint} revision That of a write under the prefix, or 0 to wait for nothing.
   */
  async catchUp(revision) {
    for (const deadline = Date.now() + TIMEOUT_MS; ; await sleep(POLL_INTERVAL_MS, this.#signal)) {
      if (this.#failure) throw this.#failure;
      if (this.#signal.aborted) throw new Error("the preview has been closed. Preview the rewind again");
      if (this.#seenRevision >= revision) return;
      if (Date.now() > deadline) throw new Error("the changes since the preview did not arrive in time");
    }
  }

  /**
   * Returns the revision of the key's last known deletion, or 0.
   * @param {Uint8Array} key
   */
  findLastDeletion(key) {
    return this.#deletions.get(toLatin1(key)) ?? 0n;
  }
}
