// Each page with typical data, in both themes and on a phone, of a healthy and a broken cluster.

import assert from "node:assert/strict";
import test from "node:test";

import { base64, open, pod, press, sees, service, show } from "./harness.js";

const SCREENS = {
  light: { colorScheme: "light" },
  dark: { colorScheme: "dark" },
  phone: { viewport: { width: 360, height: 740 }, isMobile: true, hasTouch: true },
};

/** The name of each picture, its view, and a text that shows that the view is complete. */
const VIEWS = [
  ["cluster", "cluster", "The cluster is healthy"],
  ["tree", "keys?folder=services/", "3 keys"],
  ["keys", "keys?key=config/checkout/settings", "currency"],
  ["history", "history?prefix=config/&after=1", "4 revisions"],
  ["diff", "history?prefix=config/&from=2", "keys changed"],
  ["undo", "history?prefix=config/&only=deletions", "1 revision"],
  ["watch", "watch", "Waiting for changes"],
  ["leases", "leases", "services/search"],
  ["locks", "locks", "Election"],
  ["jobs", "jobs", "shop/shipping"],
  ["schedules", "schedules", "shop/report"],
  ["shards", "shards", "shop/carts"],
  ["deliveries", "deliveries", "shop/to-search"],
  ["limits", "limits", "shop/orders/"],
  ["users", "users", "checkout"],
  ["charts", "charts?minutes=5", "Fsync time"],
];

test("appearance: no page is wider than its screen", async (t) => {
  const shop = await service(t);
  await populate(shop);
  await look(t, shop, VIEWS);

  await shop.call("maintenance/alarm", { action: "ACTIVATE", memberID: 1, alarm: "NOSPACE" });
  shop.kill("shop-2");
  await look(t, shop, [["degraded", "cluster", "shop-2 does not respond"]]);

  shop.kill("shop-1");
  const texts = { cluster: "continue from the newest data", charts: "Fsync time" };
  const broken = ([name, view]) => [`broken-${name}`, view, texts[name] ?? "There is no quorum"];
  await look(t, shop, VIEWS.map(broken));
});

async function look(t, member, views) {
  for (const [screen, options] of Object.entries(SCREENS)) {
    const page = await open(t, member, "cluster", options);
    for (const [name, view, text] of views) {
      await show(page, view);
      await sees(page, text);
      if (name === "watch") await change(member, page);
      if (name === "history") await page.locator("summary").last().click();
      if (name === "undo") await press(page, "Undo all of them");
      await page.locator(".loading").first().waitFor({ state: "detached" });
      const folder = process.env.SCREENSHOTS;
      if (folder) await page.screenshot({ path: `${folder}/${name}-${screen}.png` });
      const overflows = () => [...document.querySelectorAll("html, dialog, .card:has(> table)")]
        .filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.className || it.tagName);
      assert.deepEqual(await page.evaluate(overflows), [], `${name} on ${screen}`);
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.equal(width, page.viewportSize().width, `${name} on ${screen}`);
      if (name === "undo") await press(page, "Cancel");
    }
    await page.close();
  }
}

async function populate(member) {
  const settings = (timeout, methods) => JSON.stringify({
    currency: "EUR",
    timeout_ms: timeout,
    payment: { provider: "acme", methods, retries: 3 },
  });
  await member.putAll([
    ["config/checkout/settings", settings(2500, ["card"])],
    ["config/checkout/banner", "Free shipping this week"],
    ["config/checkout/rate-limit", "200"],
    ["config/search/synonyms", "sofa couch"],
    ["flags/dark-mode", "on"],
    ["registry/pods/shop/cart-7d9f", pod("shop", "cart-7d9f")],
  ]);
  const services = { "cart/10.0.1.7": 600, "cart/10.0.1.8": 900, search: 7200 };
  for (const [name, seconds] of Object.entries(services)) {
    await member.put(`services/${name}`, `{"port":8080}`, await member.lease(seconds));
  }
  for (const value of ["", "", ""]) await member.enqueue("locks/nightly-report", value);
  for (const value of ["worker-2", "worker-5"]) await member.enqueue("elections/scheduler", value);
  await member.call("kv/deleterange", { key: base64("config/search/synonyms") });
  await member.put("config/search/synonyms", "lamp light");
  await member.put("config/checkout/settings", settings(4000, ["card", "invoice"]));
}

async function change(member, page) {
  await member.put("jobs/export-orders", `{"state":"queued"}`);
  await member.put("jobs/export-orders", `{"state":"running","worker":"worker-2"}`);
  await member.call("kv/deleterange", { key: base64("jobs/export-orders") });
  await sees(page, "3 events");
}
