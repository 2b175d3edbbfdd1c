// SPDX-License-Identifier: Apache-2.0
// Decodes the protobuf objects of the Kubernetes API server into the fields that kubectl shows.
//
// A value is "k8s\0" and an envelope, whose field 1 has the API version and kind, and whose field 2 has the object.
// make_kubernetes_schema.py generates the schema and describes its format.
import { decodeText } from "../lib/text.js";
import { Budget, ByteReader, DecodeError, Numeral } from "./datum.js";
import { decodeJson } from "./json.js";
import { getBytesField, getIntegerField, guessField, readMessage, readVarint } from "./protobuf.js";

/** @import { Datum } from "./datum.js" */
/** @import { WireMessage, WireValue } from "./protobuf.js" */
/** @typedef {[number: number, name: string, type: string | number, flags?: string]} Field */
/** @typedef {{kinds: Record<string, number>, messages: Field[][]}} Schema */

export const PROTOBUF_MAGIC = Uint8Array.of(0x6b, 0x38, 0x73, 0);

/** @param {Uint8Array} value A value that starts with PROTOBUF_MAGIC. */
export function readEnvelope(value) {
  const budget = new Budget(value.length);
  const envelope = readMessage(value.subarray(PROTOBUF_MAGIC.length), budget, 0);
  const type = readMessage(getBytesField(envelope, 1), budget, 1);
  return {
    apiVersion: decodeText(getBytesField(type, 1)),
    kind: decodeText(getBytesField(type, 2)),
    object: getBytesField(envelope, 2),
  };
}

/**
 * @param {WireMessage} message
 * @param {boolean} hasMicroseconds
 */
function convertTime(message, hasMicroseconds) {
  if (message.size === 0) return null;
  const date = new Date(Number(getIntegerField(message, 1)) * 1000);
  if (Number.isNaN(date.getTime())) return new Numeral(getIntegerField(message, 1));
  const fraction = `.${String(getIntegerField(message, 2) / 1000n).padStart(6, "0")}`;
  return date.toISOString().replace(".000", hasMicroseconds ? fraction : "");
}

/** @param {Datum} datum */
const isZero = (datum) => !datum || (datum instanceof Numeral && datum.text === "0");

class ObjectDecoder {
  /**
   * @param {Schema} schema
   * @param {Budget} budget
   */
  constructor(schema, budget) {
    this.schema = schema;
    this.budget = budget;
  }

  /**
   * Decodes a message whose JSON form is not an object with the message's fields.
   * @param {string} type
   * @param {WireMessage} message
   * @param {number} depth
   * @returns {Datum}
   */
  #decodeSpecial(type, message, depth) {
    const first = getBytesField(message, 1);
    switch (type) {
      case "Time":
      case "MicroTime":
        return convertTime(message, type === "MicroTime");
      case "Duration":
        return `${Number(getIntegerField(message, 1)) / 1e9}s`;
      case "Quantity":
        return decodeText(first);
      case "IntOrString":
        return getIntegerField(message, 1) === 0n
          ? new Numeral(getIntegerField(message, 2))
          : decodeText(getBytesField(message, 3));
      case "Strings":
        return (message.get(1) ?? []).map((item) => this.#decodeValue("string", item, depth));
      default:
        return first.length === 0 ? null : this.#decodeEmbeddedJson(first, depth);
    }
  }

  /**
   * @param {Uint8Array} bytes
   * @param {number} depth
   */
  #decodeEmbeddedJson(bytes, depth) {
    try {
      return decodeJson(decodeText(bytes), this.budget, depth);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return bytes;
    }
  }

  /**
   * @param {Field[2]} type
   * @param {WireValue} value
   * @param {number} depth
   * @returns {Datum}
   */
  #decodeValue(type, value, depth) {
    if (typeof value === "bigint")
      return type === "bool" ? value !== 0n : new Numeral(BigInt.asIntN(64, value));
    if (type === "string") return decodeText(value);
    if (type === "bytes" || type === "int" || type === "bool") return value;
    if (typeof type === "number") return this.decodeMessage(this.schema.messages[type], value, depth + 1);
    return this.#decodeSpecial(type, readMessage(value, this.budget, depth + 1), depth + 1);
  }

  /**
   * Expands packed numbers, and returns any other value as it is.
   * @param {Field[2]} type
   * @param {WireValue} value
   */
  #unpack(type, value) {
    if (typeof value === "bigint" || (type !== "int" && type !== "bool")) return [value];
    const numbers = [];
    for (const reader = new ByteReader(value); !reader.isAtEnd; this.budget.spendNode(0)) {
      numbers.push(readVarint(reader));
    }
    return numbers;
  }

  /**
   * @param {Field} field
   * @param {WireValue[]} values
   * @param {number} depth
   * @returns {Datum}
   */
  #decodeField([, , type, flags = ""], values, depth) {
    if (flags.includes("r")) {
      const items = values.flatMap((value) => this.#unpack(type, value));
      return items.map((item) => this.#decodeValue(type, item, depth + 1));
    }
    if (!flags.includes("m")) return this.#decodeValue(type, values[values.length - 1], depth);
    /** @type {Map<string, Datum>} */
    const entries = new Map();
    for (const value of values) {
      if (typeof value === "bigint") throw new DecodeError("it has a malformed protobuf map");
      const entry = readMessage(value, this.budget, depth + 1);
      const item = this.#decodeValue(type, entry.get(2)?.at(-1) ?? new Uint8Array(), depth + 1);
      entries.set(decodeText(getBytesField(entry, 1)), item);
    }
    return entries;
  }

  /**
   * @param {Field[]} fields
   * @param {Uint8Array} bytes
   * @param {number} depth
   */
  decodeMessage(fields, bytes, depth) {
    /** @type {Map<string, Datum>} */
    const object = new Map();
    for (const [number, values] of readMessage(bytes, this.budget, depth)) {
      const field = fields.find((candidate) => candidate[0] === number);
      const datum = field
        ? this.#decodeField(field, values, depth)
        : guessField(values, this.budget, depth + 1);
      if (field?.[3]?.includes("i") && datum instanceof Map) {
        for (const [name, inner] of datum) object.set(name, inner);
      } else if (!field?.[3]?.includes("o") || !isZero(datum)) {
        object.set(field?.[1] ?? String(number), datum);
      }
    }
    return object;
  }
}

/**
 * Returns the object in an envelope. Fields that the schema lacks are named by their numbers.
 * @param {Uint8Array} value
 * @param {Schema} schema
 * @returns {Map<string, Datum>}
 */
export function decodeKubernetesProtobuf(value, schema) {
  const { apiVersion, kind, object } = readEnvelope(value);
  const name = `${apiVersion}/${kind}`;
  // Every stored kind has its metadata in field 1, so that field is readable even for an unknown kind.
  const fields = Object.hasOwn(schema.kinds, name)
    ? schema.messages[schema.kinds[name]]
    : (schema.messages[schema.kinds["v1/Pod"]]?.slice(0, 1) ?? []);
  const decoded = new ObjectDecoder(schema, new Budget(value.length)).decodeMessage(fields, object, 0);
  return new Map([["apiVersion", apiVersion], ["kind", kind], ...decoded]);
}
