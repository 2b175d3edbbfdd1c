// SPDX-License-Identifier: Apache-2.0
// The OpenID Connect protocol of a public client: discovery, the authorization code flow with PKCE, and token renewal.
// The console sends the ID token to Keyway, which verifies its signature. This module uses neither the DOM nor storage.
import { encodeUtf8, fromBase64, toBase64 } from "../lib/bytes.js";

/** @typedef {{issuer: string, client_id: string, scopes: string[], token_endpoint: string}} SsoConfig */
/** @typedef {{authorizationUrl: string, tokenUrl: string, logoutUrl: string, scopes: string[]}} Provider */
/** @typedef {{state: string, nonce: string, verifier: string, redirectUri: string}} Attempt */
/** @typedef {{idToken: string, refreshToken: string, subject: unknown, lifetimeMs: number, receivedAt: number}} Tokens */

const TIMEOUT_MS = 15_000;
const USUAL_SCOPES = ["profile", "email", "groups"];
const CLIENT_ADVICE =
  "Register sso_client_id at the issuer as a public client that uses the authorization code flow.";
const ADVICE = new Map([
  ["access_denied", "The login was canceled, or this account may not use the console."],
  ["invalid_scope", "Set sso_scopes to scopes that the issuer allows for this client."],
  ["invalid_grant", "The login has expired or was already used. Try again."],
  ["invalid_client", CLIENT_ADVICE],
  ["unauthorized_client", CLIENT_ADVICE],
  ["unsupported_response_type", CLIENT_ADVICE],
  ["unsupported_grant_type", CLIENT_ADVICE],
  ["server_error", "Try again later."],
  ["temporarily_unavailable", "Try again later."],
]);

/** @param {Uint8Array} bytes */
const toBase64Url = (bytes) => toBase64(bytes).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

const makeRandomText = () => toBase64Url(crypto.getRandomValues(new Uint8Array(32)));

/** @param {unknown} value */
const quote = (value) => `"${String(value).slice(0, 300)}"`;

/** @param {URL} url */
export const isEncryptedOrLocal = ({ protocol, hostname }) =>
  protocol === "https:" || (protocol === "http:" && /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/.test(hostname));

/** @param {Record<string, unknown>} response An error response of RFC 6749. */
function describeRefusal({ error, error_description: description }) {
  const advice = ADVICE.get(String(error)) ?? "Check the client's registration and the issuer's log.";
  return new Error(
    `the issuer refused the login with ${quote(error)}${description ? `: ${quote(description)}` : ""}. ${advice}`,
  );
}

/**
 * @param {string} url
 * @param {Record<string, string>} [form] With a form, the request is a POST.
 * @returns {Promise<Record<string, unknown>>}
 */
async function fetchJson(url, form) {
  const response = await fetch(url, {
    ...(form && { method: "POST", body: new URLSearchParams(form) }),
    credentials: "omit",
    redirect: "error",
    // With the page's own policy of "no-referrer", a browser may send "Origin: null", which issuers refuse.
    referrerPolicy: "strict-origin",
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }).catch(() => {
    throw new Error(
      `the browser cannot reach ${url}. Check that the issuer is up, and that it allows the console's origin (CORS)`,
    );
  });
  const body = await response.json().catch(() => null);
  if (form && body?.error) throw describeRefusal(body);
  if (response.ok && body instanceof Object) return body;
  throw new Error(
    `${url} returned status ${response.status} and no OpenID Connect response. Check sso_issuer`,
  );
}

/**
 * Returns the URL, or an empty text if it is missing or unsafe, as a script's URL is.
 * @param {unknown} text
 */
const readUrl = (text) =>
  typeof text === "string" && URL.canParse(text) && isEncryptedOrLocal(new URL(text)) ? text : "";

/**
 * @param {SsoConfig} config
 * @returns {Promise<Provider>}
 */
