/**
 * Cuts the power of one, two or all members of a cluster on slow disks, again and again, while clientv3 and plain gRPC
 * clients write, read and watch. Every member must restart from what has survived, without a repair from its peers. At
 * the end, `ConsistencyChecker` verifies what the clients saw, and the members' hashes.
 */
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { callAt, clientv3Program, Prng, type ClusterMember, type JsonObject } from "../../support/index.js";
import { Clientv3Calls } from "../cluster/clientv3-calls.js";
import { ConsistencyChecker } from "../cluster/consistency-checker.js";
import { VolatileCluster } from "./volatile-cluster.js";
import { onlyProcessDies, randomSurvival, type DiskSettings, type Survival } from "./volatile-disk.js";

/** What the first member to lose power is doing at that time. */
export const moments = [
  "walWrite",
  "election",
  "databaseCommit",
  "snapshot",
  "segmentChange",
  "segmentPreparation",
  "defragmentation",
  "afterDefragmentation",
  "recovery",
  "afterKill",
  "shutdown",
  "aheadOfWal",
  "withdrawn",
] as const;

export type Moment = (typeof moments)[number];

interface PowerLossOptions {
  readonly seed: number;
  /** The command that starts each member. */
  readonly commands: readonly (readonly string[])[];
  /** One moment per round. */
  readonly rounds: readonly Moment[];
  /** Default: random. */
  readonly survival?: Survival;
  readonly ignoredSyncs?: RegExp;
  /** Called with a description of each round, for reports. */
  readonly log: (line: string) => void;
}

/** Keeps the Raft log short, so that WAL segments are soon reused and a member that was down needs a snapshot. */
const flags = ["--snapshot-count=50", "--snapshot-catchup-entries=20"];
const slowDisk: DiskSettings = { syncMsMin: 2, syncMsMax: 30 };
/** A disk on which a sync takes longer than an election. */
const stalledDisk: DiskSettings = { syncMsMin: 200, syncMsMax: 300 };
/** Granting a lease is a write that leaves the checked history alone. */
const lease = { TTL: "3600" };
const logLinesShown = 25;
const truncationsAwaited = 3;

/** Returns how often the member's current process has truncated its Raft log. */
function truncationsOf({ member }: ClusterMember): number {
  return member!.log.filter((line) => line.includes("saved snapshot to disk")).length;
}

class PowerLossInjector {
  readonly stats: Record<string, number> = {};
  readonly #machines: VolatileCluster;
  readonly #client: Clientv3Calls;
  readonly #options: PowerLossOptions;
  readonly #prng: Prng;

  constructor(machines: VolatileCluster, client: Clientv3Calls, options: PowerLossOptions) {
    this.#machines = machines;
    this.#client = client;
    this.#options = options;
    this.#prng = new Prng(options.seed ^ 0x5eed);
  }

