// SPDX-License-Identifier: Apache-2.0
// Splits one line of JSON, YAML or a hex dump into tokens for coloring.

/** @import { Syntax } from "./value.js" */
/** @typedef {{text: string, kind: string}} Token The kind is empty for plain text. */

const HIGHLIGHTED_LENGTH_MAX = 1000;
const STRING = String.raw`"(?:[^"\\]|\\.)*"`;
const LITERAL = String.raw`-?\d[\d.eE+-]*|true|false|null`;
/** @type {Map<Syntax, RegExp>} */
const PATTERNS = new Map([
  ["JSON", new RegExp(`(?<name>${STRING}(?=:))|(?<string>${STRING})|(?<literal>${LITERAL})`, "g")],
  [
    "YAML",
    new RegExp(
      String.raw`(?<comment>(?<=^|\s)#.*)|(?<name>(?![ -])(?<=^[ -]*)(?:${STRING}|[^\s"#]+)(?=:(?:\s|$)))` +
        String.raw`|(?<=[:-] )(?:(?<literal>(?:${LITERAL})$)|(?<string>${STRING}|'[^']*'))`,
      "g",
    ),
  ],
  ["Hex", /(?<comment>^\w+)|(?<string>(?<=^.{57}).+)/g],
]);

/**
 * @param {string} line
 * @param {Syntax} syntax
 * @returns {Token[]}
 */
export function highlightLine(line, syntax) {
  const pattern = line.length <= HIGHLIGHTED_LENGTH_MAX ? PATTERNS.get(syntax) : undefined;
  const tokens = [];
  let end = 0;
  for (const match of pattern ? line.matchAll(pattern) : []) {
    const [kind = ""] = Object.entries(match.groups ?? {}).find(([, text]) => text !== undefined) ?? [];
    tokens.push({ text: line.slice(end, match.index), kind: "" }, { text: match[0], kind });
    end = match.index + match[0].length;
  }
  return [...tokens, { text: line.slice(end), kind: "" }].filter((token) => token.text !== "");
}
