/**
 * Injects machine faults into a cluster under load, in an order determined by the seed. Members are killed, paused,
 * stopped, replaced, partitioned in one or both directions, and given slow, full or failing disks. Each fault is then
 * repaired, and the cluster must accept writes again. At the end, `ConsistencyChecker` verifies what the clients saw.
 */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import {
  Cluster,
  failInCi,
  FaultyNetwork,
  hasStrace,
  Prng,
  until,
  type ClusterMember,
  type JsonObject,
  type Member,
} from "../../support/index.js";
import { ConsistencyChecker } from "./consistency-checker.js";
import { LibraryCalls } from "./library-calls.js";

interface RunOptions {
  readonly seed: number;
  /** The command that starts each member. */
  readonly commands: readonly (readonly string[])[];
  /** Number of writes before the first step. Default: 0. */
  readonly initialWrites?: number;
  /** Called with a description of each step, for reports. */
  readonly log: (line: string) => void;
}

/** Does something to the cluster, leaves all members running, and returns a description. */
export type Step = (injector: FaultInjector) => Promise<string>;

type Statistics = Readonly<Record<string, number>>;

/**
 * Relative weight of each fault. `cutOff` drops a member's traffic in both directions, `deafen` only incoming and
 * `silence` only outgoing. `refuse` makes its peer port refuse connections.
 */
const faults = {
  kill: 4,
  killAll: 1,
  restart: 2,
  pause: 4,
  cutOff: 3,
  deafen: 2,
  silence: 2,
  refuse: 3,
  split: 1,
  delay: 2,
  slowDisk: 2,
  failingDisk: 1,
  fullDisk: 1,
  replace: 2,
  moveLeader: 2,
} as const;

type Fault = keyof typeof faults;

/** Number of log lines shown per member after a failure. */
const logLinesShown = 40;

const megabytesAfterRepair = 1_000;

/** Keeps the Raft log short, so that members that were down often need a snapshot. */
export const shortLogFlags = ["--snapshot-count=200", "--snapshot-catchup-entries=50"];

/** Wraps `command` in strace. With -D the member remains the spawned process, and strace runs as its grandchild. */
export const underStrace = (command: readonly string[], ...injected: readonly string[]): readonly string[] => {
  const calls = "trace=fdatasync,fsync,msync";
  return ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", "/dev/null", "-e", calls, ...injected, ...command];
};

class FaultInjector {
  readonly #cluster: Cluster;
  readonly #network: FaultyNetwork;
  readonly #prng: Prng;
  readonly #founders: readonly ClusterMember[];
  readonly #commands = new Map<ClusterMember, readonly string[]>();

  constructor(cluster: Cluster, network: FaultyNetwork, { seed, commands }: RunOptions) {
    this.#cluster = cluster;
    this.#network = network;
    this.#prng = new Prng(seed ^ 0x5eed);
    this.#founders = [...cluster.members];
    for (const [i, member] of cluster.members.entries()) this.#commands.set(member, commands[i]!);
  }

  /** Injects one fault for a while, then repairs it. Returns its description. `weights` overrides those of `faults`. */
  async next(weights: Partial<Record<Fault, number>> = {}): Promise<string> {
    const prng = this.#prng;
    const fault = prng.weighted({ ...faults, ...weights });
    const targets = this.#targetsOf(fault);
    const leader = prng.oneIn(2) ? await this.#leader() : null;
    const member = targets.find((each) => each === leader) ?? prng.pick(targets);
    const durationMs = prng.pick([300, 1500, 1500, 4000]);
    await this.#run(fault, member, durationMs);
    return `${fault} ${member.name}${member === leader ? " (leader)" : ""} ${durationMs} ms`;
  }

  /** Stops or kills the member at `index`, and restarts it with another program, which later restarts also use. */
  async upgrade(index: number, command: readonly string[]): Promise<string> {
    const member = this.#cluster.members[index]!;
    const id = await member.id();
    const end = this.#prng.pick(["stop", "kill"] as const);
    // After the longer time, the member usually needs a snapshot.
    const downMs = this.#prng.pick([0, 4000]);
    this.#commands.set(member, command);
    await this.#restartAfter([member], (running) => running[end](), downMs);
    assert.equal(await member.id(), id, "the member keeps its ID");
    return `${end} ${member.name} and upgrade it after ${downMs} ms`;
  }

