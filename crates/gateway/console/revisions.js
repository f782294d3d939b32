// The list of revisions: one row for each, with its user, its time and its counts.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { difference } from "./diff.js";
import { fill, h, icon } from "./dom.js";
import { counted, number, size, time } from "./format.js";
import { parsePoint } from "./points.js";
import { askCompact } from "./repairs.js";
import { go, link } from "./route.js";
import { askUndo } from "./undo.js";
import { preview } from "./values.js";
import { badge, button, empty, errorNotice, kindBadge, linkButton, loading } from "./widgets.js";

/** A revision that writes so many bytes shows them, because it may have filled the store. */
const NOTABLE_SIZE_MIN = 16 << 10;

/** @param {Tally} tally */
export function changeCount({ created, updated, deleted }) {
  return created + updated + deleted;
}

/** @param {Tally} tally */
export function tallyBadges({ created, updated, deleted }) {
  return [
    deleted > 0 && badge("bad", "minus", `${number(deleted)} deleted`),
    updated > 0 && badge("accent", "edit", `${number(updated)} updated`),
    created > 0 && badge("good", "plus", `${number(created)} created`),
  ];
}

/**
 * @param {HistoryView} view
 * @param {HTMLElement} content
 */
export async function showRevisions(view, content) {
  const { params, signal } = view.page;
  const user = Uint8Array.from(params.user ?? "", (byte) => byte.charCodeAt(0));
  const filter = {
    after: parsePoint(params.after),
    until: parsePoint(params.until, true),
    user: new TextDecoder().decode(user) || null,
    hasDeletions: params.only === "deletions",
  };
  const selection = { ...view.subject, ...filter };
  const totals = h("div", "slot");
  const chosen = h("div", "bar chosen card");
  const list = h("div", "card revisions");
  list.addEventListener("change", () => showChosen(view, list, chosen));
  const end = h("div", "slot");
  const load = async (/** @type {Point | null} */ until) => {
    let page = await call("revisions", { ...selection, until }, signal);
    while (page.rows.length === 0 && page.next !== null) {
      page = await call("revisions", { ...selection, until: page.next }, signal);
    }
    const { next, compacted } = page;
    const rows = page.rows.map((it) => revisionRow(view, it));
    list.append(...rows);
    if (list.isConnected) rows[0]?.querySelector("summary")?.focus();
    if (!list.hasChildNodes()) {
      list.append(empty("history", "No changes", "The history has nothing for this selection."));
    }
    const older = () => {
      fill(end, loading());
      load(next).catch((error) => fill(end, errorNotice(error)));
    };
    const note = `Changes up to revision ${number(compacted)} are compacted.`;
    fill(end, next !== null ? h("div", "actions", button("Show older changes", older))
      : compacted > 0 && h("p", "muted", note));
  };
  await load(filter.until);
  fill(content, totals, list, end, chosen);
  if (Object.values(filter).some(Boolean)) {
    fill(totals, loading());
    fill(totals, await totalsBar(view, selection).catch(errorNotice));
  }
}

/**
 * @param {HistoryView} view
 * @param {RevisionFilter} selection
 */
async function totalsBar(view, selection) {
  const { count, range, tally } = await call("totals", selection, view.page.signal);
  if (!range) return null;
  const all = counted(count, "revision");
  const request = { ...selection, ranges: [range] };
  const ask = () => askUndo(`Undo ${all}?`, request, () => go("history", view.params));
  return h("div", "bar",
    h("div", "bar start", h("h2", {}, all), ...tallyBadges(tally),
      tally.size > 0 && h("span", "muted", `${size(tally.size)} written`)),
    view.page.session.isWritable && button("Undo all of them", ask, "primary"));
}

/**
 * @param {HistoryView} view
 * @param {HTMLElement} list
 * @param {HTMLElement} bar
 */
function showChosen(view, list, bar) {
  const boxes = [...list.querySelectorAll("input")].filter((box) => box.checked);
  if (boxes.length === 0) return fill(bar);
  const ask = () => undoRevisions(view, boxes.map((box) => Number(box.value)));
  fill(bar, `${counted(boxes.length, "revision")} chosen`, button("Undo chosen", ask, "primary"));
}

/**
 * @param {HistoryView} view
 * @param {number[]} revisions
 */
function undoRevisions({ subject, params }, revisions) {
  const what = revisions.length === 1 ? `revision ${number(revisions[0])}`
    : counted(revisions.length, "revision");
  const request = { ...subject, ranges: revisions.map((it) => [it, it]) };
  askUndo(`Undo ${what}?`, request, () => go("history", params));
}

/**
 * @param {HistoryView} view
 * @param {Revision} row
 */
function revisionRow(view, { change, tally }) {
  const { key, kind, revision, time: at, user, before, after } = change;
  const isSingle = changeCount(tally) === 1;
  const written = tally.size >= NOTABLE_SIZE_MIN && size(tally.size);
  const origin = [written, at !== null && time(at), user].filter(Boolean).join(" · ");
  const summary = h("summary", {}, icon("chevron"),
    h("span", "revision muted", number(revision)),
    ...(isSingle ? [kindBadge(kind)] : tallyBadges(tally)),
    h("span", "mono key", isSingle ? escaped(atob(key)) : `${escaped(atob(tally.prefix))}…`),
    h("span", "rest muted", isSingle && after && preview(after)),
    h("span", "muted small", origin));
  const details = h("details", "change", summary);
  const open = () => details.append(h("div", "stack",
    h("div", "actions", ...revisionActions(view, revision),
      isSingle && linkButton("key", "Open key", link("keys", { key: atob(key) }))),
    isSingle ? difference(before, after) : changesOf(view, revision)));
  details.addEventListener("toggle", open, { once: true });
  const box = { type: "checkbox", value: revision, "aria-label": `Choose revision ${revision}` };
  return h("div", {}, view.page.session.isWritable && h("input", box), details);
}

/**
 * @param {HistoryView} view
 * @param {number} revision
 */
function revisionActions(view, revision) {
  const { isWritable, isRoot } = view.page.session;
  const from = String(revision - 1);
  return [
    isWritable && button("Undo this revision", () => undoRevisions(view, [revision]), "primary"),
    linkButton("history", "Compare from here", link("history", { ...view.params, from })),
    isWritable && isRoot && button("Compact older history", () => askCompact(from)),
  ];
}

/**
 * Lists the changes of one revision, a page at a time.
 * @param {HistoryView} view
 * @param {number} revision
 */
function changesOf({ subject, page }, revision) {
  const list = h("div", "changes");
  const end = h("div", "slot");
  const line = (/** @type {Change} */ { kind, key }) => h("div", "bar start", kindBadge(kind),
    h("a", { class: "mono key", href: link("history", { key: atob(key) }) }, escaped(atob(key))));
  const load = (/** @type {Cursor} */ from) => {
    fill(end, loading());
    const request = { ...subject, after: revision - 1, from };
    call("history", request, page.signal).then(({ changes, next }) => {
      list.append(...changes.map(line));
      fill(end, next && h("div", "actions", button("Show more keys", () => load(next), "small")));
    }, (error) => fill(end, errorNotice(error)));
  };
  load({ revision, skip: 0 });
  return h("div", "stack", list, end);
}
