// SPDX-License-Identifier: Apache-2.0
// The Node row of the client matrix. tests/harness/client_matrix/rows.py describes its interface.
"use strict";

const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Etcd3 } = require("etcd3");

const { env } = process;
const [endpoints, name, ttl] = process.argv.slice(2);

const reportFailure = (activity) => (error) => console.log(activity, "failed", error.message);

async function repeatRequest(activity, send) {
  for (;;) {
    await send().then(() => console.log(activity, "ok"), reportFailure(activity));
    await sleep(250);
  }
}

function reportEvents(client, activity, key) {
  const watcher = client.watch().key(key).watcher();
  watcher.on("error", reportFailure(activity)).on("put", (pair) => console.log(activity, "ok", pair.version));
}

async function main() {
  const client = new Etcd3({
    // The client sends its host as the TLS server name, and Node.js refuses an address there.
    hosts: endpoints.split(",").map((endpoint) => `https://${endpoint.replace("127.0.0.1", "localhost")}`),
    auth: { username: env.KEYWAY_TEST_USER, password: env.KEYWAY_TEST_PASSWORD },
    credentials: {
      rootCertificate: fs.readFileSync(env.KEYWAY_TEST_CACERT),
      certChain: fs.readFileSync(env.KEYWAY_TEST_CERT),
      privateKey: fs.readFileSync(env.KEYWAY_TEST_KEY),
    },
  });
  await client.lease(Number(ttl)).on("lost", reportFailure("lease")).put(`/leases/${name}`).value("");
  await client.lock(`/locks/${name}`).ttl(Number(ttl)).acquire();
  repeatRequest("write", () => client.put(`/data/${name}`).value("value").exec());
  repeatRequest("read", () => client.get(`/data/${name}`).exec());
  await client.put(`/quiet/${name}`).value("");
  reportEvents(client, "quiet", `/quiet/${name}`);
  reportEvents(client, "watch", "/tick");
}

// Node would exit while the library has no open connection.
setInterval(() => {}, 60000);
main();
