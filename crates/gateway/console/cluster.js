// The page about the cluster: its problems, its members, and the store.

import { BASE, call } from "./api.js";
import { h } from "./dom.js";
import { counted, duration, latency, number, sentence, size } from "./format.js";
import { addMember, memberActions, nameOf } from "./members.js";
import { askClear, askCompact } from "./repairs.js";
import { badge, button, dash, heading, notice, poll, table } from "./widgets.js";

/** @param {Page} page */
export function showCluster({ root, session, signal }) {
  const isOperator = session.isWritable && session.isRoot;
  const download = { class: "button", href: `${BASE}backup`, download: true };
  const backup = isOperator && session.hasData && h("a", download, "Download backup");
  root.append(heading("Cluster", "Members, their health, and what needs attention.", backup));
  poll(root, { signal, intervalMs: 1000 }, () => call("cluster", {}, signal), (cluster) => {
    const mayChange = isOperator && cluster.tolerance !== null;
    // Replicas decide their membership themselves.
    const mayAdd = mayChange && !cluster.isOfReplicas;
    return [
      verdict(cluster),
      !cluster.hasData && notice("plain", "This replica holds no data.",
        "It shows the member that serves it. Backups and charts are at the replicas with data."),
      ...cluster.problems.map((it) => finding(it, cluster, mayChange)),
      ...(cluster.replicas?.plans ?? []).map((plan) => notice("plain", sentence(plan))),
      h("div", "bar", h("h2", {}, "Members"), mayAdd && button("Add member", addMember, "small")),
      members(cluster, mayChange),
      h("div", "bar", h("h2", {}, `Store at member ${session.member}`),
        mayChange && button("Compact history", () => askCompact(), "small")),
      figures(store(cluster)),
      h("div", "bar", h("h2", {}, `Memory at member ${session.member}`),
        h("span", "muted small", `budget ${size(cluster.memoryBudget)}`)),
      figures(memory(cluster)),
      h("p", "muted small", `Quorate ${session.version} · `,
        `cluster ${cluster.clusterId} · term ${number(cluster.term)}`),
    ];
  });
}

/** @param {Cluster} cluster */
function verdict({ verdict: { isSevere, text, advice }, tolerance, problems }) {
  if (tolerance === null || isSevere) return notice("bad", sentence(text), ...withCode(advice));
  if (problems.length > 0) return notice(tolerance > 0 ? "plain" : "warn", sentence(text), advice);
  const tone = tolerance > 0 ? "good" : "plain";
  return notice(tone, sentence(text), "The cluster is healthy. ", advice);
}

/**
 * @param {Finding} found
 * @param {Cluster} cluster
 * @param {boolean} mayChange
 */
function finding({ isSevere, text, advice, lacksSpace, alarm }, cluster, mayChange) {
  return notice(isSevere ? "bad" : "warn", sentence(text), ...withCode(advice),
    mayChange && h("div", "actions",
      lacksSpace && button("Compact", () => askCompact(), "small"),
      alarm && button("Clear alarm", () => askClear(alarm, cluster), "small")));
}

/**
 * Marks the commands in an advice, which are between backticks.
 * @param {string} advice
 */
function withCode(advice) {
  return advice.split("`").map((part, index) => (index % 2 ? h("code", {}, part) : part));
}

/**
 * @param {Cluster} cluster
 * @param {boolean} mayChange
 */
