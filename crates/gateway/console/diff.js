// Shows the difference between two values, line by line.

import { h } from "./dom.js";
import { counted, size } from "./format.js";
import { dump, excerptText, indented, isWhole } from "./values.js";

/** Unchanged lines around each change. */
const CONTEXT = 3;

/** Bounds the table of the comparison. Beyond it, all old lines are removed and all new added. */
const CELLS_MAX = 1_000_000;
const LINES_MAX = 400;

/** @typedef {{sign: " " | "-" | "+", text: string}} Line */

/**
 * @param {Excerpt | null} before `null` if the key did not exist.
 * @param {Excerpt | null} after
 */
export function difference(before, after) {
  const [old, now] = comparable([before, after]);
  const lines = compare(old, now);
  const isNear = (/** @type {number} */ index) =>
    lines.slice(Math.max(index - CONTEXT, 0), index + CONTEXT + 1).some((it) => it.sign !== " ");
  const rows = [];
  let hidden = 0;
  for (const [index, { sign, text }] of lines.entries()) {
    if (rows.length >= LINES_MAX || !isNear(index)) {
      hidden++;
      continue;
    }
    if (hidden > 0) rows.push(h("div", "gap", counted(hidden, "unchanged line")));
    hidden = 0;
    const tag = sign === " " ? "div" : sign === "+" ? "ins" : "del";
    rows.push(h(tag, "line", h("span", "sign", sign), h("span", {}, text)));
  }
  if (rows.length > 0 && hidden > 0) rows.push(h("div", "gap", counted(hidden, "more line")));
  const cut = [after, before].find((value) => value && !isWhole(value));
  if (cut) rows.push(h("div", "gap", `Only the beginning of ${size(cut.size)} is compared.`));
  if (rows.length === 0) rows.push(h("div", "gap", "The value is the same."));
  return h("div", "diff mono", ...rows);
}

/**
 * Returns the lines of values in a form that suits all of them: JSON, text or hex.
 * @param {(Excerpt | null)[]} values
 */
function comparable(values) {
  const texts = values.map((value) => value && excerptText(value));
  const isText = values.every((value, index) => !value || texts[index] !== null);
  const jsons = texts.map((text) => (text === null ? null : indented(text)));
  // Indentation would hide a change of white space.
  const isJson = values.every((it, index) => !it || jsons[index] !== null) && jsons[0] !== jsons[1];
  return values.map((value, index) => {
    if (!value) return [];
    const text = isJson ? jsons[index] : isText ? texts[index] : dump(atob(value.bytes));
    return (text ?? "").split("\n");
  });
}

/**
 * Returns the edits that keep the longest common subsequence of lines.
 * @param {string[]} old
 * @param {string[]} now
 */
function compare(old, now) {
  const width = now.length + 1;
  const cells = (old.length + 1) * width;
  const common = new Uint16Array(cells <= CELLS_MAX ? cells : 0);
  const at = (/** @type {number} */ row, /** @type {number} */ column) =>
    common[row * width + column] ?? 0;
  for (let row = old.length - 1; row >= 0 && common.length > 0; row--) {
    for (let column = now.length - 1; column >= 0; column--) {
      common[row * width + column] = old[row] === now[column]
        ? at(row + 1, column + 1) + 1
        : Math.max(at(row + 1, column), at(row, column + 1));
    }
  }
  /** @type {Line[]} */
  const lines = [];
  let row = 0;
  let column = 0;
  while (row < old.length || column < now.length) {
    if (old[row] === now[column]) {
      lines.push({ sign: " ", text: old[row++] });
      column++;
    } else if (row < old.length && at(row + 1, column) >= at(row, column + 1)) {
      lines.push({ sign: "-", text: old[row++] });
    } else lines.push({ sign: "+", text: now[column++] });
  }
  return lines;
}
