// The view is in the fragment of the address: `#/keys?prefix=app/`. So links, the back button and
// the move to another member keep it, and no key appears in the log of a proxy.

import { encode, fromHex, hex } from "./bytes.js";

/**
 * Returns the address of a page.
 * @param {string} name
 * @param {Page["params"]} params
 */
export function link(name, params = {}) {
  const pairs = Object.entries(params).flatMap(([param, value]) =>
    value === undefined ? [] : `${param}=${value.replace(/[^\w/:.-]/g, (it) => `%${hex(it)}`)}`);
  return `#/${name}${pairs.length > 0 ? "?" : ""}${pairs.join("&")}`;
}

/**
 * @param {string} name
 * @param {Page["params"]} params
 */
export function go(name, params) {
  const address = link(name, params);
  if (address === location.hash) reload();
  else location.hash = address;
}

/** Shows the current page again with new data. */
export function reload() {
  window.dispatchEvent(new Event("reload"));
}

/** Returns the page in the address, and its parameters. */
export function current() {
  const [, name = "", query = ""] = /^#\/([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  /** @type {Page["params"]} */
  const params = {};
  for (const [, param, value] of query.matchAll(/(\w+)=([^&]*)/g)) {
    params[param] = encode(value).replace(/%([0-9a-f]{2})/gi, (_, pair) => fromHex(pair) ?? "");
  }
  return { name, params };
}
