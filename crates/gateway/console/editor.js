// Creates, edits and deletes keys. Each change names the revision that the user has seen, and the
// member refuses it if the key has changed since.

import { call, failedAs } from "./api.js";
import { asText, encode, escaped, fromHex, hex, unescaped } from "./bytes.js";
import { difference } from "./diff.js";
import { fill, h } from "./dom.js";
import { number } from "./format.js";
import {
  button, changeError, confirm, field, form, input, notice, toast,
} from "./widgets.js";

/**
 * Returns a field for a value, and a function that reads it.
 * @param {Bytes} bytes
 */
function valueField(bytes) {
  // A text field would turn each carriage return into a line feed.
  const text = bytes.includes("\r") ? null : asText(bytes);
  const area = h("textarea", { class: "mono", rows: 12, spellcheck: "false" });
  area.value = text ?? hex(bytes);
  const read = () => {
    const value = text === null ? fromHex(area.value) : encode(area.value);
    if (value === null) throw new Error("the value must consist of pairs of hexadecimal digits");
    return value;
  };
  return { element: field(text === null ? "Value in hex" : "Value", area), read };
}

/**
 * @param {Bytes} key
 * @param {Stored} stored
 * @param {() => void} done Runs when the edit is saved or cancelled.
 */
export function editor(key, stored, done) {
  const value = valueField(atob(stored.value.bytes));
  const problem = h("div", "slot");
  const save = h("button", "button primary", "Save");
  /** @type {Stored | null} */
  let seen = stored;
  const write = async () => {
    try {
      const request = { key: btoa(key), value: btoa(value.read()), seen: seen?.modified ?? 0 };
      const { revision, keptExpiry } = await call("put", request);
      const kept = keptExpiry ? ` Its ${keptExpiry} goes on.` : "";
      toast(`Saved as revision ${number(revision)}.${kept}`);
      done();
    } catch (error) {
      if (!failedAs(error, "conflict")) throw error;
      const now = await call("get", { key: btoa(key) });
      fill(problem, conflictNotice(now), difference(seen?.value ?? null, now?.value ?? null));
      seen = now;
      save.textContent = "Overwrite";
    }
  };
  const submit = async () => {
    save.disabled = true;
    await write().catch((error) => fill(problem, changeError(error)));
    save.disabled = false;
  };
  const actions = h("div", "actions", save, button("Cancel", done));
  return form("stack", submit, value.element, problem, actions);
}

/** @param {Stored | null} now */
function conflictNotice(now) {
  const title = `Another client has ${now ? "changed" : "deleted"} this key meanwhile.`;
  const shown = notice("warn", title, "Nothing was saved. This is the other change:");
  shown.role = "alert";
  return shown;
}

/**
 * @param {Bytes} prefix
 * @param {(key: Bytes) => void} done
 */
export function createKey(prefix, done) {
  const name = input(escaped(prefix), { required: true });
  name.setSelectionRange(name.value.length, name.value.length);
  const value = valueField("");
  confirm({ title: "New key", label: "Create" }, [field("Key", name), value.element], async () => {
    const key = unescaped(name.value);
    await call("put", { key: btoa(key), value: btoa(value.read()), seen: 0 }).catch((error) => {
      throw failedAs(error, "conflict") ? new Error("this key already exists") : error;
    });
    done(key);
    return "The key is created.";
  });
}

/**
 * @param {Bytes} key
 * @param {Stored} stored
 * @param {() => void} done
 */
export function deleteKey(key, stored, done) {
  const body = [
    h("p", "mono key", escaped(key)),
    h("p", {}, "Its watchers are notified. You can undo this in its history, until that is "
      + "compacted."),
  ];
  confirm({ title: "Delete this key?", label: "Delete key", isDangerous: true }, body, async () => {
    await call("delete", { key: btoa(key), seen: stored.modified });
    done();
    return "The key is deleted.";
  });
}
