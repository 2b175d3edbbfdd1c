// SPDX-License-Identifier: Apache-2.0
// A reverse proxy on loopback that serves members in turn below /keyway/: proxy.js PORT MEMBER_URL...
import { createServer, request } from "node:http";

const [port, ...members] = process.argv.slice(2);
let count = 0;

createServer((incoming, outgoing) => {
  const { method, headers, url = "" } = incoming;
  if (!url.startsWith("/keyway/")) return outgoing.writeHead(404).end();
  const target = members[count++ % members.length] + url.slice("/keyway".length);
  const forwarded = request(target, { method, headers, agent: false }, (response) =>
    response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
  );
  forwarded.on("error", () => outgoing.destroy());
  outgoing.on("close", () => forwarded.destroy());
  incoming.pipe(forwarded);
}).listen(Number(port), "127.0.0.1", () => console.log("listening"));
