// Repairs, each after a confirmation that says what will happen.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { fill, h } from "./dom.js";
import { counted, number, size } from "./format.js";
import { POINT_EXAMPLES, parsePoint } from "./points.js";
import { reload } from "./route.js";
import { confirm, errorNotice, field, input, loading, notice, rowButton } from "./widgets.js";

/**
 * Returns the button that revokes a lease.
 * @param {string} label
 * @param {string} lease
 */
export function revokeButton(label, lease) {
  return rowButton(label, lease, () => askRevoke(lease), "danger");
}

/** @param {string} lease */
function askRevoke(lease) {
  const keys = h("div", "slot", loading());
  const body = [
    h("p", {}, "All keys of the lease are deleted, and no undo brings them back. Its locks, "
      + "elections and shards pass to other sessions. If its process still runs, that may go on "
      + "working until it notices."),
    keys,
  ];
  const question = { title: `Revoke lease ${lease}?`, label: "Revoke lease", isDangerous: true };
  confirm(question, body, async () => {
    await call("repair", { action: "revoke", lease });
    return "The lease is revoked.";
  });
  call("leases", { from: lease }).then(({ leases: [found] }) => {
    if (found?.id !== lease) return fill(keys, notice("plain", "The lease has ended already."));
    const names = found.keys.map((key) => h("div", "mono key", escaped(atob(key))));
    fill(keys, notice("plain", `It has ${counted(found.keyCount, "key")}.`, ...names));
  }, (error) => fill(keys, errorNotice(error)));
}

/** @param {string} initial */
export function askCompact(initial = "") {
  const loss = h("div", "slot");
  let search = new AbortController();
  const look = async () => {
    search.abort();
    const { signal } = (search = new AbortController());
    fill(loss, point.value && loading());
    // The user may still be typing.
    await new Promise((resolve) => setTimeout(resolve, 400));
    const shown = await compactionLoss(point.value, signal).catch(errorNotice);
    if (!signal.aborted) fill(loss, shown);
  };
  const point = input(initial, { required: true, placeholder: POINT_EXAMPLES, oninput: look });
  const body = [
    h("p", {}, "This frees the space of older versions. Changes up to this point can never be "
      + "shown or undone again. If you still have to undo something, stop before its revision."),
    field("Up to this revision or time", point),
    loss,
  ];
  const question = { title: "Compact the history?", label: "Compact", isDangerous: true };
  confirm(question, body, async () => {
    const until = parsePoint(point.value);
    if (until === null) throw new Error("enter a revision or a time");
    const { revision = 0 } = await call("repair", { action: "compact", until });
    search.abort();
    reload();
    return `Compacted up to revision ${number(revision)}. The space is freed in the background.`;
  });
  look();
}

/**
 * Says which deletions a compaction would make final.
 * @param {string} point
 * @param {AbortSignal} signal
 */
async function compactionLoss(point, signal) {
  const until = parsePoint(point);
  if (until === null) return null;
  const deletions = { key: "", isPrefix: true, until, hasDeletions: true };
  const { range, tally } = await call("totals", deletions, signal);
  if (!range) return notice("plain", "No key was deleted up to there.");
  return notice("warn", `${counted(tally.deleted, "deletion")} could no longer be undone.`,
    `The last one has revision ${number(range[1])}.`);
}

/**
 * @param {Alarm} alarm
 * @param {Cluster} cluster
 */
export function askClear(alarm, cluster) {
  const isCorrupt = alarm === "corrupt";
  const use = cluster.quota > 0 && ` It uses ${size(cluster.size)} of ${size(cluster.quota)}.`;
  const body = [
    h("p", {}, "All members accept writes again."),
    isCorrupt
      ? notice("warn", "Replace the damaged member first.", "Otherwise it may serve wrong data.")
      : h("p", {}, "The alarm returns with the first write that does not fit into the store.", use),
  ];
  const question = { title: "Clear the alarm?", label: "Clear alarm", isDangerous: isCorrupt };
  confirm(question, body, async () => {
    await call("repair", { action: "clear", alarm });
    return "The alarm is cleared.";
  });
}
