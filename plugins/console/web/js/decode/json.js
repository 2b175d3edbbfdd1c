// SPDX-License-Identifier: Apache-2.0
// Parses JSON into a Datum. Unlike JSON.parse(), it keeps the digits of numbers and the order of fields.
import { Budget, DecodeError, Numeral } from "./datum.js";

/** @import { Datum } from "./datum.js" */

const TOKEN = /[ \t\r\n]*([{}[\]:,"]|true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|$)/y;
const LITERALS = new Map(Object.entries({ true: true, false: false, null: null }));

class JsonParser {
  #text;
  #budget;
  #offset = 0;

  /**
   * @param {string} text
   * @param {Budget} budget
   */
  constructor(text, budget) {
    this.#text = text;
    this.#budget = budget;
  }

  /** @returns {never} */
  #fail() {
    throw new DecodeError(`it is not valid JSON near character ${this.#offset + 1}`);
  }

  /** Returns an empty string at the end of the text, and only the opening quote of a string. */
  #readToken() {
    TOKEN.lastIndex = this.#offset;
    const match = TOKEN.exec(this.#text) ?? this.#fail();
    this.#offset = TOKEN.lastIndex;
    return match[1];
  }

  /** @returns {string} */
  #readString() {
    const start = this.#offset - 1;
    while (this.#offset < this.#text.length && this.#text[this.#offset] !== '"') {
      this.#offset += this.#text[this.#offset] === "\\" ? 2 : 1;
    }
    try {
      return JSON.parse(this.#text.slice(start, ++this.#offset));
    } catch {
      return this.#fail();
    }
  }

  /**
   * @param {string} closing
   * @param {(token: string) => void} readElement
   */
  #readElements(closing, readElement) {
    let token = this.#readToken();
    if (token === closing) return;
    for (;;) {
      readElement(token);
      token = this.#readToken();
      if (token === closing) return;
      if (token !== ",") this.#fail();
      token = this.#readToken();
    }
  }

  /**
   * @param {string} token
   * @param {number} depth
   * @returns {Datum}
   */
  #readValue(token, depth) {
    this.#budget.spendNode(depth);
    if (token === '"') return this.#readString();
    if (token === "[") {
      /** @type {Datum[]} */
      const items = [];
      this.#readElements("]", (first) => items.push(this.#readValue(first, depth + 1)));
      return items;
    }
    if (token === "{") {
      /** @type {Map<string, Datum>} */
      const fields = new Map();
      this.#readElements("}", (first) => {
        const name = first === '"' ? this.#readString() : this.#fail();
        if (this.#readToken() !== ":") this.#fail();
        if (fields.has(name)) throw new DecodeError("an object has the same field twice");
        fields.set(name, this.#readValue(this.#readToken(), depth + 1));
      });
      return fields;
    }
    const literal = LITERALS.get(token);
    if (literal !== undefined) return literal;
    return /^[-\d]/.test(token) ? new Numeral(token) : this.#fail();
  }

  /** @param {number} depth */
  readDocument(depth) {
    const datum = this.#readValue(this.#readToken(), depth);
    return this.#readToken() === "" ? datum : this.#fail();
  }
}

/**
 * @param {string} text
 * @param {Budget} budget The budget of the enclosing document, if there is one.
 * @param {number} depth
 */
export const decodeJson = (text, budget = new Budget(text.length), depth = 0) =>
  new JsonParser(text, budget).readDocument(depth);
