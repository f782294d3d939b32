// The start of the console: the frame around the pages, and the choice of the page.

import { BASE, call, pause } from "./api.js";
import { showCharts } from "./charts.js";
import { showCluster } from "./cluster.js";
import { supervise } from "./connection.js";
import { showDeliveries } from "./deliveries.js";
import { fill, h, icon } from "./dom.js";
import { showHistory } from "./history.js";
import { showKeys } from "./keys.js";
import { showLeases } from "./leases.js";
import { showLocks } from "./locks.js";
import { loginForm } from "./login.js";
import { showJobs, showSchedules, showShards } from "./recipes.js";
import { current, link } from "./route.js";
import { showLimits, showUsers } from "./tenants.js";
import { showWatch } from "./watch.js";
import { badge, button, errorNotice, loading, toasts } from "./widgets.js";

/** @type {{title: string, symbol: import("./dom.js").Icon, show: (page: Page) => unknown}[]} */
const PAGES = [
  { title: "Cluster", symbol: "cluster", show: showCluster },
  { title: "Keys", symbol: "key", show: showKeys },
  { title: "History", symbol: "history", show: showHistory },
  { title: "Watch", symbol: "watch", show: showWatch },
  { title: "Leases", symbol: "lease", show: showLeases },
  { title: "Locks", symbol: "lock", show: showLocks },
  { title: "Jobs", symbol: "jobs", show: showJobs },
  { title: "Schedules", symbol: "schedule", show: showSchedules },
  { title: "Shards", symbol: "shards", show: showShards },
  { title: "Deliveries", symbol: "delivery", show: showDeliveries },
  { title: "Limits", symbol: "limit", show: showLimits },
  { title: "Users", symbol: "user", show: showUsers },
  { title: "Charts", symbol: "chart", show: showCharts },
];

async function start() {
  document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
  fill(document.body, loading());
  for (;;) {
    try {
      const session = await call("session", {});
      return session ? showFrame(session) : fill(document.body, loginForm());
    } catch (error) {
      fill(document.body, h("main", "login", errorNotice(error)));
      await pause(2000);
    }
  }
}

/** @param {Session} session */
function showFrame(session) {
  const links = PAGES.map(({ title, symbol }) =>
    h("a", { href: link(title.toLowerCase()) }, icon(symbol), title));
  const banner = h("div", { class: "banner", role: "alert" });
  const main = h("main", { tabindex: -1 });
  const skip = button("Skip to content", () => main.focus(), "skip");
  const navigation = h("nav", { "aria-label": "Pages" }, ...links);
  const side = h("aside", {}, brand(session), navigation, account(session));
  fill(document.body, skip, side, h("div", "content", banner, main), toasts);

  /** @type {{name: string, page: Page, end: AbortController} | undefined} */
  let shown;
  const route = (/** @type {Event | undefined} */ event) => {
    const { name, params } = current();
    if (event?.type === "hashchange" && shown?.name === name && shown.page.update?.(params)) return;
    shown?.end.abort();
    const index = Math.max(PAGES.findIndex((page) => page.title.toLowerCase() === name), 0);
    links.forEach((it, place) => (it.ariaCurrent = place === index ? "page" : null));
    navigation.scrollLeft = links[index].offsetLeft - navigation.clientWidth / 2;
    document.title = `${PAGES[index].title} · ${session.member} · Quorate`;
    const end = new AbortController();
    const root = h("div", "page stack");
    shown = { name, end, page: { root, params, session, signal: end.signal } };
    fill(main, root);
    if (event) main.focus({ preventScroll: true });
    scrollTo(0, 0);
    PAGES[index].show(shown.page);
  };
  window.addEventListener("hashchange", route);
  window.addEventListener("reload", route);
  route(undefined);
  supervise(session, banner);
}

/** @param {Session} session */
function brand(session) {
  const logo = h("img", { src: `${BASE}icon.svg`, alt: "", width: 30, height: 30 });
  const member = h("span", "muted", `Member ${session.member}`);
  return h("div", "brand", logo, h("div", {}, h("strong", {}, "Quorate"), member));
}

/** @param {Session} session */
function account(session) {
  const logOut = async () => {
    await call("logout", {});
    location.reload();
  };
  return h("div", "account",
    !session.isWritable && badge("plain", "lock", "Read-only"),
    h("span", "muted user", session.user ?? ""),
    iconButton("theme", "Switch between light and dark", switchTheme),
    session.user !== null && iconButton("logout", "Log out", logOut));
}

/**
 * @param {import("./dom.js").Icon} symbol
 * @param {string} label
 * @param {() => unknown} onclick
 */
function iconButton(symbol, label, onclick) {
  return h("button", { class: "tool", title: label, "aria-label": label, onclick }, icon(symbol));
}

/** Chooses the other theme. If that is the theme of the system, it follows the system again. */
function switchTheme() {
  const { dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const other = (dataset.theme || system) === "dark" ? "light" : "dark";
  dataset.theme = other === system ? "" : other;
  localStorage.setItem("theme", dataset.theme);
}

start();
