// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { decodeCbor } from "../web/js/decode/cbor.js";
import { DecodeError } from "../web/js/decode/datum.js";
import { highlightLine } from "../web/js/decode/highlight.js";
import { decodeJson } from "../web/js/decode/json.js";
import { printJson, printYaml } from "../web/js/decode/print.js";
import { describeValue } from "../web/js/decode/value.js";
import { concatBytes, encodeUtf8, fromLatin1 } from "../web/js/lib/bytes.js";
import { decodeText } from "../web/js/lib/text.js";
import { Random, SEED } from "./random.js";

const SCHEMA = JSON.parse(
  readFileSync(new URL("../web/data/kubernetes-schema.json", import.meta.url), "utf8"),
);

/**
 * @param {Uint8Array} value
 * @param {string} key
 */
const describe = (value, key = "/app/key") => describeValue(encodeUtf8(key), value, SCHEMA);

/** @param {string} hex */
const fromHex = (hex) => Uint8Array.from(Buffer.from(hex, "hex"));

/**
 * Encodes a length-delimited protobuf field whose number is below 16.
 * @param {number} number
 * @param {(string | Uint8Array)[]} parts
 */
function encodeField(number, ...parts) {
  const body = concatBytes(parts.map((part) => (typeof part === "string" ? encodeUtf8(part) : part)));
  const length = [];
  let rest = body.length;
  for (; rest > 0x7f; rest >>= 7) length.push((rest & 0x7f) | 0x80);
  return concatBytes([Uint8Array.of((number << 3) | 2, ...length, rest), body]);
}

/**
 * @param {string} kind
 * @param {Uint8Array[]} fields
 */
const encodeObject = (kind, ...fields) =>
  concatBytes([
    encodeUtf8("k8s\0"),
    encodeField(1, encodeField(1, "v1"), encodeField(2, kind)),
    encodeField(2, ...fields),
  ]);

const METADATA = encodeField(
  1,
  encodeField(1, "web"),
  encodeField(2, ""),
  encodeField(8, fromHex("08d0f0c6b206")),
);
const POD = encodeObject(
  "Pod",
  METADATA,
  encodeField(2, encodeField(2, encodeField(2, "nginx"))),
  encodeField(15, encodeField(1, "new")),
);
const SECRET = encodeObject("Secret", METADATA, encodeField(2, encodeField(1, "pw"), encodeField(2, "x")));
const JSON_OBJECT = encodeUtf8(
  '{"apiVersion":"x/v1","kind":"Widget","spec":[1.50,-2e3,true,null,"a\\n\\"",{}]}',
);
const CBOR_OBJECT = fromLatin1(
  "\xd9\xd9\xf7\xa3\x4aapiVersion\x44x/v1\x44kind\x46Widget\x41b\x9f\xd6\x41a\xf9\x3c\x00\xff",
);

test("a Kubernetes object has its field names, and unknown fields have numbers", () => {
  const { label, isKubernetes, views } = describe(POD);
  assert.deepEqual([label, isKubernetes], ["Kubernetes Pod", true]);
  assert.deepEqual(JSON.parse(views.get("JSON")?.() ?? ""), {
    apiVersion: "v1",
    kind: "Pod",
    metadata: { name: "web", creationTimestamp: "2024-05-25T10:07:12Z" },
    spec: { containers: [{ image: "nginx" }] },
    15: { 1: "new" },
  });
  assert.match(describe(encodeObject("constructor", METADATA)).views.get("YAML")?.() ?? "", /name: web/);
});

test("JSON and CBOR count as Kubernetes objects only where the API server stores them", () => {
  assert.equal(describe(JSON_OBJECT).isKubernetes, false);
  assert.equal(describe(JSON_OBJECT, "/registry/x/widgets/a").label, "Kubernetes Widget");
  const yaml = describe(CBOR_OBJECT, "/registry/x/widgets/a").views.get("YAML")?.();
  assert.equal(yaml, 'apiVersion: x/v1\nkind: Widget\nb:\n  - "YQ=="\n  - 1');
});