function members(cluster, mayChange) {
  const known = (/** @type {number | null} */ value, format = number) =>
    value !== null && format(value);
  const isMixed = new Set(cluster.members.map((it) => it.version).filter(Boolean)).size > 1;
  /** @type {[string, (member: Member) => Child][]} */
  const all = [
    ["Member", (it) => memberName(it, cluster.hasData && it.id === cluster.memberId)],
    ["Role", (it) => role(it, cluster)],
    ["Zone", (it) => it.zone],
    ["Health", health],
    [">Clients", (it) => known(it.clients)],
    [">Applied", (it) => known(it.applied)],
    [">Lag", (it) => known(it.behind)],
    [">Disk", (it) => known(it.disk, size)],
    [">Memory", (it) => known(it.memory, size)],
    [">Round trip", (it) => known(it.roundTrip, latency)],
    [">Version", (it) => isMixed && known(it.version || null)],
    [">", (it) => mayChange && memberActions(it, cluster)],
  ];
  const columns = all.filter(([, cell]) => cluster.members.some(cell));
  const rows = cluster.members.map((member) => columns.map(([, cell]) => cell(member) || dash()));
  const note = "Lag is the number of log entries that a member lacks. Memory is that of its whole "
    + "process. Round trips start at the leader.";
  const clients = cluster.members.some((it) => it.clients !== null)
    && " Clients are the connections of remote clients.";
  return h("section", { class: "card members", "aria-label": "Members" },
    table(columns.map(([title]) => title), rows),
    cluster.replicas && withoutData(cluster.replicas),
    cluster.tolerance !== null && h("footer", "muted small", note, clients));
}

/** @param {NonNullable<Cluster["replicas"]>} replicas */
function withoutData({ clients, clientCount }) {
  const names = Object.entries(clients).map(([name, zone]) => (zone ? `${name} (${zone})` : name));
  return clientCount > 0 && h("footer", {},
    h("strong", {}, `${counted(clientCount, "replica")} without data: `),
    names.join(", "), clientCount > names.length && ", …");
}

/**
 * @param {Member} member
 * @param {boolean} isOwn
 */
function memberName(member, isOwn) {
  const name = member.origin && !isOwn
    ? h("a", { href: `${member.origin}/console` }, nameOf(member))
    : nameOf(member);
  return h("div", { title: `Id ${member.id}` },
    h("strong", {}, name),
    isOwn && h("span", "muted small", " this member"),
    h("div", "muted small mono", member.peerUrls.join(", ") || member.id));
}

/**
 * @param {Member} member
 * @param {Cluster} cluster
 */
function role(member, { isOfReplicas }) {
  if (member.role === "leader") return badge("accent", "star", "Leader");
  const learner = isOfReplicas ? "Stand\u2011by" : "Learner";
  return { follower: "Voter", learner, joining: "Joining" }[member.role];
}

/** @param {Member} member */
function health({ state, silent }) {
  if (state === "healthy") return badge("good", "check", "Healthy");
  if (state === "responding") return badge("good", "check", "Responds");
  if (state === "full" || state === "stuck") return badge("bad", "error", `Disk ${state}`);
  if (state === "damaged") return badge("bad", "error", "Damaged");
  if (state === "behind") return badge("warn", "warning", "Catching up");
  if (state === "isolated") return badge("warn", "warning", "Cut off");
  if (state === "unstarted") return badge("warn", "warning", "Not started");
  if (state === "unknown") return badge("plain", "info", "Unknown");
  return badge("bad", "error", silent === null ? "No response" : `Silent for ${duration(silent)}`);
}

/** @param {Cluster} cluster */
function store(cluster) {
  const { quota, compacted } = cluster;
  const quotaText = quota > 0 ? `of a quota of ${size(quota)}` : "no quota";
  const history = compacted > 0 ? `history from ${number(compacted)}` : "with the whole history";
  return [
    ["Revision", number(cluster.revision), history],
    ["Database", size(cluster.size), quotaText],
    ["Log", size(cluster.logSize), "at this member"],
    ["Leases", number(cluster.leases), "in the cluster"],
    ["Watches", number(cluster.watches), "at this member"],
  ];
}

/** @param {Cluster} cluster */
function memory({ memoryParts }) {
  /** @type {Record<string, [string, string]>} */
  const texts = {
    engine: ["Engine", "data, cache and write buffer"],
    log: ["Log", "the newest entries"],
    keys: ["Keys", "recently written"],
    events: ["Events", "the newest, for watches"],
    requests: ["Requests", "writes in flight"],
    responses: ["Responses", "being read or sent"],
  };
  return memoryParts.map(([part, bytes]) => {
    const [name, note] = texts[part] ?? [part, ""];
    return [name, size(bytes), note];
  });
}

/** @param {string[][]} all */
function figures(all) {
  return h("dl", "figures", ...all.map(([name, value, note]) =>
    h("div", "card", h("dt", {}, name), h("dd", "figure", value), h("dd", "muted small", note))));
}
