// The page about leases, with their remaining time and their keys.

import { call } from "./api.js";
import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { revokeButton } from "./repairs.js";
import { link } from "./route.js";
import { empty, heading, keyLink, linkButton, poll, table } from "./widgets.js";

/** @param {Page} page */
export function showLeases({ root, params, session, signal }) {
  const from = params.from ?? null;
  root.append(heading("Leases", "The keys of a lease are deleted when it is not renewed in time."));
  const titles = ["Lease", "Remaining", ">Granted", "Keys", ">"];
  const load = () => call("leases", { from }, signal);
  poll(root, { signal, intervalMs: 1000 }, load, ({ leases, count, next }) => [
    h("div", "card", leases.length > 0
      ? table(titles, leases.map((lease) => leaseRow(lease, session.isWritable)))
      : empty("lease", "No leases", "Sessions, locks and keys that expire have leases.")),
    count !== 0 && h("div", "bar",
      h("span", "muted", count === null ? "Only leases with keys that you may read"
        : `${number(leases.length)} of ${counted(count, "lease")}`),
      h("div", "actions",
        from && linkButton("back", "First page", link("leases")),
        next && linkButton("chevron", "Next page", link("leases", { from: next })))),
  ]);
}

/**
 * @param {Lease} lease
 * @param {boolean} isWritable
 */
function leaseRow({ id, remaining, granted, keys, keyCount }, isWritable) {
  const bar = h("progress", { max: granted, value: remaining, "aria-hidden": "true" });
  const others = keyCount - keys.length;
  return [
    h("span", "mono", id),
    h("div", "remaining", bar, duration(remaining)),
    duration(granted),
    h("div", {},
      ...keys.map((key) => h("div", {}, keyLink(atob(key)))),
      others > 0 && h("span", "muted", `and ${number(others)} more`),
      keyCount === 0 && h("span", "muted", "none")),
    isWritable && revokeButton("Revoke", id),
  ];
}
