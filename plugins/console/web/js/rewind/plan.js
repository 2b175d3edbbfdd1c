// SPDX-License-Identifier: Apache-2.0
// Compares a prefix with its earlier state, and writes the differences back with guarded transactions.
import { cutToOpenRanges, findClosedPrefix, listClosedPrefixes, loadClosedPrefixes } from "../api/closed.js";
import { ApiError, Code, hasCode, isTransient, write } from "../api/http.js";
import { deleteKey, encodeRange, localWrites, readKey, readRange } from "../api/keys.js";
import { toPrefixRange } from "../api/session.js";
import { readLease } from "../leases/lease.js";
import { concatBytes, toBase64, toLatin1 } from "../lib/bytes.js";
import { mapConcurrently } from "../lib/tasks.js";
import { DeletionWatch } from "./deletions.js";
import { chooseAction, isSame } from "./rules.js";

/** @import { Rule } from "../api/closed.js" */
/** @import { Version } from "../api/keys.js" */
/** @import { TxnResponse } from "../api/messages.js" */
/** @import { KeyRange } from "../api/session.js" */
/** @typedef {{key: Uint8Array, earlier?: Version, current?: Version}} Step A missing version means an absent key. */
/**
 * @typedef {object} Plan
 * @property {Step[]} steps
 * @property {Step[]} expired The skipped keys whose earlier lease has ended.
 * @property {Step[]} leased The skipped keys that have a lease now.
 * @property {DeletionWatch | null} deletions It is null if the plan creates no key.
 * @property {Rule[]} closed The closed prefixes that the plan leaves out.
 * @property {bigint} revision The revision at which the current keys were read.
 */
/**
 * @typedef {object} Outcome
 * @property {bigint} previousRevision
 * @property {Step[]} conflicts
 * @property {Step[]} expired
 * @property {Step[]} leased
 * @property {Step[]} closed The skipped keys whose prefix was closed after the preview.
 * @property {Step[]} vanished
 */

const PAGE_KEYS = 200;
const KEYS_MAX = 10_000;
const BYTES_MAX = 64 << 20;
const BATCH_KEYS = 64;
const BATCH_BYTES = 256 << 10;

/** The prefix has more data than a browser should hold. */
export class TooLargeError extends Error {}

/**
 * Reads the first keys of a range. It requests fewer if the response would exceed a limit of the server.
 * @param {object} request
 * @param {AbortSignal} signal
 */
async function readPage(request, signal) {
  for (let limit = PAGE_KEYS; ; limit >>= 1) {
    try {
      return await readRange({ ...request, limit }, signal);
    } catch (error) {
      if (limit === 1 || !hasCode(error, Code.RESOURCE_EXHAUSTED)) throw error;
    }
  }
}

/**
 * @param {KeyRange[]} ranges
 * @param {bigint} revision 0 reads the current state.
 * @param {AbortSignal} signal
 */
async function readRanges(ranges, revision, signal) {
  /** @type {Map<string, Version>} */
  const versions = new Map();
  let bytes = 0;
  for (const range of ranges) {
    for (let { start } = range; ;) {
      const page = await readPage({ ...encodeRange({ ...range, start }), revision }, signal);
      revision ||= page.revision;
      bytes += page.versions.reduce((sum, { value }) => sum + value.length, 0);
      if (versions.size + page.count > KEYS_MAX || bytes > BYTES_MAX) throw new TooLargeError();
      for (const version of page.versions) versions.set(toLatin1(version.key), version);
      if (page.count <= page.versions.length) break;
      start = concatBytes([page.versions[page.versions.length - 1].key, Uint8Array.of(0)]);
    }
  }
  return { versions, revision };
}

/** @param {Uint8Array} prefix */
export const readRevision = async (prefix) =>
  (await readRange({ ...encodeRange(toPrefixRange(prefix)), count_only: true })).revision;

/**
 * @param {Uint8Array} prefix
 * @param {bigint} revision
 * @param {boolean} isMissingOnly
 * @param {AbortSignal} signal
 * @returns {Promise<Plan>}
 */
export async function planRewind(prefix, revision, isMissingOnly, signal) {
  await loadClosedPrefixes(signal);
  const [ranges, closed] = [
    cutToOpenRanges(toPrefixRange(prefix)),
    listClosedPrefixes(toPrefixRange(prefix)),
  ];
  const [{ versions: earlier }, { versions: current, revision: previewRevision }] = [
    await readRanges(ranges, revision, signal),
    await readRanges(ranges, 0n, signal),
  ];
  const steps = [...new Map([...earlier, ...current])]
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([name, { key }]) => ({ key, earlier: earlier.get(name), current: current.get(name) }))
    .filter((step) => chooseAction(step, isMissingOnly, new Set()) !== "keep");
  const ids = [...new Set(steps.flatMap((step) => step.earlier?.lease || []))];
  const leases = await mapConcurrently(ids, (id) => readLease(id, signal, false));
  const ended = new Set(leases.filter(({ remainingSeconds }) => remainingSeconds < 0).map(({ id }) => id));
  /** @param {string[]} actions */
  const select = (...actions) =>
    steps.filter((step) => actions.includes(chooseAction(step, isMissingOnly, ended)));
  return {
    steps: select("create", "change", "shrink", "delete"),
    expired: select("skip").filter((step) => !step.current?.lease),
    leased: select("skip").filter((step) => step.current?.lease),
    deletions: select("create").length > 0 ? new DeletionWatch(prefix, previewRevision, signal) : null,
    closed,
    revision: previewRevision,
  };
}

