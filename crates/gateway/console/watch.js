// The page that follows the changes of a prefix.

import { call, failedAs, pause } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { fill, h } from "./dom.js";
import { counted, number, time } from "./format.js";
import { go } from "./route.js";
import { preview } from "./values.js";
import {
  badge, button, empty, errorNotice, field, form, heading, input, keyLink, kindBadge, loading,
  notice, table,
} from "./widgets.js";

/** Older events leave the page. They remain in the history. */
const ROWS_MAX = 200;

/** @param {Page} page */
export async function showWatch({ root, params, signal }) {
  const { prefix = "" } = params;
  const problem = h("div", "slot");
  const list = h("div", "card events", loading());
  const state = h("div", "bar start");
  /** @type {Child[][]} */
  let rows = [];
  let total = 0;
  let isPaused = false;
  const draw = () => {
    const shown = total > rows.length ? `; the last ${rows.length} are shown` : "";
    fill(state, isPaused ? badge("plain", null, "Paused") : badge("good", "watch", "Watching"),
      h("span", "muted", counted(total, "event") + (isPaused ? "" : shown)));
    if (isPaused) return;
    fill(list, rows.length > 0 ? table(["Received", ">Revision", "Event", "Key", "Value"], rows)
      : empty("watch", "Waiting for changes", "Events appear here as they happen."));
  };
  const toggle = button("Pause", () => {
    isPaused = !isPaused;
    toggle.textContent = isPaused ? "Resume" : "Pause";
    draw();
  });
  const title = heading("Watch", "Follow the changes of a prefix as they happen.", toggle);
  root.append(title, watchForm(prefix), problem, state, list);

  let from = 0;
  /** @type {number[]} */
  let positions = [];
  while (!signal.aborted) {
    try {
      const response = await call("watch", { prefix: btoa(prefix), from, positions }, signal);
      const { events, skipped, next } = response;
      positions = response.positions;
      problem.querySelector("[role=alert]")?.remove();
      // Rows from before a gap would look as if they were the previous events.
      rows = [...events.reverse().map(eventRow), ...(skipped > 0 ? [] : rows)].slice(0, ROWS_MAX);
      total += events.length + skipped;
      if (from === 0 || events.length > 0) draw();
      from = next;
      await pause(0);
    } catch (error) {
      if (failedAs(error, "compacted")) {
        from = 0;
        fill(problem, notice("warn", "Some events are missing.", "They were compacted unseen."));
      } else if (from === 0 || !failedAs(error, "lost")) fill(problem, errorNotice(error));
      list.querySelector(".loading")?.remove();
      await pause(2000);
    }
  }
}

/** @param {Bytes} prefix */
function watchForm(prefix) {
  const name = input(escaped(prefix), { placeholder: "All keys", type: "search" });
  const submit = () => go("watch", { prefix: unescaped(name.value) });
  return form("toolbar", submit, field("Prefix", name, "wide"), h("button", "button", "Watch"));
}

/** @param {WatchEvent} event */
function eventRow({ kind, key, revision, value }) {
  return [
    h("span", "muted", time(Date.now())),
    number(revision),
    kindBadge(kind),
    keyLink(atob(key)),
    kind !== "deleted" && preview(value),
  ];
}
