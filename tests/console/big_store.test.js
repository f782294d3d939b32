// The pages with a million keys. Loading them takes a while, so this runs beside the other tests.

import assert from "node:assert/strict";
import test from "node:test";

import { WRITABLE, cluster, open, press, sees, show } from "./harness.js";

test("a million keys are browsed a page at a time", async (t) => {
  const [member] = await cluster(t, ["a"], [...WRITABLE, "--max-txn-ops=10000"]);
  const digits = (number) => String(number).padStart(3, "0");
  const key = (index) => `big/${digits(Math.floor(index / 1000))}/${digits(index % 1000)}`;
  for (let first = 0; first < 1_000_000; first += 10_000) {
    await member.putAll(Array.from({ length: 10_000 }, (_, index) => [key(first + index), "v"]));
  }
  await member.put("last", "after the million");
  const page = await open(t, member, "keys");
  await sees(page, "last");
  await press(page, "big/");
  await press(page, "Show more");
  await press(page, "199/");
  await press(page, "099");
  await sees(page, "big/199/099");
  await page.getByLabel("Prefix").fill("big/999/99");
  await press(page, "Search");
  await sees(page, "10 keys");
  const times = await page.evaluate(() => performance.getEntriesByType("resource")
    .filter((it) => it.name.endsWith("/children")).map((it) => Math.round(it.duration)));
  t.diagnostic(`pages of the tree took ${times.join(", ")} ms`);
  await show(page, "keys?folder=big/");
  await sees(page, "1,000,000 keys");
  await show(page, "history?prefix=big/");
  await press(page, "Show older changes");
  await page.locator(".change").nth(19).waitFor();
  assert.equal(new Set(await page.locator(".change .key").allTextContents()).size, 20);
  await sees(page, "10,000 created");
  await show(page, "history?prefix=big/&from=100");
  await sees(page, "10,000 keys changed");
  await member.put("queue/job/0000000000000000002-0000000", "behind the million");
  await show(page, "jobs");
  await page.getByRole("region", { name: "queue" }).waitFor();
  const others = { cluster: "Database", watch: "Waiting", leases: "No leases", locks: "No locks" };
  for (const [view, text] of Object.entries({ ...others, charts: "Fsync time" })) {
    await show(page, view);
    await sees(page, text);
  }
});
