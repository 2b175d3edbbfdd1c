// SPDX-License-Identifier: Apache-2.0
// Helpers for background work that ends with its view.

/** A step that has waited for the end of an outage was slow, but not expensive. */
const REST_MS_MAX = 30_000;

/**
 * Resolves after the delay, or as soon as the signal aborts.
 * @param {number} delayMs
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function sleep(delayMs, signal) {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, signal.aborted ? 0 : delayMs);
    signal.addEventListener("abort", wake);
  });
}

/**
 * Resolves when the tab is visible, or as soon as the signal aborts.
 * @param {AbortSignal} signal
 */
async function waitUntilVisible(signal) {
  if (!document.hidden) return;
  const shown = new AbortController();
  const either = AbortSignal.any([signal, shown.signal]);
  document.addEventListener("visibilitychange", () => shown.abort(), { signal: either });
  if (!either.aborted) await new Promise((resolve) => either.addEventListener("abort", resolve));
}

/**
 * Runs a step now and then at intervals, until the signal aborts. A hidden tab sends no requests, and catches up as soon as
 * it is shown.
 * @param {number} intervalMs
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} step It must handle its own errors.
 * @param {number} restFactor The pause is at least this many times as long as the step, which bounds the load of a scan.
 */
export async function repeat(intervalMs, signal, step, restFactor = 0) {
  while (!signal.aborted) {
    const startMs = performance.now();
    await step();
    const restMs = Math.min(restFactor * (performance.now() - startMs), REST_MS_MAX);
    await sleep(Math.max(intervalMs, restMs), signal);
    await waitUntilVisible(signal);
  }
}

/**
 * Returns a function that makes a new signal and aborts the previous one. The parent signal aborts all of them.
 * @param {AbortSignal} parent
 */
export function createSignalSequence(parent) {
  let current = new AbortController();
  parent.addEventListener("abort", () => current.abort());
  return () => {
    current.abort();
    current = new AbortController();
    if (parent.aborted) current.abort();
    return current.signal;
  };
}

/**
 * Maps items with at most four calls in flight, because a browser opens only six connections to a host.
 * @template Item, Result
 * @param {Item[]} items
 * @param {(item: Item) => Promise<Result>} convert
 */
export async function mapConcurrently(items, convert) {
  /** @type {Result[]} */
  const results = [];
  const pending = items.entries();
  const work = async () => {
    for (const [index, item] of pending) results[index] = await convert(item);
  };
  await Promise.all([work(), work(), work(), work()]);
  return results;
}