  /** Cuts the power of `count` members at `moment`, and restarts them. */
  async round(moment: Moment, count: number): Promise<void> {
    const { cluster } = this.#machines;
    for (const member of cluster.members) await this.#configure(member, slowDisk);
    await this.writes(20);
    const leader = await cluster.leader();
    const followers = cluster.members.filter((member) => member !== leader);
    const isLeader = followers.length === 0 || (moment !== "election" && this.#prng.oneIn(2));
    const first = isLeader ? leader : this.#prng.pick(followers);
    await this.#reach(moment, first);
    const operation = this.#machines.diskOf(first).loss?.operation ?? "any operation";
    const members = [...new Set([first, ...cluster.members])].slice(0, count);
    this.#options.log(`${moment} on ${first.name}${isLeader ? " (leader)" : ""}, at ${operation}: ${count} lose power`);
    await Promise.all(members.map((member) => this.#cutPower(member)));
    await this.#machines.recover();
  }

  /** Waits until clientv3 has completed `count` more writes. */
  writes(count: number): Promise<void> {
    const goal = this.#client.acknowledgedWrites + count;
    return this.#machines.until(() => this.#client.acknowledgedWrites >= goal, `clientv3 completes ${count} writes`);
  }

  async #reach(moment: Moment, member: ClusterMember): Promise<void> {
    const machines = this.#machines;
    const defragment = (): void => void this.#defragmentWhileRunning(member);
    switch (moment) {
      case "walWrite":
        return this.#failAt(member, /^write .*\.seg$/, 2);
      case "databaseCommit":
        return this.#failAt(member, /^sync .*\/db$/, 8);
      case "segmentChange":
        return this.#failAt(member, await this.#nextSegmentWrite(member), 3);
      case "segmentPreparation":
        return this.#failAt(member, this.#prng.pick([/\.seg\.tmp$/, /^rename .*\.seg$/]), 6);
      case "election":
        return this.#campaignOnStalledDisk(member);
      case "snapshot":
        return this.#failDuringSnapshot(member);
      case "defragmentation":
        return this.#failAt(member, this.#prng.pick([/^sync .*\.rebuild$/, /^rename .*\/db$/]), 6, defragment);
      case "afterDefragmentation":
        await member.callWithRetry("Maintenance/Defragment");
        return this.#truncatesLog(member);
      case "recovery":
        await this.#failAt(member, /^write .*\.seg$/, 0);
        await this.#cutPower(member);
        return this.#failAt(member, /./, 40, () => machines.launch());
      case "afterKill":
        // The new process reads writes that the old one has not synced, and must not take them for durable.
        await machines.cutPower(member, onlyProcessDies);
        return this.#failAt(member, /./, 40, () => machines.launch());
      case "aheadOfWal":
        return this.#applyAheadOfWal(member);
      case "withdrawn":
        return this.#withdraw(member, this.#prng.pick([/\/wal\//, /\/snap\//]));
      case "shutdown":
        member.member!.signal("SIGTERM");
        await Promise.race([member.member!.exited, delay(this.#prng.below(400))]);
    }
  }

  /** Runs `cause`, and waits until the disk has lost power, up to `skipMax` operations after one that matches `at`. */
  async #failAt(member: ClusterMember, at: RegExp, skipMax: number, cause?: () => void): Promise<void> {
    const disk = this.#machines.diskOf(member);
    await this.#arm(member, at, skipMax);
    cause?.();
    await this.#machines.until(() => disk.loss !== null, `${member.name} reaches ${at.source}`);
  }

  #arm(member: ClusterMember, at: RegExp, skipMax: number): Promise<void> {
    // Around a change of the database, the steady writes to the WAL do not count.
    const counted = /db|rebuild/.test(at.source) ? /\/snap\// : /./;
    const skip = this.#prng.below(skipMax + 1);
    return this.#machines.diskOf(member).arm({ at, counted, skip, survival: this.#survival() });
  }

  /** Retries for as long as the process runs, because a member that has just restarted may reject the call. */
  async #defragmentWhileRunning(member: ClusterMember): Promise<void> {
    let isRunning = true;
    void member.member!.exited.then(() => (isRunning = false));
    const isDone = async (): Promise<boolean> =>
      !isRunning || (await member.call("Maintenance/Defragment").catch(() => null)) !== null;
    while (!(await isDone())) await delay(100);
  }

  /** Returns a pattern for writes to the newest WAL segment, which is normally the spare one, or to its successor. */
  async #nextSegmentWrite({ dataDir }: ClusterMember): Promise<RegExp> {
    const names = (await readdir(join(dataDir, "member", "wal"))).filter((name) => name.endsWith(".seg"));
    const newest = Math.max(...names.map((name) => Number.parseInt(name, 16)));
    return new RegExp(`^write .*/0+(${newest.toString(16)}|${(newest + 1).toString(16)})-.*\\.seg$`);
  }

  /** Makes the member a candidate whose peers can vote for it before its own term is durable. */
  async #campaignOnStalledDisk(member: ClusterMember): Promise<void> {
    const leader = await this.#machines.cluster.leader();
    const { header, raftTerm } = await member.callWithRetry("Maintenance/Status");
    const targetID = (header as JsonObject)["member_id"]!;
    await this.#configure(member, stalledDisk);
    void leader.call("Maintenance/MoveLeader", { targetID }).catch(() => {});
    // The leader abandons the transfer if the member does not catch up in time.
    const endMs = performance.now() + 2000;
    const hasEnded = async (): Promise<boolean> =>
      performance.now() > endMs || (await leader.callWithRetry("Maintenance/Status"))["raftTerm"] !== raftTerm;
    await this.#machines.until(hasEnded, "an election begins");
    await delay(this.#prng.below(300));
  }

  /** Stalls only the WAL, and waits until the member has acknowledged a write that its own disk does not have. */
  async #applyAheadOfWal(member: ClusterMember): Promise<void> {
    // An attempt fails if the member needs a snapshot, which it cannot install without its WAL.
    const isAcknowledged = async (): Promise<boolean> => {
      await this.#stall(member, /\/wal\//);
      return callAt(member.clientPort, "Lease/LeaseGrant", lease, { "grpc-timeout": "2S" }).then(Boolean, () => false);
    };
    await this.#machines.until(isAcknowledged, `${member.name} applies an entry ahead of its WAL`);
  }

