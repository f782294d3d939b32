// The page about locks and elections. Both are queues of keys; only candidates have a value.

import { call } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { h } from "./dom.js";
import { number, time } from "./format.js";
import { revokeButton } from "./repairs.js";
import { go } from "./route.js";
import { preview } from "./values.js";
import {
  badge, empty, field, form, heading, input, keyLink, leaseLink, notice, poll, table,
} from "./widgets.js";

/** @param {Page} page */
export function showLocks({ root, params, session, signal }) {
  const { name = "" } = params;
  const nameInput = input(escaped(name), { placeholder: "All", type: "search" });
  const submit = () => go("locks", { name: unescaped(nameInput.value).replace(/\/$/, "") });
  root.append(
    heading("Locks and elections", "The holder of each, and the sessions that wait for it."),
    form("toolbar", submit, field("Name", nameInput, "wide"), h("button", "button", "Show")));
  const load = () => call("queues", { name: btoa(name) }, signal);
  const none = "A lock or election appears here while a session holds it.";
  poll(root, { signal, intervalMs: 2000 }, load, ({ queues, isComplete }) => [
    !isComplete && notice("plain", "There may be more.", "Enter a name to see a certain one."),
    ...queues.map((queue) => queueCard(queue, session.isWritable)),
    queues.length === 0 && h("div", "card", empty("lock", "No locks or elections", none)),
  ]);
}

/**
 * @param {Queue} queue
 * @param {boolean} isWritable
 */
function queueCard({ name, count, places }, isWritable) {
  const isElection = places.some((place) => place.value.size > 0);
  const first = isElection ? badge("accent", "star", "Leader") : badge("accent", "lock", "Holder");
  const rows = places.map(({ key, value, lease, created, since }, index) => [
    index === 0 ? first : h("span", "muted", `Waiting, place ${index}`),
    h("div", {}, keyLink(atob(key)), value.size > 0 && preview(value)),
    leaseLink(lease),
    since === null ? `revision ${number(created)}` : time(since),
    isWritable && lease && revokeButton("End session", lease),
  ]);
  const others = count - places.length;
  return h("section", "card queue",
    h("header", "bar",
      h("h2", "mono key", escaped(atob(name))),
      h("span", "muted", `${isElection ? "Election" : "Lock"} · ${number(count - 1)} waiting`)),
    table(["State", isElection ? "Candidate" : "Key", "Lease", ">Since", ">"], rows),
    others > 0 && h("footer", "muted small", `and ${number(others)} more`));
}
