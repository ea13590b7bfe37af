/** Checks arguments at run time, for callers without a type checker. A mistake must not widen or alter a request. */

/** Returns `value` if it is undefined or an integer of at least `min`, and otherwise throws. */
export function checkInteger<V extends number | undefined>(name: string, value: V, min: number): V {
  if (value === undefined || (Number.isSafeInteger(value) && value >= min)) return value;
  throw new RangeError(`${name} must be an integer of at least ${min}, not ${describe(value)}`);
}

/** Returns `value` if it is undefined or a positive duration, which may be infinite, and otherwise throws. */
export function checkDuration<V extends number | undefined>(name: string, value: V): V {
  if (value === undefined || (typeof value === "number" && value > 0)) return value;
  throw new RangeError(`${name} must be a positive number, not ${describe(value)}`);
}

export function checkString(name: string, value: string): string {
  if (typeof value === "string") return value;
  throw new TypeError(`${name} must be a string, not ${describe(value)}`);
}

/** A number would have been rounded already. */
export function checkId(name: string, value: bigint): bigint {
  if (typeof value === "bigint" && value >= -(2n ** 63n) && value < 2n ** 64n) return value;
  throw new TypeError(`${name} must be a 64-bit bigint, not ${describe(value)}`);
}

/** Returns the ID of a lease that is given as an ID or as a session. */
export function checkLease(lease: bigint | { readonly id: bigint } | undefined): bigint | undefined {
  if (lease === undefined) return undefined;
  return checkId("the lease, or the ID of the awaited session,", typeof lease === "object" ? lease?.id : lease);
}

/** Returns the `signal` option. Throws if it is not a signal, or if a signal was passed in place of the options. */
export function signalOf(options: { readonly signal?: AbortSignal | undefined } = {}): AbortSignal | undefined {
  if ("aborted" in options) throw new TypeError("a signal must be passed as { signal }");
  const { signal } = options;
  if (signal === undefined || typeof signal?.addEventListener === "function") return signal;
  throw new TypeError(`signal must be an AbortSignal, not ${describe(signal)}`);
}

/** Throws if `options` has an invalid signal, or a property that is not in `known`. */
export function checkNames(what: string, options: object, known: readonly string[]): void {
  if (typeof options !== "object" || options === null)
    throw new TypeError(`the ${what} options must be an object, not ${describe(options)}`);
  signalOf(options);
  for (const name of Object.keys(options))
    if (!known.includes(name)) throw new TypeError(`unknown ${what} option "${name}"; expected ${known.join(", ")}`);
}

export const callNames = ["signal", "timeoutMs"];

/** Checks the options of an operation that has none of its own. */
export function checkCallOptions(options: object = {}): void {
  checkNames("call", options, callNames);
}

function describe(value: unknown): string {
  return typeof value === "string" ? JSON.stringify(value) : String(value);
}
