// SPDX-License-Identifier: Apache-2.0
// The versions of a key, with the change that each one made.
import { readPredecessor, replayChanges } from "../api/history.js";
import { Code, hasCode } from "../api/http.js";
import { putKey, readKey } from "../api/keys.js";
import { mayChange, toKeyRange } from "../api/session.js";
import { RevisionTimes } from "../api/times.js";
import { isKubernetesKey } from "../decode/value.js";
import { areEqual, EMPTY } from "../lib/bytes.js";
import { formatBytes } from "../lib/format.js";
import { formatRoute } from "../lib/route.js";
import { createSignalSequence } from "../lib/tasks.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, setChildren, updateChildren } from "../ui/dom.js";
import { replaceUrl } from "../ui/navigation.js";
import { describeError, loadInto, renderEmpty, renderNotice } from "../ui/states.js";
import { renderBadge, renderButton, renderChoices } from "../ui/widgets.js";
import { describeVersion } from "./describe.js";
import { renderWriteTime } from "./time.js";
import { renderDiff, renderValue } from "./viewer.js";

/** @import { Version } from "../api/keys.js" */
/** @import { Child } from "../ui/dom.js" */

const PAGE_VERSIONS = 20;
/** Live changes and a replay keep at most this many versions. */
const KEPT_VERSIONS_MAX = 100;

export class HistoryView {
  /** @type {Version[]} The newest comes first. */
  #versions;
  /** @type {Child} It tells how the list continues. */
  #footer = null;
  /** @type {bigint} */
  #selectedRevision;
  #mode = "Changes";
  #times = new RevisionTimes();
  #isLoadingTimes = false;
  #list = h("div", { class: "versions card", role: "group", "aria-label": "Versions" });
  #detail = h("div", { class: "stack" });
  #key;
  #signal;
  #nextDetailSignal;

