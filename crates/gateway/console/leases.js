// The page about leases, with their remaining time and their keys.

import { call } from "./api.js";
import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { link } from "./route.js";
import { empty, heading, keyLink, linkButton, poll, table } from "./widgets.js";

/** @param {Page} page */
export function showLeases({ root, params, signal }) {
  const from = params.from ?? null;
  root.append(heading("Leases", "The keys of a lease are deleted when it is not renewed in time."));
  const load = () => call("leases", { from }, signal);
  poll(root, { signal, intervalMs: 1000 }, load, ({ leases, count, next }) => [
    h("div", "card", leases.length > 0
      ? table(["Lease", "Remaining", ">Granted", "Keys"], leases.map(leaseRow))
      : empty("lease", "No leases", "Sessions, locks and keys that expire have leases.")),
    count > 0 && h("div", "bar",
      h("span", "muted", `${number(leases.length)} of ${counted(count, "lease")}`),
      h("div", "actions",
        from && linkButton("back", "First page", link("leases")),
        next && linkButton("chevron", "Next page", link("leases", { from: next })))),
  ]);
}

/** @param {Lease} lease */
function leaseRow({ id, remaining, granted, keys, keyCount }) {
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
  ];
}
