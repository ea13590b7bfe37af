/** Keeps a copy of a range in memory. */
import { isDeepStrictEqual } from "node:util";
import { LinkedAbortController, onAbort } from "../core/index.js";
import type { Abortable, CallOptions, Subscription } from "./api/common.js";
import type { Change, Entry, LiveView } from "./api/keyspace.js";
import { signalOf } from "./arguments.js";
import type { Context } from "./context.js";
import { ClosedError } from "./errors.js";
import { follow, type Update } from "./follow.js";
import type { Scope, Span } from "./scope.js";
import { subscribe } from "./subscription.js";

/** The changes that one `changes()` iterator has not yielded yet. */
interface Subscriber<T> {
  readonly unread: Map<string, Change<T>>;
  wake?: () => void;
}

/** A value that the codec decodes as undefined is treated as absent. */
export class MapView<T> implements LiveView<T> {
  revision = 0;
  readonly #context: Context;
  readonly #entries = new Map<string, Entry<T>>();
  readonly #subscribers = new Set<Subscriber<T>>();
  /** Aborted when the view is closed or has failed. */
  readonly #ended: LinkedAbortController;

  private constructor(context: Context, signal: AbortSignal | undefined) {
    this.#context = context;
    this.#ended = new LinkedAbortController(signal);
  }

  static async open<T>(
    context: Context,
    scope: Scope<T | undefined>,
    span: Span,
    { signal, timeoutMs }: CallOptions,
  ): Promise<MapView<T>> {
    const view = new MapView<T>(context, signal);
    const updates = follow(context, scope, span, { signal: view.#ended.signal, failFast: { timeoutMs } });
    context.resources.add(view);
    await new Promise<void>((resolve) => void view.#run(updates, resolve));
    view.#ended.detach();
    view.#ended.signal.throwIfAborted();
    return view;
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

  async #run(updates: AsyncIterable<Update<T | undefined>>, onUpdate: () => void): Promise<void> {
    try {
      for await (const update of updates) {
        if ("snapshot" in update) this.#replace(update.snapshot);
        else for (const { key, entry } of update.events) this.#set(key, entry);
        this.revision = update.revision;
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
