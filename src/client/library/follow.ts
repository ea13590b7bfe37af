/** Follows the contents of a range: lists it, watches it, and lists it again if its history is no longer available. */
import type { Entry, WatchEvent } from "./api/keyspace.js";
import { bytes } from "./codecs.js";
import type { Context } from "./context.js";
import { ClosedError, ClusterRestoredError, CompactedError } from "./errors.js";
import { PagedListing } from "./listing.js";
import { persistently } from "./persistently.js";
import { Scope, type Span } from "./scope.js";
import { RevisionWatcher } from "./watcher.js";

/** The whole range at a revision, or the changes of the next revision that affects it. */
export type Update<T> =
  | { readonly revision: number; readonly snapshot: readonly Entry<T>[] }
  | { readonly revision: number; readonly events: readonly WatchEvent<T>[] };

interface FollowOptions {
  readonly signal: AbortSignal | undefined;
  /** The revision of the first snapshot, if it has not been compacted. Default: the latest. */
  readonly revision?: number | undefined;
  /** If set, the first snapshot fails, rather than waits, if the cluster is unavailable. */
  readonly failFast?: { readonly timeoutMs: number | undefined };
  /** Called when the range has to be listed again. */
  readonly onReload?: () => void;
}

export const wholeKeyspace = new Scope("", bytes);

/** Yields a snapshot, and then updates until it is left. */
export async function* follow<T>(
  context: Context,
  scope: Scope<T>,
  span: Span,
  { signal, revision, failFast, onReload }: FollowOptions,
): AsyncGenerator<Update<T>, never> {
  for (let isFirst = true; ; isFirst = false) {
    try {
      const options = isFirst ? { signal, revision, ...failFast } : { signal };
      const listing = new PagedListing(context.rpc, span, options, (kv) => scope.rangeEntry(kv));
      const list = (): Promise<Entry<T>[]> => listing.toArray();
      const snapshot = await (isFirst && failFast !== undefined ? list() : persistently(signal, list));
      const watcher = new RevisionWatcher(context, scope, { ...span, startRevision: listing.revision + 1 }, { signal });
      try {
        yield { revision: listing.revision, snapshot };
        for await (const events of watcher) yield { revision: watcher.revision, events };
      } finally {
        await watcher.close();
      }
      throw new ClosedError("client");
    } catch (error) {
      if (!(error instanceof CompactedError || error instanceof ClusterRestoredError)) throw error;
      signal?.throwIfAborted();
      onReload?.();
    }
  }
}

/** Returns how an event with this entry changes the number of keys. */
export const countChange = (entry: Entry<unknown> | undefined): number =>
  entry === undefined ? -1 : entry.version === 1 ? 1 : 0;

/** Waits until the number of keys in `span` satisfies `condition` at some revision, starting at `options.revision`. */
export async function untilCount(
  context: Context,
  span: Span,
  condition: (count: number) => boolean,
  options: FollowOptions,
): Promise<void> {
  let count = 0;
  for await (const update of follow(context, wholeKeyspace, span, options)) {
    if ("snapshot" in update) count = update.snapshot.length;
    else for (const { entry } of update.events) count += countChange(entry);
    if (condition(count)) return;
  }
}

/** Waits until a key that exists at `revision` is deleted. It may have been created again since. */
export async function untilDeleted(
  context: Context,
  key: Uint8Array,
  revision: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  for await (const update of follow(context, wholeKeyspace, { key }, { signal, revision })) {
    const entry = "snapshot" in update ? update.snapshot[0] : update.events.at(-1)?.entry;
    if (entry === undefined || entry.createRevision > revision) return;
  }
}
