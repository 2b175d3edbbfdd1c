// SPDX-License-Identifier: Apache-2.0
// Polls the member that serves the page for the caller's rights, the closed prefixes and the cluster report.
import { formatPlural } from "../lib/format.js";
import { repeat, sleep } from "../lib/tasks.js";
import { closedChanges, loadClosedPrefixes, setClosedPrefixes } from "./closed.js";
import { ApiError, call, Code, credentials, hasCode, isLeaderless, setLeaderKnown } from "./http.js";
import { localWrites } from "./keys.js";
import { describeRights, fetchIdentity, isAnonymous, session } from "./session.js";

/** @import { ClusterReport, MemberReport } from "./messages.js" */

const POLL_INTERVAL_MS = 2000;

/**
 * Dispatches "report" when `report` or an error has changed, "revision" when the visible keys may have changed, "poll" each
 * time that the caller's rights have been read, and "expired" when the caller must log in.
 */
class Monitor extends EventTarget {
  /** @type {ClusterReport | null} It is null while the member does not respond, so no view can show an old one. */
  report = null;
  /** @type {string[]} The members' client URLs in the last report. */
  clientUrls = [];
  /** @type {unknown} Why the last attempt to get a report failed. */
  reportError = null;
  /** @type {unknown} Why the member did not respond. */
  connectionError = null;
  /** How far the member's clock is ahead of the browser's. */
  clockOffsetMs = 0;

  #isChangingAccess = false;

  /**
   * Runs a change that may affect the caller's own rights, and then reads those rights. The change may replace a token that
   * it has ended, so no login is requested while it runs.
   * @template Result
   * @param {() => Promise<Result>} change
   */
  async runAccessChange(change) {
    this.#isChangingAccess = true;
    const result = await change().finally(() => (this.#isChangingAccess = false));
    await this.pollIdentity();
    return result;
  }

  /** @param {AbortSignal} [signal] */
  async pollIdentity(signal) {
    const { token } = credentials;
    try {
      const identity = await fetchIdentity(undefined, signal);
      if (isAnonymous(identity)) throw new ApiError(Code.UNAUTHENTICATED, "authentication is enabled");
      const hasChanged =
        this.connectionError || identity.header?.revision !== session.identity.header?.revision;
      if (token !== credentials.token) return;
      const rights = describeRights();
      session.identity = identity;
      this.connectionError = null;
      if (hasChanged || rights !== describeRights()) this.dispatchEvent(new Event("revision"));
      this.dispatchEvent(new Event("poll"));
    } catch (error) {
      if (signal?.aborted || this.#isChangingAccess || token !== credentials.token) return;
      this.connectionError = error;
      this.report = null;
      this.dispatchEvent(new Event(hasCode(error, Code.UNAUTHENTICATED) ? "expired" : "report"));
    }
  }

  /** @param {AbortSignal} [signal] */
  async pollCluster(signal) {
    try {
      this.report = /** @type {ClusterReport} */ (await call("keyway/cluster/inspect", {}, { signal }));
      this.reportError = null;
      this.clientUrls = listMembers().flatMap(({ member }) => member.clientURLs ?? []);
      const timeMs = findServingMember()?.time_ms;
      if (timeMs) this.clockOffsetMs = Number(timeMs) - Date.now();
    } catch (error) {
      if (signal?.aborted) return;
      this.reportError = error;
      this.report = null;
    }
    const wasLeaderless = isLeaderless();
    if (this.report) setLeaderKnown(Boolean(this.report.leader));
    else if (hasCode(this.reportError, Code.PERMISSION_DENIED)) setLeaderKnown(true);
    if (wasLeaderless !== isLeaderless()) this.dispatchEvent(new Event("revision"));
    this.dispatchEvent(new Event("report"));
  }

  /**
   * Forgets what an earlier login has seen, and polls until the signal aborts. It resolves once the closed prefixes are
   * known, so that the first view offers nothing that they refuse.
   * @param {AbortSignal} signal
   */
  async start(signal) {
    this.report = this.reportError = this.connectionError = null;
    setLeaderKnown(true);
    setClosedPrefixes({});
    // A member that cannot list them refuses reads of keys too, and must still show its diagnosis.
    const pollClosed = () => loadClosedPrefixes(signal).catch(() => {});
    await Promise.race([pollClosed(), sleep(POLL_INTERVAL_MS, signal)]);
    const onChange = () => this.dispatchEvent(new Event("revision"));
    localWrites.addEventListener("write", onChange, { signal });
    closedChanges.addEventListener("change", onChange, { signal });
    void repeat(POLL_INTERVAL_MS, signal, () => this.pollIdentity(signal));
    void repeat(POLL_INTERVAL_MS, signal, pollClosed);
    void repeat(POLL_INTERVAL_MS, signal, async () => {
      // A caller without the right would only fill the audit log with refusals.
      if (!hasCode(this.reportError, Code.PERMISSION_DENIED) || session.identity.is_admin)
        await this.pollCluster(signal);
    });
  }

  /**
   * Runs a step now, and again whenever keys may have changed. Steps do not overlap.
   * @param {AbortSignal} signal
   * @param {() => Promise<void>} step It must handle its own errors.
   */
  refreshOnRevision(signal, step) {
    let [isRunning, isDue] = [false, false];
    const refresh = async () => {
      isDue = true;
      if (isRunning) return;
      for (isRunning = true; isDue && !signal.aborted; await step()) isDue = false;
      isRunning = false;
    };
    this.addEventListener("revision", refresh, { signal });
    void refresh();
    return refresh;
  }
}

export const monitor = new Monitor();

export const getClusterTimeMs = () => Date.now() + monitor.clockOffsetMs;

/** @param {MemberReport} report */
export const getMemberId = (report) => BigInt(report.member.ID ?? 0);

/** @param {MemberReport} report */
export const getMemberName = (report) => report.member.name || getMemberId(report).toString(16);

/** @param {MemberReport} report */
export const isUnreachable = (report) => Boolean(report.error);

export const listMembers = () =>
  (monitor.report?.members ?? []).toSorted((left, right) =>
    getMemberName(left).localeCompare(getMemberName(right)),
  );

export const findServingMember = () =>
  listMembers().find((report) => report.member.ID === monitor.report?.header?.member_id);

/** @param {ClusterReport} report */
export const isVerified = ({ checks = [], findings = [], alarms = [] }) =>
  checks.length > 0 &&
  checks.every(({ state }) => state === "verified") &&
  findings.length + alarms.length === 0;

/** @returns {{tone: "good" | "warn" | "bad" | "neutral", text: string}} */
export function summarizeHealth() {
  const { report, reportError, connectionError } = monitor;
  if (connectionError) return { tone: "bad", text: "Disconnected" };
  if (!report || reportError) return { tone: "neutral", text: "Connected" };
  if (!report.leader) return { tone: "bad", text: "No leader" };
  if (report.alarms?.length) return { tone: "bad", text: "Alarm" };
  const problems = (report.findings ?? []).filter(({ name }) => name !== "not_checked");
  if (problems.some(({ severity }) => severity === "critical")) return { tone: "bad", text: "Critical" };
  if (problems.length > 0)
    return { tone: "warn", text: formatPlural(report.findings?.length ?? 0, "warning") };
  return isVerified(report) ? { tone: "good", text: "Healthy" } : { tone: "warn", text: "Not verified" };
}