export async function discover(config) {
  const found = await fetchJson(`${config.issuer.replace(/\/+$/, "")}/.well-known/openid-configuration`);
  if (found.issuer !== config.issuer) {
    throw new Error(`the issuer calls itself ${quote(found.issuer)}. Set sso_issuer to exactly this value`);
  }
  const authorizationUrl = readUrl(found.authorization_endpoint);
  const tokenUrl = config.token_endpoint || readUrl(found.token_endpoint);
  if (!authorizationUrl || !tokenUrl) {
    throw new Error(
      "the issuer's discovery document lacks an HTTPS authorization_endpoint or token_endpoint",
    );
  }
  if (!config.token_endpoint && new URL(tokenUrl).origin !== new URL(config.issuer).origin) {
    throw new Error(
      `the issuer's token endpoint has another origin. To allow it, set sso_token_endpoint to ${quote(tokenUrl)}`,
    );
  }
  const offered = Array.isArray(found.scopes_supported) ? found.scopes_supported : [];
  const scopes =
    config.scopes.length > 0 ? config.scopes : USUAL_SCOPES.filter((scope) => offered.includes(scope));
  return { authorizationUrl, tokenUrl, logoutUrl: readUrl(found.end_session_endpoint), scopes };
}

/**
 * @param {string} redirectUri
 * @param {string} statePrefix
 * @returns {Attempt}
 */
export const makeAttempt = (redirectUri, statePrefix) => ({
  state: statePrefix + makeRandomText(),
  nonce: makeRandomText(),
  verifier: makeRandomText(),
  redirectUri,
});

/**
 * @param {SsoConfig} config
 * @param {Provider} provider
 * @param {Attempt} attempt
 * @param {boolean} ignoresSession The issuer then asks for a login even if it has a session.
 */
export async function formatAuthorizationUrl(config, provider, attempt, ignoresSession) {
  const url = new URL(provider.authorizationUrl);
  const parameters = {
    response_type: "code",
    client_id: config.client_id,
    redirect_uri: attempt.redirectUri,
    scope: [...new Set(["openid", ...provider.scopes])].join(" "),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: toBase64Url(
      new Uint8Array(await crypto.subtle.digest("SHA-256", encodeUtf8(attempt.verifier))),
    ),
    code_challenge_method: "S256",
    ...(ignoresSession && { prompt: "login" }),
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  return url.href;
}

/**
 * @param {unknown} token
 * @returns {Record<string, unknown>}
 */
function readClaims(token) {
  try {
    const payload = String(token).split(".")[1].replaceAll("-", "+").replaceAll("_", "/");
    return { ...JSON.parse(new TextDecoder().decode(fromBase64(payload))) };
  } catch {
    throw new Error(
      "the issuer returned no readable ID token. Allow the scope openid, and turn token encryption off",
    );
  }
}

/**
 * @param {SsoConfig} config
 * @param {Provider} provider
 * @param {Record<string, string>} grant
 * @param {["nonce" | "sub", unknown]} expected The claim that ties the token to this login, and its value.
 * @returns {Promise<Tokens>}
 */
async function requestTokens(config, provider, grant, [claim, value]) {
  const response = await fetchJson(provider.tokenUrl, { ...grant, client_id: config.client_id });
  const claims = readClaims(response.id_token);
  const isForClient =
    [claims.aud].flat().includes(config.client_id) && (claims.azp ?? config.client_id) === config.client_id;
  if (claims.iss !== config.issuer || !isForClient)
    throw new Error("the ID token is from another issuer or for another client");
  if (claims[claim] !== value)
    throw new Error(`the ID token belongs to another login, because its ${claim} differs. Try again`);
  return {
    idToken: String(response.id_token),
    refreshToken: String(response.refresh_token ?? grant.refresh_token ?? ""),
    subject: claims.sub,
    lifetimeMs: (Number(claims.exp) - Number(claims.iat)) * 1000,
    receivedAt: Date.now(),
  };
}

/**
 * @param {SsoConfig} config
 * @param {Provider} provider
 * @param {Attempt} attempt
 * @param {Record<string, string>} response The query that the issuer redirected to. The caller has checked its state.
 */
export async function redeemCode(config, provider, attempt, response) {
  if ((response.iss ?? config.issuer) !== config.issuer)
    throw new Error("the response is from another issuer than sso_issuer");
  if (response.error) throw describeRefusal(response);
  const grant = {
    grant_type: "authorization_code",
    code: response.code ?? "",
    redirect_uri: attempt.redirectUri,
    code_verifier: attempt.verifier,
  };
  return requestTokens(config, provider, grant, ["nonce", attempt.nonce]);
}

/**
 * @param {SsoConfig} config
 * @param {Provider} provider
 * @param {Tokens} tokens
 */
export const refreshTokens = (config, provider, { refreshToken, subject }) =>
  requestTokens(config, provider, { grant_type: "refresh_token", refresh_token: refreshToken }, [
    "sub",
    subject,
  ]);
