// SPDX-License-Identifier: Apache-2.0
// Recognizes the format of a value, and offers the views that fit it.
import { encodeUtf8, hasPrefix } from "../lib/bytes.js";
import { decodeStrictly, decodeText } from "../lib/text.js";
import { decodeCbor } from "./cbor.js";
import { DecodeError, findField } from "./datum.js";
import { decodeJson } from "./json.js";
import { decodeKubernetesProtobuf, PROTOBUF_MAGIC, readEnvelope } from "./kubernetes.js";
import { printHexDump, printJson, printYaml } from "./print.js";

/** @import { Datum } from "./datum.js" */
/** @import { Schema } from "./kubernetes.js" */
/** @typedef {"YAML" | "JSON" | "Text" | "Hex"} Syntax */
/**
 * @typedef {object} Description
 * @property {string} label The format, as in "JSON" or "Kubernetes Pod".
 * @property {boolean} isKubernetes The console does not change such a value.
 * @property {boolean} isSecret The value is a Kubernetes Secret, wherever it is stored.
 * @property {string} notice The reason why the value is not decoded, if there is one.
 * @property {Map<Syntax, () => string>} views The best view comes first. An encrypted value has none.
 */

export const KUBERNETES_PREFIX = encodeUtf8("/registry/");

/**
 * The console writes no value under this prefix, because a foreign value breaks the API server's lists.
 * @param {Uint8Array} key
 */
export const isKubernetesKey = (key) => hasPrefix(key, KUBERNETES_PREFIX);

const ENCRYPTED_MAGIC = encodeUtf8("k8s:enc:");
const CBOR_MAGIC = Uint8Array.of(0xd9, 0xd9, 0xf7);
const SNIFFED_BYTES = 4096;

/**
 * @param {() => Datum} decode
 * @returns {{datum?: Datum, failure?: string}}
 */
function tryDecoding(decode) {
  try {
    return { datum: decode() };
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return { failure: error.message };
  }
}

/**
 * @param {string} label
 * @param {Uint8Array} value
 * @param {Syntax[]} syntaxes
 * @param {Datum} [datum] Without it, the YAML view is the text of the value.
 * @returns {Description}
 */
function describeAs(label, value, syntaxes, datum) {
  const printers = {
    YAML: () => (datum === undefined ? decodeText(value) : printYaml(datum)),
    JSON: () => printJson(datum ?? null),
    Text: () => decodeText(value),
    Hex: () => printHexDump(value),
  };
  const views = new Map(syntaxes.map((syntax) => [syntax, printers[syntax]]));
  return { label, isKubernetes: false, isSecret: false, notice: "", views };
}

/**
 * @param {Description} description
 * @param {string} kind
 * @returns {Description}
 */
function markKubernetes(description, kind) {
  const label = `Kubernetes ${/^\w{1,63}$/.test(kind) ? kind : "object"}`;
  return { ...description, label, isKubernetes: true, isSecret: kind === "Secret" };
}

/**
 * @param {Uint8Array} value
 * @param {Schema} schema
 */
function describeProtobuf(value, schema) {
  const { datum, failure } = tryDecoding(() => decodeKubernetesProtobuf(value, schema));
  const kind = String(tryDecoding(() => readEnvelope(value).kind).datum ?? sniffKind(value));
  if (!failure) return markKubernetes(describeAs("", value, ["YAML", "JSON", "Hex"], datum), kind);
  const notice = `The object cannot be decoded, because ${failure}.`;
  return markKubernetes({ ...describeAs("", value, ["Hex", "Text"]), notice }, kind);
}

/**
 * Guesses whether a malformed object is a Secret, so that it stays masked.
 * @param {Uint8Array} value
 */
const sniffKind = (value) =>
  decodeText(value.subarray(0, SNIFFED_BYTES)).includes("Secret") ? "Secret" : "";

/**
 * Describes JSON or CBOR. A manifest that an application stores outside /registry/ has no UID and stays editable.
 * @param {Uint8Array} key
 * @param {Uint8Array} value
 * @param {"JSON" | "CBOR"} format
 * @param {() => Datum} decode
 */
function describeDocument(key, value, format, decode) {
  const { datum, failure } = tryDecoding(decode);
  const isInRegistry = isKubernetesKey(key);
  if (failure) {
    const raw =
      format === "JSON" ? describeAs("Text", value, ["Text", "Hex"]) : describeAs(format, value, ["Hex"]);
    const isTyped = decodeText(value.subarray(0, SNIFFED_BYTES)).includes("apiVersion");
    if (!isTyped && format === "JSON") return raw;
    const undecoded = { ...raw, notice: `The value cannot be decoded, because ${failure}.` };
    const isSecret = isTyped && sniffKind(value) === "Secret";
    return isTyped && isInRegistry ? markKubernetes(undecoded, sniffKind(value)) : { ...undecoded, isSecret };
  }
  const kind = findField(datum, "kind");
  const isTyped = typeof kind === "string" && typeof findField(datum, "apiVersion") === "string";
  /** @type {Syntax[]} */
  const raw = format === "JSON" ? ["Text", "Hex"] : ["Hex"];
  if (isTyped && (isInRegistry || findField(datum, "metadata", "uid") !== undefined)) {
    return markKubernetes(describeAs("", value, ["YAML", "JSON", ...raw], datum), kind);
  }
  return {
    ...describeAs(format, value, ["JSON", "YAML", ...raw], datum),
    isSecret: isTyped && kind === "Secret",
  };
}

/** @param {string} text */
function looksLikeYaml(text) {
  const lines = text.slice(0, SNIFFED_BYTES).split("\n", 20);
  const content = lines.filter((line) => !/^\s*(?:#|$)/.test(line));
  const structured = content.filter((line) => /^\s*(?:---|- |[\w"'./-]+:(?:\s|$))/.test(line));
  return structured.length >= 2 && structured[0] === content[0] && 2 * structured.length > content.length;
}

/**
 * @param {Uint8Array} key
 * @param {Uint8Array} value
 * @param {Schema} schema
 * @returns {Description}
 */
export function describeValue(key, value, schema) {
  if (hasPrefix(value, PROTOBUF_MAGIC)) return describeProtobuf(value, schema);
  if (hasPrefix(value, ENCRYPTED_MAGIC)) {
    const provider =
      /^k8s:enc:([\w-]{1,32}:v\d{1,3}):/.exec(decodeText(value.subarray(0, 64)))?.[1] ?? "unknown";
    const notice = `The Kubernetes API server encrypted this object with the provider ${provider}.`;
    return { ...markKubernetes(describeAs("", value, []), ""), label: "Kubernetes, encrypted", notice };
  }
  if (hasPrefix(value, CBOR_MAGIC)) return describeDocument(key, value, "CBOR", () => decodeCbor(value));
  const text = decodeStrictly(value);
  if (text === null || text.includes("\0")) return describeAs("Binary", value, ["Hex", "Text"]);
  if (/^\s*[[{]/.test(text))
    return describeDocument(key, value, "JSON", () => decodeJson(text.replace(/^\ufeff/, "")));
  if (!looksLikeYaml(text)) return describeAs("Text", value, ["Text", "Hex"]);
  return { ...describeAs("YAML", value, ["YAML", "Hex"]), isSecret: /^kind: *["']?Secret\b/m.test(text) };
}
