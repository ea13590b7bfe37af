/**
 * What must hold of a cluster, whatever is done to it: clients write, read and watch by all of its members, and in the
 * end no acknowledged write is missing, the calls are linearizable, each watch was told each event once and in order,
 * and HashKV is the model's on all members.
 */
import assert from "node:assert/strict";
import { Prng, type Cluster, type ClusterMember } from "../../support/index.js";
import { CrashWatcher, type WatchOptions } from "../crash-watch.js";
import { checkCalls } from "./check-calls.js";
import { ClusterLoad, type LoadOptions } from "./load.js";

const watched: readonly WatchOptions[] = [
  { key: "\0", end: "\0", start: 1 },
  { key: "\0", end: "\0", start: 1, progressNotify: true },
  { key: "shared/", end: "shared0", start: 1, fragment: true },
  { key: "shared/07", start: 1 },
  { key: "shared/1", end: "shared/2", start: 1, noPut: true },
];

type CheckerOptions = Omit<LoadOptions, "ports">;

/** Starts load and watches on a cluster when constructed. `finish` stops them and verifies the results. */
export class ConsistencyChecker {
  readonly load: ClusterLoad;
  readonly #cluster: Cluster;
  readonly #watchers = watched.map((options) => new CrashWatcher(options));
  readonly #watching: Promise<unknown>;
  /** HashKV on which all members agreed while the load went on. */
  readonly #agreedHashes = new Map<number, number>();

  constructor(cluster: Cluster, options: CheckerOptions) {
    this.#cluster = cluster;
    // While nobody runs, the clients go on trying.
    const ports = (): number[] => {
      const running = this.#runningMembers;
      return (running.length > 0 ? running : cluster.members).map(({ clientPort }) => clientPort);
    };
    this.load = new ClusterLoad({ ...options, ports });
    const prng = new Prng(options.seed);
    this.#watching = Promise.all(this.#watchers.map((watcher) => watcher.follow(() => prng.pick(ports()))));
    // Its failure is told by `finish`.
    this.#watching.catch(() => {});
    cluster.onStop(() => {
      this.load.stop().catch(() => {});
      for (const watcher of this.#watchers) watcher.unfollow();
    });
  }

  /** Compares HashKV of all members at what is now the newest revision, and returns that. */
  async compareHashes(): Promise<number> {
    const { header } = await this.#runningMembers[0]!.callWithRetry("KV/Range", { key: "eA==" });
    const revision = Number((header as { revision: string }).revision);
    const [hash, ...others] = await this.#cluster.hashes(String(revision));
    for (const [i, other] of others.entries())
      assert.equal(
        other,
        hash,
        `HashKV at ${revision}: ${this.#runningMembers[i + 1]!.name} and ${this.#runningMembers[0]!.name}`,
      );
    this.#agreedHashes.set(revision, Number(hash));
    return revision;
  }

  /** HashKV at `revision`, as somebody else was told it, must be the model's. */
  expectHash(revision: number, hash: number): void {
    this.#agreedHashes.set(revision, hash);
  }

  /** Ends the load and checks all that it has seen; returns figures to print. */
  async finish(): Promise<Readonly<Record<string, number>>> {
    await this.load.stop();
    for (const watcher of this.#watchers) watcher.unfollow();
    await this.#watching;
    const revision = await this.compareHashes();
    for (const [i, watcher] of this.#watchers.entries()) {
      watcher.open(this.#runningMembers[i % this.#runningMembers.length]!.clientPort);
      await watcher.settle(revision);
      watcher.close();
    }
    const { history, hashes, stats } = checkCalls(this.load.calls, this.#watchers[0]!.received);
    for (const [at, hash] of this.#agreedHashes) assert.equal(hash, hashes[at], `HashKV at ${at} matches the model`);
    const events = this.#watchers.reduce((sum, watcher) => sum + watcher.check(history), 0);
    return { ...stats, events };
  }

  /** Those that run. */
  get #runningMembers(): readonly ClusterMember[] {
    return this.#cluster.members.filter(({ member }) => member !== null);
  }
}
