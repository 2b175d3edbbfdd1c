// SPDX-License-Identifier: Apache-2.0
// Decodes each protobuf object in a testdata folder of k8s.io/api, and compares it with its JSON twin.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";

import { decodeKubernetesProtobuf } from "../web/js/decode/kubernetes.js";
import { printJson } from "../web/js/decode/print.js";

const folder = process.argv[2];
const schema = JSON.parse(
  readFileSync(new URL("../web/data/kubernetes-schema.json", import.meta.url), "utf8"),
);
let count = 0;
for (const name of readdirSync(folder).filter((file) => file.endsWith(".pb"))) {
  const expected = JSON.parse(readFileSync(`${folder}/${name.replace(/pb$/, "json")}`, "utf8"));
  // Only a kind with object metadata can be stored.
  if (!expected.metadata?.uid) continue;
  const decoded = decodeKubernetesProtobuf(readFileSync(`${folder}/${name}`), schema);
  assert.deepEqual(JSON.parse(printJson(decoded)), expected);
  ++count;
}
console.log(count);
