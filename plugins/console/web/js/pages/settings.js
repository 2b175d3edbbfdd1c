// SPDX-License-Identifier: Apache-2.0
// The Settings page: the live options of all members, and the state of their files.
import { call } from "../api/http.js";
import { mayAdminister, session } from "../api/session.js";
import { formatAge } from "../lib/format.js";
import { createSignalSequence, repeat } from "../lib/tasks.js";
import { escapeName } from "../lib/text.js";
import { confirmReload, confirmReset, confirmSet } from "../settings/dialogs.js";
import { renderMemberName, renderValues } from "../settings/values.js";
import { h, renderMessage, renderName, setChildren } from "../ui/dom.js";
import { loadInto, renderNotice } from "../ui/states.js";
import {
  ACTIONS,
  renderBadge,
  renderButton,
  renderCard,
  renderPageHeader,
  renderRowAction,
  renderTable,
} from "../ui/widgets.js";

/** @import { MemberConfig, ReloadResult, Setting, SettingList } from "../api/messages.js" */
/** @import { Route } from "../lib/route.js" */

const REFRESH_INTERVAL_MS = 3000;

/**
 * The node's own options come before those of plugins, because an incident needs them first.
 * @param {Setting} setting
 */
const rankSetting = ({ name }) => (/^(?:compaction|limits|node)\./.test(name) ? 0 : 1);

/** @param {string[]} names */
const renderNames = (names) => names.map((name, i) => [i > 0 && ", ", renderName(name)]);

/** @param {MemberConfig} config */
function renderProblems(config) {
  const { error, ignores_cluster_settings, pending_restart = [], reload_error } = config;
  /** @param {string} text */
  const title = (text) => h("strong", {}, "Member ", renderMemberName(config), text);
  return [
    error && renderNotice("warn", title(" sent no settings: "), renderMessage(error)),
    reload_error && renderNotice("warn", title(" could not reload its file: "), renderMessage(reload_error)),
    ignores_cluster_settings &&
      renderNotice(
        "warn",
        title(" ignores the cluster's settings. "),
        "It was started with --ignore-cluster-settings.",
      ),
    pending_restart.length > 0 &&
      renderNotice("warn", title(" has changes that wait for a restart: "), renderNames(pending_restart)),
  ];
}

/** @param {ReloadResult} result */
function renderReloadResult({ applied = [], warnings = [], pending_restart = [] }) {
  const lines = Object.entries({
    Applied: applied,
    "Waiting for a restart": pending_restart,
  })
    .filter(([, names]) => names.length > 0)
    .map(([label, names]) => h("p", {}, `${label}: `, renderNames(names)));
  lines.push(...warnings.map((warning) => h("p", {}, renderMessage(warning))));
  const title = h("strong", {}, "The file was reloaded. ");
  return renderNotice(
    warnings.length > 0 ? "warn" : "good",
    title,
    lines.length > 0 ? lines : "Nothing changed.",
  );
}

/**
 * @param {SettingList} list
 * @param {() => void} refresh
 */
function renderSettings({ settings = [], members = [] }, refresh) {
  /** @param {Setting} setting */
  const renderActions = (setting) => [
    setting.is_set &&
      renderRowAction("Reset", escapeName(setting.name), () => confirmReset(setting, members).then(refresh)),
    // A stored setting that no member knows has no type.
    setting.type &&
      renderRowAction("Change", escapeName(setting.name), () => confirmSet(setting).then(refresh)),
  ];
  const rows = settings.map((setting) => [
    [
      h(
        "div",
        { class: "row" },
        h("strong", {}, renderName(setting.name)),
        setting.members_differ && renderBadge("Members differ", "warn"),
      ),
      h("p", { class: "muted description" }, renderMessage(setting.description ?? "")),
    ],
    renderValues(setting, members),
    ...(mayAdminister() ? [renderActions(setting)] : []),
  ]);
  return renderCard(
    "Live options",
    null,
    renderTable(["Setting", "Value", ...(mayAdminister() ? [ACTIONS] : [])], rows),
  );
}

/** @param {SettingList} list */
function renderFiles({ header, members = [] }) {
  const rows = members.map((config) => {
    const timeMs = Number(config.reload_time_ms ?? 0);
    const isServing = config.ID === header?.member_id;
    const outcome = config.reload_error ? renderBadge("Failed", "bad") : renderBadge("OK", "good");
    return [
      h(
        "span",
        { class: "row" },
        renderMemberName(config),
        isServing && h("small", { class: "muted" }, "serves this page"),
      ),
      timeMs ? [outcome, " ", formatAge(timeMs)] : config.error ? "–" : "Not since the start",
    ];
  });
  const advice = h(
    "span",
    { class: "muted" },
    "To reload all members, run ",
    h("code", {}, "keywayctl reload --cluster"),
  );
  return renderCard("Configuration files", advice, renderTable(["Member", "Last reload"], rows));
}

/**
 * @param {HTMLElement} container
 * @param {Route} _route
 * @param {AbortSignal} signal
 */
export function showSettings(container, _route, signal) {
  const [reloaded, content] = [h("div"), h("div", { class: "stack" })];
  const nextSignal = createSignalSequence(signal);
  /** @type {SettingList} */
  let list = {};
  const reload = renderButton("Reload file", async () => {
    const result = await confirmReload(list.settings ?? []);
    setChildren(reloaded, result && renderReloadResult(result));
    void refresh();
  });

  /** @param {AbortSignal} loadSignal */
  async function render(loadSignal) {
    // Unlike read(), call() does not wait for a leader, which this request does not need.
    list = /** @type {SettingList} */ (await call("keyway/settings/list", {}, { signal: loadSignal }));
    list.members?.sort((left, right) => (left.name ?? "").localeCompare(right.name ?? ""));
    list.settings?.sort((left, right) => rankSetting(left) - rankSetting(right));
    reload.hidden = !mayAdminister();
    const reason = session.config.read_only
      ? "The console is in read-only mode."
      : "Only an administrator can change settings.";
    return [
      h(
        "div",
        { class: "stack tight" },
        !mayAdminister() && renderNotice("neutral", reason),
        list.members?.map(renderProblems),
      ),
      renderSettings(list, refresh),
      renderFiles(list),
    ];
  }

  function refresh() {
    const loadSignal = nextSignal();
    return loadInto(content, loadSignal, () => render(loadSignal));
  }

  reload.hidden = true;
  const subtitle = "A cluster setting applies at once, and overrides every member's file.";
  setChildren(container, renderPageHeader("Settings", subtitle, reload), reloaded, content);
  void repeat(REFRESH_INTERVAL_MS, signal, refresh);
}
