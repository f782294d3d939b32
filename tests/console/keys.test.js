// The pages about keys, their history, and what changes live.

import assert from "node:assert/strict";
import test from "node:test";

import { WRITABLE, base64, cluster, open, pod, press, sees, show, until } from "./harness.js";

const EVERY_BYTE = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
const HTML = `<img src=x onerror=alert(1)><script>alert(2)</script><b class="injected">`;

test("each page explains an empty store", async (t) => {
  const [member] = await cluster(t);
  const page = await open(t, member);
  for (const [name, text] of [
    ["Cluster", "The cluster is healthy"],
    ["Keys", "No keys"],
    ["History", "No changes"],
    ["Watch", "Waiting for changes"],
    ["Leases", "No leases"],
    ["Locks", "No locks or elections"],
    ["Charts", "Fsync time"],
  ]) {
    await page.getByRole("navigation").getByRole("link", { name }).click();
    await sees(page, text);
  }
});

test("the console loads less than 300 KB, all from its member", async (t) => {
  const [member] = await cluster(t);
  const page = await open(t, member);
  await sees(page, "The cluster is healthy");
  const loaded = await page.evaluate(() =>
    performance.getEntries().filter((it) => "transferSize" in it).map((it) => it.toJSON()));
  assert.deepEqual(loaded.filter((it) => !it.name.startsWith(`${member.url}/console`)), []);
  const size = loaded.reduce((sum, it) => sum + it.transferSize, 0);
  assert.ok(size > 10_000 && size < 300_000, `${size} bytes`);
  // The time depends on the machine, so it is only reported.
  const shown = loaded.find((it) => it.name.endsWith("/api/cluster")).responseEnd;
  t.diagnostic(`${size} bytes, the first data after ${Math.round(shown)} ms`);
});

test("keys and values of all bytes are shown, found and edited unchanged", async (t) => {
  const [member] = await cluster(t);
  await member.put(EVERY_BYTE, EVERY_BYTE);
  await member.put("é\u202e\\x41", "line\r\n");
  const page = await open(t, member, "keys?separator=");
  await press(page, "é\\xe2\\x80\\xae\\\\x41");
  await press(page, "Edit");
  assert.equal(await page.getByLabel("Value in hex").inputValue(), "6c 69 6e 65 0d 0a");
  await page.getByRole("button", { name: "\\x00\\x01" }).click();
  await sees(page, "0000f0  f0 f1 f2");
  await page.getByLabel("Prefix").fill(await page.locator("h2.key").textContent());
  await press(page, "Search");
  await sees(page, /^1 key$/);
  await page.getByRole("button", { name: "\\x00\\x01" }).click();
  await page.reload();
  await press(page, "Edit");
  await press(page, "Save");
  await sees(page, "Saved as revision 4");
  assert.deepEqual(await member.get(EVERY_BYTE), EVERY_BYTE);
});

test("HTML in keys and values stays text on every page", async (t) => {
  const [member] = await cluster(t);
  const page = await open(t, member, "watch");
  await sees(page, "Waiting for changes");
  await member.put(HTML, HTML);
  await member.enqueue(HTML, HTML);
  const key = encodeURIComponent(HTML);
  const views = ["watch", `keys?separator=&key=${key}`, "history", "history?from=1"];
  for (const view of [...views, "leases", "locks"]) {
    await show(page, view);
    await sees(page, HTML);
    assert.equal(await page.locator("main :is(img, script, .injected)").count(), 0, view);
  }
  const parse = () => page.evaluate(() => (document.body.innerHTML = "<b>"));
  page.removeAllListeners("console");
  await assert.rejects(parse, /TrustedHTML/);
});

