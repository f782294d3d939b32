// The pages about jobs, schedules and shards. They search the keys for the names to show.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { h } from "./dom.js";
import { counted, number, time } from "./format.js";
import { revokeButton } from "./repairs.js";
import { preview } from "./values.js";
import {
  badge, confirm, dash, empty, facts, heading, leaseLink, moreNotice, notice, poll, prefixForm,
  rowButton, table,
} from "./widgets.js";

/** As many as a member describes in one call. */
const NAMES_MAX = 50;

/** A search shows what it has after this time, and then goes on. */
const SEARCH_STEP_MS = 1000;

/** A search is repeated after so many times its duration. */
const SEARCH_PAUSE_FACTOR = 50;

/**
 * Shows the recipes of one kind. A name stays once it is found, also if its queue runs empty.
 * @template {RecipeKind} Name
 * @param {Page} page
 * @param {Name} kind
 * @param {(rows: Calls[Name][1]) => Child[]} render
 * @param {() => HTMLElement} none
 */
function showRecipes({ root, params: { prefix = "" }, signal }, kind, render, none) {
  /** @type {Set<string>} */
  const names = new Set();
  let from = "";
  let spentMs = 0;
  let dueAt = 0;
  const load = async () => {
    const until = performance.now() + SEARCH_STEP_MS;
    while (names.size <= NAMES_MAX && dueAt <= performance.now() && performance.now() < until) {
      const begun = performance.now();
      const found = await call("search", { kind, prefix: btoa(prefix), from }, signal);
      found.names.forEach((name) => names.add(name));
      spentMs = (from ? spentMs : 0) + performance.now() - begun;
      from = found.next ?? "";
      if (!from) dueAt = performance.now() + Math.max(spentMs * SEARCH_PAUSE_FACTOR, 1);
    }
    const rows = await call(kind, { names: [...names].sort() }, signal);
    return { rows, hasMore: names.size > NAMES_MAX, isSearching: dueAt === 0 };
  };
  root.append(prefixForm(kind, prefix));
  poll(root, { signal, intervalMs: 2000 }, load, ({ rows, hasMore, isSearching }) => [
    hasMore ? moreNotice()
      : isSearching && notice("plain", "Searching the keys.", "A prefix shortens the search."),
    ...(rows.length > 0 ? render(rows) : [!isSearching && h("div", "card", none())]),
  ]);
}

/** @param {Page} page */
export function showJobs(page) {
  page.root.append(heading("Jobs", "The queues, and the jobs that have used all their attempts."));
  showRecipes(page, "jobs", (all) => all.map((it) => jobsCard(it, page.session.isWritable)),
    () => empty("jobs", "No jobs", "A queue appears here while it has a job."));
}

/**
 * @param {JobQueue} queue
 * @param {boolean} isWritable
 */
function jobsCard({ name, ready, claimed, delayed, blocked, dead, deadJobs, steps }, isWritable) {
  const rows = deadJobs.map(({ id, payload, attempts, reason }) => [
    h("span", "mono key", id),
    preview(payload),
    h("span", "key", reason || "no error was recorded"),
    number(attempts),
    isWritable && rowButton("Retry", id, () => askRetry(name, id, 1)),
  ]);
  const others = dead - rows.length;
  const stepRows = steps.map(({ id, names }) => [
    h("span", "mono key", id),
    h("span", "key", names.join(", ")),
  ]);
  return h("section", { class: "card jobs", "aria-label": name },
    h("header", "bar", h("h2", "mono key", name),
      isWritable && dead > 0
        && rowButton("Retry all dead", name, () => askRetry(name, null, dead))),
    h("div", "padded", facts([
      ["Ready", number(ready)],
      ["Claimed", number(claimed)],
      ["Delayed", number(delayed)],
      ["Blocked", number(blocked)],
      ["Dead", dead > 0 ? badge("bad", "error", number(dead)) : "0"],
    ])),
    stepRows.length > 0 && table(["Unfinished job", "Stored steps"], stepRows),
    rows.length > 0 && table(["Dead job", "Payload", "Last error", ">Attempts", ">"], rows),
    others > 0 && h("footer", "muted small", `and ${number(others)} more`));
}

/**
 * @param {string} name
 * @param {string | null} id `null` for all dead jobs.
 * @param {number} count
 */
function askRetry(name, id, count) {
  const body = [h("p", {}, "Each becomes ready in the queue ", h("code", {}, name),
    ", with all its attempts. Remove the cause of its error first.")];
  confirm({ title: `Retry ${counted(count, "dead job")}?`, label: "Retry" }, body, async () => {
    let page = await call("retry", { name, id, after: "" });
    let total = page.count;
    while (page.next !== null) {
      page = await call("retry", { name, id, after: page.next });
      total += page.count;
    }
    return `Retried ${counted(total, "job")}.`;
  });
}

/** @param {Page} page */
export function showSchedules(page) {
  page.root.append(heading("Schedules", "Periodic tasks, and the last tick that each completed."));
  const row = (/** @type {Schedule} */ { name, last, completed, isClaimed }) => [
    h("span", "mono key", name),
    isClaimed ? badge("accent", "watch", "Claimed") : badge("plain", null, "Waiting"),
    last === null ? dash() : completed > 0 ? time(last) : `none since ${time(last)}`,
    number(completed),
  ];
  const titles = ["Schedule", "State", "Last completed tick", ">Completed"];
  showRecipes(page, "schedules", (all) => [h("div", "card", table(titles, all.map(row)))],
    () => empty("schedule", "No schedules", "A schedule appears here once a replica runs it."));
}

/** @param {Page} page */
export function showShards(page) {
  page.root.append(heading("Shards", "The replica that owns each shard."));
  showRecipes(page, "shards", (all) => all.map((it) => shardsCard(it, page.session.isWritable)),
    () => empty("shards", "No shards", "An assignment appears here while a replica takes part."));
}

/**
 * @param {Assignment} assignment
 * @param {boolean} isWritable
 */
function shardsCard({ name, count, owners }, isWritable) {
  const free = owners.reduce((left, owner) => left - owner.shards.length, count);
  const sorted = [...owners].sort((a, b) => atob(a.name).localeCompare(atob(b.name)));
  const rows = sorted.map((owner) => [
    owner.name ? h("span", "key", escaped(atob(owner.name))) : dash(),
    number(owner.shards.length),
    numberRanges(owner.shards) || dash(),
    leaseLink(owner.lease),
    isWritable && owner.lease && revokeButton("End session", owner.lease),
  ]);
  return h("section", { class: "card", "aria-label": name },
    h("header", "bar", h("h2", "mono key", name),
      free > 0 && badge("warn", "warning", `${number(free)} without an owner`),
      h("span", "muted", `${counted(count, "shard")} · ${counted(owners.length, "replica")}`)),
    table(["Replica", ">Owns", "Shards", "Lease", ">"], rows));
}

/**
 * Returns "0–3, 7" for ascending numbers.
 * @param {number[]} all
 */
function numberRanges(all) {
  const parts = all.map((value, index) => {
    if (all[index - 1] !== value - 1) return `, ${value}`;
    return all[index + 1] === value + 1 ? "" : `–${value}`;
  });
  return parts.join("").slice(2);
}
