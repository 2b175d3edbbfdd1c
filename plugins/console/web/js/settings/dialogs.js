// SPDX-License-Identifier: Apache-2.0
// The dialogs that set and reset a cluster setting, and that reload a member's file.
import { call, write } from "../api/http.js";
import { findServingMember, getMemberName, listMembers, monitor } from "../api/monitor.js";
import { session } from "../api/session.js";
import { confirmAction } from "../ui/confirm.js";
import { h, renderMessage, renderName, renderText } from "../ui/dom.js";
import { renderNotice } from "../ui/states.js";
import { renderField } from "../ui/widgets.js";
import { groupMembers, renderMemberNames, renderValue } from "./values.js";

/** @import { MemberConfig, ReloadResult, Setting } from "../api/messages.js" */

/**
 * Returns whether a setting affects authentication or role mapping.
 * @param {Setting} setting
 */
function affectsLogins({ name }) {
  const authenticators = listMembers().flatMap(({ plugins = [] }) =>
    plugins.filter(({ section }) => section === "auth").map(({ id = "" }) => id),
  );
  // The prefix covers the shipped plugins until the first report arrives.
  return (
    Boolean(session.identity.auth_enabled) && ["auth-", ...authenticators].some((id) => name.startsWith(id))
  );
}

const renderLockoutWarning = () =>
  renderNotice(
    "warn",
    h("strong", {}, "You may lock yourself out. "),
    "This can change the accepted users and their roles. If your rights come from single sign-on or a certificate, make sure that you can also log in as root with a password.",
  );

/** @param {Setting} setting */
export function confirmSet(setting) {
  const { name, description = "", type = "", members = [] } = setting;
  const current = (setting.is_set ? setting.cluster_value : members[0]?.value) ?? "";
  const attributes = { class: "mono", autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  const input = /^\[|\n/.test(current) ? h("textarea", { ...attributes, rows: 4 }) : h("input", attributes);
  input.value = current;
  return confirmAction({
    title: "Change this setting",
    body: [
      h("div", {}, h("strong", {}, renderName(name)), h("p", { class: "muted" }, renderMessage(description))),
      renderField("Value", input),
      h(
        "p",
        { class: "muted" },
        type && ["Type: ", renderText(type), ". "],
        "The value overrides every member's file.",
      ),
      affectsLogins(setting) && renderLockoutWarning(),
    ],
    phrase: affectsLogins(setting) ? name : "",
    action: "Save",
    isHarmless: true,
    isChecked: true,
    async run(check) {
      await monitor.runAccessChange(() => write("keyway/settings/set", { name, value: input.value, check }));
      return "Setting saved";
    },
  });
}

/**
 * @param {Setting} setting
 * @param {MemberConfig[]} configs
 */
export function confirmReset(setting, configs) {
  const { name } = setting;
  const values = groupMembers(setting, ({ file_value }) => file_value ?? "").map(([value, group]) =>
    h("li", {}, renderValue(value), " on ", renderMemberNames(group, configs)),
  );
  return confirmAction({
    title: "Reset this setting?",
    body: [
      h("p", {}, "Each member takes ", renderName(name), " from its own file again, or uses the default."),
      values.length > 0 && h("ul", { class: "preview" }, values),
      affectsLogins(setting) && renderLockoutWarning(),
    ],
    phrase: affectsLogins(setting) ? name : "",
    action: "Reset",
    isChecked: true,
    async run(check) {
      await monitor.runAccessChange(() => write("keyway/settings/reset", { name, check }));
      return "Setting reset";
    },
  });
}

/**
 * Resolves with the result, or with null if the file was not reloaded.
 * @param {Setting[]} settings
 * @returns {Promise<ReloadResult | null>}
 */
export async function confirmReload(settings) {
  const member = findServingMember();
  /** @type {ReloadResult | null} */
  let result = null;
  await confirmAction({
    title: "Reload this member's file?",
    body: [
      h(
        "p",
        {},
        "Member ",
        renderName(member ? getMemberName(member) : location.host),
        " reads its configuration file again. Live options apply at once, and other changes wait for a restart. An invalid file changes nothing.",
      ),
      settings.some(affectsLogins) && renderLockoutWarning(),
    ],
    action: "Reload",
    isHarmless: true,
    async run() {
      // A reload is local, so it works without a leader.
      const response = await monitor.runAccessChange(() => call("keyway/settings/reload", {}));
      result = /** @type {ReloadResult} */ (response);
      return "File reloaded";
    },
  });
  return result;
}
