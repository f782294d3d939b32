// The page about deliveries, and how far each is behind.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { h } from "./dom.js";
import { number, sentence, time } from "./format.js";
import { badge, dash, empty, heading, moreNotice, poll, prefixForm, table } from "./widgets.js";

/** @param {Page} page */
export function showDeliveries({ root, params: { prefix = "" }, signal }) {
  root.append(
    heading("Deliveries", "The changes that wait for each consumer. They cannot be compacted."),
    prefixForm("deliveries", prefix));
  const titles = [
    "Delivery", "Keys", "Consumer", ">Waiting", ">Oldest", ">Held revisions", ">Failed",
  ];
  const load = () => call("deliveries", { prefix: btoa(prefix) }, signal);
  poll(root, { signal, intervalMs: 2000 }, load, ({ rows, isComplete }) => [
    !isComplete && moreNotice(),
    h("div", "card", rows.length > 0 ? table(titles, rows.map(deliveryRow))
      : empty("delivery", "No deliveries", "A delivery appears here once it is created.")),
  ]);
}

/** @param {Delivery} delivery */
function deliveryRow({ name, prefix, consumer, failed, lag, fault }) {
  return [
    h("div", {}, h("span", "mono key", name), fault && h("div", "muted small", sentence(fault))),
    prefix === null ? dash() : h("span", "mono key", `${escaped(atob(prefix))}…`),
    fault ? badge("bad", "error", "Stuck")
      : consumer ? badge("good", "check", "Running") : badge("warn", "warning", "None"),
    lag ? `${number(lag.changes)}${lag.isExact ? "" : " or more"}` : dash(),
    lag?.oldest ? time(lag.oldest) : dash(),
    lag ? number(lag.revisions) : dash(),
    failed > 0 ? badge("bad", "error", number(failed)) : "0",
  ];
}
