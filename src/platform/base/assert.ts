/**
 * Assertions for programmer errors. They stay enabled in production. Never assert on bytes from a client, a peer or the
 * disk; use typed errors for those.
 *
 * Use `fail` to report the values involved, which costs nothing until the check fails. Use `assert` if the message says
 * enough:
 *
 *     if (index !== lastIndex + 1) fail("log gap", { index, lastIndex });
 *     assert(this.#batch === null, "a batch is already open");
 */

/** The values that a failed assertion reports. */
type AssertionValues = Readonly<Record<string, number | bigint | boolean | string | null | undefined>>;

/**
 * Thrown when an invariant is violated; the process must then exit. The values are formatted into the message, as in
 * "log gap (index 9, lastIndex 7)", because the message reaches the fatal log line from any thread.
 */
export class AssertionError extends Error {
  override readonly name = "AssertionError";

  constructor(message: string, values: AssertionValues = {}) {
    const shown = Object.entries(values).map(([name, value]) => `${name} ${String(value)}`);
    super(shown.length === 0 ? message : `${message} (${shown.join(", ")})`);
  }
}

/** Throws `AssertionError` with `message` and the offending values. */
export function fail(message: string, values: AssertionValues): never {
  throw new AssertionError(message, values);
}

/** Throws `AssertionError` with `message` unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}
