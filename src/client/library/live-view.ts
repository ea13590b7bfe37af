/** Keeps a copy of a range in memory. */
import { isDeepStrictEqual } from "node:util";
import { LinkedAbortController, onAbort, waitOr } from "../core/index.js";
import type { Abortable, CallOptions, Subscription } from "./api/common.js";
import type { Change, Entry, LiveView } from "./api/keyspace.js";
import { checkCallOptions, checkInteger, signalOf } from "./arguments.js";
import type { Context } from "./context.js";
import { ClosedError } from "./errors.js";
import { countChange, follow, type Update } from "./follow.js";
import { revisionOf } from "./rpc.js";
import { CompleteScope, type Scope, type Span } from "./scope.js";
import { subscribe } from "./subscription.js";

/** The changes that one `changes()` iterator has not yielded yet. */
interface Subscriber<T> {
  readonly unread: Map<string, Change<T>>;
  wake?: () => void;
}

/** Bounds of the time for which `waitFor` expects an event, before it asks the server. */
const eventWaitMsMin = 50;
const eventWaitMsMax = 1000;

/** A value that the codec decodes as undefined is treated as absent. */
export class MapView<T> implements LiveView<T> {
  revision = 0;
  readonly #context: Context;
  readonly #entries = new Map<string, Entry<T>>();
  readonly #subscribers = new Set<Subscriber<T>>();
  /** Aborted when the view is closed or has failed. */
  readonly #ended: LinkedAbortController;
  readonly #span: Span;
  /** Number of stored keys, including those that are treated as absent. */
  #storedKeys = 0;
  #isLoading = true;
  /** Called when `revision` changes. */
  readonly #waiters = new Set<() => void>();

  private constructor(context: Context, span: Span, signal: AbortSignal | undefined) {
    this.#span = span;
    this.#context = context;
    this.#ended = new LinkedAbortController(signal);
  }