test("values are shown in the form that suits them", async (t) => {
  const [member] = await cluster(t);
  await member.put("json", `{"id":12345678901234567890,"list":[],"text":"a,\\"b"}`);
  await member.put("pod", pod("shop", "cart-7d9f"));
  await member.put("large", "x".repeat(1_000_000));
  const page = await open(t, member, "keys?key=json");
  const indented = `{\n  "id": 12345678901234567890,\n  "list": [],\n  "text": "a,\\"b"\n}`;
  assert.equal(await page.locator(".value pre").textContent(), indented);
  await press(page, "Hex");
  await sees(page, "7b 22 69 64");
  await press(page, "pod");
  await sees(page, "cart-7d9f");
  const facts = await page.locator(".value dd").allTextContents();
  assert.deepEqual(facts, ["Pod", "v1", "shop", "cart-7d9f"]);
  await press(page, "large");
  await sees(page, "Only the beginning of 977 KiB");
});

test("an edit does not overwrite a change unseen", async (t) => {
  const [member] = await cluster(t);
  const page = await open(t, member, "keys");
  await press(page, "New key");
  await page.getByLabel("Key", { exact: true }).fill("app/mode");
  await page.getByLabel("Value").fill("first");
  await press(page, "Create");
  await press(page, "Edit");
  await page.getByLabel("Value").fill("mine");
  await member.put("app/mode", "theirs");
  await press(page, "Save");
  await sees(page.locator("ins"), "theirs");
  assert.equal(String(await member.get("app/mode")), "theirs");
  await press(page, "Overwrite");
  await sees(page, "Saved as revision");
  assert.equal(String(await member.get("app/mode")), "mine");
  await press(page, "Delete");
  await press(page, "Delete key");
  await sees(page, "This key does not exist");
});

test("the history of a prefix is compared and undone", async (t) => {
  const [member] = await cluster(t);
  await member.put("app/kept", "one\ntwo");
  const good = await member.put("app/gone", "here");
  await member.put("app/kept", "one\nthree");
  await member.call("kv/deleterange", { key: base64("app/gone") });
  await member.put("other", "stays");
  const page = await open(t, member, "history?prefix=app/");
  await page.locator("summary", { hasText: "Updated" }).click();
  await sees(page.locator("del"), "two");
  await page.getByRole("link", { name: "Compare from here" }).click();
  await sees(page, `From revision ${good} to now: 2 keys changed`);
  await member.put("app/new", "unseen");
  await press(page, "Undo these changes");
  await sees(page, "This puts back 2 keys");
  await member.put("app/kept", "unseen");
  await press(page, "Undo");
  await sees(page, "have changed meanwhile");
  await sees(page.getByLabel("Keys in conflict"), "app/kept");
  assert.equal(await member.get("app/gone"), null);
  await page.getByLabel("Overwrite them").check();
  await press(page, "Undo");
  await sees(page, "Undone as revision");
  const values = ["app/kept", "app/gone", "app/new", "other"].map((key) => member.get(key));
  const expected = ["one\ntwo", "here", "unseen", "stays"];
  assert.deepEqual((await Promise.all(values)).map(String), expected);
  await member.call("kv/compaction", { revision: good + 2 });
  await show(page, `history?key=app/kept&from=${good}`);
  await sees(page, `The oldest one is ${good + 2}`);
  await page.getByRole("navigation").getByRole("link", { name: "History" }).click();
  await sees(page, "are compacted");
  await sees(page, "app/new");
});

test("an undo overwrites only the keys that it has named", async (t) => {
  const [member] = await cluster(t);
  await member.putAll([["a", "bad"], ["b", "bad"]]);
  await member.put("a", "seen");
  const page = await open(t, member, "history?until=2");
  await press(page, "Undo all of them");
  await page.getByLabel("Overwrite them").check();
  await member.putAll([["a", "live"], ["b", "unseen"]]);
  await press(page, "Undo");
  await sees(page, "Skipped 1 key");
  assert.deepEqual([await member.get("a"), String(await member.get("b"))], [null, "unseen"]);
});

test("an undo asks before a prefix covers longer names", async (t) => {
  const [member] = await cluster(t);
  await member.putAll([["users/1", "bad"], ["users/12", "bad"]]);
  const page = await open(t, member, "history?prefix=users/1&after=1");
  await press(page, "Undo all of them");
  await sees(page, "such as users/10");
  await press(page, "Undo");
  assert.equal(String(await member.get("users/12")), "bad");
  await page.getByLabel("Include keys with longer names").check();
  await press(page, "Undo");
  await sees(page, "Undone as revision");
});

