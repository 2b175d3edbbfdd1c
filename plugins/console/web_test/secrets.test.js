// SPDX-License-Identifier: Apache-2.0
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { isSecretKey, session } from "../web/js/api/session.js";
import { describeValue } from "../web/js/decode/value.js";
import { encodeUtf8, fromLatin1, toBase64 } from "../web/js/lib/bytes.js";

/** @param {string} path */
const readJson = (path) => JSON.parse(readFileSync(new URL(path, import.meta.url), "utf8"));

/** @type {{secret_prefixes: string[], rows: {name: string, key: string, value: string, secret: boolean}[]}} */
const cases = readJson("../../../tools/ctl/changes/secret_cases.json");

test("the console masks the same values as keywayctl diff and history", () => {
  const schema = readJson("../web/data/kubernetes-schema.json");
  // The server adds the first prefix.
  const prefixes = ["/registry/secrets/", ...cases.secret_prefixes];
  session.config = { secret_prefixes: prefixes.map((prefix) => toBase64(encodeUtf8(prefix))) };
  for (const row of cases.rows) {
    const key = encodeUtf8(row.key);
    const isSecret = describeValue(key, fromLatin1(row.value), schema).isSecret || isSecretKey(key);
    assert.equal(isSecret, row.secret, row.name);
  }
});
