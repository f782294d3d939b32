// Starts members on loopback and a browser for the tests, and writes keys through the JSON API.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

// Only `require` looks at NODE_PATH, where `run` has installed the packages.
const { chromium } = createRequire(import.meta.url)("playwright-core");

/** Much longer than anything takes on a slow machine. */
const PATIENCE_MS = 60_000;

export const WRITABLE = ["--enable-console", "--console-writable"];

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
after(() => browser.close());

/** Returns Base64 of a buffer, or of a string in UTF-8. */
export const base64 = (bytes) => Buffer.from(bytes).toString("base64");

class Member {
  constructor(name, clientPort, peerPort) {
    this.name = name;
    this.url = `http://127.0.0.1:${clientPort}`;
    this.peerUrl = `http://127.0.0.1:${peerPort}`;
    this.folder = mkdtempSync(join(tmpdir(), "quorate-console-"));
    this.log = "";
  }

  start(flags = this.flags) {
    this.flags = flags;
    const own = [
      `--name=${this.name}`,
      `--data-dir=${this.folder}/data`,
      `--listen-client-urls=${this.url}`,
      `--advertise-client-urls=${this.url}`,
      `--listen-peer-urls=${this.peerUrl}`,
      `--initial-advertise-peer-urls=${this.peerUrl}`,
    ];
    const stdio = ["ignore", "ignore", "pipe"];
    this.process = spawn(process.env.MEMBER, [...own, ...flags], { stdio });
    this.process.stderr.on("data", (text) => (this.log += text));
    this.exited = once(this.process, "exit");
  }

  async ready() {
    const isReady = async () => {
      assert.equal(this.process.exitCode, null, this.log);
      return (await fetch(`${this.url}/health`).catch(() => null))?.ok;
    };
    await until(isReady);
  }

  async kill() {
    this.process?.kill("SIGKILL");
    await this.exited;
  }

  /** Makes a call of etcd's JSON API. */
  async call(path, request = {}) {
    const options = { method: "POST", body: JSON.stringify(request) };
    const response = await fetch(`${this.url}/v3/${path}`, options);
    const answer = await response.json();
    assert.ok(response.ok, JSON.stringify(answer));
    return answer;
  }

  /** Returns the revision of the put. */
  async put(key, value, lease) {
    const { header } = await this.call("kv/put", { key: base64(key), value: base64(value), lease });
    return Number(header.revision);
  }

  /** Puts pairs of key and value in one transaction. */
  putAll(pairs) {
    const put = ([key, value]) => ({ requestPut: { key: base64(key), value: base64(value) } });
    return this.call("kv/txn", { success: pairs.map(put) });
  }

  /** Returns the bytes of a value, or `null`. */
  async get(key) {
    const { kvs } = await this.call("kv/range", { key: base64(key) });
    return kvs ? Buffer.from(kvs[0].value ?? "", "base64") : null;
  }

  async lease(seconds) {
    return (await this.call("lease/grant", { TTL: seconds })).ID;
  }

  /** Takes a place in the queue of a lock or election, as etcd's recipes do. */
  async enqueue(name, value = "") {
    const lease = await this.lease(600);
    await this.put(`${name}/${BigInt(lease).toString(16)}`, value, lease);
    return lease;
  }
}

/** Returns members that are not started yet. They are killed and removed after the test. */
export async function prepare(test, names) {
  const servers = [...names, ...names].map(() => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  const members = names.map((name) => new Member(name, ports.pop(), ports.pop()));
  test.after(async () => {
    await Promise.all(members.map((member) => member.kill()));
    members.forEach((member) => rmSync(member.folder, { recursive: true }));
  });
  return members;
}

export function initialCluster(members) {
  return `--initial-cluster=${members.map((it) => `${it.name}=${it.peerUrl}`).join(",")}`;
}

/** Starts a cluster, and waits until it is ready. */
export async function cluster(test, names = ["a"], flags = WRITABLE) {
  const members = await prepare(test, names);
  members.forEach((member) => member.start([initialCluster(members), ...flags]));
  await Promise.all(members.map((member) => member.ready()));
  return members;
}

/** Starts the example `console`: replicas with jobs, shards and more. */
export async function service(test) {
  const child = spawn(process.env.SERVICE, { stdio: ["pipe", "pipe", "inherit"] });
  test.after(() => child.kill("SIGKILL"));
  const [line] = await Promise.race([once(child.stdout, "data"), once(child, "exit")]);
  const [url] = /http:\/\/[\d.:]+/.exec(line) ?? assert.fail(`the example has ended: ${line}`);
  const kill = (name) => child.stdin.write(`${name}\n`);
  return Object.assign(Object.create(Member.prototype), { url, kill });
}

/** Opens the console. The test fails if a script throws, or the browser blocks something. */
export async function open(test, member, view = "", options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  const faults = [];
  page.on("pageerror", (error) => faults.push(error.stack));
  page.on("dialog", (dialog) => faults.push(`a script has opened "${dialog.message()}"`));
  page.on("console", (message) => {
    const isFault = message.type() === "error" && !message.text().startsWith("Failed to load");
    if (isFault) faults.push(message.text());
  });
  test.after(async () => {
    await context.close();
    assert.deepEqual(faults, []);
  });
  await page.goto(`${member.url}/console#/${view}`);
  return page;
}

/** Goes to another view without loading the page again. */
export function show(page, view) {
  return page.evaluate((hash) => new Promise((resolve) => {
    if (location.hash === hash) return resolve();
    addEventListener("hashchange", () => resolve(), { once: true });
    location.hash = hash;
  }), `#/${view}`);
}

/** Waits until a page, or a part of it, shows a text. */
export function sees(place, text) {
  return place.getByText(text).filter({ visible: true }).first().waitFor();
}

/** Goes to a page by its link. */
export function visit(page, name) {
  return page.getByRole("navigation").getByRole("link", { name }).click();
}

export function press(place, name) {
  return place.getByRole("button", { name, exact: true }).click();
}

/** Waits until a condition holds that no event announces. */
export async function until(condition) {
  const deadline = Date.now() + PATIENCE_MS;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`);
    await sleep(50);
  }
}

/** Returns a Pod as the API server of Kubernetes stores it. */
export function pod(namespace, name) {
  const field = (number, ...parts) => {
    const content = Buffer.concat(parts.map((part) => Buffer.from(part)));
    return Buffer.concat([Buffer.from([number * 8 + 2, content.length]), content]);
  };
  const object = field(1, field(1, name), field(2), field(3, namespace));
  const type = field(1, field(1, "v1"), field(2, "Pod"));
  return Buffer.concat([Buffer.from("k8s\0"), type, field(2, object)]);
}