  /**
   * @param {HTMLElement} container
   * @param {Uint8Array} key
   * @param {{version: Version | null, revision: bigint}} current
   * @param {string} selected The revision in the URL, if there is one.
   * @param {AbortSignal} signal
   */
  constructor(container, key, { version, revision }, selected, signal) {
    this.#key = key;
    this.#signal = signal;
    this.#nextDetailSignal = createSignalSequence(signal);
    this.#versions = version ? [version] : [];
    this.#selectedRevision = /^\d{1,18}$/.test(selected) ? BigInt(selected) : (version?.modRevision ?? 0n);
    setChildren(container, h("div", { class: "history" }, this.#list, this.#detail));
    this.#showDetail();
    this.#extend(() => (version ? this.#loadOlder() : this.#replay(revision + 1n)));
  }

  /** @param {Version[]} changes The oldest comes first. */
  addChanges(changes) {
    const versions = [...changes.toReversed(), ...this.#versions];
    const limit = Math.max(KEPT_VERSIONS_MAX, this.#versions.length);
    this.#versions = versions.slice(0, limit);
    if (versions.length > limit) this.#offerOlder();
    // The version that was current can now be restored.
    const wasCurrent = versions[changes.length]?.modRevision === this.#selectedRevision;
    if (wasCurrent || this.#selectedRevision === 0n) this.#showDetail();
    this.#renderList();
  }

  /** @param {() => Promise<void>} load */
  #extend(load) {
    this.#footer = "Loading…";
    this.#renderList();
    load()
      .catch((error) => {
        this.#footer = [describeError(error), renderButton("Retry", () => this.#extend(load))];
      })
      .finally(() => this.#renderList());
  }

  #offerOlder() {
    const oldest = this.#versions[this.#versions.length - 1];
    this.#footer =
      oldest.number === 1n
        ? renderButton("Find deleted versions", () =>
            this.#extend(() => this.#replay(this.#getOldestRevision())),
          )
        : renderButton("Load older versions", () => this.#extend(() => this.#loadOlder()));
  }

  #getOldestRevision() {
    return this.#versions[this.#versions.length - 1].modRevision;
  }

  async #loadOlder() {
    for (let i = 0; i < PAGE_VERSIONS; ++i) {
      const oldest = this.#versions[this.#versions.length - 1];
      if (oldest.number === 1n) break;
      const older = await readPredecessor(oldest, this.#signal);
      if (!older) {
        this.#footer = "Compaction has removed the older versions.";
        return;
      }
      if (this.#versions.at(-1) === oldest) this.#versions.push(older);
    }
    this.#offerOlder();
  }

  /** @param {bigint} beforeRevision */
  async #replay(beforeRevision) {
    /** @type {Version[]} */
    let found = [];
    this.#footer = "Deleted versions appear here as the server finds them.";
    const wasSelected = this.#selectedRevision !== 0n;
    for await (const changes of replayChanges(this.#key, beforeRevision, this.#signal)) {
      found = [...changes.toReversed(), ...found].slice(0, KEPT_VERSIONS_MAX);
      this.#versions = [
        ...this.#versions.filter(({ modRevision }) => modRevision >= beforeRevision),
        ...found,
      ];
      if (found.length > 0 && !wasSelected) {
        this.#selectedRevision = (found.find(({ number }) => number > 0n) ?? found[0]).modRevision;
        this.#showDetail();
      }
      if (found.length === KEPT_VERSIONS_MAX) this.#offerOlder();
      this.#renderList();
    }
    if (found.length < KEPT_VERSIONS_MAX) this.#footer = "The store has no older versions.";
  }

  #renderList() {
    const items = this.#versions.map(({ modRevision, number, value }, i) => {
      const onclick = () => {
        this.#selectedRevision = modRevision;
        replaceUrl(formatRoute("keys", { key: this.#key, tab: "history", rev: modRevision }));
        this.#renderList();
        this.#showDetail();
      };
      const badge = number === 0n ? renderBadge("Deleted", "bad") : i === 0 && renderBadge("Current", "info");
      return h(
        "button",
        {
          "aria-label": `Revision ${modRevision}`,
          "aria-pressed": String(modRevision === this.#selectedRevision),
          onclick,
        },
        h("strong", {}, `Revision ${modRevision}`),
        badge,
        number > 0n && h("span", { class: "muted" }, `Version ${number} · ${formatBytes(value.length)}`),
        renderWriteTime(this.#times.get(modRevision)),
      );
    });
    updateChildren(this.#list, items, h("div", { class: "versions-footer muted" }, this.#footer));
    void this.#loadTimes();
  }

  /** Only one request runs at a time, because a busy key renders the list again for every change. */
  async #loadTimes() {
    if (this.#isLoadingTimes) return;
    this.#isLoadingTimes = true;
    const revisions = this.#versions.map(({ modRevision }) => modRevision);
    const hasLearned = await this.#times.load(revisions, this.#signal);
    this.#isLoadingTimes = false;
    const hasNewVersions = this.#versions.some(({ modRevision }) => !revisions.includes(modRevision));
    if (hasLearned || hasNewVersions) this.#renderList();
  }

  #showDetail() {
    const signal = this.#nextDetailSignal();
    this.#detail.replaceChildren();
    void loadInto(this.#detail, signal, async () => {
      const version = await this.#findSelected(signal);
      if (!version) {
        const explanation = "The key did not exist at this revision, or compaction has removed its versions.";
        return h("div", { class: "card" }, renderEmpty("file", "No version found", explanation));
      }
      const description = await describeVersion(version);
      const older = await readPredecessor(version, signal);
      const caption = older
        ? `Revision ${older.modRevision} → ${version.modRevision}`
        : `Created at revision ${version.modRevision}`;
      const hasBase = Boolean(older) || version.number === 1n;
      const diff = hasBase
        ? await renderDiff(this.#key, older?.value ?? EMPTY, version.value, caption)
        : renderNotice(
            "neutral",
            "Compaction has removed the previous version, so there is nothing to compare.",
          );
      if (version.number === 0n)
        return [
          renderNotice("neutral", `The key was deleted at revision ${version.modRevision}.`),
          hasBase && diff,
        ];
      const content = h("div", { class: "stack" });
      /** @param {string} mode */
      const show = (mode) => {
        this.#mode = mode;
        setChildren(
          content,
          mode === "Changes" && diff,
          (mode !== "Changes" || !hasBase) && renderValue(version, description),
        );
      };
      show(this.#mode);
      const isCurrent = version.modRevision === this.#versions[0]?.modRevision;
      const isKubernetes = description.isKubernetes || isKubernetesKey(this.#key);
      const mayRestore = !isCurrent && !isKubernetes && mayChange(toKeyRange(this.#key));
      const restore = mayRestore && renderButton("Restore this version", () => this.#confirmRestore(version));
      return [
        h(
          "div",
          { class: "row spread" },
          renderChoices("Show", ["Changes", "Whole value"], this.#mode, show),
          restore,
        ),
        content,
      ];
    });
  }

  /** @param {AbortSignal} signal */
  async #findSelected(signal) {
    const known = this.#versions.find(({ modRevision }) => modRevision === this.#selectedRevision);
    if (known || this.#selectedRevision === 0n) return known ?? this.#versions.at(0);
    try {
      return (await readKey(this.#key, signal, this.#selectedRevision)).version;
    } catch (error) {
      if (hasCode(error, Code.OUT_OF_RANGE)) return null;
      throw error;
    }
  }

  /** @param {Version} version */
  async #confirmRestore(version) {
    const latest = this.#versions.at(0);
    const current = latest?.number ? latest : null;
    const effect = current ? "" : " It is created again, without a lease.";
    await confirmAction({
      title: `Restore revision ${version.modRevision}?`,
      body: [
        h("p", {}, "The key ", renderName(this.#key), ` gets this value as a new version.${effect}`),
        await renderDiff(this.#key, current?.value ?? EMPTY, version.value, "Changes to the current value"),
      ],
      action: "Restore",
      isHarmless: true,
      run: async () => {
        if (current && (await describeVersion(current)).isKubernetes) {
          throw new Error("the key now holds a Kubernetes object, which only the API server may change");
        }
        if (current?.lease) {
          throw new Error(
            "the key has a live lease, so its holder may rely on it, as on a lock. Nothing was written",
          );
        }
        // The transaction cannot notice that a missing key was written and deleted again, but the live list does.
        if (this.#versions.at(0) === latest && (await putKey(this.#key, version.value, current)))
          return `Restored revision ${version.modRevision}`;
        // The response to an earlier attempt may have been lost.
        const stored = (await readKey(this.#key)).version;
        if (stored && areEqual(stored.value, version.value)) return "The key already has this value";
        throw new Error(
          "the key has changed since this dialog opened, so nothing was written. Review its history again",
        );
      },
    });
  }
}
