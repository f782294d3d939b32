// Each page with typical data, in both themes and on a phone.

import assert from "node:assert/strict";
import test from "node:test";

import { base64, cluster, open, pod, sees, show } from "./harness.js";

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
  ["history", "history", "Deleted"],
  ["diff", "history?prefix=config/&from=2", "keys changed"],
  ["watch", "watch", "Waiting for changes"],
  ["leases", "leases", "services/search"],
  ["locks", "locks", "Election"],
  ["charts", "charts?minutes=5", "Fsync time"],
];

test("appearance: no page is wider than its screen", async (t) => {
  const [member] = await cluster(t, ["berlin", "dublin", "paris"]);
  await populate(member);
  for (const [screen, options] of Object.entries(SCREENS)) {
    const page = await open(t, member, "cluster", options);
    for (const [name, view, text] of VIEWS) {
      await show(page, view);
      await sees(page, text);
      await page.locator(".loading").first().waitFor({ state: "detached" });
      if (name === "watch") await change(member, page);
      if (name === "history") await page.locator("summary").first().click();
      const width = await page.evaluate(() => document.documentElement.scrollWidth);
      assert.equal(width, page.viewportSize().width, `${name} on ${screen}`);
      const isCut = (card) => card.scrollWidth > card.clientWidth;
      for (const card of await page.locator(".card:has(> table)").all()) {
        assert.ok(!(await card.evaluate(isCut)), `a table of ${name} on ${screen}`);
      }
      const folder = process.env.SCREENSHOTS;
      if (folder) await page.screenshot({ path: `${folder}/${name}-${screen}.png` });
    }
    await page.close();
  }
});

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
  await member.put("config/checkout/settings", settings(4000, ["card", "invoice"]));
}

async function change(member, page) {
  await member.put("jobs/export-orders", `{"state":"queued"}`);
  await member.put("jobs/export-orders", `{"state":"running","worker":"worker-2"}`);
  await member.call("kv/deleterange", { key: base64("jobs/export-orders") });
  await sees(page, "3 events");
}
