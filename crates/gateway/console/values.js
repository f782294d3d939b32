// Shows values: as text, JSON or hex, and Kubernetes' objects by their type and name.

import { asText, decode, escaped, hex } from "./bytes.js";
import { fill, h } from "./dom.js";
import { size } from "./format.js";
import { choice, facts } from "./widgets.js";

/** Browsers take seconds to lay out more. */
const SHOWN_MAX = 256 * 1024;
const HEX_SHOWN_MAX = 64 * 1024;

/** Deeper JSON is not indented, because its indentation would be larger than any screen. */
const DEPTH_MAX = 64;

const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/**
 * Returns a value with a choice of the forms that suit it.
 * @param {Excerpt} value
 */
export function viewer(value) {
  const bytes = atob(value.bytes);
  const text = asText(bytes);
  const json = text === null ? null : indented(text);
  const object = kubernetes(bytes);
  /** @type {Record<string, () => Child[]>} */
  const forms = {};
  if (object) forms.Kubernetes = () => [facts(Object.entries(object))];
  if (json !== null) forms.JSON = () => [h("pre", {}, ...highlighted(json))];
  if (text !== null) forms.Text = () => part(text, SHOWN_MAX, value, (it) => it);
  forms.Hex = () => part(bytes, HEX_SHOWN_MAX, value, dump);
  if (text === null) forms.Text = () => part(bytes, HEX_SHOWN_MAX, value, escaped);
  const names = Object.keys(forms);
  const content = h("div", { class: "value", tabindex: 0, role: "group", "aria-label": "Value" });
  const show = (/** @type {string} */ name) => {
    content.dataset.form = name;
    fill(content, ...(value.size === 0 ? [h("p", "muted", "The value is empty.")] : forms[name]()));
  };
  show(names[0]);
  const length = h("span", "muted", size(value.size));
  const bar = h("div", "bar", choice("Form", names, names[0], show), length);
  return h("div", "viewer", bar, content);
}

/**
 * @param {string} content
 * @param {number} limit
 * @param {Excerpt} value
 * @param {(content: string) => string} convert
 */
function part(content, limit, value, convert) {
  const isCut = content.length > limit || !isWhole(value);
  const note = isCut && h("p", "muted", `Only the beginning of ${size(value.size)} is shown.`);
  return [note, h("pre", {}, convert(content.slice(0, limit)))];
}

/** @param {Excerpt} value */
export function isWhole(value) {
  return atob(value.bytes).length === value.size;
}

/**
 * Returns the text of an excerpt, which may end within a character; `null` if it is binary.
 * @param {Excerpt} value
 */
export function excerptText(value) {
  const bytes = atob(value.bytes);
  return asText(isWhole(value) ? bytes : bytes.replace(/[\xc2-\xf4][\x80-\xbf]{0,3}$/, ""));
}

/**
 * Returns one line about a value.
 * @param {Excerpt} value
 */
export function preview(value) {
  const object = kubernetes(atob(value.bytes));
  if (object) return h("span", "preview", [object.Kind, object.Name].join(" "));
  const text = excerptText(value);
  if (text === "") return h("span", "muted", "empty");
  if (text === null) return h("span", "muted", `binary, ${size(value.size)}`);
  return h("span", "preview mono", text);
}

/**
 * Indents a JSON object or array; `null` for other text. It moves only white space, because
 * `JSON.stringify` would round large numbers.
 * @param {string} text
 */
export function indented(text) {
  if (text.length > SHOWN_MAX || !/^\s*[{[]/.test(text)) return null;
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  let depth = 0;
  let result = "";
  const line = () => `\n${"  ".repeat(depth)}`;
  for (const [token] of text.matchAll(JSON_TOKEN)) {
    if (token === "{" || token === "[") {
      if (++depth > DEPTH_MAX) return null;
      result += token + line();
    } else if (token === "}" || token === "]") {
      depth--;
      result += line() + token;
    } else if (token === ",") result += token + line();
    else result += token === ":" ? ": " : token;
  }
  return result;
}

/** @param {string} json */
function highlighted(json) {
  const parts = json.split(/("(?:[^"\\]|\\.)*":?)/);
  if (parts.length > 10_000) return [json];
  return parts.map((it, index) =>
    index % 2 === 0 ? it : h("span", it.endsWith(":") ? "json-name" : "json-string", it));
}

/**
 * Returns lines with an offset, 16 bytes and their characters.
 * @param {Bytes} bytes
 */
export function dump(bytes) {
  const lines = [];
  for (let offset = 0; offset < bytes.length; offset += 16) {
    const row = bytes.slice(offset, offset + 16);
    const place = offset.toString(16).padStart(6, "0");
    lines.push(`${place}  ${hex(row).padEnd(47)}  ${row.replace(/[^ -~]/g, ".")}`);
  }
  return lines.join("\n");
}

/**
 * Returns the type and name of an object that the API server of Kubernetes has stored as protobuf:
 * a `runtime.Unknown` with a `TypeMeta`, and the object, whose first field is its `ObjectMeta`.
 * @param {Bytes} bytes
 * @returns {Record<string, string> | null}
 */
function kubernetes(bytes) {
  if (!bytes.startsWith("k8s\0")) return null;
  const envelope = fields(bytes.slice(4));
  const type = fields(envelope[1]);
  const metadata = fields(fields(envelope[2])[1]);
  if (!type[2] || decode(type[2]) === null) return null;
  const all = { Kind: type[2], "API version": type[1], Namespace: metadata[3], Name: metadata[1] };
  return Object.fromEntries(
    Object.entries(all).flatMap(([name, it]) => (it ? [[name, escaped(it.slice(0, 256))]] : [])));
}

/**
 * Returns the first fields of a protobuf message by number, as long as they have a length.
 * @param {Bytes} bytes
 */
function fields(bytes = "") {
  /** @type {Record<number, Bytes | undefined>} */
  const found = {};
  let offset = 0;
  const varint = () => {
    let value = 0;
    for (let shift = 0; shift < 35 && offset < bytes.length; shift += 7) {
      const byte = bytes.charCodeAt(offset++);
      value += (byte & 127) * 2 ** shift;
      if (byte < 128) break;
    }
    return value;
  };
  for (let count = 0; count < 8 && offset < bytes.length; count++) {
    const tag = varint();
    if (tag % 8 !== 2) break;
    const length = varint();
    found[Math.floor(tag / 8)] = bytes.slice(offset, (offset += length));
  }
  return found;
}
