/** Public types that all parts of the API use. */

/** Options of every operation. */
export interface Abortable {
  /**
   * Cancels the operation, which rejects with the signal's reason. A write that was already sent rejects with
   * `OutcomeUnknownError` instead. It ends a watcher or subscription, but not a resource that has been returned, such
   * as a session, lock or view.
   */
  readonly signal?: AbortSignal | undefined;
}

/** Options of operations that do not wait for other clients. */
export interface CallOptions extends Abortable {
  /** Replaces the client's `timeoutMs` for each request of this operation. */
  readonly timeoutMs?: number | undefined;
}

/** Converts between values and the bytes that etcd stores. Either function may throw. */
export interface Codec<T> {
  encode(value: T): Uint8Array;
  /** `bytes` is a view of a larger buffer. Copy it if the result refers to it. */
  decode(bytes: Uint8Array): T;
}

/** Either the keys that begin with `prefix`, or those from `start` up to but excluding `end`. Default: all keys. */
export interface KeyRange {
  readonly prefix?: string | undefined;
  readonly start?: string | undefined;
  readonly end?: string | undefined;
}

/** An endless sequence. It can be iterated once. Leaving the loop closes it, and closing it ends the loop. */
export interface Subscription<T> extends AsyncIterable<T>, Closable {}

/** A resource that `close()` or `await using` releases. Closing it again has no effect. */
export interface Closable extends AsyncDisposable {
  close(): Promise<void>;
}
