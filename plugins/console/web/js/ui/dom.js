// SPDX-License-Identifier: Apache-2.0
// Builds elements. Strings become text nodes; no function of the console parses HTML.
import { segmentName, segmentValue } from "../lib/text.js";

/** @import { Segment } from "../lib/text.js" */
/** @typedef {Node | string | false | null | undefined | Child[]} Child */
/** @typedef {Record<string, string | number | boolean | undefined | ((event: Event) => unknown)>} Attributes */

const FOCUSABLE = "a, button, input, select, textarea, summary, [tabindex]";
const NAME_LENGTH_MAX = 2048;

/** @type {WeakMap<Node, Attributes>} The current listeners of each element, which updateChildren() can replace. */
const listeners = new WeakMap();

/** @param {Event} event */
function dispatchToListener(event) {
  const listener =
    event.currentTarget instanceof Node && listeners.get(event.currentTarget)?.[`on${event.type}`];
  if (typeof listener === "function") listener(event);
}

/**
 * @param {Child} child
 * @returns {(Node | string)[]}
 */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  return child ? [child] : [];
}

/**
 * @template {Element} Target
 * @param {Target} element
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") {
      listeners.set(element, attributes);
      element.addEventListener(name.replace(/^on/, ""), dispatchToListener);
    } else if (value !== undefined && value !== false) {
      element.setAttribute(name, value === true ? "" : String(value));
    }
  }
  for (const child of flatten(children)) element.append(child);
  return element;
}

/**
 * Creates an HTML element. An attribute whose value is a function, such as `onclick`, adds an event listener.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const h = (tag, attributes = {}, ...children) =>
  fill(document.createElement(tag), attributes, children);

/**
 * @template {keyof SVGElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
export const svg = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

/**
 * @param {Element} parent
 * @param {Child[]} children
 */
export function setChildren(parent, ...children) {
  parent.replaceChildren();
  fill(parent, {}, children);
}

/** @param {Element} element */
const identify = (element) =>
  `${element.tagName} ${element.getAttribute("href") ?? element.getAttribute("aria-label") ?? element.textContent}`;

/**
 * Makes the children of `parent` equal to those of `model`, and keeps the nodes that have the same tag and attributes.
 * A <details> element stays open if its `data-key` is unchanged.
 * @param {Node} parent
 * @param {Node} model
 */
function patchChildren(parent, model) {
  const [old, fresh] = [[...parent.childNodes], [...model.childNodes]];
  const opened = old.flatMap((node) =>
    node instanceof HTMLDetailsElement && node.open ? node.dataset.key : [],
  );
  fresh.forEach((node, i) => {
    if (node instanceof HTMLDetailsElement) node.open = opened.includes(node.dataset.key);
    if (!old[i]) {
      parent.appendChild(node);
    } else if (
      old[i].cloneNode().isEqualNode(node.cloneNode()) &&
      listeners.has(old[i]) === listeners.has(node)
    ) {
      const current = listeners.get(node);
      if (current) listeners.set(old[i], current);
      patchChildren(old[i], node);
    } else {
      old[i].replaceWith(node);
    }
  });
  for (const node of old.slice(fresh.length)) node.remove();
}

/**
 * Sets the children of a live view, and keeps its focus, text selection and scroll position. The given nodes may be
 * discarded in favor of equal ones, so a caller that updates the container again must not hold on to them.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function updateChildren(parent, ...children) {
  const focused = parent.contains(document.activeElement) ? document.activeElement : null;
  patchChildren(parent, h("div", {}, children));
  if (!focused || focused.isConnected) return;
  const successor = [...parent.querySelectorAll(FOCUSABLE)].find(
    (each) => identify(each) === identify(focused),
  );
  if (successor instanceof HTMLElement) successor.focus({ preventScroll: true });
}

/**
 * @param {Segment[]} segments
 * @param {RegExp} [marked]
 */
const renderSegments = (segments, marked) =>
  segments.map(({ text, isEscape }) => {
    if (isEscape) return h("span", { class: "escape" }, text);
    return marked ? text.split(marked).map((part, i) => (i % 2 === 0 ? part : h("mark", {}, part))) : text;
  });

/**
 * Renders a key, or the name of a user, role or member. The style sheet shows it in byte order, even for Arabic or Hebrew.
 * @param {Uint8Array | string} name
 * @param {RegExp} [marked] Its matches are highlighted. It must consist of one capturing group.
 */
export function renderName(name, marked) {
  const rest = name.length - NAME_LENGTH_MAX;
  const segments = segmentName(name.slice(0, NAME_LENGTH_MAX));
  if (rest > 0) segments.push({ text: `… ${rest} more bytes`, isEscape: true });
  return h("span", { class: "name" }, renderSegments(segments, marked));
}

/**
 * Renders a part of a value, or any other text that must appear exactly.
 * @param {string} text
 */
export const renderText = (text) => renderSegments(segmentValue(text));

/**
 * Renders a message from the server, in which backticks enclose commands. A name in double quotes keeps its backticks.
 * @param {string} text
 */
export const renderMessage = (text) =>
  text
    .split(/("(?:[^"\\]|\\.)*"|`[^`]+`)/)
    .map((part, i) =>
      i % 2 === 1 && part.startsWith("`") ? h("code", {}, renderText(part.slice(1, -1))) : renderText(part),
    );

/**
 * Offers bytes as a download. The type keeps the browser from ever displaying them.
 * @param {Blob | Uint8Array} content
 * @param {string} fileName
 */
export function saveFile(content, fileName) {
  const part = content instanceof Blob ? content : content.slice();
  const url = URL.createObjectURL(new Blob([part], { type: "application/octet-stream" }));
  h("a", { href: url, download: fileName }).click();
  setTimeout(() => URL.revokeObjectURL(url), 60_000);
}