  async add(command: readonly string[]): Promise<string> {
    const added = await this.#cluster.add(command, { isLearner: this.#prng.oneIn(2) });
    this.#commands.set(added, command);
    return `add ${added.name}`;
  }

  /** The client library knows only the initial members, so the last of them is never replaced. */
  #targetsOf(fault: Fault): readonly ClusterMember[] {
    const { members } = this.#cluster;
    const added = members.filter((member) => !this.#founders.includes(member));
    return fault === "replace" && added.length === members.length - 1 ? added : members;
  }

  async #run(fault: Fault, member: ClusterMember, durationMs: number): Promise<void> {
    switch (fault) {
      case "kill":
        return this.#restartAfter([member], (running) => running.kill(), durationMs);
      case "killAll":
        return this.#restartAfter(this.#cluster.members, (running) => running.kill(), durationMs);
      case "restart":
        return this.#restartAfter([member], (running) => running.stop(), 0);
      case "pause": {
        member.member!.signal("SIGSTOP");
        await delay(durationMs);
        member.member!.signal("SIGCONT");
        return;
      }
      case "cutOff":
      case "deafen":
      case "silence":
      case "split":
      case "delay":
        return this.#disruptNetwork(fault, member, durationMs);
      case "refuse":
        return this.#network.refuseConnections(member.peerUrl, () => delay(durationMs));
      case "slowDisk":
        return this.#disruptDisk(member, "inject=fdatasync,fsync,msync:delay_enter=150000", durationMs);
      case "failingDisk":
        return this.#disruptDisk(member, "inject=fdatasync:error=EIO:when=40+", durationMs);
      case "fullDisk":
        return this.#fillDisk();
      case "replace": {
        const command = this.#commands.get(member)!;
        // A member that lost its disk is removed before its replacement is added; one that is being moved is removed
        // afterwards.
        if (this.#prng.oneIn(2)) await this.#cluster.remove(member);
        await this.add(command);
        if (this.#cluster.members.includes(member)) await this.#cluster.remove(member);
        return;
      }
      case "moveLeader": {
        const leader = await this.#leader();
        if (leader === null || leader === member) return;
        // It may have lost leadership by now.
        await leader.call("Maintenance/MoveLeader", { targetID: await member.id() }).catch(() => {});
        return;
      }
    }
  }

  /** Stops the members' processes with `end`, and starts them again after `ms`. */
  async #restartAfter(
    members: readonly ClusterMember[],
    end: (running: Member) => Promise<unknown>,
    ms: number,
  ): Promise<void> {
    const running = members.map(({ member }) => member!);
    for (const member of members) member.member = null;
    await Promise.all(running.map(end));
    await delay(ms);
    await Promise.all(members.map((member) => member.launch(this.#commands.get(member)!, "").ready()));
  }

  async #disruptNetwork(
    fault: "cutOff" | "deafen" | "silence" | "split" | "delay",
    member: ClusterMember,
    durationMs: number,
  ): Promise<void> {
    const all = this.#cluster.members;
    const others = all.filter((each) => each !== member);
    const isInFirstHalf = (each: ClusterMember): boolean => all.indexOf(each) % 2 === 0;
    if (fault === "delay") this.#network.delayMs = this.#prng.between(10, 150);
    else if (fault === "split") {
      for (const from of all)
        for (const to of all)
          if (isInFirstHalf(from) !== isInFirstHalf(to)) this.#network.cut(from.peerUrl, to.peerUrl);
    } else {
      for (const other of others) {
        if (fault !== "silence") this.#network.cut(other.peerUrl, member.peerUrl);
        if (fault !== "deafen") this.#network.cut(member.peerUrl, other.peerUrl);
      }
    }
    await delay(durationMs);
    this.#network.heal();
  }

  /** Restarts a member with a slow or failing disk, and then again with a healthy one. */
  async #disruptDisk(member: ClusterMember, injection: string, durationMs: number): Promise<void> {
    const command = this.#commands.get(member)!;
    if (!hasStrace) return failInCi("strace is missing");
    await member.member!.kill();
    const disturbed = member.launch(underStrace(command, "-e", injection), "");
    // With a failing disk it may exit before it is ready.
    await disturbed.ready().catch(() => {});
    await Promise.race([disturbed.exited, delay(durationMs)]);
    await this.#restartAfter([member], (running) => running.kill(), 0);
  }

  /** Fills a member's disk under load, if some member has its own disk, and frees space once the member has noticed. */
  async #fillDisk(): Promise<void> {
    const member = this.#cluster.members.find(({ disk }) => disk !== null);
    if (member === undefined) return;
    const running = member.member!;
    let hasExited = false;
    void running.exited.then(() => (hasExited = true));
    const id = await member.id();
    const reports = (): readonly string[] => running.log.filter((line) => line.includes('"reason":"disk-full"'));
    const lastReport = reports().at(-1);
    running.signal("SIGSTOP");
    member.disk!.fill();
    running.signal("SIGCONT");
    // If the disk fills up in the middle of a write, the member exits.
    await until(
      async () => hasExited || reports().at(-1) !== lastReport || (await this.#isOutOfSpace(id)),
      `${member.name} notices its full disk`,
    );
    member.disk!.resize(megabytesAfterRepair);
    if (hasExited) await this.#restartAfter([member], () => running.exited, 0);
    await until(async () => !(await this.#isOutOfSpace(id)), `${member.name} has free space again`);
    await member.callWithRetry("Maintenance/Alarm");
  }

  async #isOutOfSpace(memberID: string): Promise<boolean> {
    const { alarms } = await this.#cluster.members.at(-1)!.callWithRetry("Maintenance/Alarm");
    return ((alarms ?? []) as JsonObject[]).some((each) => each["memberID"] === memberID);
  }

  /** Returns the member that currently reports itself as leader, or null if none does. */
  async #leader(): Promise<ClusterMember | null> {
    const statuses = await Promise.all(this.#cluster.members.map((member) => member.status().catch(() => null)));
    const leads = (i: number): boolean => {
      const header = statuses[i]?.["header"] as { member_id?: string } | undefined;
      return header?.member_id !== undefined && header.member_id === statuses[i]!["leader"];
    };
    return this.#cluster.members.find((_member, i) => leads(i)) ?? null;
  }
}

/** Injects `options.rounds` faults under load. */
export function runFaults(options: RunOptions & { readonly rounds: number }): Promise<Statistics> {
  const commands = options.commands.map((command) => [...command, ...shortLogFlags]);
  const steps = Array.from({ length: options.rounds }, (): Step => (injector) => injector.next());
  return runSteps({ ...options, commands }, steps);
}

/** Runs the steps under load. Returns statistics to print, and throws if a guarantee was violated. */
export async function runSteps(options: RunOptions, steps: readonly Step[]): Promise<Statistics> {
  const network = new FaultyNetwork();
  const cluster = await Cluster.start(options.commands, [], { network, hasSmallDisk: true });
  try {
    const library = new LibraryCalls(cluster.members.map(({ clientPort }) => clientPort));
    const checker = new ConsistencyChecker(cluster, { seed: options.seed, workers: 12, pauseMsMax: 30, library });
    const injector = new FaultInjector(cluster, network, options);
    await checker.load.progress(options.initialWrites ?? 0, "before the first step");
    for (const step of steps) {
      const what = await step(injector);
      const healed = performance.now();
      await checker.load.progress(30, `after ${what}`);
      options.log(`${what}; 30 writes completed ${Math.round(performance.now() - healed)} ms later`);
    }
    return await checker.finish();
  } catch (error) {
    for (const { name, member } of cluster.members)
      options.log(`last log lines of ${name}:\n${member?.log.slice(-logLinesShown).join("\n")}`);
    throw error;
  } finally {
    await cluster.stop();
  }
}
