// Points of the history as people type them: a revision, an age, or a time.

export const POINT_EXAMPLES = "4711, 15m, 02:30 or 2026-03-01 02:30:15";

/** @type {Record<string, number | undefined>} */
const UNIT_SECONDS = { s: 1, m: 60, min: 60, h: 3600, d: 86400 };

/**
 * Reads a point; `null` for an empty text. A time without a zone is local, and one without a date
 * is the last such time.
 * @param {string | undefined} typed
 * @param {boolean} isEnd Whether a time includes its whole second, as the rows show it.
 * @returns {Point | null}
 */
export function parsePoint(typed, isEnd = false) {
  const text = (typed ?? "").trim().toUpperCase();
  if (text === "" || (isEnd && text === "NOW")) return null;
  if (/^(\d{1,15}|\d{1,3}(,\d{3}){1,4})$/.test(text)) {
    return Math.max(Number(text.replaceAll(",", "")), 1);
  }
  const [, count, unit = ""] = /^(\d+) ?([A-Z]+)( AGO)?$/.exec(text) ?? [];
  const seconds = UNIT_SECONDS[unit.toLowerCase()];
  const time = seconds ? Date.now() - Number(count) * seconds * 1000
    : parseTime(text) + (isEnd ? 999 : 0);
  if (time >= 0) return { time };
  throw new Error(`"${typed}" is no revision or time; write it as ${POINT_EXAMPLES}`);
}

/** @param {string} text */
function parseTime(text) {
  const clock = /^([01]?\d|2[0-3]):([0-5]\d)(?::([0-5]\d))?$/.exec(text);
  if (clock) {
    const date = new Date();
    date.setHours(Number(clock[1]), Number(clock[2]), Number(clock[3] ?? 0), 0);
    return date.getTime() > Date.now() ? date.setDate(date.getDate() - 1) : date.getTime();
  }
  const [, day, rest = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](.+))?$/.exec(text) ?? [];
  if (day) return Date.parse(`${day}T${rest.replace(" ", "")}`);
  // The form in which the pages show an earlier day.
  return /^\d\d? [A-Z]+ \d{4} [\d:]+$/.test(text) ? Date.parse(text) : NaN;
}