  /** Lets the member catch up, and then stalls the syncs of some paths. */
  async #stall(member: ClusterMember, stalledSyncs: RegExp): Promise<void> {
    await this.#configure(member, slowDisk);
    await member.callWithRetry("Lease/LeaseGrant", lease);
    await this.#configure(member, { ...slowDisk, stalledSyncs });
  }

  async #withdraw(member: ClusterMember, stalledSyncs: RegExp): Promise<void> {
    await this.#stall(member, stalledSyncs);
    const isWithdrawn = (): boolean =>
      member.member!.log.findLast((line) => /(withdrew from|returned to) service/.test(line))?.includes("-stalled") ===
      true;
    await this.#machines.until(isWithdrawn, `${member.name} withdraws`);
    await this.writes(20);
  }

  async #failDuringSnapshot(member: ClusterMember): Promise<void> {
    const machines = this.#machines;
    const disk = machines.diskOf(member);
    // A received LMDB file is linked as db.rebuild. For a bbolt file, a new database is renamed to that path.
    const at = this.#prng.pick([/^rename .*\.snap\.db$/, /^(create|rename) .*\.rebuild$/, /^rename .*\/db$/]);
    // An attempt fails if the leader has retained its log, as it does for a member that recently needed a snapshot.
    const followsLog = (): boolean => truncationsOf(member) >= truncationsAwaited;
    const attempt = async (): Promise<boolean> => {
      await this.#cutPower(member);
      await this.writes(20);
      // Any of the other members may be the leader when this one returns.
      const others = machines.cluster.members.filter((each) => each !== member);
      await Promise.all(others.map((each) => this.#truncatesLog(each)));
      await this.#arm(member, at, 8);
      machines.launch();
      await machines.until(() => disk.loss !== null || followsLog(), `${member.name} reaches ${at.source}`);
      return disk.loss !== null;
    };
    await machines.until(attempt, `${member.name} needs a snapshot`);
  }

  /** Waits until the member relies on its database, instead of its WAL, for entries that are written from now on. */
  #truncatesLog(member: ClusterMember): Promise<void> {
    const goal = truncationsOf(member) + truncationsAwaited;
    return this.#machines.until(() => truncationsOf(member) >= goal, `${member.name} truncates its Raft log`);
  }

  async #cutPower(member: ClusterMember): Promise<void> {
    const { counts } = await this.#machines.cutPower(member, this.#survival());
    for (const [name, count] of Object.entries({ powerLosses: 1, ...counts }))
      this.stats[name] = (this.stats[name] ?? 0) + count;
    await this.#configure(member, slowDisk);
  }

  #configure(member: ClusterMember, speed: DiskSettings): Promise<void> {
    return this.#machines.diskOf(member).configure({ ...speed, ignoredSyncs: this.#options.ignoredSyncs });
  }

  #survival(): Survival {
    return this.#options.survival ?? randomSurvival(this.#prng);
  }
}

/** Runs all rounds under load. Returns statistics to print, and throws if a guarantee was violated. */
export async function runPowerLosses(options: PowerLossOptions): Promise<Readonly<Record<string, number>>> {
  const { seed, commands, rounds, log } = options;
  const program = await clientv3Program();
  assert.ok(program !== null, "Go is missing");
  const machines = await VolatileCluster.start(commands, flags, seed);
  const { cluster } = machines;
  try {
    const library = new Clientv3Calls(
      program,
      cluster.members.map(({ clientPort }) => clientPort),
    );
    const checker = new ConsistencyChecker(cluster, {
      seed,
      workers: 16,
      pauseMsMax: 20,
      largeBytesMax: 40_000,
      library,
    });
    const injector = new PowerLossInjector(machines, library, options);
    for (const [i, moment] of rounds.entries()) await injector.round(moment, 1 + ((seed + i) % commands.length));
    await injector.writes(20);
    return { ...(await checker.finish()), clientv3Writes: library.acknowledgedWrites, ...injector.stats };
  } catch (error) {
    for (const { name, member } of cluster.members)
      log(`last log lines of ${name}:\n${member?.log.slice(-logLinesShown).join("\n")}`);
    throw error;
  } finally {
    await machines.stop();
  }
}
