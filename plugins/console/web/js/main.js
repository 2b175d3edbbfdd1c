// SPDX-License-Identifier: Apache-2.0
// Starts the console: configuration, login and routing.
import { Code, credentials, hasCode } from "./api/http.js";
import { monitor } from "./api/monitor.js";
import { describeRights, fetchIdentity, isAnonymous, loadConfig, session } from "./api/session.js";
import { endSsoSession, takeIssuerResponse } from "./api/sso.js";
import { Route } from "./lib/route.js";
import { createSignalSequence } from "./lib/tasks.js";
import { showAccess } from "./pages/access.js";
import { showClients } from "./pages/clients.js";
import { showCluster } from "./pages/cluster.js";
import { showKeys } from "./pages/keys.js";
import { showLeases } from "./pages/leases.js";
import { showMaintenance } from "./pages/maintenance.js";
import { showSettings } from "./pages/settings.js";
import { showUsage } from "./pages/usage.js";
import { h, setChildren } from "./ui/dom.js";
import { requestLogin } from "./ui/login.js";
import { endToken } from "./ui/logout.js";
import { isIdle, mayLeave, reloadOnOwnLink } from "./ui/navigation.js";
import { applyTheme, createShell } from "./ui/shell.js";
import { renderEmpty, renderError, renderLoading } from "./ui/states.js";

/** @import { Child } from "./ui/dom.js" */
/** @import { IconName } from "./ui/icons.js" */
/**
 * Fills the container. A page that keeps state between its views returns a function that shows another view.
 * @typedef {(container: HTMLElement, route: Route, signal: AbortSignal) => ((route: Route) => void) | void} Page
 */

/** @type {{name: IconName, title: string, show: Page}[]} */
const PAGES = [
  { name: "keys", title: "Keys", show: showKeys },
  { name: "cluster", title: "Cluster", show: showCluster },
  { name: "clients", title: "Clients", show: showClients },
  { name: "usage", title: "Usage", show: showUsage },
  { name: "leases", title: "Leases", show: showLeases },
  { name: "access", title: "Users and roles", show: showAccess },
  { name: "settings", title: "Settings", show: showSettings },
  { name: "maintenance", title: "Maintenance", show: showMaintenance },
];

const app = h("div");
const gate = h("main", { class: "gate" });
const nextSessionSignal = createSignalSequence(new AbortController().signal);

/** Moves the secret of `keywayctl console` from the address bar into memory. Returns false if there is none. */
function takeProxySecret() {
  const secret = /^#secret=(\w+)$/.exec(location.hash)?.[1];
  if (!secret) return false;
  credentials.proxySecret = secret;
  history.replaceState(null, "", "#/keys");
  return true;
}

/**
 * @param {ReturnType<typeof createShell>} shell
 * @param {AbortSignal} signal
 */
function startRouter(shell, signal) {
  const nextPageSignal = createSignalSequence(signal);
  /** @type {{page: string, hash: string, showView: ReturnType<Page>} | null} */
  let current = null;
  const showRoute = () => {
    if (current && !mayLeave()) return history.replaceState(null, "", current.hash);
    document.querySelector("dialog")?.close();
    const route = new Route(location.hash);
    if (current?.page === route.page && current.showView) {
      current.hash = location.hash;
      return current.showView(route);
    }
    const page = PAGES.find(({ name }) => name === route.page);
    const container = h("div", { class: `page page-${page?.name}` });
    const pageSignal = nextPageSignal();
    shell.main.replaceChildren(container);
    shell.markPage(route.page);
    document.title = `${page?.title ?? "Not found"} · Keyway`;
    if (!page) container.append(renderEmpty("search", "No such page", "Choose a page from the navigation."));
    if (current) shell.main.focus();
    current = { page: route.page, hash: location.hash, showView: page?.show(container, route, pageSignal) };
  };
  // Every page shows and offers only what the caller's rights allow, so other rights need a new page.
  let rights = describeRights();
  const followRights = () => {
    if (rights === describeRights() || !isIdle()) return;
    rights = describeRights();
    current = null;
    showRoute();
  };
  monitor.addEventListener("poll", followRights, { signal });
  addEventListener("hashchange", showRoute, { signal });
  addEventListener("click", reloadOnOwnLink, { signal });
  showRoute();
}

/** Keeps the page and its unsaved edit behind the login form, unless another user logs in. */
async function renewLogin() {
  if (app.hidden) return;
  const user = session.identity.user;
  app.hidden = true;
  document.querySelector("dialog")?.close();
  await requestLogin(
    gate,
    credentials.token ? "Your session has expired." : "This cluster now requires a login.",
    { keepsPage: true },
  );
  await (session.identity.user === user ? monitor.pollIdentity() : showConsole());
  app.hidden = false;
}

async function logOut() {
  if (!mayLeave()) return;
  const href = endSsoSession();
  const { token } = credentials;
  credentials.token = "";
  nextSessionSignal();
  app.replaceChildren();
  const outcome = await endToken(gate, token);
  const link = h("a", { href, target: "_blank", rel: "noopener" }, "Log out of the issuer too");
  await start({ reason: [`You are logged out of Keyway. ${outcome} `, href && link] });
}

async function showConsole() {
  const signal = nextSessionSignal();
  monitor.addEventListener("expired", renewLogin, { signal });
  await monitor.start(signal);
  if (signal.aborted) return;
  const shell = createShell(PAGES, credentials.token ? logOut : null, signal);
  app.replaceChildren(shell.element);
  startRouter(shell, signal);
}

/**
 * @param {{reason?: Child, finishLogin?: () => Promise<void>}} options
 * @returns {Promise<void>}
 */
async function start({ reason, finishLogin } = {}) {
  nextSessionSignal();
  app.replaceChildren();
  app.hidden = false;
  gate.replaceChildren();
  try {
    await loadConfig();
    session.identity = await fetchIdentity();
  } catch (error) {
    const advice =
      "Open the address that keywayctl console printed. Its secret is lost when the page is reloaded.";
    const needsSecret = hasCode(error, Code.UNAUTHENTICATED) && !session.config.version;
    return setChildren(
      gate,
      needsSecret
        ? renderEmpty("lock", "This console needs its secret", advice)
        : renderError(error, () => start({ reason, finishLogin })),
    );
  }
  if (finishLogin) setChildren(gate, renderLoading("Logging in…"));
  const ssoError = await finishLogin?.().catch((error) => error);
  gate.replaceChildren();
  if (isAnonymous(session.identity))
    await requestLogin(gate, reason ?? `The cluster at ${location.host} requires a login.`, { ssoError });
  await showConsole();
}

applyTheme();
takeProxySecret();
addEventListener("hashchange", () => takeProxySecret() && start());
document.body.prepend(app, gate);
const { isLoginWindow, finishLogin } = takeIssuerResponse();
if (isLoginWindow) {
  setChildren(
    gate,
    renderEmpty("lock", "Return to the console", "The login continues there. You can close this window."),
  );
} else {
  void start({ finishLogin });
}
