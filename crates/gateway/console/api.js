// Calls the member. `types.d.ts` lists the calls.

/** The path of the console, with a slash at its end. */
export const BASE = new URL(".", import.meta.url).pathname;

/** Longer than the member lets any call wait. */
const TIMEOUT_MS = 30_000;

/** A failed call. */
export class Failure extends Error {
  /**
   * @param {string} kind `lost`, `login`, `denied`, `conflict`, `compacted`, `unavailable`,
   *   `leaderless` or `invalid`.
   * @param {string} message
   * @param {number | null} oldest The oldest readable revision, with `compacted`.
   */
  constructor(kind, message, oldest = null) {
    super(message);
    this.kind = kind;
    this.oldest = oldest;
  }
}

/**
 * Returns whether an error is a failed call of this kind.
 * @param {unknown} error
 * @param {string} kind
 */
export function failedAs(error, kind) {
  return error instanceof Failure && error.kind === kind;
}

/**
 * @template {keyof Calls} Name
 * @param {Name} name
 * @param {Calls[Name][0]} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<Calls[Name][1]>}
 */
export async function call(name, request, signal) {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  let response;
  let body;
  try {
    response = await fetch(`${BASE}api/${name}`, {
      method: "POST",
      headers: { "content-type": "application/json", "x-quorate-console": "1" },
      body: JSON.stringify(request),
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    body = await response.text();
  } catch {
    throw new Failure("lost", "the member does not respond");
  }
  if (response.headers.get("content-type") !== "application/json") {
    // The guard of the console, or a proxy, has responded.
    if (response.status >= 500) throw new Failure("lost", "the member does not respond");
    throw new Failure("denied", body.split("\n")[0].replace(/\.$/, ""));
  }
  const answer = JSON.parse(body);
  if (response.ok) return answer;
  throw new Failure(answer.kind, answer.message, answer.oldest);
}

/**
 * Waits for some time, and then until the page is visible.
 * @param {number} milliseconds
 */
export async function pause(milliseconds) {
  await new Promise((resolve) => setTimeout(resolve, milliseconds));
  while (document.hidden) {
    await new Promise((resolve) =>
      document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}
