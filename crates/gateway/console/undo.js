// The dialog that shows what an undo will do, names the keys in conflict, and carries it out.

import { call, failedAs } from "./api.js";
import { escaped } from "./bytes.js";
import { fill, h } from "./dom.js";
import { counted, number } from "./format.js";
import { confirm, errorNotice, loading, notice } from "./widgets.js";

/**
 * @param {string} title
 * @param {Calls["plan"][0]} request
 * @param {() => void} done
 */
export function askUndo(title, request, done) {
  const content = h("div", "stack");
  /** @type {UndoPlan | null} */
  let plan = null;
  const load = async () => {
    plan = null;
    fill(content, loading());
    try {
      plan = await call("plan", request);
      fill(content, ...planView(plan), widerPrefixCheck(request));
    } catch (error) {
      fill(content, errorNotice(error));
    }
    proceed.disabled = !plan;
  };
  const proceed = confirm({ title, label: "Undo", isDangerous: true }, [content], async () => {
    if (!plan) throw new Error("there is no plan; close this dialog and try again");
    if (!plan.target) return "Nothing was changed.";
    const chosen = content.querySelector("input[type=radio]:checked")?.getAttribute("value") ?? null;
    const rule = chosen === "named" ? { conflicts: "skip", overwritten: plan.conflicts }
      : { conflicts: chosen };
    const result = await call("undo", { target: plan.target, ...rule }).catch(
      async (error) => {
        if (!failedAs(error, "conflict")) throw error;
        await load();
        throw new Error("keys have changed meanwhile, so nothing was undone; this is the new plan");
      });
    done();
    const skipped = result.skipped > 0 ? ` Skipped ${counted(result.skipped, "key")}.` : "";
    if (result.changed === 0) return `Nothing was changed.${skipped}`;
    const changed = counted(result.changed, "key");
    return `Undone as revision ${number(result.revision)}: ${changed}.${skipped}`;
  });
  proceed.disabled = true;
  load();
}

/**
 * Asks before a prefix such as `users/1` also reverts `users/12`.
 * @param {Subject} subject
 */
function widerPrefixCheck({ key, isPrefix }) {
  const prefix = atob(key);
  const text = new TextDecoder().decode(Uint8Array.from(prefix, (byte) => byte.charCodeAt(0)));
  return isPrefix && /[\p{L}\p{N}]$/u.test(text) && h("label", "check",
    h("input", { type: "checkbox", required: true }),
    `Include keys with longer names, such as ${escaped(prefix)}0`);
}

/** @param {UndoPlan} plan */
function planView({ put, deleted, skipped, skippedKeys, conflicts, conflictCount }) {
  const effects = [
    put > 0 && `puts back ${counted(put, "key")}`,
    deleted > 0 && `deletes ${counted(deleted, "key")}`,
  ].filter(Boolean).join(" and ");
  const nothing = conflictCount > 0 ? "Only keys in conflict are left. " : "Nothing is left. ";
  /** @type {(value: string, label: string) => HTMLElement} */
  const option = (value, label) => h("label", "check",
    h("input", { type: "radio", name: "conflicts", value, required: true }), label);
  return [
    h("p", {}, h("strong", {}, effects ? `This ${effects}. ` : nothing),
      "Keys that these revisions have not changed stay as they are. The undo is one new revision, "
      + "which watchers see and which you can undo, too."),
    skipped > 0 && notice("plain", `It skips ${counted(skipped, "key")} of leases or of recipes:`,
      keyList("Skipped keys", skippedKeys, skipped),
      "Deleted locks and deliveries come back only through their application."),
    conflictCount > 0 && notice("warn", `${counted(conflictCount, "key")} changed again later:`,
      keyList("Keys in conflict", conflicts, conflictCount),
      option("skip", "Skip them: they keep their present values"),
      conflicts.length === conflictCount
        ? option("named", "Overwrite them, too: their later changes are lost")
        : option("overwrite", "Overwrite all, also those that change from now on")),
  ];
}

/**
 * @param {string} label
 * @param {Base64[]} keys The first ones.
 * @param {number} count
 */
function keyList(label, keys, count) {
  return h("ul", { class: "conflicts mono", tabindex: 0, "aria-label": label },
    ...keys.map((key) => h("li", "key", escaped(atob(key)))),
    count > keys.length && h("li", "muted", `and ${number(count - keys.length)} more`));
}
