// The page about keys: the tree, and beside it the chosen key or folder.

import { call, pause } from "./api.js";
import { escaped, unescaped } from "./bytes.js";
import { fill, h, icon } from "./dom.js";
import { createKey, deleteKey, editor } from "./editor.js";
import { counted, number } from "./format.js";
import { go, link } from "./route.js";
import { Tree } from "./tree.js";
import { isWhole, viewer } from "./values.js";
import {
  button, empty, errorNotice, facts, field, form, heading, input, leaseLink, linkButton, loading,
  poll, staleNotice,
} from "./widgets.js";

/**
 * @typedef {object} Detail The place beside the tree.
 * @property {HTMLElement} element
 * @property {AbortSignal} signal
 * @property {boolean} isWritable
 * @property {(selection: Page["params"]) => string} address Returns the link to a selection.
 * @property {() => void} refresh Loads the tree and the detail again.
 */

/** @param {Page} page */
export function showKeys(page) {
  const { prefix = "", separator = localStorage.getItem("separator") ?? "/" } = page.params;
  const base = { prefix: page.params.prefix, separator: page.params.separator };
  const address = (/** @type {Page["params"]} */ it) => link("keys", { ...base, ...it });
  const tree = new Tree({ prefix, separator, signal: page.signal }, (selection) => {
    location.hash = address(selection);
  });
  const { isWritable } = page.session;
  const pane = h("section", { class: "card detail", "aria-label": "Selection" });
  const panes = h("div", "panes", h("div", "card", tree.element), pane);
  let ended = new AbortController();
  const refresh = () => {
    tree.load();
    select(page.params);
  };
  const select = (/** @type {Page["params"]} */ params) => {
    page.params = params;
    ended.abort();
    ended = new AbortController();
    const signal = AbortSignal.any([page.signal, ended.signal]);
    const detail = { element: h("div", "stack"), signal, isWritable, address, refresh };
    fill(pane, detail.element);
    tree.select(params);
    panes.classList.toggle("has-key", Boolean(params.key));
    if (params.key) showKey(detail, params.key);
    else showFolder(detail, params.folder ?? prefix);
  };
  page.update = (params) => {
    const isSameTree = params.prefix === base.prefix && params.separator === base.separator;
    if (isSameTree) select(params);
    return isSameTree;
  };
  const create = () => createKey(page.params.folder ?? prefix, (key) => {
    location.hash = address({ key });
    tree.select({ key });
    tree.load();
  });
  const add = isWritable && button("New key", create, "primary");
  const title = heading("Keys", "Browse the store as a tree, or search by prefix.", add);
  page.root.append(title, searchForm(prefix, separator), panes);
  select(page.params);
  tree.load();
}

/**
 * @param {Bytes} prefix
 * @param {Bytes} separator
 */
function searchForm(prefix, separator) {
  const prefixInput = input(escaped(prefix), { placeholder: "All keys", type: "search" });
  const separatorInput = input(escaped(separator), { placeholder: "none" });
  const submit = () => {
    const chosen = unescaped(separatorInput.value);
    localStorage.setItem("separator", chosen);
    go("keys", { prefix: unescaped(prefixInput.value), separator: chosen });
  };
  return form("toolbar", submit,
    field("Prefix", prefixInput, "wide"),
    field("Separator", separatorInput, "narrow"),
    h("button", "button", "Search"));
}

/**
 * @param {Detail} detail
 * @param {Bytes} prefix
 */
async function showFolder({ element, signal }, prefix) {
  const count = h("div", {}, loading());
  fill(element,
    prefix ? h("h2", "mono key", escaped(prefix)) : h("h2", {}, "All keys"),
    count,
    h("div", "actions",
      linkButton("history", "History", link("history", { prefix })),
      linkButton("watch", "Watch", link("watch", { prefix }))),
    empty("file", "No key is selected", "Choose a key in the tree to see its value."));
  // A count may visit millions of keys, so none starts for a folder that is only passed through.
  await pause(150);
  try {
    const found = await call("count", { prefix: btoa(prefix) }, signal);
    fill(count, h("p", "figure", counted(found, "key")));
  } catch (error) {
    fill(count, errorNotice(error));
  }
}

/**
 * Shows a key, and follows its changes until the user edits it.
 * @param {Detail} detail
 * @param {Bytes} key
 */
function showKey(detail, key) {
  const { element, signal, isWritable, address, refresh } = detail;
  const back = h("a", { class: "back", href: address({}) }, icon("back"), "All keys");
  const body = h("div", "stack");
  fill(element, back, h("h2", "mono key", escaped(key)), body);
  const editing = new AbortController();
  /** @type {Stored | null} */
  let known = null;
  const load = async () => {
    const now = await call("get", { key: btoa(key), known: known?.modified }, signal);
    known = now && now.modified === known?.modified ? { ...now, value: known.value } : now;
    return known;
  };
  const edit = (/** @type {Stored} */ stored) => {
    editing.abort();
    fill(body, editor(key, stored, refresh));
    body.querySelector("textarea")?.focus();
  };
  const options = { signal: AbortSignal.any([signal, editing.signal]), intervalMs: 2000 };
  poll(body, options, load, (stored) => {
    const history = linkButton("history", "History", link("history", { key }));
    if (!stored) {
      const text = "It was deleted, or never created. Its history shows which.";
      return [h("div", "actions", history), empty("file", "This key does not exist", text)];
    }
    return [
      !stored.isCurrent && staleNotice(),
      h("div", "actions",
        isWritable && isWhole(stored.value) && button("Edit", () => edit(stored)),
        history,
        isWritable && button("Delete", () => deleteKey(key, stored, refresh), "danger")),
      viewer(stored.value),
      metadata(stored),
    ];
  });
}

/** @param {Stored} stored */
function metadata({ modified, created, version, lease }) {
  return facts([
    ["Modified", `revision ${number(modified)}`],
    ["Created", `revision ${number(created)}`],
    ["Version", number(version)],
    ["Lease", leaseLink(lease)],
  ]);
}
