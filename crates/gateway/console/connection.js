// Notices a lost member or session, and moves to the console of another member.

import { call, failedAs, pause } from "./api.js";
import { fill, h } from "./dom.js";
import { loginForm } from "./login.js";
import { errorNotice, notice } from "./widgets.js";

const INTERVAL_MS = 2000;
const CHECK_TIMEOUT_MS = 4000;

/** A member that is only restarted is back within this time. */
const MOVE_AFTER_MS = 5000;

/**
 * Checks the member for as long as the console is open.
 * @param {Session} session
 * @param {HTMLElement} banner
 */
export async function supervise(session, banner) {
  let { neighbors } = session;
  /** @type {number | null} */
  let lostSince = null;
  for (;;) {
    await pause(INTERVAL_MS);
    try {
      const now = await call("session", {}, AbortSignal.timeout(CHECK_TIMEOUT_MS));
      lostSince = null;
      fill(banner);
      if (!now) await logInAgain();
      else if (now.user !== session.user || now.isWritable !== session.isWritable) {
        return location.reload();
      } else if (now.neighbors.length > 0) neighbors = now.neighbors;
    } catch (error) {
      if (!failedAs(error, "lost")) fill(banner, errorNotice(error));
      else if (lostSince === null) {
        lostSince = performance.now();
        fill(banner, lostNotice(session.member, neighbors));
      } else if (performance.now() - lostSince >= MOVE_AFTER_MS) await move(neighbors);
    }
  }
}

/** Asks for the password above the page, so that an unsaved edit is kept. */
async function logInAgain() {
  const dialog = h("dialog", { class: "relogin", "aria-label": "Log in" });
  dialog.append(loginForm(() => dialog.close()));
  document.body.append(dialog);
  dialog.showModal();
  await new Promise((resolve) => dialog.addEventListener("close", resolve));
  dialog.remove();
}

/**
 * @param {string} member
 * @param {Session["neighbors"]} neighbors
 */
function lostNotice(member, neighbors) {
  const links = neighbors.map(({ name, origin }) => {
    // The view may change while the notice is shown.
    const onclick = () => (link.href = sameView(origin));
    /** @type {HTMLAnchorElement} */
    const link = h("a", { class: "button small", href: sameView(origin), onclick }, `Open ${name}`);
    return link;
  });
  const plan = links.length > 0 ? "Reconnecting to it or to another member." : "Reconnecting.";
  return notice("bad", `The connection to member ${member} is lost.`,
    `This page shows its last state. ${plan}`, links.length > 0 && h("div", "actions", ...links));
}

/**
 * Opens the same view at the first member whose console this browser reaches.
 * @param {Session["neighbors"]} neighbors
 */
async function move(neighbors) {
  const origin = await Promise.any(neighbors.map((it) => probe(it.origin))).catch(() => null);
  const isBusy = document.querySelector("dialog, textarea") !== null;
  if (origin && !isBusy) location.assign(sameView(origin));
}

/**
 * Loads the icon of another console. Its calls are refused to this origin.
 * @param {string} origin
 * @returns {Promise<string>}
 */
function probe(origin) {
  return new Promise((resolve, reject) => {
    const src = `${origin}/console/icon.svg?${Date.now()}`;
    h("img", { onload: () => resolve(origin), onerror: reject, src });
    setTimeout(reject, CHECK_TIMEOUT_MS);
  });
}

/** @param {string} origin */
function sameView(origin) {
  return `${origin}/console${location.hash}`;
}