test("revisions are found by time and kind, and undone together", async (t) => {
  const [member] = await cluster(t);
  await member.putAll(Array.from({ length: 120 }, (_, index) => [`app/${index}`, "old"]));
  for (let index = 0; index < 60; index += 1) {
    await member.call("kv/deleterange", { key: base64(`app/${index}`) });
    await member.put("app/clock", String(index));
  }
  const page = await open(t, member, "history", { timezoneId: "Asia/Kolkata" });
  await page.getByLabel("After").fill("yesterday-ish");
  await press(page, "Show");
  await sees(page, "is no revision or time");
  await page.getByLabel("After").fill("1h");
  await page.getByLabel("Revisions").selectOption("deletions");
  await press(page, "Show");
  await sees(page, "60 deleted");
  let clock;
  await until(async () => {
    await page.reload();
    return (clock = await page.locator("summary .small").first().textContent());
  });
  await page.getByLabel("Until").fill(clock);
  await press(page, "Show");
  await page.reload();
  await sees(page, "60 deleted");
  for (const revision of [117, 121]) await page.getByLabel(`Choose revision ${revision}`).check();
  await press(page, "Undo chosen");
  await press(page, "Undo");
  await sees(page, "Undone as revision 123: 2 keys");
  await show(page, "history?only=deletions");
  await press(page, "Undo all of them");
  await press(page, "Undo");
  await sees(page, "Undone as revision 124: 58 keys");
  assert.equal(String(await member.get("app/clock")), "59");
  await show(page, "history?from=1");
  await sees(page, "121 keys changed");
  await press(page, "Show more keys");
  await sees(page, "app/clock");
});

test("a watch follows its prefix, also through a flood", async (t) => {
  const [member] = await cluster(t, ["a"], [...WRITABLE, "--max-txn-ops=10000"]);
  const page = await open(t, member, "watch?prefix=in/");
  await sees(page, "Waiting for changes");
  await member.put("out/a", "1");
  await member.put("in/a", "hello");
  await member.call("kv/deleterange", { key: base64("in/a") });
  await sees(page, "2 events");
  assert.deepEqual(await page.locator("td .badge").allTextContents(), ["Deleted", "Created"]);
  await member.putAll(Array.from({ length: 5000 }, (_, index) => [`in/${index}`, ""]));
  await sees(page, "5,002 events; the last");
});

test("leases, locks and elections follow their sessions", async (t) => {
  const [member] = await cluster(t);
  const first = await member.enqueue("jobs/report");
  const second = BigInt(await member.enqueue("jobs/report")).toString(16);
  await member.enqueue("scheduler", "host-1");
  const page = await open(t, member, "locks");
  await sees(page, "Lock · 1 waiting");
  await sees(page.getByRole("row", { name: "Leader" }), "host-1");
  await member.call("lease/revoke", { ID: first });
  await sees(page.getByRole("row", { name: "Holder" }), `jobs/report/${second}`);
  await Promise.all(Array.from({ length: 50 }, () => member.lease(600)));
  await show(page, "leases");
  await sees(page, "50 of 52 leases");
  await page.getByRole("link", { name: "Next page" }).click();
  await sees(page, "2 of 52 leases");
});

test("the keyboard reaches a value", async (t) => {
  const [member] = await cluster(t);
  await member.putAll([["a/one", "first"], ["a/two", "second"], ["b", ""]]);
  const page = await open(t, member, "keys");
  await sees(page, "a/");
  await until(async () => {
    await page.keyboard.press("Tab");
    return page.evaluate(() => document.activeElement.textContent === "a/");
  });
  await page.keyboard.press("ArrowRight");
  await sees(page, "two");
  for (const key of ["ArrowDown", "ArrowDown", "Enter"]) await page.keyboard.press(key);
  await sees(page, "second");
  for (const key of ["ArrowLeft", "ArrowLeft"]) await page.keyboard.press(key);
  await page.getByRole("button", { name: "a/", expanded: false }).waitFor();
});
