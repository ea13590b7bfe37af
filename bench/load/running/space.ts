/**
 * Keeps the load well below the database's quota. The size that members report lags behind a fast load, so each
 * scenario gets a maximum number of puts in advance.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { BenchOptions } from "../options.js";
import type { RunningCluster, RunningMember } from "./running-cluster.js";

type Sizes = Pick<RunningMember, "dbBytes" | "usedBytes" | "quotaBytes">;

/** Fractions of the quota: the limits on the data and on the file with its free pages, and the data worth compacting. */
const shares = { usedMax: 0.6, fileMax: 0.9, compacted: 0.2 } as const;
/** Size of a record without its value. */
const recordBytes = 100;
/** Allowance for partly filled pages, and for the records that the final deletes write. */
const slackFactor = 1.5;
/** Fewer puts are not a measurement. */
const putsMin = 10;
const settleMs = 200;
const settleTriesMax = 50;

/** Returns the number of bytes that the load may still add to a member's database. */
export const roomOf = ({ dbBytes, usedBytes, quotaBytes }: Sizes): number =>
  dbBytes > shares.fileMax * quotaBytes ? 0 : Math.max(0, shares.usedMax * quotaBytes - usedBytes);

export const spaceAdvice =
  "to make room, compact the history (etcdctl compact REVISION) and defragment, or raise --quota-backend-bytes";

export class Space {
  readonly #cluster: RunningCluster;
  readonly #options: Pick<BenchOptions, "valueBytes">;
  #mayCompact: boolean;
  /** Bytes that are left by the benchmark's own count. */
  #countedRoom = Infinity;

  constructor(cluster: RunningCluster, options: Pick<BenchOptions, "valueBytes">) {
    this.#cluster = cluster;
    this.#options = options;
    this.#mayCompact = cluster.isOnlyWriter;
  }

  /** Makes room if it can. Returns the number of puts that the next scenario may send, which is 0 if there is no room. */
  async reserve(): Promise<number> {
    await this.#cluster.refresh();
    if (this.#mayCompact && this.#isCompactionDue) await this.#compact();
    this.#countedRoom = this.#room;
    // Without compactions, the later scenarios have only what this one leaves.
    const bytes = this.#mayCompact ? this.#room : this.#room / 2;
    const puts = Math.floor(bytes / (slackFactor * this.#putBytes));
    return puts < putsMin ? 0 : puts;
  }

  recordPuts(count: number): void {
    this.#countedRoom -= count * this.#putBytes;
  }

  get #putBytes(): number {
    return recordBytes + this.#options.valueBytes;
  }

  get #room(): number {
    return Math.min(this.#countedRoom, ...this.#cluster.members.map(roomOf));
  }

  get #isCompactionDue(): boolean {
    const quotaBytes = Math.min(...this.#cluster.members.map((member) => member.quotaBytes));
    return this.#room < (shares.usedMax - shares.compacted) * quotaBytes;
  }

  async #compact(): Promise<void> {
    const cluster = this.#cluster;
    console.error("bench: deleting its keys and compacting, to stay below the quota");
    await cluster.clean();
    this.#mayCompact = await cluster.compactIfEmpty({ physical: true });
    if (!this.#mayCompact) return;
    this.#countedRoom = Infinity;
    // Followers finish later, and pages count as free only after further commits.
    for (let tries = 0; tries < settleTriesMax && this.#isCompactionDue; tries++) {
      await cluster.putFirstKey(0);
      await delay(settleMs);
      await cluster.refresh();
    }
  }
}
