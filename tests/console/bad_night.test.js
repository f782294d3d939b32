// Four faults at once. The operator finds and repairs each with the console alone.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import test from "node:test";

import {
  WRITABLE, base64, cluster, initialCluster, open, prepare, press, sees, until, visit,
} from "./harness.js";

const FLAGS = [...WRITABLE, `--quota-backend-bytes=${32 << 20}`, "--max-txn-ops=1000"];
const SHOP = { key: base64("shop/"), range_end: base64("shop0") };

test("the bad night: deleted keys, a stuck lock, a lost member and a full quota", async (t) => {
  const [a, b, c] = await cluster(t, ["a", "b", "c"], FLAGS);
  const waiter = await causeFaults(t, a);
  await c.kill();

  const page = await open(t, b);
  const expected = [
    "No further voter can fail.",
    "The quota was reached at a, so writes are refused.",
    "Member c does not respond.",
  ];
  const warnings = () => page.locator(".notice strong").allTextContents();
  await until(async () => String(await warnings()) === String(expected));
  const download = page.waitForEvent("download");
  await page.getByRole("link", { name: "Download backup" }).click();
  execFileSync(process.env.QUORATE, ["verify", await (await download).path()]);

  await visit(page, "Locks");
  await page.getByRole("row", { name: "Holder" }).getByRole("button").click();
  await sees(page.getByRole("dialog"), "locks/billing/");
  await press(page, "Revoke lease");
  await sees(page.getByRole("row", { name: "Holder" }), BigInt(waiter).toString(16));

  await makeRoom(page);
  await until(() => a.get("shop/clock"));
  await a.put("shop/orders/1", "placed after the deletion");
  await undoDeletion(page);
  await sees(page, "19,999 keys. Skipped 1 key");
  assert.equal((await a.call("kv/range", { ...SHOP, count_only: true })).count, "20001");
  assert.equal(String(await a.get("shop/products/12345")), "teapot 12345");
  assert.match(String(await a.get("shop/clock")), /^\d+$/);

  const [d] = await prepare(t, ["d"]);
  await visit(page, "Cluster");
  await press(page, "Remove: c");
  await press(page, "Remove member");
  await press(page, "Add member");
  await page.getByLabel("Peer URLs").fill(d.peerUrl);
  await press(page.getByRole("dialog"), "Add member");
  await sees(page, "has not started yet");
  d.start([initialCluster([a, b, d]), "--initial-cluster-state=existing", ...FLAGS]);
  await sees(page, "1 more voter can fail");
  await sees(page, "The cluster is healthy");
});

/** Causes all faults but the lost member. Returns the lease that waits for the lock. */
async function causeFaults(t, member) {
  const product = (id) => [id > 0 ? `shop/products/${id}` : "shop/clock", `teapot ${id}`];
  for (let first = 0; first < 20_000; first += 1000) {
    await member.putAll(Array.from({ length: 1000 }, (_, index) => product(first + index)));
  }
  await member.enqueue("locks/billing");
  const waiter = await member.enqueue("locks/billing");
  const isRefused = (error) => /space exceeded/.test(error.message);
  await until(() => member.put("cache/page", randomBytes(1 << 20)).then(() => false, isRefused));
  await member.call("kv/deleterange", SHOP);
  // The service goes on, and is refused while the quota is full.
  const timer = setInterval(() => member.put("shop/clock", `${Date.now()}`).catch(() => {}), 500);
  t.after(() => clearInterval(timer));
  return waiter;
}

async function openDeletion(page) {
  await visit(page, "History");
  await page.getByLabel("Revisions").selectOption("deletions");
  await press(page, "Show");
  await sees(page, "20,001 deleted");
  await page.locator("summary", { hasText: "20,000 deleted" }).click();
}

async function undoDeletion(page) {
  await openDeletion(page);
  await press(page, "Undo this revision");
  await sees(page, "This puts back 19,999 keys");
  assert.equal(await page.getByLabel("Keys in conflict").textContent(), "shop/clock");
  await page.getByLabel("Skip them").check();
  await press(page, "Undo");
}

/** The undo needs room, and a compaction must leave it its history. */
async function makeRoom(page) {
  const dialog = page.getByRole("dialog");
  await openDeletion(page);
  await press(page, "Undo this revision");
  await press(dialog, "Undo");
  await sees(dialog, "compact only the history that no undo needs");
  await press(dialog, "Cancel");
  await press(page, "Compact older history");
  const point = page.getByLabel("Up to this revision");
  const before = await point.inputValue();
  await point.fill(String(Number(before) + 1));
  await sees(dialog, "20,000 deletions could no longer be undone");
  await point.fill(before);
  await sees(dialog, "No key was deleted up to there");
  await press(dialog, "Compact");
  await visit(page, "Cluster");
  await sees(page, "There is room again");
  await press(page, "Clear alarm");
  await press(dialog, "Clear alarm");
  await sees(page, "The alarm is cleared");
}
