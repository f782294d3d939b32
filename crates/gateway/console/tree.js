// The tree of keys. A folder loads its entries when it is opened, a page at a time.

import { call } from "./api.js";
import { escaped } from "./bytes.js";
import { fill, h, icon } from "./dom.js";
import { empty, errorNotice, loading, staleNotice } from "./widgets.js";

/** A folder that is alone in its parent opens by itself, down to this depth. */
const OPENED_DEPTH_MAX = 4;

/** @typedef {{key?: Bytes, folder?: Bytes}} Selection */

export class Tree {
  element = h("div", { class: "tree", onkeydown: (event) => this.#move(event) });
  /** @type {Set<Bytes>} */
  #open = new Set();
  /** @type {Map<HTMLElement, Selection & {open?: () => void}>} */
  #rows = new Map();
  /** @type {Selection} */
  #selection = {};

  /**
   * @param {{prefix: Bytes, separator: Bytes, signal: AbortSignal}} options
   * @param {(selection: Selection) => void} choose Runs when the user chooses a row.
   */
  constructor(options, choose) {
    this.options = options;
    this.choose = choose;
  }

  /** Loads the tree, with the folders that were open and those around the selection. */
  load() {
    const list = h("ul", { "aria-label": "Keys" });
    this.#rows.clear();
    fill(this.element, list);
    this.#loadPage(list, this.options.prefix, "", 0);
  }

  /**
   * Marks a key or folder, and opens the folders around it.
   * @param {Selection} selection
   */
  select({ key, folder }) {
    this.#selection = { key, folder };
    for (const [row, entry] of this.#rows) {
      if (!row.isConnected) this.#rows.delete(row);
      this.#mark(row);
      const isAround = entry.folder !== folder && (key ?? folder)?.startsWith(entry.folder ?? "");
      if (isAround && row.ariaExpanded === "false") entry.open?.();
    }
  }

  /** @param {HTMLElement} row */
  #mark(row) {
    const { key, folder } = this.#rows.get(row) ?? {};
    const isSelected = key === this.#selection.key && folder === this.#selection.folder;
    row.ariaCurrent = isSelected ? "true" : null;
  }

  /**
   * Appends a page of the entries of a folder to its list.
   * @param {HTMLElement} list
   * @param {Bytes} prefix
   * @param {Base64} from
   * @param {number} depth
   */
  async #loadPage(list, prefix, from, depth) {
    const { separator, signal } = this.options;
    const status = list.appendChild(h("li", {}, loading()));
    const request = { prefix: btoa(prefix), separator: btoa(separator), from };
    const page = await call("children", request, signal).catch((error) => {
      fill(status, errorNotice(error));
    });
    if (!page) return;
    status.remove();
    const { entries, next } = page;
    if (depth === 0 && !from && !page.isCurrent) list.append(h("li", {}, staleNotice()));
    if (entries.length === 0 && !from) {
      const text = prefix ? "No key starts with this prefix." : "Keys appear here once they exist.";
      list.append(h("li", {}, depth ? h("p", "muted", "No keys") : empty("key", "No keys", text)));
    }
    // A searched prefix may end within a name, which is still shown whole.
    const cut = separator ? prefix.lastIndexOf(separator) : -1;
    const start = cut < 0 ? 0 : cut + separator.length;
    const isAlone = entries.length === 1 && !from && depth < OPENED_DEPTH_MAX;
    const items = entries.map((entry) => {
      const key = atob(entry.key);
      const name = escaped(key.slice(start) || key);
      return entry.isFolder ? this.#folder(key, name, depth, isAlone) : this.#key(key, name, entry);
    });
    list.append(...items);
    if (from) items[0]?.querySelector("button")?.focus();
    if (next === null) return;
    const onclick = () => {
      more.remove();
      this.#loadPage(list, prefix, next, depth);
    };
    const more = h("li", {}, h("button", { class: "row more", onclick }, "Show more"));
    list.append(more);
  }

  /**
   * @param {Bytes} key
   * @param {string} name
   * @param {Entry} entry
   */
  #key(key, name, { hasLease }) {
    const lease = hasLease && h("span", { class: "muted", title: "Has a lease" }, icon("lease"));
    return h("li", {}, this.#row({ key }, icon("file"), h("span", "name mono", name), lease));
  }

  /**
   * @param {Bytes} folder
   * @param {string} name
   * @param {number} depth
   * @param {boolean} isAlone
   */
  #folder(folder, name, depth, isAlone) {
    const label = h("span", "name mono", name);
    const row = this.#row({ folder }, icon("chevron"), icon("folder"), label);
    const item = h("li", {}, row);
    const setOpen = (/** @type {boolean} */ isOpen) => {
      row.ariaExpanded = String(isOpen);
      item.querySelector("ul")?.remove();
      if (!isOpen) return void this.#open.delete(folder);
      this.#open.add(folder);
      this.#loadPage(item.appendChild(h("ul")), folder, "", depth + 1);
    };
    row.addEventListener("click", () => setOpen(row.ariaExpanded !== "true"));
    this.#rows.set(row, { folder, open: () => setOpen(true) });
    const selected = this.#selection.key ?? this.#selection.folder;
    setOpen(isAlone || this.#open.has(folder) || (selected?.startsWith(folder) ?? false));
    return item;
  }

  /**
   * @param {Selection} selection
   * @param {Child[]} children
   */
  #row(selection, ...children) {
    const row = h("button", { class: "row", onclick: () => this.choose(selection) }, ...children);
    this.#rows.set(row, selection);
    this.#mark(row);
    return row;
  }

  /**
   * Handles the arrow keys: up and down move, right opens, left closes or goes to the parent.
   * @param {Event} event
   */
  #move(event) {
    const row = event.target;
    if (!(event instanceof KeyboardEvent && row instanceof HTMLButtonElement)) return;
    if (event.altKey || event.metaKey) return;
    const rows = [...this.element.querySelectorAll("button")];
    const index = rows.indexOf(row);
    const parent = row.closest("ul")?.closest("li")?.querySelector("button");
    /** @type {Record<string, (() => void) | undefined>} */
    const moves = {
      ArrowDown: () => rows[index + 1]?.focus(),
      ArrowUp: () => rows[index - 1]?.focus(),
      ArrowRight: () => row.ariaExpanded === "false" && row.click(),
      ArrowLeft: () => (row.ariaExpanded === "true" ? row.click() : parent?.focus()),
      Home: () => rows[0].focus(),
      End: () => rows.at(-1)?.focus(),
    };
    if (moves[event.key]) event.preventDefault();
    moves[event.key]?.();
  }
}
