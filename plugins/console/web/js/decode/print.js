// SPDX-License-Identifier: Apache-2.0
// Prints a Datum as JSON or YAML, and bytes as a hex dump.
import { toBase64, toHexByte } from "../lib/bytes.js";
import { Numeral } from "./datum.js";

/** @import { Datum } from "./datum.js" */

const PLAIN_YAML = /^[A-Za-z_/][\w./@=+:, -]*$|^\d[\w.-]*$/;
const AMBIGUOUS_YAML = /^(?:true|false|null|yes|no|on|off|y|n|0[xob].*|[\d_.e+-]+)$|: |[ :]$/i;

/** @param {Datum} datum A scalar, or an empty collection. */
function printScalar(datum) {
  if (datum instanceof Numeral) return datum.text;
  if (datum instanceof Map) return "{}";
  return JSON.stringify(datum instanceof Uint8Array ? toBase64(datum) : datum);
}

/**
 * Returns the named fields of a map or the unnamed items of an array.
 * @param {Datum} datum
 * @returns {[string | null, Datum][]}
 */
function listChildren(datum) {
  if (datum instanceof Map) return [...datum];
  return Array.isArray(datum) ? datum.map((item) => [null, item]) : [];
}

/**
 * @param {Datum} datum
 * @param {string} indent
 * @returns {string}
 */
export function printJson(datum, indent = "") {
  const children = listChildren(datum);
  if (children.length === 0) return printScalar(datum);
  const inner = `${indent}  `;
  const lines = children.map(
    ([name, child]) =>
      `${inner}${name === null ? "" : `${JSON.stringify(name)}: `}${printJson(child, inner)}`,
  );
  const [open, close] = datum instanceof Map ? "{}" : "[]";
  return `${open}\n${lines.join(",\n")}\n${indent}${close}`;
}

/** @param {string} text */
const quoteYaml = (text) =>
  PLAIN_YAML.test(text) && !AMBIGUOUS_YAML.test(text) ? text : JSON.stringify(text);

/**
 * @param {Datum} datum
 * @param {string} indent The indentation of the lines of a multi-line string.
 */
function printYamlScalar(datum, indent) {
  if (typeof datum !== "string") return printScalar(datum);
  const isBlock =
    datum.includes("\n") && datum.length < 65536 && !/^\s|\n\n$|[^\n -~\xa1-\ud7ff]/.test(datum);
  if (!isBlock) return quoteYaml(datum);
  const body = datum.replace(/\n$/, "").replaceAll("\n", `\n${indent}`);
  return `|${datum.endsWith("\n") ? "" : "-"}\n${indent}${body}`;
}

/**
 * @param {Datum} datum
 * @param {string} indent The indentation of all lines but the first.
 * @returns {string}
 */
export function printYaml(datum, indent = "") {
  const children = listChildren(datum);
  if (children.length === 0) return printYamlScalar(datum, indent || "  ");
  const inner = `${indent}  `;
  const lines = children.map(([name, child]) => {
    if (name === null) return `- ${printYaml(child, inner)}`;
    const isNested = child instanceof Map ? child.size > 0 : Array.isArray(child) && child.length > 0;
    return `${quoteYaml(name)}:${isNested ? `\n${inner}` : " "}${printYaml(child, inner)}`;
  });
  return lines.join(`\n${indent}`);
}

/** @param {Uint8Array} bytes */
export function printHexDump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    let [hex, ascii] = ["", ""];
    for (const byte of bytes.subarray(offset, offset + 16)) {
      hex += `${toHexByte(byte)} `;
      ascii += byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : "·";
    }
    lines.push(`${offset.toString(16).padStart(6, "0")}  ${hex.padEnd(48)} ${ascii}`);
  }
  return lines.join("\n");
}
