// The parts that several pages use.

import { Failure, failedAs, pause } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { fill, h, icon } from "./dom.js";
import { number, sentence } from "./format.js";
import { go, link } from "./route.js";

/** @import { Icon } from "./dom.js" */

/**
 * @param {string} title
 * @param {string} summary
 * @param {Child[]} actions
 */
export function heading(title, summary, ...actions) {
  const text = h("div", {}, h("h1", {}, title), h("p", "muted", summary));
  return h("header", "heading", text, h("div", "actions", ...actions));
}

/**
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {string} style `primary`, `danger`, `small`, or several of them.
 */
export function button(label, onclick, style = "") {
  return h("button", { type: "button", class: `button ${style}`, onclick }, label);
}

/**
 * Returns a button in a row. Screen readers also announce what it is about.
 * @param {string} label
 * @param {string} subject
 * @param {() => unknown} onclick
 */
export function rowButton(label, subject, onclick, style = "") {
  const made = button(label, onclick, `small ${style}`);
  made.ariaLabel = `${label}: ${subject}`;
  return made;
}

/**
 * Returns a link that looks like a button.
 * @param {Icon} symbol
 * @param {string} label
 * @param {string} href
 */
export function linkButton(symbol, label, href) {
  return h("a", { class: "button", href }, icon(symbol), label);
}

/**
 * Returns buttons of which one is pressed.
 * @param {string} label
 * @param {string[]} options
 * @param {string} chosen
 * @param {(option: string) => void} choose
 */
export function choice(label, options, chosen, choose) {
  const buttons = options.map((option) => {
    const onclick = () => {
      for (const it of buttons) it.ariaPressed = String(it.textContent === option);
      choose(option);
    };
    const pressed = String(option === chosen);
    return h("button", { type: "button", "aria-pressed": pressed, onclick }, option);
  });
  return h("div", { class: "choice", role: "group", "aria-label": label }, ...buttons);
}

/**
 * Returns a text field for keys and other literal text.
 * @param {string} value
 * @param {import("./dom.js").Attributes} attributes
 */
export function input(value, attributes = {}) {
  const literal = { spellcheck: "false", autocapitalize: "off", autocomplete: "off" };
  return h("input", { class: "mono", value, ...literal, ...attributes });
}

/**
 * @param {string} label
 * @param {HTMLElement} control
 * @param {string} style
 */
export function field(label, control, style = "") {
  return h("label", `field ${style}`, h("span", {}, label), control);
}

/**
 * @param {string} style
 * @param {() => unknown} submit
 * @param {Child[]} children
 */
export function form(style, submit, ...children) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    submit();
  };
  return h("form", { class: style, onsubmit }, ...children);
}

/**
 * @param {"good" | "warn" | "bad" | "accent" | "plain"} tone
 * @param {Icon | null} symbol
 * @param {string} text
 */
export function badge(tone, symbol, text) {
  return h("span", `badge ${tone}`, symbol && icon(symbol), text);
}

/** Stands for a value that is absent. */
export function dash() {
  return h("span", "muted", "–");
}

/**
 * Returns the form that narrows a page to the names with a prefix.
 * @param {string} page
 * @param {Bytes} prefix
 */
export function prefixForm(page, prefix) {
  const name = input(escaped(prefix), { placeholder: "All", type: "search" });
  const submit = () => go(page, { prefix: unescaped(name.value) });
  return form("toolbar", submit, field("Prefix", name, "wide"), h("button", "button", "Show"));
}

export function moreNotice() {
  return notice("plain", "There are more.", "Enter a prefix to see them.");
}

/** @param {Kind} kind */
export function kindBadge(kind) {
  if (kind === "created") return badge("good", "plus", "Created");
  return kind === "deleted" ? badge("bad", "minus", "Deleted") : badge("accent", "edit", "Updated");
}

/** @param {Bytes} key */
export function keyLink(key) {
  return h("a", { class: "mono key", href: link("keys", { key }) }, escaped(key));
}

/** @param {string | null} id */
export function leaseLink(id) {
  return id ? h("a", { class: "mono", href: link("leases", { from: id }) }, id) : "none";
}

/**
 * @param {"good" | "warn" | "bad" | "plain"} tone
 * @param {string} title
 * @param {Child[]} details
 */
export function notice(tone, title, ...details) {
  /** @type {Record<typeof tone, Icon>} */
  const symbols = { good: "check", warn: "warning", bad: "error", plain: "info" };
  const text = h("div", {}, h("strong", {}, title), h("div", {}, ...details));
  return h("div", `notice ${tone}`, icon(symbols[tone]), text);
}

/** @param {unknown} error */
export function errorNotice(error) {
  const message = sentence(error instanceof Error ? error.message : String(error));
  const oldest = error instanceof Failure ? error.oldest : null;
  const wayOut = failedAs(error, "leaderless")
    && h("a", { href: link("cluster") }, "See which members respond, and what to do.");
  const shown = oldest === null
    ? notice("bad", message, wayOut)
    : notice("warn", "This revision is compacted.", `The oldest one is ${number(oldest)}.`);
  shown.role = "alert";
  return shown;
}

