/** The guarded writes that take a set of keys from their current state to another one. */
import type { Change } from "./align-keys.js";
import type { BatchWriter, SkipReason, Write } from "./batch-writer.js";
import type { RangeReader } from "./range-reader.js";
import { Spool } from "./spool.js";

/** Numbers of keys. */
export type Counts = Record<"created" | "changed" | "deleted" | "untouched" | "skipped", number>;

export interface PlanListener {
  /** Called for each change that becomes part of the plan. */
  planned?(change: Change): Promise<void>;
  skipped(key: Uint8Array, reason: SkipReason): void;
}

interface PlanOptions {
  readonly reader: Pick<RangeReader, "hasLease">;
  readonly listener: PlanListener;
  /** Whether keys that exist are left as they are. */
  readonly onlyMissing: boolean;
  /**
   * Whether keys that have or had a lease are written too. They are usually locks or registrations, so writing them
   * revives a released lock, or takes one from its holder.
   */
  readonly includesLeased: boolean;
}

const cachedLeasesMax = 10_000;

const kindOf = ({ isDelete, modRevision }: Write): keyof Counts =>
  isDelete === true ? "deleted" : modRevision === 0 ? "created" : "changed";

export class Plan {
  /** What the plan will do and, after `apply`, what it has done. */
  readonly counts: Counts = { created: 0, changed: 0, deleted: 0, untouched: 0, skipped: 0 };
  readonly #options: PlanOptions;
  /** Deletes go first, because a quota may reject the puts until then. */
  readonly #writes = { deletes: new Spool<Write>(), puts: new Spool<Write>() };
  /** Whether each of the recently seen leases exists. */
  readonly #leases = new Map<bigint, boolean>();

  constructor(options: PlanOptions) {
    this.#options = options;
  }

  get writeCount(): number {
    return this.counts.created + this.counts.changed + this.counts.deleted;
  }

  /**
   * Plans to take a key from `before`, as it is in the cluster, to `after`. Each key may be added once. Returns whether
   * the key will be written.
   */
  async add({ before, after }: Change): Promise<boolean> {
    const { key } = (after ?? before)!;
    const isEqual = before && after && before.lease === after.lease && Buffer.compare(before.value, after.value) === 0;
    if (isEqual || (before !== undefined && this.#options.onlyMissing)) {
      this.counts.untouched++;
      return false;
    }
    const lease = after?.lease ?? 0n;
    const reason = await this.#leaseProblem(before?.lease ?? 0n, lease);
    if (reason !== null) {
      this.#skip(key, reason);
      return false;
    }
    // The copies keep a few changed keys from retaining whole responses.
    const write = {
      key: Buffer.from(key),
      value: Buffer.from(after?.value ?? []),
      lease,
      isDelete: after === undefined,
      modRevision: before?.modRevision ?? 0,
    };
    this.#writes[write.isDelete ? "deletes" : "puts"].add(write);
    this.counts[kindOf(write)]++;
    await this.#options.listener.planned?.({ before, after });
    return true;
  }

  /** Throws what the writer throws, in which case only some keys have been written. */
  async apply(writer: BatchWriter): Promise<void> {
    const onSkip = (write: Write, reason: SkipReason): void => {
      this.counts[kindOf(write)]--;
      this.#skip(write.key, reason);
    };
    for (const spool of Object.values(this.#writes))
      for (const block of spool.blocks()) await writer.write(block, onSkip);
  }

  close(): void {
    for (const spool of Object.values(this.#writes)) spool.close();
  }

  #skip(key: Uint8Array, reason: SkipReason): void {
    this.counts.skipped++;
    this.#options.listener.skipped(key, reason);
  }

  async #leaseProblem(before: bigint, after: bigint): Promise<SkipReason | null> {
    if (after !== 0n && !(await this.#hasLease(after))) return "lease-ended";
    return this.#options.includesLeased || (before === 0n && after === 0n) ? null : "leased";
  }

  async #hasLease(id: bigint): Promise<boolean> {
    if (this.#leases.size > cachedLeasesMax) this.#leases.clear();
    if (!this.#leases.has(id)) this.#leases.set(id, await this.#options.reader.hasLease(id));
    return this.#leases.get(id)!;
  }
}
