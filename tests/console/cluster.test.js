// Changes of members, members that fail, and what users may do.

import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { createServer } from "node:http";
import test from "node:test";

import {
  WRITABLE, base64, cluster, initialCluster, open, prepare, press, sees, show,
} from "./harness.js";

const CHANGES = /Add|Remove|New|Edit|Delete|Undo|Compact|Revoke|End session/;

const row = (page, member) => page.getByRole("row", { name: member.peerUrl });

test("a member is added, promoted, made the leader and removed", async (t) => {
  const [a] = await cluster(t);
  const [b] = await prepare(t, ["b"]);
  const page = await open(t, a);
  await press(page, "Add member");
  const dialog = page.getByRole("dialog");
  await page.getByLabel("Peer URLs").fill("http://no-port");
  await press(dialog, "Add member");
  await sees(dialog, "does not have the form");
  await page.getByLabel("Peer URLs").fill(b.peerUrl);
  await page.getByLabel("Keep it a learner").check();
  await press(dialog, "Add member");
  await sees(page, "has not started yet");
  await row(page, b).getByRole("button", { name: "Promote" }).click();
  await press(dialog, "Promote");
  await sees(dialog, "has not caught up");
  await press(dialog, "Cancel");

  b.start([initialCluster([a, b]), "--initial-cluster-state=existing", ...WRITABLE]);
  await press(page, "Promote: b");
  await sees(dialog, "The cluster will have 2 voters");
  await press(dialog, "Promote");
  await press(page, "Make leader: b");
  await press(dialog, "Transfer leadership");
  await sees(row(page, b), /^Leader$/);
  await press(page, "Remove: b");
  await sees(dialog, "It is the leader");
  await press(dialog, "Remove member");
  await row(page, b).waitFor({ state: "detached" });
});

test("each member shows the disk, memory and round trip of all", async (t) => {
  const members = await cluster(t, ["a", "b", "c"]);
  for (const member of members) {
    const page = await open(t, member);
    for (const other of members) {
      const cells = row(page, other).getByRole("cell");
      await cells.filter({ hasText: /^[\d.]+ \w*B$/ }).nth(1).waitFor();
    }
    await page.getByRole("cell").filter({ hasText: /^[\d.]+ .?s$/ }).nth(1).waitFor();
    await page.close();
  }
});

test("the console moves on when its member dies, and works without a quorum", async (t) => {
  const [a, b, c] = await cluster(t, ["a", "b", "c"]);
  await a.put("app/mode", "survives");
  const page = await open(t, a, "keys?key=app/mode");
  await sees(page, "survives");
  await a.kill();
  await sees(page, "The connection to member a is lost");
  await page.waitForURL((url) => url.origin !== a.url);
  await sees(page, "survives");

  await show(page, "cluster");
  await sees(page, "Member a does not respond");
  const other = page.url().startsWith(b.url) ? c : b;
  await press(page, `Remove: ${other.name}`);
  await press(page, "Remove member");
  await sees(page, "would leave no quorum");
  await press(page, "Cancel");

  await other.kill();
  await sees(page, `There is no quorum: a and ${other.name} do not respond`);
  await sees(page, "quorate force-new-cluster");
  await sees(row(page, other), "No response");
  assert.equal(await page.locator(".notice").count(), 1);
  assert.equal(await page.getByRole("button", { name: /Add|Remove|Promote|Compact/ }).count(), 0);
  await show(page, "keys?key=app/mode");
  await page.reload();
  await sees(page, "There is no quorum");
  await sees(page, "survives");
});

test("without a quorum, the members that respond are shown", async (t) => {
  const [a, b, c, d] = await cluster(t, ["a", "b", "c", "d"]);
  await c.kill();
  // It accepts connections, but never responds.
  d.process.kill("SIGSTOP");
  const page = await open(t, a);
  await sees(page, "There is no quorum: c and d do not respond");
  await sees(row(page, b), "Responds");
  d.process.kill("SIGCONT");
  await sees(page, "No further voter can fail");
});

