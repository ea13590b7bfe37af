/**
 * A pair of servers under comparison: the real etcd and another one. Both start empty and advertise the same names and
 * URLs, so even the IDs derived from those must be equal.
 */
import { join } from "node:path";
import {
  Member,
  optionsWithFixedIds,
  readStatus,
  temporaryDir,
  waitForStorageVersion,
  type MemberOptions,
} from "../support/index.js";
import { compareOutcomes, type Difference } from "./compare.js";
import type { Operation, Outcome } from "./operation.js";
import { Target } from "./runner.js";

/** An operation to which the two servers responded differently. */
export interface Mismatch {
  readonly index: number;
  readonly operation: Operation;
  readonly differences: readonly Difference[];
}

/** Two servers or clusters that receive the same operations. */
export interface ComparedPair {
  /**
   * Returns a member ID in decimal. Operations always use the IDs of the real etcd, whichever server they are sent to.
   */
  memberId(): Promise<string>;
  run(operation: Operation): Promise<{ etcd: Outcome | null; differences: Difference[] }>;
}

interface Side {
  readonly member: Member;
  readonly target: Target;
}

const startSide = async (options: MemberOptions): Promise<Side> => {
  // Some operations send a foreign Origin header, which only etcd allows by default.
  const member = await Member.start({ ...options, flags: [...(options.flags ?? []), "--cors=*"] });
  await waitForStorageVersion(options.clientPort);
  return { member, target: new Target(options.clientPort) };
};

/** Kills a member and restarts it on its data directory. */
const restartSide = async ({ member, target }: Side): Promise<Side> => {
  target.close();
  await member.kill();
  return startSide(member.options);
};

/** The two servers of one run. */
export class Pair implements ComparedPair {
  #etcd: Side;
  #other: Side;
  readonly #removeDir: () => Promise<void>;

  private constructor(etcd: Side, other: Side, removeDir: () => Promise<void>) {
    this.#etcd = etcd;
    this.#other = other;
    this.#removeDir = removeDir;
  }

  /** Starts both servers with the same `flags`. */
  static async start(
    etcdCommand: readonly string[],
    otherCommand: readonly string[],
    flags: readonly string[] = [],
  ): Promise<Pair> {
    const dir = await temporaryDir();
    const sides = await Promise.allSettled([
      optionsWithFixedIds(etcdCommand, join(dir.path, "etcd"), flags).then(startSide),
      optionsWithFixedIds(otherCommand, join(dir.path, "other"), flags).then(startSide),
    ]);
    const [etcd, other] = sides;
    if (etcd?.status === "fulfilled" && other?.status === "fulfilled") {
      return new Pair(etcd.value, other.value, dir.remove);
    }
    for (const side of sides) if (side.status === "fulfilled") await side.value.member.kill();
    await dir.remove();
    throw sides.find((side) => side.status === "rejected")?.reason;
  }

  /** Returns the member ID of the real etcd, in decimal. */
  async memberId(): Promise<string> {
    return String((await readStatus(this.#etcd.member.port))["leader"]);
  }

  /** Runs the operation on both servers concurrently and compares the outcomes. */
  async run(operation: Operation): Promise<{ etcd: Outcome | null; differences: Difference[] }> {
    if (operation.kind === "restart") {
      [this.#etcd, this.#other] = await Promise.all([restartSide(this.#etcd), restartSide(this.#other)]);
      return { etcd: null, differences: [] };
    }
    const [etcd, other] = await Promise.all([this.#etcd.target.run(operation), this.#other.target.run(operation)]);
    return { etcd, differences: compareOutcomes(operation, etcd, other) };
  }

  /** Returns the last log lines of the server under test, for reports. */
  otherLog(): string {
    return this.#other.member.log.slice(-20).join("\n");
  }

  async close(): Promise<void> {
    for (const { member, target } of [this.#etcd, this.#other]) {
      target.close();
      await member.kill();
    }
    await this.#removeDir();
  }
}
