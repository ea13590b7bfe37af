/** The record of one call of a load. */
import type { Change, HistoryEvent, KeyState } from "../history.js";

export interface CallResponse {
  /** The store revision in the response header. */
  readonly revision: number;
  /** Whether this call created that revision. */
  readonly hasChanged: boolean;
  /** The keys found for the call's `reads`, or null if it did not read. */
  readonly found: readonly KeyState[] | null;
}

/** One recorded call. All times come from the same clock. */
export interface Call {
  readonly id: string;
  /** Changes to apply if the guard holds. Empty for a read-only call. */
  readonly changes: readonly Change[];
  /** Holds if the key's mod revision equals `revision`. 0 means that the key does not exist. */
  readonly guard: { readonly key: string; readonly revision: number } | null;
  /** The key or prefix to read when there are no changes or the guard fails. */
  readonly reads: { readonly key: string; readonly isPrefix: boolean } | null;
  /** Whether the call may be served from stale state. */
  readonly isSerializable: boolean;
  /** The member's client port, or 0 if the client library chose the member. */
  readonly port: number;
  readonly begin: number;
  end: number;
  /** Null if there was no response or an error. In both cases it is unknown whether the call took effect. */
  response: CallResponse | null;
}

/** A client that chooses members, fails over and retries by itself. */
export interface ClientLibrary {
  /** The events of a watch on all keys. */
  readonly events: readonly HistoryEvent[];
  /** The last revision that the watch has delivered. Throws if it has failed. */
  readonly watchedRevision: number;
  send(call: Call): Promise<CallResponse | "unknown" | "not executed">;
  close(): Promise<void>;
}