test("replicas that have lost their data do not count towards a quorum", async (t) => {
  const replicas = await prepare(t, ["a", "b", "c"]);
  const list = `--replicas=list=${replicas.map((it) => it.peerUrl).join(",")}`;
  replicas.forEach((replica) => replica.start([list, ...WRITABLE]));
  const [a, ...wiped] = replicas;
  await Promise.all(replicas.map((replica) => replica.ready()));
  const page = await open(t, a);
  await sees(page, "1 more voter can fail");
  await Promise.all(wiped.map((replica) => replica.kill()));
  for (const replica of wiped) {
    rmSync(`${replica.folder}/data`, { recursive: true });
    replica.start();
  }
  await sees(page, "a quorum of the data is lost");
  await sees(page, `touch ${a.folder}`);
});

test("a watch continues without a gap when its member is back", async (t) => {
  const [member] = await cluster(t);
  const page = await open(t, member, "watch");
  await sees(page, "Waiting for changes");
  await member.kill();
  await sees(page, "The connection to member a is lost");
  member.start();
  await member.ready();
  await member.put("after", "the restart");
  await sees(page, "the restart");
  await page.getByText("is lost").waitFor({ state: "detached" });
});

test("a read-only console offers no changes", async (t) => {
  const [member] = await cluster(t, ["a"], ["--enable-console"]);
  await member.put("k", "value");
  await member.enqueue("lock");
  const page = await open(t, member);
  await sees(page, "Read-only");
  const views = [["cluster", "Healthy"], ["keys?key=k", "Version"], ["history?from=1", "Created"]];
  views.push(["leases", "Granted"], ["locks", "Holder"], ["history?after=1", "2 revisions"]);
  for (const [view, text] of views) {
    await show(page, view);
    await sees(page, text);
    const changes = page.getByRole("button", { name: CHANGES });
    assert.equal(await changes.count(), 0, view);
  }
});

test("the flags of the console need --enable-console", async (t) => {
  const [member] = await prepare(t, ["a"]);
  member.start(["--console-writable"]);
  assert.deepEqual(await member.exited, [2, null]);
});

test("a user logs in, and sees only its keys", async (t) => {
  const member = await withUsers(t);
  const page = await open(t, member, "keys");
  await logIn(page, "app", "wrong");
  await sees(page, "Wrong user or password");
  await logIn(page, "app", "app");
  await press(page, "mode");
  assert.equal(await page.getByText("secret").count(), 0);
  assert.equal(await page.evaluate(() => document.cookie), "");

  await press(page, "Edit");
  await page.getByLabel("Value").fill("kept through a login");
  await page.context().clearCookies();
  await logIn(page, "app", "app");
  await press(page, "Save");
  await sees(page, "Saved as revision");
  await page.getByRole("main").getByRole("link", { name: "History" }).click();
  await sees(page.locator("summary", { hasText: "kept through a login" }), /app$/);
  for (const view of ["keys?key=secret", "history?key=secret", "watch?prefix=secret"]) {
    await show(page, view);
    await sees(page, "Permission denied");
  }
  const pages = await page.getByRole("navigation").getByRole("link").allTextContents();
  const own = { history: "app/mode", leases: "app/lock", locks: "Holder", users: "app/" };
  for (const view of [...pages.map((name) => name.toLowerCase()), "history?from=1"]) {
    await show(page, view);
    await page.locator(".loading").first().waitFor({ state: "detached" });
    if (own[view]) await sees(page, own[view]);
    assert.equal(await page.getByRole("main").getByRole("alert").count(), 0, view);
    assert.equal(await page.getByText(/secret|root/).count(), 0, view);
  }
  await press(page, "Log out");
  await sees(page, "Log in to Quorate");
});

