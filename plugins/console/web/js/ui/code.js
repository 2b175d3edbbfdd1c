// SPDX-License-Identifier: Apache-2.0
// Shows lines of a value or of a diff. A large value is rendered in portions.
import { highlightLine } from "../decode/highlight.js";
import { h, renderText } from "./dom.js";
import { renderButton } from "./widgets.js";

/** @import { Syntax } from "../decode/value.js" */
/** @import { DiffLine } from "../lib/diff.js" */

const PORTION_LINES = 1000;
const PORTION_CHARACTERS = 50_000;

/**
 * @param {string} text
 * @param {Syntax} syntax
 */
const renderTokens = (text, syntax) =>
  highlightLine(text, syntax).map((token) =>
    token.kind ? h("span", { class: `token-${token.kind}` }, renderText(token.text)) : renderText(token.text),
  );

/**
 * @param {DiffLine[]} lines
 * @param {Syntax} syntax
 * @param {"numbered" | "diff"} style
 */
export function renderLines(lines, syntax, style) {
  const code = h("div", { class: `code ${syntax === "Hex" ? "hex" : ""} ${style}` });
  const footer = h("footer", {}, h("span", { class: "muted" }, "The value continues."));
  let [index, offset] = [0, 0];
  const appendPortion = () => {
    let room = PORTION_CHARACTERS;
    for (const end = Math.min(lines.length, index + PORTION_LINES); index < end && room > 0;) {
      const { kind, text } = lines[index];
      // Only a line that is longer than a portion is split, and never within a surrogate pair.
      const cut = offset + PORTION_CHARACTERS;
      const piece = text.slice(offset, (text.codePointAt(cut - 1) ?? 0) > 0xffff ? cut + 1 : cut);
      const tag = kind === "added" ? "ins" : kind === "removed" ? "del" : "span";
      const content = h(tag, {}, renderTokens(piece, kind === "gap" ? "Text" : syntax));
      code.append(h("div", { class: `line ${kind} ${offset > 0 ? "continued" : ""}` }, content));
      room -= piece.length;
      offset += piece.length;
      if (offset === text.length) [index, offset] = [index + 1, 0];
    }
    footer.hidden = index === lines.length;
  };
  footer.append(renderButton("Show more", appendPortion));
  appendPortion();
  return h("div", { class: "listing" }, code, footer);
}