  static async open<T>(
    context: Context,
    scope: Scope<T | undefined>,
    span: Span,
    { signal, timeoutMs }: CallOptions,
  ): Promise<MapView<T>> {
    const view = new MapView<T>(context, span, signal);
    const updates = follow(context, new CompleteScope<T>(scope.prefix, scope.codec), span, {
      signal: view.#ended.signal,
      failFast: { timeoutMs },
      onReload: () => (view.#isLoading = true),
    });
    context.resources.add(view);
    await new Promise<void>((resolve) => void view.#run(updates, resolve));
    view.#ended.detach();
    view.#ended.signal.throwIfAborted();
    return view;
  }

  get isCurrent(): boolean {
    return (
      !this.#ended.signal.aborted &&
      !this.#isLoading &&
      !this.#context.watches.isInterrupted &&
      this.#context.isAvailable
    );
  }

  async waitFor(revision: number, options: CallOptions = {}): Promise<void> {
    checkInteger("revision", revision ?? -1, 0);
    checkCallOptions(options);
    const interrupted = new LinkedAbortController(options.signal, this.#ended.signal);
    try {
      await this.#context.rpc.within({ ...options, signal: interrupted.signal }, (signal) =>
        this.#reach(revision, signal),
      );
    } finally {
      interrupted.detach();
    }
  }

  get size(): number {
    return this.#current.size;
  }

  has(key: string): boolean {
    return this.#current.has(key);
  }

  get(key: string): T | undefined {
    return this.#current.get(key)?.value;
  }

  entry(key: string): Entry<T> | undefined {
    return this.#current.get(key);
  }

  keys(): IterableIterator<string> {
    return this.#current.keys();
  }

  *values(): IterableIterator<T> {
    for (const { value } of this.#current.values()) yield value;
  }

  *[Symbol.iterator](): IterableIterator<[string, T]> {
    for (const { key, value } of this.#current.values()) yield [key, value];
  }

  changes(options?: Abortable): Subscription<readonly Change<T>[]> {
    const signal = signalOf(options);
    return subscribe([signal, this.#ended.signal], (ended) => {
      // Subscribe now: the body of a generator would not run until the first iteration.
      const subscriber: Subscriber<T> = { unread: new Map() };
      if (!ended.aborted) this.#subscribers.add(subscriber);
      onAbort(ended, () => {
        this.#subscribers.delete(subscriber);
        subscriber.wake?.();
      });
      return deliver(subscriber, ended);
    });
  }

  async close(): Promise<void> {
    this.#ended.abort(new ClosedError("view"));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  get #current(): Map<string, Entry<T>> {
    this.#ended.signal.throwIfAborted();
    return this.#entries;
  }

  async #reach(revision: number, signal: AbortSignal): Promise<void> {
    const isReached = (): boolean => !this.#isLoading && this.revision >= revision;
    let waiter!: () => void;
    const reached = new Promise<void>((resolve) => (waiter = () => void (isReached() && resolve())));
    this.#waiters.add(waiter);
    try {
      signal.throwIfAborted();
      for (let waitMs = eventWaitMsMin; !isReached(); waitMs = Math.min(2 * waitMs, eventWaitMsMax)) {
        await waitOr(reached, { signal, deadline: performance.now() + waitMs }, () => {});
        if (!isReached()) await this.#advanceIfUnchanged(signal);
      }
    } finally {
      this.#waiters.delete(waiter);
    }
  }

  /**
   * A write outside the range causes no event, and servers may ignore progress requests. The range is unchanged if it
   * has no newer key and the same number of keys.
   */
  async #advanceIfUnchanged(signal: AbortSignal): Promise<void> {
    const { rpc } = this.#context;
    const [{ revision }, history] = [this, rpc.monitor.current];
    const request = { ...this.#span, minModRevision: revision + 1, keysOnly: true, limit: 1 };
    const response = await rpc.range(request, { signal, timeoutMs: Infinity });
    if (this.#isLoading || this.revision !== revision || rpc.monitor.current !== history) return;
    if (response.kvs.length === 0 && response.count === this.#storedKeys) this.#advance(revisionOf(response));
  }

  #advance(revision: number): void {
    this.revision = revision;
    for (const waiter of this.#waiters) waiter();
  }

  async #run(updates: AsyncIterable<Update<T | undefined>>, onUpdate: () => void): Promise<void> {
    try {
      for await (const update of updates) {
        if ("snapshot" in update) this.#replace(update.snapshot);
        // `waitFor` has found that the events up to the view's revision cancel each other out.
        else if (update.revision <= this.revision) continue;
        else
          for (const { key, entry } of update.events) {
            this.#storedKeys += countChange(entry);
            this.#set(key, entry);
          }
        this.#advance(update.revision);
        for (const subscriber of this.#subscribers) subscriber.wake?.();
        onUpdate();
      }
    } catch (error) {
      this.#ended.abort(error);
    }
    this.#context.resources.delete(this);
    onUpdate();
  }

  #replace(snapshot: readonly Entry<T | undefined>[]): void {
    this.#isLoading = false;
    this.#storedKeys = snapshot.length;
    const present = new Set(snapshot.map(({ key }) => key));
    for (const key of this.#entries.keys()) if (!present.has(key)) this.#set(key, undefined);
    // After a restore, the same revision may have another value.
    for (const entry of snapshot)
      if (!isDeepStrictEqual(entry, this.#entries.get(entry.key))) this.#set(entry.key, entry);
  }

  #set(key: string, decoded: Entry<T | undefined> | undefined): void {
    const entry = decoded?.value === undefined ? undefined : (decoded as Entry<T>);
    const current = this.#entries.get(key);
    if (entry === undefined) this.#entries.delete(key);
    else this.#entries.set(key, entry);
    for (const { unread } of this.#subscribers) {
      const previous = unread.has(key) ? unread.get(key)!.previous : current;
      if (entry === undefined && previous === undefined) unread.delete(key);
      else unread.set(key, { key, entry, previous });
    }
  }
}

async function* deliver<T>(subscriber: Subscriber<T>, ended: AbortSignal): AsyncGenerator<readonly Change<T>[]> {
  for (;;) {
    ended.throwIfAborted();
    const changes = [...subscriber.unread.values()];
    subscriber.unread.clear();
    if (changes.length > 0) yield changes;
    else await new Promise<void>((resolve) => (subscriber.wake = resolve));
  }
}
