// SPDX-License-Identifier: Apache-2.0
// Sends requests to the console's API. The token and the proxy secret exist only in this module's memory.

/** The gRPC status codes that the pages distinguish. */
export const Code = {
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
};

const TIMEOUT_MS = 15_000;
const READ_ATTEMPTS = 4;
const RETRY_DELAY_MS = 500;
const PROXY_HEADER_BYTES_MAX = 8000;
/** A member can answer these requests from its own data. */
const LOCAL_READS = new Set(["kv/range", "keyway/keys/list", "keyway/keys/find"]);

export class ApiError extends Error {
  /**
   * @param {number} code
   * @param {string} message
   */
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

/**
 * @param {unknown} error
 * @param {number[]} codes
 * @returns {error is ApiError}
 */
export const hasCode = (error, ...codes) => error instanceof ApiError && codes.includes(error.code);

/** @param {unknown} error */
export const isTransient = (error) => hasCode(error, Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED);

export const credentials = { token: "", proxySecret: "" };

/** It is aborted while the member that serves the page knows no leader. */
let leadership = new AbortController();

export const isLeaderless = () => leadership.signal.aborted;

/**
 * Losing the leader interrupts the reads that wait for it.
 * @param {boolean} hasLeader
 */
export function setLeaderKnown(hasLeader) {
  if (!hasLeader) leadership.abort(new ApiError(Code.UNAVAILABLE, "this view needs a leader"));
  else if (isLeaderless()) leadership = new AbortController();
}

/** @param {unknown} error An exception of fetch() or of reading a response. */
function convertFailure(error) {
  if (error instanceof ApiError || (error instanceof DOMException && error.name === "AbortError"))
    return error;
  if (error instanceof DOMException && error.name === "TimeoutError") {
    return new ApiError(Code.DEADLINE_EXCEEDED, `${location.host} did not respond in time`);
  }
  return new ApiError(Code.UNAVAILABLE, `the connection to ${location.host} failed`);
}

/** @param {Response} response */
async function readError(response) {
  const text = await response.text();
  try {
    const body = JSON.parse(text);
    const { code, message } = body.error ?? body;
    if (typeof code === "number") return new ApiError(code, String(message));
  } catch {
    // The HTTP server's own refusals are plain text.
  }
  const codes = new Map([
    [401, Code.UNAUTHENTICATED],
    [403, Code.PERMISSION_DENIED],
    [502, Code.UNAVAILABLE],
    [503, Code.UNAVAILABLE],
  ]);
  return new ApiError(
    codes.get(response.status) ?? Code.INTERNAL,
    text.slice(0, 500).trim() || response.statusText,
  );
}

/**
 * `keywayctl console` limits the size of a header, so a long token continues in numbered headers.
 * @param {Headers} headers
 * @param {string} value
 */
function setAuthorization(headers, value) {
  const size = credentials.proxySecret ? PROXY_HEADER_BYTES_MAX : value.length;
  for (let i = 0; i * size < value.length; ++i) {
    headers.set(
      i === 0 ? "Authorization" : `Keyway-Authorization-${i}`,
      value.slice(i * size, (i + 1) * size),
    );
  }
}

/**
 * Returns a successful response, whose body has not been read.
 * @param {string} path
 * @param {object[]} messages
 * @param {AbortSignal | undefined} signal
 * @param {string} token
 */
export async function post(path, messages, signal, token = credentials.token) {
  // The second field lets a view include the keys of closed prefixes, which the pages mark as such. It also keeps
  // the user off the list of a closed prefix's clients.
  const headers = new Headers({
    "Content-Type": "application/json",
    "Grpc-Metadata-Keyway-Accept-Closed": "1",
  });
  if (token) setAuthorization(headers, `Bearer ${token}`);
  if (credentials.proxySecret) headers.set("Keyway-Console-Secret", credentials.proxySecret);
  const body = messages
    .map((message) =>
      JSON.stringify(message, (_, value) => (typeof value === "bigint" ? String(value) : value)),
    )
    .join("\n");
  try {
    // With the page's own policy of "no-referrer", a browser may send "Origin: null", which the server refuses.
    const options = { method: "POST", headers, body, signal };
    const response = await fetch(`api/${path}`, {
      ...options,
      redirect: "error",
      referrerPolicy: "same-origin",
    });
    if (!response.ok) throw await readError(response);
    return response;
  } catch (error) {
    throw convertFailure(error);
  }
}

/**
 * Sends a request once. After a transient error, the server may or may not have applied it.
 * @param {string} path
 * @param {object} request
 * @param {{signal?: AbortSignal, token?: string, timeoutMs?: number}} options
 * @returns {Promise<unknown>}
 */
export async function call(path, request, { signal, token, timeoutMs = TIMEOUT_MS } = {}) {
  const timeout = AbortSignal.timeout(timeoutMs);
  const response = await post(path, [request], signal ? AbortSignal.any([signal, timeout]) : timeout, token);
  try {
    return await response.json();
  } catch (error) {
    throw convertFailure(error);
  }
}

/**
 * Sends a change that needs a quorum. Without a leader it is not sent, because its outcome would be unknown.
 * @param {string} path
 * @param {object} request
 */
export async function write(path, request) {
  if (isLeaderless())
    throw new Error("nothing was changed, because there is no leader. Try again when one is elected");
  return call(path, request);
}

/**
 * Sends a request that changes nothing, and repeats it while the cluster elects a leader. Without a leader, keys are read
 * from the member's own data, and the banner of the shell says so.
 * @param {string} path
 * @param {object} request
 * @param {AbortSignal} [signal]
 */
export async function read(path, request, signal) {
  for (let attempt = 1; ; ++attempt) {
    if (!LOCAL_READS.has(path)) leadership.signal.throwIfAborted();
    try {
      if (isLeaderless()) return await call(path, { ...request, serializable: true }, { signal });
      return await call(path, request, { signal: AbortSignal.any([leadership.signal, signal ?? []].flat()) });
    } catch (error) {
      if (attempt === READ_ATTEMPTS || !hasCode(error, Code.UNAVAILABLE)) throw error;
      await new Promise((resolve) => setTimeout(resolve, attempt * RETRY_DELAY_MS));
    }
  }
}

/**
 * Yields the results of a streaming call, which the server sends as lines of JSON.
 * @param {string} path
 * @param {object[]} requests
 * @param {AbortSignal} signal
 * @returns {AsyncGenerator<unknown>}
 */
export async function* readStream(path, requests, signal) {
  const { body } = await post(path, requests, signal);
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  try {
    let partial = "";
    for (let chunk; (chunk = (await reader?.read())?.value) !== undefined;) {
      const lines = chunk.split("\n");
      lines[0] = partial + lines[0];
      partial = lines.pop() ?? "";
      for (const { result, error } of lines.map((line) => JSON.parse(line))) {
        if (error) throw new ApiError(error.code, error.message);
        yield result;
      }
    }
  } catch (error) {
    throw convertFailure(error);
  } finally {
    reader?.cancel().catch(() => {});
  }
}
