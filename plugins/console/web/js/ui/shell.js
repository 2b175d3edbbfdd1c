// SPDX-License-Identifier: Apache-2.0
// The frame around every page: navigation, cluster health, the caller, the theme, and banners about outages.
import { isLeaderless } from "../api/http.js";
import { monitor, summarizeHealth } from "../api/monitor.js";
import { session } from "../api/session.js";
import { formatRoute } from "../lib/route.js";
import { h, renderName, updateChildren } from "./dom.js";
import { renderIcon } from "./icons.js";
import { renderNotice } from "./states.js";
import { renderBadge, renderButton } from "./widgets.js";

/** @import { IconName } from "./icons.js" */

const THEME_ITEM = "keyway-console-theme";

/** @param {string} [choice] Without a choice, the stored theme is applied. Returns the theme in effect. */
export function applyTheme(choice) {
  let theme = choice ?? "system";
  try {
    if (choice) localStorage.setItem(THEME_ITEM, choice);
    theme = localStorage.getItem(THEME_ITEM) ?? theme;
  } catch {
    // The browser blocks storage, so the choice lasts until the page is closed.
  }
  document.documentElement.dataset.theme = theme;
  return theme;
}

function renderThemeMenu() {
  const current = applyTheme();
  const options = ["System", "Light", "Dark"].map((label) =>
    h("option", { value: label.toLowerCase(), selected: label.toLowerCase() === current }, `${label} theme`),
  );
  const menu = h("select", { "aria-label": "Theme" }, options);
  menu.addEventListener("change", () => applyTheme(menu.value));
  return menu;
}

function renderOutage() {
  if (monitor.connectionError) {
    const others = monitor.clientUrls
      .filter((url) => url !== location.origin && !session.config.proxy)
      .map((url, i) => [i > 0 ? " or " : " ", renderName(`${url}/ui/`)]);
    const subject = session.config.proxy ? "keywayctl console or its endpoint" : location.host;
    const title = h("strong", {}, `${subject} does not respond. `);
    const advice = others.length > 0 && [" Other members may serve the console at", others];
    return renderNotice("bad", title, "This page shows old data and keeps retrying.", advice);
  }
  if (!isLeaderless()) return null;
  const title = h("strong", {}, "The cluster has no leader, or this member cannot reach it. ");
  return renderNotice(
    "bad",
    title,
    "The keys shown may be stale, and cannot be changed. ",
    h("a", { href: formatRoute("cluster") }, "See the members"),
  );
}

/**
 * @param {{name: IconName, title: string}[]} pages
 * @param {(() => void) | null} logOut It is null if the caller did not log in.
 * @param {AbortSignal} signal
 */
export function createShell(pages, logOut, signal) {
  const links = pages.map(({ name, title }) => h("a", { href: formatRoute(name) }, renderIcon(name), title));
  const main = h("main", { tabindex: -1 });
  const status = h("div", { class: "sidebar-status" });
  const banner = h("div", { class: "banner" });
  const update = () => {
    const health = summarizeHealth();
    const { user, auth_enabled } = session.identity;
    updateChildren(banner, renderOutage());
    updateChildren(
      status,
      h("a", { class: `health ${health.tone}`, href: formatRoute("cluster") }, health.text),
      h(
        "div",
        { class: "caller" },
        renderIcon("access"),
        auth_enabled ? renderName(user ?? "") : "Authentication off",
      ),
      session.config.read_only && renderBadge("Read-only mode", "info"),
    );
  };
  monitor.addEventListener("report", update, { signal });
  monitor.addEventListener("revision", update, { signal });
  update();
  const brand = [h("img", { src: "icon.svg", alt: "" }), "Keyway", h("small", {}, session.config.version)];
  const sidebar = h(
    "aside",
    { class: "sidebar" },
    h("button", { class: "skip button", onclick: () => main.focus() }, "Skip to content"),
    h("div", { class: "brand" }, brand),
    h("nav", { "aria-label": "Pages" }, links),
    h(
      "div",
      { class: "sidebar-footer" },
      status,
      renderThemeMenu(),
      logOut && renderButton("Log out", logOut),
    ),
  );
  return {
    element: h("div", { class: "shell" }, sidebar, h("div", { class: "content" }, banner, main)),
    main,
    /** @param {string} name */
    markPage(name) {
      links.forEach((link, i) => (link.ariaCurrent = pages[i].name === name ? "page" : null));
    },
  };
}
