// SPDX-License-Identifier: Apache-2.0
// Shows the values of a setting on the members.
import { formatId } from "../lib/format.js";
import { h, renderMessage, renderName, renderText } from "../ui/dom.js";
import { renderBadge } from "../ui/widgets.js";

/** @import { MemberConfig, MemberSetting, Setting } from "../api/messages.js" */

const SOURCES = new Map(
  Object.entries({ cluster: "Cluster", flag: "Flag", file: "File", default: "Default" }),
);

/**
 * Groups the members that have an option, with the largest group first.
 * @param {Setting} setting
 * @param {(member: MemberSetting) => string} getKey
 */
export function groupMembers({ members = [] }, getKey) {
  /** @type {Map<string, MemberSetting[]>} */
  const groups = new Map();
  for (const member of members) groups.set(getKey(member), [...(groups.get(getKey(member)) ?? []), member]);
  return [...groups].sort(([, left], [, right]) => right.length - left.length);
}

/** @param {string} value */
export const renderValue = (value = "") =>
  value ? h("span", { class: "name" }, renderText(value)) : h("em", { class: "muted" }, "empty");

/** @param {MemberConfig} config */
export const renderMemberName = ({ ID, name }) => renderName(name || formatId(BigInt(ID ?? 0)));

/**
 * @param {MemberSetting[]} members
 * @param {MemberConfig[]} configs
 */
export const renderMemberNames = (members, configs) =>
  members.map(({ member_id }, i) => [
    i > 0 && ", ",
    renderMemberName(configs.find(({ ID }) => ID === member_id) ?? { ID: member_id }),
  ]);

/** @param {string} source */
const renderSource = (source = "") =>
  renderBadge(SOURCES.get(source) ?? "Unknown", source === "cluster" ? "info" : "neutral");

/**
 * Renders each distinct value with its source, and names the members unless all have the same.
 * @param {Setting} setting
 * @param {MemberConfig[]} configs
 */
export function renderValues(setting, configs) {
  if (setting.is_hidden) return h("span", { class: "muted" }, "Shown to administrators only");
  const { members = [], is_set, cluster_value } = setting;
  const isShared = members.length >= configs.filter(({ error }) => !error).length;
  const groups = groupMembers(setting, ({ source, value = "" }) => `${source} ${value}`);
  const values = groups.map(([, group]) => [
    renderValue(group[0].value),
    renderSource(group[0].source),
    (groups.length > 1 || !isShared) &&
      h("span", { class: "muted" }, "on ", renderMemberNames(group, configs)),
  ]);
  if (is_set && !members.some(({ source }) => source === "cluster"))
    values.push([renderValue(cluster_value), renderSource("cluster"), renderBadge("Not in force", "warn")]);
  const errors = groupMembers(setting, ({ error }) => error ?? "").filter(([error]) => error);
  return [
    values.map((value) => h("div", { class: "row" }, value)),
    errors.map(([error, group]) =>
      h(
        "p",
        { class: "problem" },
        "Not applied on ",
        renderMemberNames(group, configs),
        ": ",
        renderMessage(error),
      ),
    ),
  ];
}
