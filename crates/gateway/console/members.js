// Changes of members and of the leader, each after a confirmation that says what will happen.

import { call } from "./api.js";
import { h } from "./dom.js";
import { counted } from "./format.js";
import { confirm, field, input, notice, rowButton } from "./widgets.js";

/** @param {Member} member */
function isVoter(member) {
  return member.role === "leader" || member.role === "follower";
}

/** @param {Member} member */
export function nameOf(member) {
  return member.name || member.id;
}

/** @param {number} voters */
function quorumOf(voters) {
  return Math.floor(voters / 2) + 1;
}

/**
 * @param {Member} member
 * @param {Cluster} cluster
 */
export function memberActions(member, cluster) {
  const voters = cluster.members.filter(isVoter).length;
  /** @type {(label: string, act: () => void, style?: string) => HTMLElement} */
  const action = (label, act, style) => rowButton(label, nameOf(member), act, style);
  const isLast = isVoter(member) && voters === 1;
  // Replicas would change the roles back.
  const isFixed = !cluster.isOfReplicas;
  const mayRemove = !isLast && (isFixed || !member.isAlive);
  return h("div", "actions",
    member.role === "follower" && member.isAlive && action("Make leader", () => lead(member)),
    isFixed && member.role === "learner" && action("Promote", () => promote(member, voters)),
    mayRemove && action("Remove", () => remove(member, voters, cluster.memberId), "danger"));
}

export function addMember() {
  const urls = input("", { required: true, placeholder: "https://10.0.0.4:2380" });
  const isLearner = h("input", { type: "checkbox" });
  const body = [
    h("p", {}, "The new member starts as a learner, and becomes a voter once it has caught up. "
      + "Until then the quorum stays as it is."),
    field("Peer URLs, separated by commas", urls),
    h("label", "check", isLearner, "Keep it a learner until it is promoted"),
    h("p", "muted", "Afterwards, start it with an empty data folder and ",
      h("code", {}, "--initial-cluster-state existing"), "."),
  ];
  confirm({ title: "Add a member", label: "Add member" }, body, async () => {
    const peerUrls = urls.value.split(",").map((url) => url.trim());
    await call("members", { action: "add", peerUrls, isLearner: isLearner.checked });
    return "The member is added. Start it now.";
  });
}

/** @param {Member} member */
function lead(member) {
  const name = nameOf(member);
  const body = [
    h("p", {}, `The leader sends its last log entries to ${name}, which then takes over. `
      + "Writes wait for a moment. None is lost."),
  ];
  confirm({ title: `Make ${name} the leader?`, label: "Transfer leadership" }, body, async () => {
    await call("members", { action: "lead", id: member.id });
    return "The leadership is transferred.";
  });
}

/**
 * @param {Member} member
 * @param {number} voters
 */
function promote(member, voters) {
  const name = nameOf(member);
  const body = [
    h("p", {}, `Member ${name} will vote. This is refused unless it has caught up.`),
    outlook(voters + 1),
  ];
  confirm({ title: `Promote ${name}?`, label: "Promote" }, body, async () => {
    await call("members", { action: "promote", id: member.id });
    return `Member ${name} is a voter.`;
  });
}

/**
 * @param {Member} member
 * @param {number} voters
 * @param {string} ownId
 */
function remove(member, voters, ownId) {
  const name = nameOf(member);
  const body = [
    h("p", {}, `Member ${name} stops, and can never return with its data. `
      + "This is refused if the others would have no quorum."),
    member.role === "leader" && h("p", {}, "It is the leader, so the others will elect a new one."),
    member.id === ownId && h("p", {}, "It serves this console, which will lose its connection."),
    isVoter(member) && outlook(voters - 1),
  ];
  const question = { title: `Remove ${name}?`, label: "Remove member", isDangerous: true };
  confirm(question, body, async () => {
    await call("members", { action: "remove", id: member.id });
    return `Member ${name} is removed.`;
  });
}

/**
 * Says what a number of voters tolerates.
 * @param {number} voters
 */
function outlook(voters) {
  const spare = voters - quorumOf(voters);
  const title = `The cluster will have ${counted(voters, "voter")}.`;
  if (spare === 0) return notice("warn", title, "It will stop if one voter fails.");
  return notice("plain", title, `It will tolerate ${counted(spare, "failure")}.`);
}