test("a Secret is recognized under any key, even if it is damaged", () => {
  const json = '{"apiVersion":"v1","kind":"Secret","data":{}}';
  const values = [
    SECRET,
    SECRET.subarray(0, -1),
    ...[json, json.slice(0, -1), "apiVersion: v1\nkind: Secret"].map(encodeUtf8),
  ];
  assert.deepEqual(
    values.map((value) => describe(value).isSecret),
    values.map(() => true),
  );
  assert.equal(describe(POD).isSecret, false);
});

test("an encrypted object shows only its provider", () => {
  const { notice, views, isKubernetes } = describe(fromLatin1("k8s:enc:aescbc:v1:key1:\xff\x00"));
  assert.match(notice, /provider aescbc:v1\.$/);
  assert.deepEqual([views.size, isKubernetes], [0, true]);
});

test("JSON keeps its digits, its order and fields named like properties of Object", () => {
  const text = '{"2":18446744073709551615,"1":1.0,"__proto__":{"constructor":[]}}';
  assert.equal(printJson(decodeJson(text)).replace(/\s/g, ""), text);
});

test("YAML quotes the strings that would read as something else", () => {
  const yaml = printYaml(decodeJson('{"a":["no","1e3","500m","a: b","","x\\ny\\n"],"b":[{"c":1,"d":[]}]}'));
  assert.equal(
    yaml,
    'a:\n  - "no"\n  - "1e3"\n  - 500m\n  - "a: b"\n  - ""\n  - |\n    x\n    y\nb:\n  - c: 1\n    d: []',
  );
});

test("CBOR decodes the examples of RFC 8949", () => {
  const cases = [
    ["3bffffffffffffffff", "-18446744073709551616"],
    ["f97bff", "65504"],
    ["fa47c35000", "100000"],
    ["fb3ff199999999999a", "1.1"],
    ["7f657374726561646d696e67ff", '"streaming"'],
    ["bf61610161629f0203ffff", '{"a":1,"b":[2,3]}'],
    ["c11a514b67b0", '{"tag(1)":1363896240}'],
  ];
  for (const [hex, json] of cases) assert.equal(printJson(decodeCbor(fromHex(hex))).replace(/\s/g, ""), json);
});

test("depth, size and element count are bounded", () => {
  assert.throws(() => decodeJson("[".repeat(100_000)), /nested more than 64/);
  assert.throws(() => decodeJson(`[${"0,".repeat(200_000)}0]`), /more than 200000 elements/);
  assert.throws(() => decodeJson(" ".repeat(5 << 20)), /larger than 4 MiB/);
  assert.throws(() => decodeCbor(new Uint8Array(100_000).fill(0x81)), /nested more than 64/);
  assert.throws(() => decodeCbor(fromHex("9bffffffffffffffff00")), /truncated/);
  let nested = encodeField(1, "\0");
  for (let i = 0; i < 2000; ++i) nested = encodeField(15, nested);
  assert.ok((describe(encodeObject("Pod", nested)).views.get("YAML")?.() ?? "").split("\n").length < 30);
});

test(`every mutated value has views that can be highlighted (seed ${SEED})`, () => {
  const random = new Random();
  const samples = [POD, SECRET, JSON_OBJECT, CBOR_OBJECT, encodeUtf8("a: 1 # note\nb:\n  - 'c'\n")];
  for (let i = 0; i < 5000; ++i) {
    const { views } = describe(random.mutate(random.pick(samples)), "/registry/x");
    assert.ok(views.has("Hex"));
    for (const [syntax, print] of views) {
      const line = random.pick(print().split("\n"));
      assert.equal(
        highlightLine(line, syntax)
          .map(({ text }) => text)
          .join(""),
        line,
      );
    }
  }
});

test(`the JSON decoder agrees with JSON.parse (seed ${SEED})`, () => {
  const random = new Random();
  for (let i = 0; i < 5000; ++i) {
    const text = decodeText(random.mutate(JSON_OBJECT));
    let expected;
    try {
      expected = JSON.parse(text);
    } catch {
      assert.throws(() => decodeJson(text), DecodeError, text);
      continue;
    }
    try {
      assert.deepEqual(JSON.parse(printJson(decodeJson(text))), expected);
    } catch (error) {
      assert.match(String(error), /the same field twice/, text);
    }
  }
});
