// Keys and values are bytes. Here they are strings with one character for each byte, which `atob`
// returns and `btoa` takes. This module converts them to text for people, and back.

const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Characters that are invisible, look like a space, or change the direction of text. */
const HIDDEN = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}]/u;

/** Matches what may be one character of UTF-8, or else one byte. */
const CHARACTER = /[\xc2-\xdf][\x80-\xbf]|[\xe0-\xef][\x80-\xbf]{2}|[\xf0-\xf4][\x80-\xbf]{3}|[^]/g;

/**
 * Returns the text in UTF-8, or `null` if the bytes are none.
 * @param {Bytes} bytes
 */
export function decode(bytes) {
  const array = new Uint8Array(bytes.length);
  for (let index = 0; index < bytes.length; index++) array[index] = bytes.charCodeAt(index);
  try {
    return DECODER.decode(array);
  } catch {
    return null;
  }
}

/**
 * @param {string} text
 * @returns {Bytes}
 */
export function encode(text) {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/**
 * Returns one line that shows every byte: what cannot be read becomes `\xff`.
 * @param {Bytes} bytes
 */
export function escaped(bytes) {
  return bytes.replace(CHARACTER, (part) => {
    if (part === "\\") return "\\\\";
    if (part.length === 1 && part >= " " && part <= "~") return part;
    const text = decode(part);
    if (text !== null && !HIDDEN.test(text)) return text;
    return Array.from(part, (byte) => `\\x${hex(byte)}`).join("");
  });
}

/**
 * Reverses `escaped`, for what a user types.
 * @param {string} text
 * @returns {Bytes}
 */
export function unescaped(text) {
  return encode(text).replace(/\\\\|\\x([0-9a-f]{2})/gi, (_, digits) =>
    digits ? fromHex(digits) ?? "" : "\\");
}

/**
 * Returns two digits for each byte, with spaces between them.
 * @param {Bytes} bytes
 */
export function hex(bytes) {
  return Array.from(bytes, (byte) => byte.charCodeAt(0).toString(16).padStart(2, "0")).join(" ");
}

/**
 * Reverses `hex`. Returns `null` unless the text consists of pairs of digits and white space.
 * @param {string} text
 * @returns {Bytes | null}
 */
export function fromHex(text) {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 !== 0 || /[^0-9a-f]/i.test(digits)) return null;
  return digits.replace(/../g, (pair) => String.fromCharCode(parseInt(pair, 16)));
}

/**
 * Returns a value as text, or `null` if it is binary.
 * @param {Bytes} bytes
 */
export function asText(bytes) {
  return /[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]/.test(bytes) ? null : decode(bytes);
}
