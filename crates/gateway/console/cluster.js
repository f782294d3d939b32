// The page about the cluster: its problems, its members, and the store.

import { call } from "./api.js";
import { h } from "./dom.js";
import { duration, latency, number, sentence, size } from "./format.js";
import { addMember, isVoter, memberActions, nameOf, quorumOf } from "./members.js";
import { badge, button, heading, notice, poll, table } from "./widgets.js";

/** A follower under load is always a few entries behind. */
const BEHIND_NORMAL_MAX = 1000;

/** @param {Page} page */
export function showCluster({ root, session, signal }) {
  const mayChange = session.isWritable && session.isRoot;
  const add = mayChange && button("Add member", addMember, "primary");
  root.append(heading("Cluster", "Members, their health, and what needs attention.", add));
  poll(root, { signal, intervalMs: 1000 }, () => call("cluster", {}, signal), (cluster) => [
    ...verdicts(cluster),
    members(cluster, mayChange),
    h("h2", {}, `Store at member ${session.member}`),
    figures(cluster),
    h("p", "muted small",
      `Quorate ${session.version} · cluster ${cluster.clusterId} · term ${number(cluster.term)}`),
  ]);
}

/** @param {Cluster} cluster */
function verdicts({ problems, members }) {
  if (problems.length > 0) {
    return problems.map((it) => notice(it.isSevere ? "bad" : "warn", sentence(it.text), it.advice));
  }
  const voters = members.filter(isVoter).length;
  const spare = voters - quorumOf(voters);
  const tolerance = spare > 0
    ? `It keeps working if ${spare} of its ${voters} voters ${spare > 1 ? "fail" : "fails"}.`
    : "It stops if one voter fails. Three voters would tolerate that.";
  return [notice("good", "The cluster is healthy.", tolerance)];
}

/**
 * @param {Cluster} cluster
 * @param {boolean} mayChange
 */
function members(cluster, mayChange) {
  const hasLeader = cluster.members.some((it) => it.role === "leader");
  const sorted = [...cluster.members].sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  const known = (/** @type {number | null} */ value, format = number) =>
    value === null || !hasLeader ? h("span", "muted", "–") : format(value);
  const rows = sorted.map((member) => [
    memberName(member, member.id === cluster.memberId),
    role(member),
    health(member, hasLeader || member.id === cluster.memberId),
    known(member.applied),
    known(member.behind),
    known(member.disk, size),
    known(member.memory, size),
    known(member.roundTrip, latency),
    member.version > 0 ? String(member.version) : h("span", "muted", "–"),
    ...(mayChange ? [memberActions(member, cluster)] : []),
  ]);
  const numbers = [">Applied", ">Lag", ">Disk", ">Memory", ">Round trip", ">Version"];
  const titles = ["Member", "Role", "Health", ...numbers];
  const note = "Lag is the number of log entries that a member lacks. Memory is that of its whole "
    + "process. Round trips start at the leader.";
  return h("section", { class: "card", "aria-label": "Members" },
    table(mayChange ? [...titles, ">"] : titles, rows),
    h("footer", "muted small", note));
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

/** @param {Member} member */
function role(member) {
  if (member.role === "leader") return badge("accent", "star", "Leader");
  return { follower: "Follower", learner: "Learner", joining: "Joining" }[member.role];
}

/**
 * @param {Member} member
 * @param {boolean} isKnown
 */
function health({ isAlive, silent, behind, name }, isKnown) {
  if (!isKnown) return badge("plain", "info", "Unknown");
  if (isAlive && (behind ?? 0) > BEHIND_NORMAL_MAX) return badge("warn", "warning", "Catching up");
  if (isAlive) return badge("good", "check", "Healthy");
  if (!name) return badge("warn", "warning", "Not started");
  return badge("bad", "error", silent === null ? "No response" : `Silent for ${duration(silent)}`);
}

/** @param {Cluster} cluster */
function figures(cluster) {
  const { quota, compacted } = cluster;
  const quotaText = quota > 0 ? `of a quota of ${size(quota)}` : "no quota";
  const history = compacted > 0 ? `history from ${number(compacted)}` : "with the whole history";
  const all = [
    ["Revision", number(cluster.revision), history],
    ["Database", size(cluster.size), quotaText],
    ["Log", size(cluster.logSize), "at this member"],
    ["Leases", number(cluster.leases), "in the cluster"],
    ["Watches", number(cluster.watches), "at this member"],
  ];
  return h("dl", "figures", ...all.map(([name, value, note]) =>
    h("div", "card", h("dt", {}, name), h("dd", "figure", value), h("dd", "muted small", note))));
}
