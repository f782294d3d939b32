// Formats numbers for people.

/** @param {number} value */
export function number(value) {
  return value.toLocaleString("en-US");
}

/**
 * Returns "1 key" or "2 keys".
 * @param {number} count
 * @param {string} noun
 */
export function counted(count, noun) {
  return `${number(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Rounds to three digits, unless more are before the point.
 * @param {number} value
 */
export function rounded(value) {
  return number(value >= 100 ? Math.round(value) : Number(value.toPrecision(3)));
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${rounded(bytes / 1024 ** power)} ${units[power]}`;
}

/**
 * Formats a measured duration.
 * @param {number} seconds
 */
export function latency(seconds) {
  return seconds >= 1 ? `${rounded(seconds)} s` : `${rounded(seconds * 1000)} ms`;
}

/**
 * Formats whole seconds with up to two units.
 * @param {number} seconds
 */
export function duration(seconds) {
  /** @type {(large: string, factor: number, small: string, step: number) => string} */
  const two = (large, factor, small, step) => {
    const rest = Math.floor((seconds % factor) / step);
    return `${number(Math.floor(seconds / factor))} ${large}${rest ? ` ${rest} ${small}` : ""}`;
  };
  if (seconds >= 86400) return two("d", 86400, "h", 3600);
  if (seconds >= 3600) return two("h", 3600, "min", 60);
  return seconds >= 60 ? two("min", 60, "s", 1) : `${seconds} s`;
}

/**
 * Returns the local time, with the date unless it is today.
 * @param {number} milliseconds Since 1970.
 */
export function time(milliseconds) {
  const date = new Date(milliseconds);
  const clock = date.toLocaleTimeString("en-GB");
  if (date.toDateString() === new Date().toDateString()) return clock;
  return `${date.toLocaleDateString("en-GB", { dateStyle: "medium" })} ${clock}`;
}

/**
 * Turns a message of the member into a sentence.
 * @param {string} message
 */
export function sentence(message) {
  return `${message.charAt(0).toUpperCase()}${message.slice(1)}.`;
}
