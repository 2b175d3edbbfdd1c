// SPDX-License-Identifier: Apache-2.0
// Watches a key and renews a lease until the program is killed. See test_long_lived.py.
"use strict";

const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const { Etcd3 } = require("etcd3");

const { env } = process;

// Runs `work` with a new login whenever it calls back with an error.
async function repeat(work) {
  for (;;) {
    const client = new Etcd3({
      // The client sends its host as the TLS server name, and Node.js refuses an address there.
      hosts: [`https://${process.argv[2].replace("127.0.0.1", "localhost")}`],
      auth: {
        username: env.KEYWAY_TEST_USER,
        password: fs.readFileSync(env.KEYWAY_TEST_PASSWORD_FILE, "utf8"),
      },
      credentials: {
        rootCertificate: fs.readFileSync(env.KEYWAY_TEST_CACERT),
        certChain: fs.readFileSync(env.KEYWAY_TEST_CERT),
        privateKey: fs.readFileSync(env.KEYWAY_TEST_KEY),
      },
    });
    let stop;
    const error = await new Promise((resolve) => {
      stop = work(client, resolve);
    });
    console.log("interrupted:", error.message);
    await sleep(200);
    stop();
    client.close();
  }
}

let next = 1;
repeat((client, fail) => {
  const watcher = client.watch().key("a/long").startRevision(String(next)).watcher();
  watcher
    .on("error", fail)
    .on("disconnected", fail)
    .on("put", (pair) => {
      console.log(pair.value.toString());
      next = Number(pair.mod_revision) + 1;
    });
  return () =>
    watcher
      .removeAllListeners("put")
      .cancel()
      .catch(() => {});
});

repeat((client, fail) => {
  const lease = client.lease(3);
  lease
    .on("lost", fail)
    .on("keepaliveFailed", fail)
    .on("keepaliveSucceeded", () => console.log("renewed"));
  return () => lease.release();
});