/**
 * Returns the revision at which another client deleted a key that the step creates, or 0.
 * @param {Step} step
 * @param {DeletionWatch | null} deletions
 */
const findDeletion = ({ key, current }, deletions) =>
  current ? 0n : (deletions?.findLastDeletion(key) ?? 0n);

/**
 * Returns why a step that the server has refused is skipped, or throws the refusal.
 * @param {Step} step
 * @param {ApiError} refusal
 * @returns {Promise<"closed" | "expired">}
 */
async function explainRefusal({ key, earlier }, refusal) {
  if (refusal.code === Code.NOT_FOUND) return "expired";
  if (refusal.code !== Code.FAILED_PRECONDITION) throw refusal;
  await loadClosedPrefixes();
  if (findClosedPrefix(key)) return "closed";
  // A lease whose keys are all closed accepts no other key, and cannot be renewed.
  const keys = earlier?.lease ? (await readLease(earlier.lease)).keys : null;
  if (keys?.length && keys.every(findClosedPrefix)) return "expired";
  throw refusal;
}

/**
 * Writes nothing if one of the keys has changed, or one of the leases has ended, since the plan was made.
 * @param {Step[]} steps
 * @param {DeletionWatch | null} deletions
 * @returns {Promise<bigint | "changed" | ApiError>} The revision of the write, or the reason why there was none.
 */
async function writeSteps(steps, deletions) {
  await deletions?.catchUp(0n);
  if (steps.some((step) => findDeletion(step, deletions))) return "changed";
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
  try {
    const response = /** @type {TxnResponse} */ (await write("kv/txn", { compare, success }));
    return response.succeeded ? BigInt(response.header?.revision ?? 0) : "changed";
  } catch (error) {
    if (!(error instanceof ApiError) || error.code === Code.UNAUTHENTICATED || isTransient(error))
      throw error;
    return error;
  }
}

/**
 * A deletion can fall between the check and the commit. This deletes such keys again, unless they have been written since.
 * @param {Step[]} steps
 * @param {bigint} revision The revision at which the steps were written.
 * @param {DeletionWatch | null} deletions
 * @param {Outcome} outcome
 */
async function takeBackLateCreations(steps, revision, deletions, outcome) {
  if (steps.every((step) => step.current)) return;
  await deletions?.catchUp(revision);
  for (const step of steps) {
    const deletion = findDeletion(step, deletions);
    if (deletion === 0n || deletion > revision) continue;
    await deleteKey({ key: step.key, modRevision: revision });
    outcome.conflicts.push(step);
  }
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
 * Writes the first `count` steps. A batch that fails is halved, which finds the responsible keys, or gets below a limit.
 * @param {Step[]} pending
 * @param {number} count
 * @param {DeletionWatch | null} deletions
 * @param {Outcome} outcome
 */
async function applyBatch(pending, count, deletions, outcome) {
  const steps = pending.slice(0, count);
  const open = steps.filter(({ key }) => !findClosedPrefix(key));
  const result = open.length === count ? await writeSteps(steps, deletions) : "closed";
  if (typeof result === "bigint") {
    await takeBackLateCreations(steps, result, deletions, outcome);
  } else if (count > 1 && open.length > 0) {
    const half = count >> 1;
    await applyBatch(pending, half, deletions, outcome);
    await applyBatch(pending, count - half, deletions, outcome);
    return;
  }
  const [step] = pending;
  if (result === "closed") outcome.closed.push(...steps);
  if (result instanceof ApiError) outcome[await explainRefusal(step, result)].push(step);
  // A key that is already as planned was written by an attempt whose response was lost, or by another rewind.
  const isAsPlanned = async () => isSame(step.earlier, (await readKey(step.key)).version ?? undefined);
  if (result === "changed" && (findDeletion(step, deletions) || !(await isAsPlanned())))
    outcome.conflicts.push(step);
  pending.splice(0, count);
}

/**
 * Removes each step from `pending` once it is done, so that a second call continues after an error.
 * @param {Uint8Array} prefix
 * @param {Step[]} pending
 * @param {DeletionWatch | null} deletions
 * @param {Outcome} outcome
 * @param {() => void} onProgress
 */
export async function applySteps(prefix, pending, deletions, outcome, onProgress) {
  while (pending.length > 0) {
    // The guards admit only keys that are unchanged since the plan, so this revision has every value that is replaced.
    outcome.previousRevision ||= await readRevision(prefix);
    await applyBatch(pending, countNextBatch(pending), deletions, outcome);
    localWrites.dispatchEvent(new Event("write"));
    onProgress();
  }
}

/**
 * Returns the written keys that another client has deleted since.
 * @param {Uint8Array} prefix
 * @param {Step[]} steps
 * @param {Outcome} outcome
 */
export async function findVanished(prefix, steps, { conflicts, expired, closed }) {
  const { versions } = await readRange({ ...encodeRange(toPrefixRange(prefix)), keys_only: true });
  const present = new Set([...versions, ...conflicts, ...expired, ...closed].map(({ key }) => toLatin1(key)));
  return steps.filter(({ key, earlier }) => earlier && !present.has(toLatin1(key)));
}
