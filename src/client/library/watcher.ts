/** Presents a watch as an iterator of revisions. */
import { EventType, type Event, type WatchCreateRequestInit, type WatchResponse } from "../../proto/index.js";
import { onAbort, ResumableWatch } from "../core/index.js";
import type { WatchEvent, Watcher, WatchOptions } from "./api/keyspace.js";
import type { Context } from "./context.js";
import { ClosedError, CompactedError } from "./errors.js";
import { watchCancellation } from "./public-error.js";
import { revisionOf } from "./rpc.js";
import type { Scope } from "./scope.js";

export class RevisionWatcher<T> implements Watcher<T> {
  readonly ready: Promise<number>;
  revision: number;
  readonly #context: Context;
  readonly #scope: Scope<T>;
  readonly #watch: ResumableWatch;
  readonly #detachers: (() => void)[];
  /** Set when the watcher is closed or interrupted. */
  #end: { readonly error: unknown } | "closed" | undefined;
  #isIterated = false;
  /** The keys whose put was left out, so that their deletion is too. */
  readonly #hidden = new Set<string>();

  constructor(
    context: Context,
    scope: Scope<T>,
    request: WatchCreateRequestInit,
    { signal, bufferBytes }: Pick<WatchOptions, "signal" | "bufferBytes">,
  ) {
    this.#context = context;
    this.#scope = scope;
    this.revision = Math.max(0, (request.startRevision ?? 0) - 1);
    this.#watch = new ResumableWatch(
      context.watches,
      { ...request, fragment: true, progressNotify: true },
      bufferBytes,
    );
    const signals = [signal, context.rpc.monitor.current.aborter.signal];
    this.#detachers = signals.map((each) => onAbort(each, () => this.#stop({ error: each?.reason })));
    context.resources.add(this);
    if (signal?.aborted === true) this.#stop({ error: signal.reason });
    this.ready = this.#awaitCreation();
    // The iterator reports the same error, so `ready` need not be awaited.
    this.ready.catch(() => {});
  }

  async *[Symbol.asyncIterator](): AsyncIterator<readonly WatchEvent<T>[]> {
    if (this.#isIterated) throw new TypeError("a watcher can be iterated only once");
    this.#isIterated = true;
    try {
      await this.ready.catch(() => {});
      for (let response; (response = await this.#next()) !== null;) {
        for (const events of byRevision(response.events)) {
          if (this.#end !== undefined) break;
          const converted = events.flatMap((event) => this.#convert(event) ?? []);
          this.revision = events[0]!.kv!.modRevision;
          if (converted.length > 0) yield converted;
        }
        if (this.#end === undefined) this.revision = this.#watch.nextRevision - 1;
      }
    } finally {
      this.#stop("closed");
    }
  }

  async close(): Promise<void> {
    this.#stop("closed");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #awaitCreation(): Promise<number> {
    const response = await this.#next();
    if (response === null) throw new ClosedError("watcher");
    this.revision = this.#watch.nextRevision - 1;
    return revisionOf(response);
  }

  /** Returns null if the watcher is closed, and throws if it has failed. */
  async #next(): Promise<WatchResponse | null> {
    let response: WatchResponse | null = null;
    try {
      response = await this.#watch.next();
    } catch (error) {
      this.#stop({ error: this.#context.rpc.publicError(error, undefined) });
    }
    if (response?.canceled === true) {
      const { compactRevision, cancelReason } = response;
      this.#stop({
        error: compactRevision > 0 ? new CompactedError(compactRevision) : watchCancellation(cancelReason),
      });
    }
    if (typeof this.#end === "object") throw this.#end.error;
    return this.#end === "closed" ? null : response;
  }

  #convert({ type, kv, prevKv }: Event): WatchEvent<T> | undefined {
    const revision = kv!.modRevision;
    const previous = prevKv === undefined ? undefined : this.#scope.rangeEntry(prevKv);
    const entry = type === EventType.DELETE ? undefined : this.#scope.rangeEntry(kv!);
    const key = entry?.key ?? this.#scope.keyOf(kv!);
    const wasHidden = this.#hidden.delete(key) || (prevKv !== undefined && previous === undefined);
    if (type === EventType.DELETE)
      return wasHidden ? undefined : { type: "delete", key, revision, entry: undefined, previous };
    if (entry !== undefined) return { type: "put", key, revision, entry, previous };
    this.#hidden.add(key);
    return undefined;
  }

  #stop(end: { readonly error: unknown } | "closed"): void {
    this.#end ??= end;
    this.#watch.cancel();
    this.#context.resources.delete(this);
    for (const detach of this.#detachers) detach();
  }
}

function* byRevision(events: readonly Event[]): Generator<readonly Event[]> {
  for (let start = 0, end = 1; start < events.length; end++) {
    if (events[end]?.kv?.modRevision === events[start]!.kv?.modRevision) continue;
    yield events.slice(start, end);
    start = end;
  }
}
