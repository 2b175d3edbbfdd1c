// SPDX-License-Identifier: Apache-2.0
// The OpenID Connect protocol: discovery, the authorization code flow with PKCE, and token renewal. Keyway verifies the
// tokens, and redeems the grants of a confidential client. This module uses neither the DOM nor storage.
import { encodeUtf8, fromBase64, toBase64 } from "../lib/bytes.js";
import { call, Code, hasCode } from "./http.js";

/**
 * @typedef {object} SsoConfig
 * @property {string} issuer
 * @property {string} client_id
 * @property {string[]} scopes
 * @property {string[]} [extra_scopes]
 * @property {string} token_endpoint
 * @property {"id" | "access" | "both"} [token]
 * @property {boolean} [confidential_client]
 * @property {boolean} [logout_hint]
 */
/**
 * @typedef {object} Provider
 * @property {string} authorizationUrl
 * @property {string} tokenUrl
 * @property {string} logoutUrl
 * @property {string[]} scopes
 * @property {string[]} [omittedScopes] The default scopes that the issuer offers and the configuration has replaced.
 * @property {boolean} [needsAccessType] The issuer has a parameter in place of the scope offline_access.
 */
/** @typedef {{state: string, nonce: string, verifier: string, redirectUri: string}} Attempt */
/**
 * @typedef {object} Tokens
 * @property {string} credential The text that Keyway gets as the token.
 * @property {string} idToken
 * @property {string} refreshToken
 * @property {unknown} subject
 * @property {number} lifetimeMs
 * @property {number} receivedAt
 */

