// SPDX-License-Identifier: Apache-2.0
// The tree of prefixes. Each open level holds one page of entries, so a level with millions of keys costs no more than
// a small one.
import { findClosedPrefix } from "../api/closed.js";
import { Code, hasCode } from "../api/http.js";
import { scanKeys } from "../api/keys.js";
import { monitor } from "../api/monitor.js";
import { areEqual, compareBytes, EMPTY, hasPrefix, listAncestors, toBase64, toLatin1 } from "../lib/bytes.js";
import { formatCompact, formatCount } from "../lib/format.js";
import { mapConcurrently } from "../lib/tasks.js";
import { h, updateChildren } from "../ui/dom.js";
import { renderIcon } from "../ui/icons.js";
import { navigate } from "../ui/navigation.js";
import { renderClosedBadge } from "./closed.js";
import { formatEntryRoute, renderSuffix } from "./links.js";

/** @import { Entry, Listing } from "../api/keys.js" */
/**
 * @typedef {object} Level
 * @property {Uint8Array} prefix
 * @property {string[]} starts The continuation tokens that led to the current page, which is the last.
 * @property {Uint8Array} [wanted] The child that leads to the selection, until its page has been chosen.
 * @property {Listing} [listing]
 * @property {unknown} [error]
 */
/** @typedef {{id: string, level: Level, depth: number, entry?: Entry, note?: string, act?: () => void}} Row */

const PAGE_ENTRIES = 100;
const OPENED_DEPTH_MAX = 16;

export class KeyTree {
  /** @type {Map<string, Level>} */
  #levels = new Map();
  /** @type {Row[]} */
  #rows = [];
  #activeId = "";
  #selectedId = "";
  #mustScroll = false;
  #signal;

