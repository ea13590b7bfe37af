/**
 * Serves many clients' watches from few upstream watches, called feeds. Each watcher starts on a feed that the cluster has
 * yet to confirm, so the cluster authorizes it, dates its creation and sends its history. Feeds are merged when they are
 * at the same revision, and into the topic's shared feed as soon as that loses no event.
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
  /** Whether the watchers have received the response that confirms the creation. */
  isConfirmed: boolean;
  /** The highest revision in a header. That of the creation tells how much history there is to read. */
  clusterRevision: number;
}

/** Returns a key that is equal for feeds that have the same responses left to send. */
function positionOf({
  topic,
  nextRevision,
  isConfirmed,
}: Pick<Feed, "topic" | "nextRevision" | "isConfirmed">): string {
  return `${isConfirmed} ${nextRevision} ${topic}`;
}

export class MergedWatches {
  readonly #open: OpenWatch;
  readonly #namespace: Namespace | null;
  readonly #feedOf = new Map<ClientWatcher, Feed>();
  readonly #feedsByPosition = new Map<string, Feed>();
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
    const topic = JSON.stringify([key.toString("hex"), rangeEnd.toString("hex"), token, needsLeader]);
    const start = { topic, nextRevision: startRevision, isConfirmed: false };
    // Without a start revision, the watcher gets the feed's creation revision and every event after it. The feed was
    // requested first, so it omits no event that a watch of the watcher's own would be sure to get.
    let feed = this.#feedsByPosition.get(positionOf(start));
    if (feed === undefined) {
      // The feed may later serve watchers with any options.
      const upstream = { key, rangeEnd, startRevision, prevKv: true, progressNotify: true };
      feed = { ...start, watch: this.#open(upstream, { token, needsLeader }), watchers: new Set(), clusterRevision: 0 };
      this.#feedsByPosition.set(positionOf(feed), feed);
      void this.#run(feed);
    } else this.#savedWatches.inc();
    feed.watchers.add(watcher);
    this.#feedOf.set(watcher, feed);
    return () => this.#remove(watcher);
  }

  async #run(feed: Feed): Promise<void> {
    const { watch, watchers } = feed;
    try {
      for await (const response of watch.responses()) {
        if (watchers.size === 0) break;
        for (const { kv, prevKv } of response.events) for (const pair of [kv, prevKv]) this.#namespace?.strip(pair);
        this.#savedResponses.inc(watchers.size - 1);
        this.#leavePosition(feed);
        feed.isConfirmed = true;
        feed.nextRevision = watch.nextRevision;
        feed.clusterRevision = Math.max(feed.clusterRevision, response.header?.revision ?? 0);
        for (const watcher of watchers) watcher.deliver(response, feed.nextRevision);
        // Close at once, or a watcher could join the feed before the loop ends.
        if (isLast(response)) this.#close(feed);
        else if (watchers.size > 0) this.#share(feed, feed.nextRevision > feed.clusterRevision);
      }
    } catch (error) {
      for (const watcher of watchers) watcher.owner.fail(error);
    }
    this.#close(feed);
  }

  #close({ watchers }: Feed): void {
    for (const watcher of watchers) this.#remove(watcher);
  }

  /**
   * Merges a feed with the shared one and with one at the same position, if possible. The surviving feed is never at a
   * later revision, so no event is lost.
   */
  #share(feed: Feed, isUpToDate: boolean): void {
    const shared = this.#sharedFeeds.get(feed.topic);
    const position = positionOf(feed);
    const twin = this.#feedsByPosition.get(position);
    if (shared !== undefined && shared !== feed && shared.nextRevision <= feed.nextRevision)
      return this.#merge({ from: feed, into: shared });
    if (isUpToDate || shared === feed) {
      this.#sharedFeeds.set(feed.topic, feed);
      for (const from of [shared, twin]) if (from !== undefined && from !== feed) this.#merge({ from, into: feed });
    } else if (twin !== undefined) {
      // The twin got here first. If it gave way, a series of new watchers could keep restarting the read of history.
      return this.#merge({ from: feed, into: twin });
    }
    this.#feedsByPosition.set(position, feed);
  }

  #merge({ from, into }: { readonly from: Feed; readonly into: Feed }): void {
    for (const watcher of from.watchers) {
      into.watchers.add(watcher);
      this.#feedOf.set(watcher, into);
    }
    from.watchers.clear();
    this.#retire(from);
    this.#savedWatches.inc();
  }

  #remove(watcher: ClientWatcher): void {
    const feed = this.#feedOf.get(watcher);
    if (feed === undefined) return;
    this.#feedOf.delete(watcher);
    feed.watchers.delete(watcher);
    if (feed.watchers.size > 0) this.#savedWatches.dec();
    else this.#retire(feed);
  }

  #leavePosition(feed: Feed): void {
    const position = positionOf(feed);
    if (this.#feedsByPosition.get(position) === feed) this.#feedsByPosition.delete(position);
  }

  /** Cancels and forgets a feed that has no watchers left. */
  #retire(feed: Feed): void {
    feed.watch.cancel();
    this.#leavePosition(feed);
    if (this.#sharedFeeds.get(feed.topic) === feed) this.#sharedFeeds.delete(feed.topic);
  }
}
