// The pages about users and roles, and about the limits of prefixes.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { h } from "./dom.js";
import { number, size } from "./format.js";
import { link } from "./route.js";
import {
  badge, dash, empty, heading, moreNotice, notice, poll, prefixForm, table,
} from "./widgets.js";

/** @param {Page} page */
export function showUsers({ root, params: { prefix = "" }, session, signal }) {
  root.append(heading("Users and roles", "The keys that each user may read and write."));
  if (session.isRoot) root.append(prefixForm("users", prefix));
  const load = () => call("users", { prefix: btoa(prefix) }, signal);
  poll(root, { signal, intervalMs: 5000 }, load, ({ users, roles, isComplete }) => [
    session.user === null
      && notice("plain", "Authentication is disabled.", "Clients of the gateway have all rights."),
    !isComplete && moreNotice(),
    h("div", "card grants", users.length > 0
      ? table(["User", "Roles"], users.map((it) =>
        [h("strong", "key", it.name), h("span", "key", it.roles.join(", ") || dash())]))
      : empty("user", "No users", "An application or a client of etcd adds them.")),
    roles.length > 0 && h("div", "card grants", table(["Role", "Permissions"], roles.map(roleRow))),
  ]);
}

/** @param {Role} role */
function roleRow({ name, permissions }) {
  const lines = permissions?.map(({ reads, writes, scope, key, end }) => {
    const [first, last] = [key, end].map((it) => h("code", "key", escaped(atob(it))));
    const keys = {
      all: ["all keys"],
      key: ["the key ", first],
      prefix: ["the prefix ", first],
      from: ["all keys from ", first],
      range: ["from ", first, " to before ", last],
    };
    return h("div", {}, !writes ? "Read " : reads ? "Read and write " : "Write ", ...keys[scope]);
  }) ?? ["Everything"];
  return [h("strong", "key", name), lines.length > 0 ? h("div", {}, ...lines) : dash()];
}

/** @param {Page} page */
export function showLimits({ root, params: { prefix = "" }, signal }) {
  root.append(heading("Limits", "What each limited prefix uses, the fullest first."),
    prefixForm("limits", prefix));
  const titles = ["Prefix", "Keys", "Size", ">Old versions", ">Writes a second", ">Watches"];
  const load = () => call("limits", { prefix: btoa(prefix) }, signal);
  poll(root, { signal, intervalMs: 2000 }, load, ({ rows, isComplete }) => [
    !isComplete && moreNotice(),
    h("div", "card", rows.length > 0 ? table(titles, rows.map(limitsRow))
      : empty("limit", "No limits", "A prefix appears here once the application limits it.")),
  ]);
}

/** @param {Usage} usage */
function limitsRow({ prefix, keys, keysMax, bytes, bytesMax, oldBytes, writesMax, watchesMax }) {
  /** @type {(value: number, max: number | null, format: typeof number) => Child} */
  const share = (value, max, format) => max === null ? format(value) : h("div", "remaining",
    value >= max ? badge("bad", "error", "Full")
      : h("progress", { max, value, "aria-hidden": "true" }),
    `${format(value)} of ${format(max)}`);
  const href = link("keys", { prefix: atob(prefix) });
  return [
    h("a", { class: "mono key", href }, escaped(atob(prefix)) || "All keys"),
    share(keys, keysMax, number),
    share(bytes, bytesMax, size),
    size(oldBytes),
    ...[writesMax, watchesMax].map((max) => (max === null ? dash() : `up to ${number(max)}`)),
  ];
}
