/**
 * The queue of reads that wait for a quorum to confirm the leadership (thesis §6.4).
 *
 * Each read has a position: its sequence number among this leader's reads, starting at 1. Heartbeats carry the newest
 * position as eight little-endian bytes, as in etcd 3.7. A heartbeat response acknowledges every read up to that
 * position, and reads are released in order once a quorum has acknowledged them.
 */
import type { EntryBatch } from "../platform/base/index.js";
import { assert, fail } from "../platform/base/index.js";
import { encodeReadContext } from "./read-context.js";

/** A read that waits for confirmation. */
interface PendingRead {
  /** The requester: this member, or a follower that will get a ReadIndexResp. */
  readonly from: bigint;
  /** A single entry whose data is the requester's context. */
  readonly request: readonly EntryBatch[];
  /** The commit index at the time of the request. */
  readonly index: number;
}

/**
 * Maximum number of waiting reads. Further requests are dropped, and the requester retries as after any lost message.
 */
export const pendingReadsMax = 65_536;

export class ReadOnly {
  readonly #waiting: PendingRead[] = [];
  /** Number of reads released so far. */
  #confirmed = 0;
  readonly #acknowledged = new Map<bigint, number>();

  /** The position of the newest read. */
  get position(): number {
    return this.#confirmed + this.#waiting.length;
  }

  get hasWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  get full(): boolean {
    return this.#waiting.length >= pendingReadsMax;
  }

  add(read: PendingRead): void {
    assert(!this.full, "read-only: too many pending reads");
    this.#waiting.push(read);
  }

  /** Records that member `id` has acknowledged every read up to `position`. */
  acknowledge(id: bigint, position: number): void {
    if (position > this.position) fail("read-only: position that was never sent", { position, sent: this.position });
    if (position > this.acknowledgedBy(id)) this.#acknowledged.set(id, position);
  }

  acknowledgedBy(id: bigint): number {
    return this.#acknowledged.get(id) ?? 0;
  }

  /** Releases the reads up to `position`, which a quorum has acknowledged. */
  releaseTo(position: number): PendingRead[] {
    if (position <= this.#confirmed) return [];
    if (position > this.position) fail("read-only: release beyond the last read", { position, last: this.position });
    const released = this.#waiting.splice(0, position - this.#confirmed);
    this.#confirmed = position;
    return released;
  }

  /** Drops all waiting reads when leadership changes. Requesters must retry. */
  reset(): void {
    this.#waiting.length = 0;
    this.#confirmed = 0;
    this.#acknowledged.clear();
  }

  /** Returns the context for the next heartbeat: the newest position, or null if no read is waiting. */
  heartbeatContext(): Uint8Array | null {
    return this.hasWaiting ? encodeReadContext(this.position) : null;
  }
}
