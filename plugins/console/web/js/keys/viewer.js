// SPDX-License-Identifier: Apache-2.0
// Shows one value, or the difference between two.
import { areEqual } from "../lib/bytes.js";
import { collapseUnchanged, diffLines } from "../lib/diff.js";
import { formatBytes, formatPlural } from "../lib/format.js";
import { decodeText } from "../lib/text.js";
import { renderLines } from "../ui/code.js";
import { h, saveFile, setChildren } from "../ui/dom.js";
import { renderEmpty, renderNotice } from "../ui/states.js";
import { renderButton, renderChoices } from "../ui/widgets.js";
import { describeVersion, maskSecret } from "./describe.js";

/** @import { Version } from "../api/keys.js" */
/** @import { Description, Syntax } from "../decode/value.js" */

const CONTEXT_LINES = 3;

/**
 * @param {Version} version
 * @param {Description} description
 * @param {{preferred?: string, onChoose?: (syntax: Syntax) => void}} choice
 */
export function renderValue(version, description, { preferred, onChoose } = {}) {
  const syntaxes = [...description.views.keys()];
  if (syntaxes.length === 0)
    return h("div", { class: "card" }, renderEmpty("lock", "Encrypted", description.notice));
  const render = () => {
    if (version.value.length === 0)
      return renderEmpty("file", "Empty value", "The key exists, and its value has no bytes.");
    const body = h("div");
    /** @param {Syntax} syntax */
    const show = (syntax) => {
      const lines = (description.views.get(syntax)?.() ?? "").split("\n");
      setChildren(
        body,
        renderLines(
          lines.map((text) => ({ kind: "same", text })),
          syntax,
          "numbered",
        ),
      );
    };
    const first = syntaxes.find((syntax) => syntax === preferred) ?? syntaxes[0];
    show(first);
    const choices = renderChoices("Show as", syntaxes, first, (syntax) => {
      show(syntax);
      onChoose?.(syntax);
    });
    const download = () => saveFile(version.value, `value-${version.modRevision}.bin`);
    const size = h("span", { class: "muted grow" }, formatBytes(version.value.length));
    return [
      h("header", {}, choices, size, renderButton("Download", download, { kind: "quiet", icon: "download" })),
      description.notice && renderNotice("warn", description.notice),
      body,
    ];
  };
  return h("div", { class: "card value" }, maskSecret(description.isSecret, render));
}

/**
 * Returns two values as text in the best view that shows their difference.
 * @param {Uint8Array[]} values
 * @param {Description[]} descriptions
 * @returns {{syntax: Syntax, texts: string[]}}
 */
function printComparably(values, descriptions) {
  const filled = descriptions.filter((_, i) => values[i].length > 0);
  for (const syntax of filled.at(-1)?.views.keys() ?? []) {
    if (!filled.every(({ views }) => views.has(syntax))) continue;
    const texts = descriptions.map(({ views }) => views.get(syntax)?.() ?? "");
    // Bytes are harder to read than text, so text is preferred unless the new value is binary.
    const isBetterAsText = syntax === "Hex" && syntax !== [...filled[filled.length - 1].views.keys()][0];
    if (texts[0] !== texts[1] && !isBetterAsText) return { syntax, texts };
  }
  return { syntax: "Text", texts: values.map(decodeText) };
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} before
 * @param {Uint8Array} after
 * @param {string} caption
 */
export async function renderDiff(key, before, after, caption) {
  const descriptions = await Promise.all([before, after].map((value) => describeVersion({ key, value })));
  const encrypted = descriptions.find(({ views }) => views.size === 0);
  const render = () => {
    if (encrypted) return renderEmpty("lock", "Encrypted", encrypted.notice);
    if (areEqual(before, after))
      return renderEmpty("check", "No difference", "Both versions have the same value.");
    const { syntax, texts } = printComparably([before, after], descriptions);
    const [oldLines, newLines] = texts.map((text) => (text === "" ? [] : text.split("\n")));
    const lines = diffLines(oldLines, newLines);
    const [added, removed] = ["added", "removed"].map(
      (kind) => lines.filter((line) => line.kind === kind).length,
    );
    const summary = `${formatPlural(added, "line")} added, ${removed} removed`;
    return [
      h("header", {}, h("strong", {}, caption), h("span", { class: "muted" }, summary)),
      renderLines(collapseUnchanged(lines, CONTEXT_LINES), syntax, "diff"),
    ];
  };
  const isSecret = !encrypted && descriptions.some((description) => description.isSecret);
  return h("div", { class: "card value" }, maskSecret(isSecret, render));
}