export function staleNotice() {
  const cause = "This is the member's own state, which may be old.";
  return h("div", "stale", notice("warn", "There is no quorum.", cause));
}

/**
 * @param {Icon} symbol
 * @param {string} title
 * @param {string} text
 */
export function empty(symbol, title, text) {
  return h("div", "empty", icon(symbol), h("strong", {}, title), h("p", {}, text));
}

export function loading() {
  return h("div", { class: "loading", role: "status" }, h("span", "spinner"), "Loading");
}

/**
 * Returns a table. On a phone each row becomes a card, with the titles beside the values.
 * @param {string[]} titles A title that starts with `>` is of a column that is aligned right.
 * @param {Child[][]} rows
 */
export function table(titles, rows) {
  const columns = titles.map((title) => ({
    class: title.startsWith(">") && "right",
    "data-title": title.replace(">", ""),
  }));
  const head = columns.map((it) => h("th", { class: it.class, scope: "col" }, it["data-title"]));
  const body = rows.map((cells) =>
    h("tr", {}, ...cells.map((cell, index) => h("td", columns[index], cell))));
  return h("table", {}, h("thead", {}, h("tr", {}, ...head)), h("tbody", {}, ...body));
}

/**
 * Returns a list of names with their values.
 * @param {[string, Child][]} pairs
 */
export function facts(pairs) {
  const items = pairs.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", "facts", ...items);
}

/**
 * Shows data, and loads them again at an interval. After an error the last data stay, below the
 * error. A lost member has a banner of its own.
 * @template Data
 * @param {HTMLElement} parent
 * @param {{signal: AbortSignal, intervalMs: number}} options
 * @param {() => Promise<Data>} load
 * @param {(data: Data) => Child[]} render
 */
export async function poll(parent, { signal, intervalMs }, load, render) {
  const problem = h("div", "slot");
  const content = h("div", "stack", loading());
  parent.append(problem, content);
  let shown = "";
  while (!signal.aborted) {
    const begun = performance.now();
    try {
      const data = await load();
      if (JSON.stringify(data) !== shown && !(shown && isInUse(content))) {
        shown = JSON.stringify(data);
        fill(content, ...render(data));
      }
      fill(problem);
    } catch (error) {
      if (!shown) fill(content);
      const report = shown && failedAs(error, "lost") ? null : errorNotice(error);
      // A screen reader would announce the same error again.
      if (report?.textContent !== problem.textContent) fill(problem, report);
    }
    // A busy member is asked less often.
    await pause(Math.max(intervalMs, Math.min(2 * (performance.now() - begun), 5000)));
  }
}

/**
 * Returns whether new content would swallow a click, end a selection of text, or remove the button
 * to which a dialog returns.
 * @param {HTMLElement} content
 */
function isInUse(content) {
  const selection = getSelection();
  const isSelecting = selection?.type === "Range" && content.contains(selection.anchorNode);
  return isSelecting || content.matches(":active") || document.querySelector("dialog") !== null;
}

/**
 * Asks before an action, and runs it. If it fails, the dialog stays open and shows why.
 * @param {{title: string, label: string, isDangerous?: boolean}} question
 * @param {Child[]} body
 * @param {() => Promise<string>} act Returns the message of its success.
 * @returns The button that starts the action.
 */
export function confirm({ title, label, isDangerous }, body, act) {
  const problem = h("div", "slot");
  const proceed = h("button", `button ${isDangerous ? "danger solid" : "primary"}`, label);
  const submit = async () => {
    proceed.disabled = true;
    fill(problem);
    try {
      toast(await act());
      dialog.close();
    } catch (error) {
      fill(problem, changeError(error));
    }
    proceed.disabled = false;
  };
  const actions = h("div", "actions", button("Cancel", () => dialog.close()), proceed);
  const content = form("stack", submit, h("h2", {}, title), ...body, problem, actions);
  /** @type {HTMLDialogElement} */
  const dialog = h("dialog", { "aria-label": title, onclose: () => dialog.remove() }, content);
  document.body.append(dialog);
  dialog.showModal();
  return proceed;
}

/**
 * Reports the failure of a change. Without a response, its outcome is unknown.
 * @param {unknown} error
 */
export function changeError(error) {
  if (!failedAs(error, "lost")) return errorNotice(error);
  return errorNotice("the member does not respond, so the change may or may not have been made");
}

/** The place of short messages. It exists all the time, so that screen readers announce them. */
export const toasts = h("div", { class: "toasts", role: "status" });

/** @param {string} message */
export function toast(message) {
  const shown = h("div", "toast", icon("check"), message);
  toasts.append(shown);
  setTimeout(() => shown.remove(), 5000);
}
