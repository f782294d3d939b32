// The page about the past of a key or prefix: its form, and the difference between two points.

import { call } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { difference } from "./diff.js";
import { fill, h } from "./dom.js";
import { counted, number } from "./format.js";
import { POINT_EXAMPLES, parsePoint } from "./points.js";
import { changeCount, showRevisions, tallyBadges } from "./revisions.js";
import { go, link } from "./route.js";
import { askUndo } from "./undo.js";
import {
  badge, button, empty, errorNotice, field, form, heading, input, keyLink, kindBadge, linkButton,
  loading,
} from "./widgets.js";

/** @param {Page} page */
export function showHistory(page) {
  const { key, prefix = "", from } = page.params;
  const subject = { key: btoa(key ?? prefix), isPrefix: key === undefined };
  const view = { subject, params: subject.isPrefix ? { prefix } : { key }, page };
  const content = h("div", "stack", loading());
  const title = heading("History", "See what has changed, compare revisions, and undo.");
  page.root.append(title, historyForm(view), content);
  const shown = from ? showDifferences(view, content) : showRevisions(view, content);
  shown.catch((error) => fill(content, errorNotice(error)));
}

/** @param {HistoryView} view */
function historyForm({ subject, page: { params } }) {
  const scope = h("select", {},
    h("option", { value: "prefix" }, "Prefix"),
    h("option", { value: "key", selected: !subject.isPrefix }, "One key"));
  const name = input(escaped(atob(subject.key)), { placeholder: "All keys" });
  const point = { placeholder: "revision or time", title: POINT_EXAMPLES };
  const from = input(escaped(params.from ?? params.after ?? ""), point);
  const to = input(escaped(params.to ?? params.until ?? ""), { ...point, placeholder: "now" });
  const user = input(escaped(params.user ?? ""), { placeholder: "any" });
  const only = h("select", {},
    h("option", { value: "" }, "All"),
    h("option", { value: "deletions", selected: params.only === "deletions" }, "Deletions"));
  const open = (/** @type {Record<string, {value: string}>} */ fields) => {
    const given = Object.entries(fields).filter(([, it]) => it.value.trim());
    const rest = Object.fromEntries(given.map(([param, it]) => [param, unescaped(it.value)]));
    go("history", { [name.value ? scope.value : "prefix"]: unescaped(name.value), ...rest });
  };
  const compare = () => {
    from.required = true;
    if (from.reportValidity()) open({ from, to });
    from.required = false;
  };
  return form("toolbar", () => open({ after: from, until: to, user, only }),
    field("Scope", scope),
    field("Key or prefix", name, "wide"),
    field("After", from, "point"),
    field("Until", to, "point"),
    field("By", user, "narrow"),
    field("Revisions", only),
    h("button", "button", "Show"),
    button("Compare", compare));
}

/**
 * @param {HistoryView} view
 * @param {HTMLElement} content
 */
async function showDifferences({ subject, params, page }, content) {
  const points = { from: parsePoint(page.params.from) ?? 1, to: parsePoint(page.params.to, true) };
  const first = await call("diff", { ...subject, ...points }, page.signal);
  const { from, to, tally } = first;
  const count = tally ? changeCount(tally) : 0;
  const end = points.to === null ? "now" : `revision ${number(to)}`;
  const ask = () => askUndo(`Undo revisions ${number(from + 1)} to ${number(to)}?`,
    { ...subject, ranges: [[from + 1, to]] }, () => go("history", params));
  const mayUndo = page.session.isWritable && count > 0 && from < to;
  const cards = h("div", "stack");
  const more = h("div", "slot");
  const add = (/** @type {Calls["diff"][1]} */ { differences, next }) => {
    cards.append(...differences.map(differenceCard));
    const load = () => {
      fill(more, loading());
      const further = call("diff", { ...subject, from, to, start: next }, page.signal);
      further.then(add, (error) => fill(more, errorNotice(error)));
    };
    fill(more, next && h("div", "actions", button("Show more keys", load)));
  };
  add(first);
  fill(content,
    h("div", "bar",
      h("div", "bar start",
        h("h2", {}, `From revision ${number(from)} to ${end}: ${counted(count, "key")} changed`),
        ...(tally ? tallyBadges(tally) : [])),
      h("div", "actions",
        linkButton("back", "All changes", link("history", params)),
        mayUndo && button("Undo these changes", ask, "primary"))),
    cards,
    more,
    count === 0 && h("div", "card",
      empty("check", "No difference", "These keys have the same values at both revisions.")));
}

/** @param {PlannedUndo} changed */
function differenceCard({ kind, key, before, after, isSkipped, isBookkeeping, hasLeaseEnded }) {
  const cause = isBookkeeping ? "a recipe keeps its state here"
    : hasLeaseEnded ? "its lease has ended" : "it belongs to a lease";
  const skipped = isSkipped && badge("warn", "lease", `No undo: ${cause}`);
  return h("section", "card padded stack",
    h("div", "bar start", kindBadge(kind), keyLink(atob(key)), skipped),
    difference(before, after));
}
