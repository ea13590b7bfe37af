/**
 * Checks the guarantees that a cluster must keep under any fault. Clients write, read and watch through all members. At
 * the end, no acknowledged write may be missing, the calls must be linearizable, each watch must have received each
 * event exactly once and in order, and HashKV on all members must match the model.
 */
import assert from "node:assert/strict";
import { Prng, until, type Cluster, type ClusterMember } from "../../support/index.js";
import { checkEvents, CrashWatcher, type WatchOptions } from "../crash-watch.js";
import { checkCalls } from "./check-calls.js";
import type { ClientLibrary } from "./call.js";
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
  readonly #library: ClientLibrary | undefined;
  readonly #watchers = watched.map((options) => new CrashWatcher(options));
  readonly #watching: Promise<unknown>;
  /** HashKV values, by revision, on which all members agreed during the load. */
  readonly #agreedHashes = new Map<number, number>();

  constructor(cluster: Cluster, options: CheckerOptions) {
    this.#cluster = cluster;
    this.#library = options.library;
    // While no member is running, the clients keep trying all of them.
    const ports = (): number[] => {
      const running = this.#runningMembers;
      return (running.length > 0 ? running : cluster.members).map(({ clientPort }) => clientPort);
    };
    this.load = new ClusterLoad({ ...options, ports });
    const prng = new Prng(options.seed);
    this.#watching = Promise.all(this.#watchers.map((watcher) => watcher.follow(() => prng.pick(ports()))));
    // `finish` reports this failure.
    this.#watching.catch(() => {});
    cluster.onStop(() => {
      this.load.stop().catch(() => {});
      this.#library?.close().catch(() => {});
      for (const watcher of this.#watchers) watcher.unfollow();
    });
  }

  /** Compares HashKV of all members at the current revision, and returns that revision. */
  async compareHashes(): Promise<number> {
    assert.deepEqual(this.#cluster.divergenceLines, []);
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

  /** Records a HashKV at `revision` that was obtained elsewhere. `finish` checks it against the model. */
  expectHash(revision: number, hash: number): void {
    this.#agreedHashes.set(revision, hash);
  }

  /** Stops the load and checks everything that it observed. Returns statistics to print. */
  async finish(): Promise<Readonly<Record<string, number>>> {
    await this.load.stop();
    for (const watcher of this.#watchers) watcher.unfollow();
    await this.#watching;
    const revision = await this.compareHashes();
    const library = this.#library;
    await until(() => library === undefined || library.watchedRevision >= revision, "the library's watch is current");
    for (const [i, watcher] of this.#watchers.entries()) {
      watcher.open(this.#runningMembers[i % this.#runningMembers.length]!.clientPort);
      await watcher.settle(revision);
      watcher.close();
    }
    const { history, hashes, stats } = checkCalls(this.load.calls, this.#watchers[0]!.received);
    for (const [at, hash] of this.#agreedHashes) assert.equal(hash, hashes[at], `HashKV at ${at} matches the model`);
    const events = this.#watchers.reduce((sum, watcher) => sum + watcher.check(history), 0);
    if (library !== undefined) {
      const received = library.events.filter((event) => event.revision <= history.revision);
      checkEvents(received, history.events, "the client library's watch");
    }
    return { ...stats, events };
  }

  /** The members that are running. */
  get #runningMembers(): readonly ClusterMember[] {
    return this.#cluster.members.filter(({ member }) => member !== null);
  }
}
