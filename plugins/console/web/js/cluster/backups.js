// SPDX-License-Identifier: Apache-2.0
// The state of scheduled backups, and the download of a new one.
import { call, isLeaderless, post } from "../api/http.js";
import { listMembers } from "../api/monitor.js";
import { session } from "../api/session.js";
import { formatAge, formatBytes, formatCount, formatDuration, formatPlural } from "../lib/format.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, saveFile } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderBadge, renderButton, renderCard, renderTable } from "../ui/widgets.js";
import { renderMemberLink } from "./members.js";

/** @import { MemberReport } from "../api/messages.js" */

const UNSAVED_SECONDS_HIGH = 60;

/** @param {number} [unixSeconds] */
const renderTime = (unixSeconds) =>
  unixSeconds
    ? h("time", { title: new Date(unixSeconds * 1000).toString() }, formatAge(unixSeconds * 1000))
    : "Never";

/**
 * @param {MemberReport} report
 * @param {number} newestSuccess The time of the newest backup of any member.
 */
function renderSchedule(report, newestSuccess) {
  const { backup_success_s, backup_failure_s = 0, backup_bytes } = report.figures ?? {};
  const options = report.plugins?.find(({ id }) => id === "backup")?.options ?? [];
  /** @param {string} name */
  const getOption = (name) => options.find(({ key }) => key === name)?.values?.[0];
  const intervalMs = Number(
    getOption(report.figures?.backup_uploader === undefined ? "every" : "upload_every"),
  );
  const idle = newestSuccess > 0 ? renderBadge("Standby") : renderBadge("No backup yet", "warn");
  const waiting = backup_success_s ? renderBadge("OK", "good") : idle;
  return [
    renderMemberLink(report),
    backup_failure_s > newestSuccess ? renderBadge("Failing", "bad") : waiting,
    renderName(getOption("to") ?? "–"),
    intervalMs ? formatDuration(intervalMs / 1000) : "–",
    renderTime(backup_success_s),
    renderTime(backup_failure_s),
    backup_bytes ? formatBytes(backup_bytes) : "–",
  ];
}

/** Tells how much a loss of the cluster would cost now. It returns nothing without continuous backup. */
function renderExposure() {
  const continuous = listMembers().flatMap(({ figures }) =>
    figures?.backup_uploader === undefined ? [] : [figures],
  );
  if (continuous.length === 0) return null;
  const title = h("strong", {}, "Continuous backup: ");
  const [best] = continuous
    .filter(({ backup_uploader }) => backup_uploader)
    .sort((left, right) => (right.backup_saved_revision ?? 0) - (left.backup_saved_revision ?? 0));
  if (!best) return renderNotice("warn", title, "no reachable member uploads changes now.");
  const { backup_saved_revision = 0, backup_unsaved_revisions = 0, backup_unsaved_s = 0 } = best;
  const saved = backup_saved_revision
    ? `The newest restorable revision is ${formatCount(backup_saved_revision)}.`
    : "No revision is known to be restorable yet.";
  const loss =
    backup_unsaved_revisions || backup_unsaved_s
      ? `losing the cluster now would lose the last ${formatDuration(backup_unsaved_s)} (${formatPlural(backup_unsaved_revisions, "revision")}).`
      : "every change is in the destination.";
  const isLate = !backup_saved_revision || backup_unsaved_s > UNSAVED_SECONDS_HIGH;
  return renderNotice(isLate ? "warn" : "good", title, backup_saved_revision ? `${loss} ${saved}` : saved);
}

/**
 * Tells whether the member completes a linearizable read.
 * @param {AbortSignal} signal
 */
const isMemberCurrent = async (signal) =>
  !isLeaderless() &&
  call("kv/range", { key: "AA==", count_only: true }, { signal }).then(
    () => true,
    () => false,
  );

/** @param {AbortSignal} signal */
function confirmDownload(signal) {
  const progress = h("p", { class: "muted", role: "status" });
  return confirmAction({
    title: "Download a backup?",
    body: [
      renderNotice(
        "warn",
        "The file holds all keys, including secrets, and the users' password hashes. Store it safely.",
      ),
      progress,
    ],
    action: "Download",
    isHarmless: true,
    async run() {
      const isCurrent = await isMemberCurrent(signal);
      const { body } = await post("keyway/backup", [{}], signal);
      let bytes = 0;
      const counter = new TransformStream({
        transform(chunk, controller) {
          progress.textContent = `Received ${formatBytes((bytes += chunk.length))}.`;
          controller.enqueue(chunk);
        },
      });
      const file = await new Response(body?.pipeThrough(counter)).blob().catch(() => {
        throw new Error(
          `the download broke off after ${formatBytes(bytes)}, so no file was saved. Try again, or use keywayctl snapshot save`,
        );
      });
      saveFile(file, `keyway-${new Date().toISOString().replace(/[-:]|\.\d+/g, "")}.db`);
      const doubt = ". It may lack acknowledged writes, because this member reaches no quorum";
      return `Downloaded ${formatBytes(bytes)}${isCurrent ? "" : doubt}`;
    },
  });
}

/** @param {AbortSignal} signal */
export function renderBackups(signal) {
  const scheduled = listMembers().filter(
    ({ figures, plugins }) =>
      figures?.backup_success_s !== undefined || plugins?.some(({ id }) => id === "backup"),
  );
  const newestSuccess = Math.max(0, ...scheduled.map(({ figures }) => figures?.backup_success_s ?? 0));
  const headings = ["Member", "State", "Destination", "Every", "Last success", "Last failure", ">Size"];
  const advice = [
    "To schedule them, add a ",
    h("code", {}, "[backup]"),
    " section to the configuration of each member.",
  ];
  const content =
    scheduled.length > 0
      ? renderTable(
          headings,
          scheduled.map((report) => renderSchedule(report, newestSuccess)),
        )
      : h(
          "div",
          { class: "padded" },
          renderNotice("warn", h("strong", {}, "No reachable member takes scheduled backups. "), advice),
        );
  const download =
    session.identity.is_admin &&
    renderButton("Download a backup", () => confirmDownload(signal), { icon: "download" });
  const exposure = renderExposure();
  return renderCard("Backups", download, exposure && h("div", { class: "padded" }, exposure), content);
}
