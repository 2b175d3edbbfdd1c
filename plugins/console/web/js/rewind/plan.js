// SPDX-License-Identifier: Apache-2.0
// Compares a prefix with its earlier state, and writes the differences back with guarded transactions.
import { write } from "../api/http.js";
import { encodeRange, localWrites, readRange } from "../api/keys.js";
import { toPrefixRange } from "../api/session.js";
import { readLease } from "../leases/lease.js";
import { areEqual, concatBytes, toBase64, toLatin1 } from "../lib/bytes.js";
import { mapConcurrently } from "../lib/tasks.js";

/** @import { Version } from "../api/keys.js" */
/** @import { TxnResponse } from "../api/messages.js" */
/** @typedef {{key: Uint8Array, earlier?: Version, current?: Version}} Step A missing version means an absent key. */
/** @typedef {{steps: Step[], expired: Step[]}} Plan `expired` has the keys whose earlier lease has ended. */

const PAGE_KEYS = 200;
const KEYS_MAX = 10_000;
const BYTES_MAX = 64 << 20;
const BATCH_KEYS = 64;
const BATCH_BYTES = 256 << 10;

/** The prefix has more data than a browser should hold. */
export class TooLargeError extends Error {}

/**
 * @param {Uint8Array} prefix
 * @param {bigint} revision 0 reads the current state.
 * @param {AbortSignal} signal
 */
async function readPrefix(prefix, revision, signal) {
  /** @type {Map<string, Version>} */
  const versions = new Map();
  const range = toPrefixRange(prefix);
  for (let start = range.start, bytes = 0; ;) {
    const request = { ...encodeRange({ ...range, start }), revision, limit: PAGE_KEYS };
    const page = await readRange(request, signal);
    revision ||= page.revision;
    bytes += page.versions.reduce((sum, { value }) => sum + value.length, 0);
    if (page.count > KEYS_MAX || bytes > BYTES_MAX) throw new TooLargeError();
    for (const version of page.versions) versions.set(toLatin1(version.key), version);
    if (page.count <= page.versions.length) return versions;
    start = concatBytes([page.versions[page.versions.length - 1].key, Uint8Array.of(0)]);
  }
}

/** @param {Step} step */
const differs = ({ earlier, current }) =>
  !earlier || !current || earlier.lease !== current.lease || !areEqual(earlier.value, current.value);

/**
 * @param {Uint8Array} prefix
 * @param {bigint} revision
 * @param {boolean} isMissingOnly
 * @param {AbortSignal} signal
 * @returns {Promise<Plan>}
 */
export async function planRewind(prefix, revision, isMissingOnly, signal) {
  const [earlier, current] = [
    await readPrefix(prefix, revision, signal),
    await readPrefix(prefix, 0n, signal),
  ];
  const steps = [...new Map([...earlier, ...current])]
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([name, { key }]) => ({ key, earlier: earlier.get(name), current: current.get(name) }))
    .filter((step) => (isMissingOnly ? !step.current : differs(step)));
  const ids = [...new Set(steps.flatMap((step) => step.earlier?.lease || []))];
  const leases = await mapConcurrently(ids, (id) => readLease(id, signal, false));
  const ended = new Set(leases.filter(({ remainingSeconds }) => remainingSeconds < 0).map(({ id }) => id));
  /** @param {Step} step */
  const isExpired = (step) => ended.has(step.earlier?.lease ?? 0n);
  return { steps: steps.filter((step) => !isExpired(step)), expired: steps.filter(isExpired) };
}

/**
 * Returns false, and writes nothing, if one of the keys has changed since the plan was made.
 * @param {Step[]} steps
 */
async function writeSteps(steps) {
  const compare = steps.map(({ key, current }) => ({
    key: toBase64(key),
    target: "MOD",
    result: "EQUAL",
    mod_revision: current?.modRevision ?? 0n,
  }));
  const success = steps.map(({ key, earlier }) =>
    earlier
      ? { request_put: { key: toBase64(key), value: toBase64(earlier.value), lease: earlier.lease } }
      : { request_delete_range: { key: toBase64(key) } },
  );
  const response = /** @type {TxnResponse} */ (await write("kv/txn", { compare, success }));
  localWrites.dispatchEvent(new Event("write"));
  return response.succeeded ?? false;
}

/** @param {Step[]} steps */
function countNextBatch(steps) {
  let [count, bytes] = [0, 0];
  for (const { key, earlier } of steps.slice(0, BATCH_KEYS)) {
    bytes += 2 * key.length + (earlier?.value.length ?? 0);
    if (count > 0 && bytes > BATCH_BYTES) break;
    ++count;
  }
  return count;
}

/**
 * Removes each step from `pending` once it is done, so that a second call continues after an error.
 * @param {Step[]} pending
 * @param {Step[]} conflicts It receives the keys that were left alone because another client has changed them.
 * @param {() => void} onProgress
 */
export async function applySteps(pending, conflicts, onProgress) {
  while (pending.length > 0) {
    const count = countNextBatch(pending);
    if (await writeSteps(pending.slice(0, count))) {
      pending.splice(0, count);
    } else {
      for (let i = 0; i < count; ++i) {
        if (!(await writeSteps([pending[0]]))) conflicts.push(pending[0]);
        pending.shift();
      }
    }
    onProgress();
  }
}
