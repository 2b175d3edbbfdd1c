// SPDX-License-Identifier: Apache-2.0
// An OpenID provider on loopback with the public client "keyway": provider.js PORT REDIRECT_URI...
//
// Any password works. Every account except "stranger" is in the group dev. The tokens of "brief" and "renewed" expire
// after ten seconds, and only "renewed" gets refresh tokens. "verbose" has so many groups that its token exceeds 8 KiB.
// @ts-expect-error The package is installed only when the tests run, and has no types.
import Provider from "oidc-provider";

const [port, ...redirectUris] = process.argv.slice(2);

/** @param {string} account */
function listGroups(account) {
  if (account === "stranger") return ["guests"];
  return ["dev", ...Array.from({ length: account === "verbose" ? 700 : 0 }, (_, i) => `group-${i}`)];
}

/** @type {Record<string, (...values: any[]) => unknown>} */
const policy = {
  clientBasedCORS: (_, origin) => redirectUris.some((uri) => new URL(uri).origin === origin),
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: listGroups(sub) }) }),
  issueRefreshToken: (_, _client, code) => code.accountId === "renewed",
};
/** @type {typeof policy} */
const ttl = { IdToken: (_, token) => (["brief", "renewed"].includes(token.available.sub) ? 10 : 3600) };

const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [
    {
      client_id: "keyway",
      token_endpoint_auth_method: "none",
      grant_types: ["authorization_code", "refresh_token"],
      redirect_uris: redirectUris,
    },
  ],
  claims: { openid: ["sub"], groups: ["groups"] },
  conformIdTokenClaims: false,
  pkce: { required: () => true },
  ttl,
  ...policy,
});
provider.listen(Number(port), "127.0.0.1", () => console.log("listening"));
