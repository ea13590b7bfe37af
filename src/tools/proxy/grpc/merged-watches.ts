/**
 * Serves many clients' watches from few upstream watches, called feeds. Each watcher starts on a feed of its own, so the
 * cluster authorizes it, dates its creation and sends its history. It moves to the topic's shared feed as soon as that
 * loses no event.
 * Invariants: an open feed has at least one watcher, and has yet to send every event that its watchers still need.
 */
import type { Watch } from "../../../client/index.js";
import { registry } from "../../../platform/metrics/index.js";
import type { WatchCreateRequestInit } from "../../../proto/index.js";
import { isLast, type ClientWatcher } from "./client-watcher.js";
import type { Namespace } from "./namespace.js";

/**
 * The client settings that an upstream watch uses. Watches with different tokens are never shared, because their
 * permissions may differ.
 */
interface WatchIdentity {
  readonly token: string | undefined;
  readonly needsLeader: boolean;
}

type UpstreamWatch = Pick<Watch, "responses" | "nextRevision" | "cancel">;
type OpenWatch = (request: WatchCreateRequestInit, identity: WatchIdentity) => UpstreamWatch;

interface Feed {
  /** The key range and the identity. Only feeds with the same topic can be merged. */
  readonly topic: string;
  readonly watch: UpstreamWatch;
  readonly watchers: Set<ClientWatcher>;
  /** All earlier events have reached the watchers. The watch's own value is ahead while a response is being yielded. */
  nextRevision: number;
}

export class MergedWatches {
  readonly #open: OpenWatch;
  readonly #namespace: Namespace | null;
  readonly #feedOf = new Map<ClientWatcher, Feed>();
  /** The feed that watchers move to, by topic. It has no history left to read. */
  readonly #sharedFeeds = new Map<string, Feed>();
  readonly #savedWatches = registry.gauge("etcd_grpc_proxy_watchers_coalescing_total");
  readonly #savedResponses = registry.counter("etcd_grpc_proxy_events_coalescing_total");

  constructor(open: OpenWatch, namespace: Namespace | null) {
    this.#open = open;
    this.#namespace = namespace;
  }

  /** Starts serving a watcher, which gets no response before this returns. Returns the function that removes it. */
  add(watcher: ClientWatcher, { token, needsLeader }: WatchIdentity): () => void {
    const { request } = watcher;
    const span = this.#namespace?.addPrefix(request) ?? request;
    const [key, rangeEnd] = [Buffer.from(span.key), Buffer.from(span.rangeEnd)];
    const { startRevision } = request;
    const feed = {
      topic: JSON.stringify([key.toString("hex"), rangeEnd.toString("hex"), token, needsLeader]),
      // The feed may later serve watchers with any options.
      watch: this.#open({ key, rangeEnd, startRevision, prevKv: true, progressNotify: true }, { token, needsLeader }),
      watchers: new Set([watcher]),
      nextRevision: startRevision,
    };
    this.#feedOf.set(watcher, feed);
    void this.#run(feed);
    return () => this.#remove(watcher);
  }

  async #run(feed: Feed): Promise<void> {
    const { watch, watchers } = feed;
    try {
      for await (const response of watch.responses()) {
        if (watchers.size === 0) break;
        for (const { kv, prevKv } of response.events) for (const pair of [kv, prevKv]) this.#namespace?.strip(pair);
        this.#savedResponses.inc(watchers.size - 1);
        feed.nextRevision = watch.nextRevision;
        for (const watcher of watchers) watcher.deliver(response, feed.nextRevision);
        // Close at once, or a watcher could join the feed before the loop ends.
        if (isLast(response)) this.#close(feed);
        else if (watchers.size > 0) this.#share(feed, feed.nextRevision > (response.header?.revision ?? 0));
      }
    } catch (error) {
      for (const watcher of watchers) watcher.owner.fail(error);
    }
    this.#close(feed);
  }

  #close({ watchers }: Feed): void {
    for (const watcher of watchers) this.#remove(watcher);
  }

  /** Merges a feed with the shared one if possible. The feed at the earlier revision survives, so no event is lost. */
  #share(feed: Feed, isUpToDate: boolean): void {
    const shared = this.#sharedFeeds.get(feed.topic);
    if (shared === feed) return;
    if (shared !== undefined && shared.nextRevision <= feed.nextRevision) this.#merge({ from: feed, into: shared });
    else if (isUpToDate) {
      this.#sharedFeeds.set(feed.topic, feed);
      if (shared !== undefined) this.#merge({ from: shared, into: feed });
    }
  }

  #merge({ from, into }: { readonly from: Feed; readonly into: Feed }): void {
    for (const watcher of from.watchers) {
      into.watchers.add(watcher);
      this.#feedOf.set(watcher, into);
    }
    from.watchers.clear();
    from.watch.cancel();
    this.#savedWatches.inc();
  }

  #remove(watcher: ClientWatcher): void {
    const feed = this.#feedOf.get(watcher);
    if (feed === undefined) return;
    this.#feedOf.delete(watcher);
    feed.watchers.delete(watcher);
    if (feed.watchers.size > 0) return this.#savedWatches.dec();
    feed.watch.cancel();
    if (this.#sharedFeeds.get(feed.topic) === feed) this.#sharedFeeds.delete(feed.topic);
  }
}
