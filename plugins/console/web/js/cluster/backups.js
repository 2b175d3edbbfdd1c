// SPDX-License-Identifier: Apache-2.0
// The state of scheduled backups, and the download of a new one.
import { post } from "../api/http.js";
import { listMembers } from "../api/monitor.js";
import { session } from "../api/session.js";
import { formatAge, formatBytes, formatDuration } from "../lib/format.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderName, saveFile } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderBadge, renderButton, renderCard, renderTable } from "../ui/widgets.js";
import { renderMemberLink } from "./members.js";

/** @import { MemberReport } from "../api/messages.js" */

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
  const intervalMs = Number(getOption("every"));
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
      return `Downloaded ${formatBytes(bytes)}`;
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
  return renderCard("Backups", download, content);
}
