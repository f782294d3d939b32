// The pages about what an application builds on the store, and about its replicas.

import assert from "node:assert/strict";
import test from "node:test";

import { open, press, sees, service, visit } from "./harness.js";

test("a service shows its recipes, tenants and replicas", async (t) => {
  const shop = await service(t);
  const page = await open(t, shop, "jobs");
  const row = (name) => page.getByRole("row", { name });
  await sees(row("order 2"), "the carrier does not respond");
  await row("order 2").getByRole("button").click();
  await press(page, "Retry");
  await sees(page, /^38$/);
  await press(page, "Retry all dead: shop/shipping");
  await press(page, "Retry");
  await sees(page, "Retried 2 jobs");
  await sees(page, /^40$/);

  await visit(page, "Schedules");
  await sees(row("shop/report"), /^[1-9]\d*$/);
  await visit(page, "Shards");
  await sees(page, "16 shards · 5 replicas");
  await sees(row("shop-4"), /^3$/);
  await visit(page, "Locks");
  await sees(page, "No locks or elections");
  await visit(page, "Deliveries");
  await row(/billing\/to-archive .* None 40 /).waitFor();
  await row(/shop\/to-search .* Running 0 /).waitFor();
  await visit(page, "Limits");
  await sees(row("shop/orders/"), "40 of 50");
  await visit(page, "Users");
  await sees(row("checkout"), "clerk");
  await sees(page, "Read and write the prefix shop/");

  await visit(page, "Cluster");
  await sees(page, "1 replica without data: shop-4 (west)");
  await row(/shop-3 .* Stand.by east/).waitFor();
  await page.locator("[data-title=Clients]", { hasText: /^[1-9]$/ }).first().waitFor();
  shop.kill("shop-2");
  await sees(page, /Replica shop-2 loses its vote to shop-3 in \d+ min/);
  await row(/shop-2 .* north (Silent|No response)/).waitFor();
  assert.equal(await page.locator(".notice", { hasText: "shop-2" }).count(), 1);
  shop.kill("shop-1");
  await sees(page, "There is no quorum: shop-1 and shop-2 do not respond");
  await sees(page, "continue from the newest data");
});
