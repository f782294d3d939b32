// The page about the past of a key or prefix: its changes, the difference between two revisions,
// and the way back to one of them.

import { call, failedAs } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { difference } from "./diff.js";
import { fill, h, icon } from "./dom.js";
import { counted, number, time } from "./format.js";
import { go, link } from "./route.js";
import { preview } from "./values.js";
import {
  badge, button, confirm, empty, errorNotice, field, form, heading, input, keyLink, kindBadge,
  linkButton, loading,
} from "./widgets.js";

/**
 * @typedef {object} View
 * @property {Subject} subject
 * @property {Page["params"]} params The parameters that name the subject.
 * @property {Page} page
 */

/** @param {Page} page */
export function showHistory(page) {
  const { key, prefix = "", from, to } = page.params;
  const subject = { key: btoa(key ?? prefix), isPrefix: key === undefined };
  const view = { subject, params: subject.isPrefix ? { prefix } : { key }, page };
  const content = h("div", "stack", loading());
  const title = heading("History", "See what has changed, compare revisions, and undo.");
  page.root.append(title, historyForm(view), content);
  const shown = from ? showDifferences(view, content, Number(from), to ? Number(to) : null)
    : showChanges(view, content);
  shown.catch((error) => fill(content, errorNotice(error)));
}

/** @param {View} view */
function historyForm({ subject, page }) {
  const scope = h("select", {},
    h("option", { value: "prefix" }, "Prefix"),
    h("option", { value: "key", selected: !subject.isPrefix }, "One key"));
  const name = input(escaped(atob(subject.key)), { placeholder: "All keys" });
  const revision = { type: "number", min: 1 };
  const from = input(page.params.from ?? "", { ...revision, placeholder: "revision" });
  const to = input(page.params.to ?? "", { ...revision, placeholder: "now" });
  const submit = () => {
    const bounds = { from: from.value || undefined, to: (from.value && to.value) || undefined };
    go("history", { [name.value ? scope.value : "prefix"]: unescaped(name.value), ...bounds });
  };
  return form("toolbar", submit,
    field("Scope", scope),
    field("Key or prefix", name, "wide"),
    field("Compare from", from, "narrow"),
    field("To", to, "narrow"),
    h("button", "button", "Show"));
}

/**
 * @param {View} view
 * @param {HTMLElement} content
 */
async function showChanges(view, content) {
  const list = h("div", "card");
  const end = h("div", "slot");
  const load = async (/** @type {Cursor | null} */ from) => {
    const request = { ...view.subject, from };
    const { changes, next, compacted } = await call("history", request, view.page.signal);
    const rows = changes.map((it) => change(view, it));
    list.append(...rows);
    if (!from) fill(content, list, end);
    else rows[0]?.querySelector("summary")?.focus();
    if (!list.hasChildNodes()) {
      list.append(empty("history", "No changes", "The history has nothing for these keys."));
    }
    const older = () => {
      fill(end, loading());
      load(next).catch((error) => fill(end, errorNotice(error)));
    };
    const note = `Changes up to revision ${number(compacted)} are compacted.`;
    fill(end, next ? h("div", "actions", button("Show older changes", older))
      : compacted > 0 && h("p", "muted", note));
  };
  await load(null);
}

/**
 * @param {View} view
 * @param {Change} change
 */
function change({ params, page }, { key, kind, revision, time: at, user, before, after }) {
  const origin = [at === null ? "" : time(at), user ?? ""].filter(Boolean).join(" · ");
  const summary = h("summary", {}, icon("chevron"),
    h("span", "revision muted", number(revision)),
    kindBadge(kind),
    h("span", "mono key", escaped(atob(key))),
    h("span", "rest muted", after && preview(after)),
    h("span", "muted small", origin));
  const details = h("details", "change", summary);
  const from = String(revision - 1);
  const verb = page.session.isWritable ? "Undo" : "Compare";
  const all = params.prefix ? "the prefix" : "all keys";
  const open = () => details.append(h("div", "stack", difference(before, after), h("div", "actions",
    linkButton("history", `${verb} this key from here`, link("history", { key: atob(key), from })),
    params.prefix !== undefined
      && linkButton("folder", `${verb} ${all} from here`, link("history", { ...params, from })),
    linkButton("key", "Open key", link("keys", { key: atob(key) })))));
  details.addEventListener("toggle", open, { once: true });
  return details;
}

/**
 * @param {View} view
 * @param {HTMLElement} content
 * @param {number} from
 * @param {number | null} to `null` for the present.
 */
async function showDifferences(view, content, from, to) {
  const found = await call("diff", { ...view.subject, from, to }, view.page.signal);
  const { differences, isComplete } = found;
  const amount = `${isComplete ? "" : "more than "}${counted(differences.length, "key")}`;
  const mayUndo = view.page.session.isWritable && to === null && differences.length > 0;
  const end = to === null ? "now" : `revision ${number(to)}`;
  const ask = () => undo(view, from, found.to, amount);
  const cards = differences.map(differenceCard);
  fill(content,
    h("div", "bar",
      h("h2", {}, `From revision ${number(from)} to ${end}: ${amount} changed`),
      h("div", "actions",
        linkButton("back", "All changes", link("history", view.params)),
        mayUndo && button("Undo these changes", ask, "primary"))),
    ...cards,
    cards.length === 0 && h("div", "card",
      empty("check", "No difference", "These keys have the same values at both revisions.")),
    !isComplete && h("p", "muted", "More keys differ. Choose a longer prefix to see them."));
}

/** @param {PlannedUndo} changed */
function differenceCard({ key, before, after, isSkipped, isBookkeeping, hasLeaseEnded }) {
  const kind = !before ? "created" : after ? "updated" : "deleted";
  const cause = isBookkeeping ? "a recipe keeps its state here"
    : hasLeaseEnded ? "its lease has ended" : "it belongs to a lease";
  const skipped = isSkipped && badge("warn", "lease", `No undo: ${cause}`);
  return h("section", "card padded stack",
    h("div", "bar start", kindBadge(kind), keyLink(atob(key)), skipped),
    difference(before, after));
}

/**
 * @param {View} view
 * @param {number} at
 * @param {number} seen The revision up to which the user has seen the changes.
 * @param {string} amount
 */
function undo({ subject, params }, at, seen, amount) {
  const name = h("code", {}, escaped(atob(subject.key)));
  const scope = !subject.key ? ["All keys of the store return"]
    : subject.isPrefix ? ["All keys with the prefix ", name, " return"]
    : ["The key ", name, " returns"];
  const body = [
    h("p", {}, ...scope, ` to the state of revision ${number(at)}. This concerns ${amount}. `
      + "A key that was created later is deleted. Keys of leases and of recipes stay as they are."),
    h("p", {}, "The undo is one new revision, which watchers see and which you can undo, too. "
      + "It is refused if one of these keys has changed since this comparison."),
  ];
  const question = { title: `Return to revision ${number(at)}?`, label: "Undo", isDangerous: true };
  confirm(question, body, async () => {
    const done = await call("restore", { ...subject, at, seen }).catch((error) => {
      if (!failedAs(error, "conflict")) throw error;
      throw new Error("these keys have changed meanwhile; compare them again");
    });
    go("history", params);
    const skipped = done.skipped > 0 ? ` Skipped ${counted(done.skipped, "key")}.` : "";
    if (done.changed === 0) return `Nothing was changed.${skipped}`;
    return `Undone as revision ${number(done.revision)}.${skipped}`;
  });
}
