/**
 * Assertions for programmer errors. They stay on in production.
 * Never assert on bytes that come from a client, a peer or the disk: those get typed errors.
 *
 * A condition over values names them, at no cost until it fails; `assert` is for one that says all itself:
 *
 *     if (index !== lastIndex + 1) fail("log gap", { index, lastIndex });
 *     assert(this.#batch === null, "a batch is begun within another");
 */

/** What an assertion shows of the state that broke it. */
type AssertionValues = Readonly<Record<string, number | bigint | boolean | string | null | undefined>>;

/**
 * An invariant of this program does not hold; the process must not go on. The values stand in the message, "log gap
 * (index 9, lastIndex 7)", which is what reaches the fatal line from every thread.
 */
export class AssertionError extends Error {
  override readonly name = "AssertionError";

  constructor(message: string, values: AssertionValues = {}) {
    const shown = Object.entries(values).map(([name, value]) => `${name} ${String(value)}`);
    super(shown.length === 0 ? message : `${message} (${shown.join(", ")})`);
  }
}

/** Throws `AssertionError` with `message` and the values that were wrong. */
export function fail(message: string, values: AssertionValues): never {
  throw new AssertionError(message, values);
}

/** Throws `AssertionError` with `message` unless `condition` holds. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}
