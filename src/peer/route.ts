/**
 * Chooses how Raft messages travel to one peer: on the direct link, or through a third member, the relay. To Raft, a
 * relay is only a longer path. See docs/internals/protocol.md#relays.
 *
 * Heartbeats test the paths, so a route exists only between a leader and a follower, and the leader decides. If no
 * heartbeat response has arrived directly for `silenceMs`, it marks its heartbeats and also sends them through the other
 * members. The follower responds on every path on which a heartbeat arrives. Both then use a relay that works, until a
 * response arrives directly again.
 *
 * Thread: main. Has no I/O or timers. Invariant: only heartbeats and their responses are sent on several paths.
 */
import type { Heartbeat, HeartbeatResponse, Message } from "../raft/index.js";

/** The ID of a relay, or null for the direct link. */
export type Path = bigint | null;

/** Number of times per `silenceMs` that a leader without a relay looks for one. */
const searchesPerSilence = 8;
const directOnly: readonly Path[] = [null];

interface RouteOptions {
  /** Time without a heartbeat or its response after which a path counts as broken. */
  readonly silenceMs: number;
  /** Returns the other members that are connected and can relay. */
  readonly candidates: () => readonly bigint[];
  readonly nowMs: () => number;
}

export class Route {
  readonly #options: RouteOptions;
  /** When a heartbeat or a response last arrived through each relay, in the order in which the relays were found. */
  readonly #heardMs = new Map<bigint, number>();
  #isLinkBroken = false;
  /** When the oldest heartbeat without a direct response was sent, or Infinity if there is none. */
  #unconfirmedMs = Infinity;
  #searchedMs = -Infinity;
  #owesDirectResponse = false;
  /** The term in which a snapshot has failed on the broken link, or 0 if the peer has since shown progress. */
  #strandedTerm = 0;

  constructor(options: RouteOptions) {
    this.#options = options;
  }

  /** Whether the leader gets no responses on the direct link. It tells the follower by marking its heartbeats. */
  get isLinkBroken(): boolean {
    return this.#isLinkBroken;
  }

  /** The path of all messages other than heartbeats and their responses. */
  get path(): Path {
    return this.#isLinkBroken ? (this.#workingRelays()[0] ?? null) : null;
  }

  /** Returns the paths on which to send a heartbeat now. */
  heartbeatPaths(): readonly Path[] {
    const { silenceMs, candidates, nowMs } = this.#options;
    const now = nowMs();
    this.#unconfirmedMs = Math.min(this.#unconfirmedMs, now);
    this.#isLinkBroken = now - this.#unconfirmedMs > silenceMs;
    if (!this.#isLinkBroken) return directOnly;
    const { path } = this;
    if (path !== null) return [null, path];
    // Every linearizable read can cause a heartbeat, and the follower may simply be down.
    if (now - this.#searchedMs < silenceMs / searchesPerSilence) return directOnly;
    this.#searchedMs = now;
    return [null, ...candidates()];
  }

  /** Returns the paths on which to send a heartbeat response now. */
  responsePaths(): readonly Path[] {
    const relays = this.#isLinkBroken ? this.#workingRelays() : [];
    // A direct response to a relayed heartbeat would make the leader trust a link that works in one direction only.
    const isDirect = this.#owesDirectResponse;
    this.#owesDirectResponse = false;
    if (relays.length === 0) return directOnly;
    return isDirect ? [null, ...relays] : relays;
  }

  /** Must be called for each heartbeat and heartbeat response of the peer, with the path on which it arrived. */
  received(message: Heartbeat | HeartbeatResponse, path: Path): void {
    if (path !== null) this.#heardMs.set(path, this.#options.nowMs());
    if (message.kind === "heartbeat") {
      this.#isLinkBroken = message.link?.isBroken === true;
      this.#owesDirectResponse ||= path === null;
    } else if (path === null) {
      this.#isLinkBroken = false;
      this.#unconfirmedMs = Infinity;
    }
  }

  /** Must be called when a snapshot that this member has sent as the leader of `term` was not delivered. */
  snapshotFailed(term: number): void {
    if (this.#isLinkBroken) this.#strandedTerm = term;
  }

  /**
   * Returns whether Raft should receive a message of the peer. Snapshots are not relayed, so a follower that needs one
   * cannot help this leader commit. Its relayed responses would keep the leader from making way for another one.
   */
  admits(message: Message, path: Path): boolean {
    if (this.#strandedTerm === 0) return true;
    const isResponse = message.kind === "heartbeatResponse";
    if (message.kind === "acknowledgment" || (isResponse && path === null)) this.#strandedTerm = 0;
    return !isResponse || message.term !== this.#strandedTerm;
  }

  #workingRelays(): bigint[] {
    const { silenceMs, nowMs } = this.#options;
    const oldestMs = nowMs() - silenceMs;
    for (const [relay, heardMs] of this.#heardMs) if (heardMs < oldestMs) this.#heardMs.delete(relay);
    return [...this.#heardMs.keys()];
  }
}