const GOOGLE = "https://accounts.google.com";
const EXCHANGE_TIMEOUT_MS = 60_000;
const TIMEOUT_MS = 15_000;
const USUAL_SCOPES = ["profile", "email", "groups"];
const SECRET_ADVICE = "If the issuer demands a client secret, as Google does, set sso_confidential_client";
const CLIENT_ADVICE = `Register sso_client_id at the issuer as a public client that uses the authorization code flow. ${SECRET_ADVICE}.`;
const ADVICE = new Map([
  ["access_denied", "The login was canceled, or this account may not use the console."],
  ["invalid_request", `Check the client's registration. ${SECRET_ADVICE}.`],
  ["invalid_scope", "Set sso_scopes and sso_extra_scopes to scopes that the issuer allows for this client."],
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
  const isOriginAllowed = config.token_endpoint || new URL(tokenUrl).origin === new URL(config.issuer).origin;
  if (!isOriginAllowed && !config.confidential_client) {
    throw new Error(
      `the issuer's token endpoint has another origin. ${SECRET_ADVICE}. ` +
        `Otherwise set sso_token_endpoint to ${quote(tokenUrl)}`,
    );
  }
  const offered = Array.isArray(found.scopes_supported) ? found.scopes_supported : [];
  const logoutUrl = readUrl(found.end_session_endpoint);
  return { authorizationUrl, tokenUrl, logoutUrl, ...chooseScopes(config, offered) };
}

/**
 * @param {SsoConfig} config
 * @param {unknown[]} offered
 */
function chooseScopes(config, offered) {
  const defaults = USUAL_SCOPES.filter((scope) => offered.includes(scope));
  const wanted = [...(config.scopes.length > 0 ? config.scopes : defaults), ...(config.extra_scopes ?? [])];
  // Google refuses offline_access. Issuers of public clients often accept scopes that they do not list.
  const needsAccessType =
    Boolean(config.confidential_client) &&
    wanted.includes("offline_access") &&
    offered.length > 0 &&
    !offered.includes("offline_access");
  return {
    scopes: wanted.filter((scope) => !needsAccessType || scope !== "offline_access"),
    omittedScopes: defaults.filter((scope) => !wanted.includes(scope)),
    needsAccessType,
  };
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
  // Google has no prompt "login", and returns a refresh token only after its consent page.
  const prompt = [
    ignoresSession && (config.issuer === GOOGLE ? "select_account" : "login"),
    provider.needsAccessType && "consent",
  ].filter(Boolean);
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
    ...(prompt.length > 0 && { prompt: prompt.join(" ") }),
    ...(provider.needsAccessType && { access_type: "offline" }),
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
 * Lets auth-oidc redeem the grant with its client secret. Its issuer_client.h defines the password and the session.
 * @param {SsoConfig} config
 * @param {Record<string, string>} grant
 * @returns {Promise<Record<string, unknown>>}
 */
async function redeemThroughKeyway({ issuer }, grant) {
  const login = { name: "sso", password: `oidc-grant:${JSON.stringify({ ...grant, issuer })}` };
  const response = await call(
    "auth/authenticate",
    { ...login, allowLocal: true },
    {
      token: "",
      timeoutMs: EXCHANGE_TIMEOUT_MS,
    },
  ).catch((error) => {
    if (!hasCode(error, Code.INVALID_ARGUMENT)) throw error;
    const reason = error.message.replace(/^etcdserver: .*? password(?:: )?|\.$/g, "");
    throw new Error(
      `Keyway could not complete the login${reason && `: ${reason}`}. Try again, or ask an administrator ` +
        "to check this issuer's auth-oidc section and the member's log",
      { cause: error },
    );
  });
  const { token } = /** @type {{token: string}} */ (response);
  const [idToken, accessToken, ...rest] = token.replace(/^login~/, "").split("|");
  return { id_token: idToken, access_token: accessToken, refresh_token: rest.join("|") || undefined };
}

/**
 * @param {SsoConfig} config
 * @param {Record<string, unknown>} response
 */
function chooseCredential(config, { id_token: idToken, access_token: accessToken }) {
  // A member returns the access token only if it needs that token.
  const choice = config.confidential_client && accessToken ? "both" : (config.token ?? "id");
  if (choice === "id") return String(idToken);
  if (!accessToken) throw new Error('the issuer returned no access token. Set sso_token to "id"');
  return choice === "both" ? `${idToken}|${accessToken}` : String(accessToken);
}

/**
 * Says what the refused token contains, so that an administrator can find the missing claim. Nothing depends on it.
 * @param {Provider} provider
 * @param {Tokens} tokens
 */
export function describeTokens({ omittedScopes = [] }, { credential, idToken }) {
  const [token] = credential.split("|");
  const kind = token === idToken ? "ID token" : "access token";
  const omitted = `sso_scopes leaves out ${omittedScopes.join(", ")}; sso_extra_scopes would keep the default scopes`;
  try {
    const names = Object.keys(readClaims(token)).join(", ").slice(0, 500);
    return `The ${kind} has the claims ${names}${omittedScopes.length > 0 ? `. ${omitted}` : ""}`;
  } catch {
    return 'The access token is not a JWT, so sso_token must be "id" or "both"';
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
  const response = await (config.confidential_client
    ? redeemThroughKeyway(config, grant)
    : fetchJson(provider.tokenUrl, { ...grant, client_id: config.client_id }));
  const claims = readClaims(response.id_token);
  const isForClient =
    [claims.aud].flat().includes(config.client_id) && (claims.azp ?? config.client_id) === config.client_id;
  if (claims.iss !== config.issuer || !isForClient)
    throw new Error("the ID token is from another issuer or for another client");
  if (claims[claim] !== value)
    throw new Error(`the ID token belongs to another login, because its ${claim} differs. Try again`);
  const credential = chooseCredential(config, response);
  const expiresInS = Number.parseFloat(String(response.expires_in));
  const accessLifetimeS =
    credential === response.id_token || Number.isNaN(expiresInS) ? Infinity : expiresInS;
  return {
    credential,
    idToken: String(response.id_token),
    refreshToken: String(response.refresh_token ?? grant.refresh_token ?? ""),
    subject: claims.sub,
    lifetimeMs: Math.min(Number(claims.exp) - Number(claims.iat), accessLifetimeS) * 1000,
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