test("a login over TLS gets a secure cookie", async (t) => {
  const [spare] = await prepare(t, ["spare"]);
  const url = spare.url.replace("http:", "https:");
  const member = await withUsers(t);
  await member.kill();
  member.start([...member.flags, "--auto-tls", `--listen-client-urls=${member.url},${url}`]);
  await member.ready();
  const page = await open(t, { url }, "keys?key=app/mode", { ignoreHTTPSErrors: true });
  await logIn(page, "app", "app");
  await sees(page, "Version");
  const cookies = await page.context().cookies();
  assert.deepEqual(cookies.map((it) => [it.secure, it.httpOnly]), [[true, true]]);
});

test("a page of another origin cannot use the session", async (t) => {
  const member = await withUsers(t);
  const page = await open(t, member);
  await logIn(page, "root", "root");
  await sees(page, "The cluster is healthy");
  // Another port is the same site, so the browser sends the cookie with its requests.
  const other = await otherSite(t, page);
  const body = JSON.stringify({ key: base64("forged"), value: "", seen: 0 });
  const outcomes = await other.evaluate(([url, body]) => {
    const attempts = [{ mode: "no-cors" }, { headers: { "x-quorate-console": "1" } }];
    return Promise.allSettled(attempts.map((options) =>
      fetch(url, { method: "POST", credentials: "include", body, ...options })));
  }, [`${member.url}/console/api/put`, body]);
  assert.deepEqual(outcomes.map((it) => it.status), ["rejected", "rejected"]);
  await other.close();
  await show(page, "keys?key=forged");
  await sees(page, "This key does not exist");
});

test("a page of another origin reads, writes and watches only with --cors", async (t) => {
  const [withConsole] = await cluster(t);
  const other = await otherSite(t, await open(t, withConsole));
  for (const flags of [[], ["--enable-console"], ["--cors=*"]]) {
    const isAdmitted = flags.includes("--cors=*");
    const [member] = await cluster(t, ["a"], flags);
    await member.putAll([["k", "secret"]]);
    const body = JSON.stringify({ key: base64("k"), value: base64("forged") });
    const done = await other.evaluate(async ([url, body]) => {
      const read = await fetch(`${url}/v3/kv/range`, { method: "POST", body }).catch(() => null);
      await fetch(`${url}/v3/kv/put`, { method: "POST", mode: "no-cors", body }).catch(() => null);
      const socket = new WebSocket(`${url.replace("http", "ws")}/v3/watch`);
      const watches = await new Promise((resolve) => {
        socket.onopen = () => resolve(true);
        socket.onerror = () => resolve(false);
      });
      return [read?.ok === true, watches];
    }, [member.url, body]);
    assert.deepEqual(done, [isAdmitted, isAdmitted]);
    assert.equal(String(await member.get("k")), isAdmitted ? "forged" : "secret");
  }
});

/** Opens an empty page of another origin in the same browser. */
async function otherSite(t, page) {
  const site = createServer((_, response) => response.end()).listen(0, "127.0.0.1");
  await once(site, "listening");
  t.after(() => site.close());
  const other = await page.context().newPage();
  await other.goto(`http://127.0.0.1:${site.address().port}/`);
  return other;
}

/** Starts a member with the users `root` and `app`, whose passwords are their names. */
async function withUsers(t) {
  const [member] = await cluster(t, ["a"], [...WRITABLE, "--bcrypt-cost=4"]);
  await member.putAll([["app/mode", "on"], ["secret", "hidden"]]);
  for (const name of ["app/lock", "secret/lock"]) await member.enqueue(name);
  for (const name of ["root", "app"]) {
    await member.call("auth/user/add", { name, password: name });
    await member.call("auth/role/add", { name });
    await member.call("auth/user/grant", { user: name, role: name });
  }
  const perm = { permType: "READWRITE", key: base64("app/"), range_end: base64("app0") };
  await member.call("auth/role/grant", { name: "app", perm });
  await member.call("auth/enable");
  return member;
}

async function logIn(page, user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await press(page, "Log in");
}