  /** @param {AbortSignal} signal */
  constructor(signal) {
    this.#signal = signal;
    this.element = h("div", { class: "tree", role: "tree", "aria-label": "Keys", tabindex: 0 });
    this.element.addEventListener("keydown", (event) => this.#handleKey(event));
    this.element.addEventListener("click", (event) => this.#handleClick(event));
    this.#levels.set("", { prefix: EMPTY, starts: [""] });
    monitor.refreshOnRevision(signal, async () => {
      await mapConcurrently([...this.#levels.values()], (level) => this.#load(level));
    });
    this.#render();
  }

  /**
   * Marks a key or a prefix, and opens the levels that lead to it.
   * @param {Uint8Array} key
   * @param {boolean} isPrefix
   */
  select(key, isPrefix) {
    this.#activeId = this.#selectedId = `${isPrefix ? "prefix" : "key"} ${toLatin1(key)}`;
    this.#mustScroll = true;
    if (key.length === 0) this.element.scrollTop = 0;
    const path = [EMPTY, ...listAncestors(key)];
    for (const [i, prefix] of path.slice(0, OPENED_DEPTH_MAX + 1).entries()) {
      this.#open(prefix);
      const level = this.#levels.get(toLatin1(prefix));
      if (!level) continue;
      level.wanted = key.length > prefix.length ? (path.at(i + 1) ?? key) : undefined;
      this.#turnToWanted(level);
    }
    this.#render();
  }

  /**
   * Starts the level's page at the wanted child if that lies outside the current page.
   * @param {Level} level
   */
  #turnToWanted(level) {
    const { wanted, listing, starts } = level;
    if (!wanted || !listing) return;
    level.wanted = undefined;
    const isBefore = starts.length > 1 && listing.entries.every(({ key }) => compareBytes(wanted, key) < 0);
    const isAfter = listing.next && listing.entries.every(({ key }) => compareBytes(wanted, key) > 0);
    if (isBefore || isAfter)
      void this.#load(Object.assign(level, { starts: ["", toBase64(wanted)], listing: undefined }));
  }

  /** @param {Uint8Array} prefix */
  #open(prefix) {
    if (this.#levels.has(toLatin1(prefix))) return;
    const level = { prefix, starts: [""] };
    this.#levels.set(toLatin1(prefix), level);
    void this.#load(level);
  }

  /** @param {Uint8Array} prefix */
  #close(prefix) {
    for (const [name, level] of this.#levels) {
      if (hasPrefix(level.prefix, prefix)) this.#levels.delete(name);
    }
  }

  /** @param {Level} level */
  async #load(level) {
    const start = level.starts.at(-1);
    try {
      const listing = await scanKeys("list", level.prefix, { limit: PAGE_ENTRIES, start }, this.#signal);
      if (start !== level.starts.at(-1) || this.#levels.get(toLatin1(level.prefix)) !== level) return;
      // A lone prefix says nothing about the store, so it opens by itself. So does "/", under which most keys lie.
      const lone = listing.entries.find(({ key }) => listing.entries.length === 1 || toLatin1(key) === "/");
      if (!level.listing && lone?.isPrefix && listAncestors(lone.key).length < OPENED_DEPTH_MAX)
        this.#open(lone.key);
      Object.assign(level, { listing, error: undefined });
      this.#turnToWanted(level);
    } catch (error) {
      level.error = error;
      if (hasCode(error, Code.PERMISSION_DENIED)) level.listing = undefined;
    }
    this.#render();
  }

  /**
   * @param {Level} level
   * @param {number} depth
   * @returns {Row[]}
   */
  #listRows(level, depth) {
    /** @type {(note: string, act?: () => void) => Row} */
    const createNote = (note, act) => ({ id: `${note} ${toLatin1(level.prefix)}`, level, depth, note, act });
    /** @param {string[]} starts */
    const turnTo = (starts) => void this.#load(Object.assign(level, { starts }));
    const { listing, starts, error } = level;
    if (hasCode(error, Code.PERMISSION_DENIED)) {
      // A policy that hides one prefix denies the levels above it. The prefixes that the user has opened are still known.
      const opened = [...this.#levels.values()].filter(
        ({ prefix }) => prefix.length > 0 && areEqual(listAncestors(prefix).at(-2) ?? EMPTY, level.prefix),
      );
      const known = opened.flatMap((child) => {
        const entry = /** @type {Entry} */ ({ key: child.prefix, isPrefix: true, count: 0 });
        return [
          { id: `prefix ${toLatin1(child.prefix)}`, level, depth, entry },
          ...this.#listRows(child, depth + 1),
        ];
      });
      return known.length > 0 ? known : [createNote("No permission to list")];
    }
    if (!listing)
      return [error ? createNote("Not loaded. Retry", () => turnTo(starts)) : createNote("Loading…")];
    const rows = listing.entries.flatMap((entry) => {
      const row = { id: `${entry.isPrefix ? "prefix" : "key"} ${toLatin1(entry.key)}`, level, depth, entry };
      const child = entry.isPrefix && this.#levels.get(toLatin1(entry.key));
      return child ? [row, ...this.#listRows(child, depth + 1)] : [row];
    });
    return [
      ...(error ? [createNote("Out of date. Retry", () => turnTo(starts))] : []),
      ...(starts.length > 1
        ? [
            createNote(`${starts.length > 2 ? "Previous" : "First"} ${PAGE_ENTRIES}`, () =>
              turnTo(starts.slice(0, -1)),
            ),
          ]
        : []),
      ...(rows.length > 0 ? rows : [createNote("No keys")]),
      ...(listing.next && listing.next !== starts.at(-1)
        ? [createNote(`Next ${PAGE_ENTRIES}`, () => turnTo([...starts, listing.next]))]
        : []),
    ];
  }

  /** @param {Row} row */
  #isOpen({ entry }) {
    return Boolean(entry?.isPrefix && this.#levels.has(toLatin1(entry.key)));
  }

  /**
   * @param {Row} row
   * @param {number} index
   */
  #renderRow(row, index) {
    const { entry, level } = row;
    const element = h(
      "div",
      {
        id: `tree-row-${index}`,
        class: `tree-row ${entry ? "" : row.act ? "action" : "muted"} ${row.id === this.#activeId ? "active" : ""}`,
        role: "treeitem",
        "aria-level": row.depth + 1,
        "aria-selected": String(row.id === this.#selectedId),
        "aria-expanded": entry?.isPrefix && String(this.#isOpen(row)),
      },
      h("span", { class: "twisty" }, entry?.isPrefix && renderIcon("chevron")),
      entry
        ? [renderIcon(entry.isPrefix ? "folder" : "file"), renderSuffix(entry.key, level.prefix.length)]
        : row.note,
      entry && !findClosedPrefix(level.prefix) && renderClosedBadge(entry.key),
      entry?.isPrefix &&
        entry.count > 0 &&
        h("span", { class: "count" }, (entry.count < 1e5 ? formatCount : formatCompact)(entry.count)),
    );
    element.style.setProperty("--depth", String(row.depth));
    return element;
  }

  #render() {
    const root = this.#levels.get("");
    if (!root || this.#signal.aborted) return;
    this.#rows = this.#listRows(root, 0);
    updateChildren(
      this.element,
      this.#rows.map((row, index) => this.#renderRow(row, index)),
    );
    const active = this.element.querySelector(".active");
    this.element.setAttribute("aria-activedescendant", active?.id ?? "");
    if (!(active instanceof HTMLElement) || !this.#mustScroll) return;
    // scrollIntoView() would also scroll the page in a narrow window.
    const { scrollTop, clientHeight } = this.element;
    const isVisible =
      active.offsetTop >= scrollTop && active.offsetTop + active.offsetHeight <= scrollTop + clientHeight;
    if (!isVisible) this.element.scrollTop = active.offsetTop - clientHeight / 2;
    // Levels that are still loading can move the row.
    this.#mustScroll = [...this.#levels.values()].some(({ listing, error }) => !listing && !error);
  }

  /** @param {Row} row */
  #activate(row) {
    if (row.entry?.isPrefix) this.#open(row.entry.key);
    if (row.entry) navigate(formatEntryRoute(row.entry));
    row.act?.();
  }

  /** @param {MouseEvent} event */
  #handleClick({ target }) {
    if (!(target instanceof Element)) return;
    const row = this.#rows[[...this.element.children].findIndex((child) => child.contains(target))];
    if (!row) return;
    this.#activeId = row.id;
    const isToggle = target.closest(".twisty") || row.id === this.#selectedId;
    if (!row.entry?.isPrefix || !isToggle) this.#activate(row);
    else if (this.#isOpen(row)) this.#close(row.entry.key);
    else this.#open(row.entry.key);
    this.#render();
  }

  /**
   * Implements the keys of the ARIA tree pattern.
   * @param {KeyboardEvent} event
   */
  #handleKey(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const index = this.#rows.findIndex(({ id }) => id === this.#activeId);
    const row = this.#rows[Math.max(0, index)];
    const moves = new Map(
      Object.entries({ ArrowDown: 1, ArrowUp: -1, PageDown: 20, PageUp: -20, End: 1e9, Home: -1e9 }),
    );
    const move = moves.get(event.key) ?? (event.key === "ArrowRight" && this.#isOpen(row) ? 1 : 0);
    if (move !== 0) {
      this.#activeId = this.#rows[Math.max(0, Math.min(this.#rows.length - 1, index + move))].id;
    } else if (event.key === "ArrowRight") {
      if (row.entry?.isPrefix) this.#open(row.entry.key);
    } else if (event.key === "ArrowLeft") {
      const parent = this.#rows.find(({ entry }) => entry?.isPrefix && areEqual(entry.key, row.level.prefix));
      if (row.entry && this.#isOpen(row)) this.#close(row.entry.key);
      else this.#activeId = (parent ?? row).id;
    } else if (event.key === "Enter" || event.key === " ") {
      this.#activate(row);
    } else {
      return;
    }
    event.preventDefault();
    this.#mustScroll = true;
    this.#render();
  }
}
