/** A cluster of real processes on this machine, of ours, of etcd's or of both, which may grow and shrink. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { callAt } from "./call.js";
import { freePorts, Member, temporaryDir } from "./member.js";
import type { JsonObject } from "./proto.js";
import { SmallDisk } from "./small-disk.js";
import { until } from "./until.js";

/** Enough for whatever a test writes, until it makes the disk smaller. */
const diskMegabytes = 1_000;

type Command = readonly string[];

/** Something between the members, such as `FaultyNetwork`. */
interface Network {
  /** Accepts connections at the peer URL, and passes them on to the port at which the member listens. */
  listen(url: string, port: number): Promise<void>;
  close(): void;
}

/** What all members of a cluster have in common. */
interface SharedSettings {
  readonly flags: readonly string[];
  readonly scheme: "http" | "https";
  readonly domain: string | undefined;
}

/** For clusters whose leader changes only on purpose: one on a machine that is busy elsewhere may be silent for seconds. */
export const stableLeaderFlags: readonly string[] = ["--election-timeout=5000"];

/** One place in the cluster: who serves there may end and start again. */
export class ClusterMember {
  readonly name: string;
  readonly peerUrl: string;
  readonly clientPort: number;
  readonly dataDir: string;
  readonly #listenUrl: string;
  readonly #flags: readonly string[];
  /** What the last process here was started with. */
  #launched: Parameters<ClusterMember["launch"]> | null = null;
  member: Member | null = null;
  /** On which it keeps its data, if it has one of its own. */
  disk: SmallDisk | null = null;

  /** Others reach it at the first peer port, and it listens at the last one: something may lie between. */
  constructor(
    name: string,
    [clientPort, ...peerPorts]: readonly [number, number, ...number[]],
    dir: string,
    { flags, scheme, domain }: SharedSettings,
  ) {
    this.name = name;
    this.clientPort = clientPort;
    this.peerUrl = `${scheme}://${domain === undefined ? "127.0.0.1" : `${name}.${domain}`}:${peerPorts[0]}`;
    this.#listenUrl = `${scheme}://127.0.0.1:${peerPorts.at(-1)}`;
    this.dataDir = join(dir, name);
    this.#flags = flags;
  }

  /** Starts a process there; `ready` tells when it serves. */
  launch(
    command: Command,
    initialCluster: string,
    state: "new" | "existing" = "new",
    flags: readonly string[] = [],
  ): Member {
    this.#launched = [command, initialCluster, state];
    const client = `http://127.0.0.1:${this.clientPort}`;
    const args = {
      name: this.name,
      "data-dir": this.dataDir,
      "listen-client-urls": client,
      "advertise-client-urls": client,
      "listen-peer-urls": this.#listenUrl,
      "initial-advertise-peer-urls": this.peerUrl,
      "initial-cluster": initialCluster,
      "initial-cluster-state": state,
    };
    const options = { command, dataDir: this.dataDir, clientPort: this.clientPort, peerPort: 0 };
    const base = Object.entries(args).map(([name, value]) => `--${name}=${value}`);
    this.member = Member.launchBare(options, [...base, ...this.#flags, ...flags]);
    return this.member;
  }

  /** Starts a process there as the last one, which has ended. */
  relaunch(): Member {
    return this.launch(...this.#launched!);
  }

  call(path: string, request: JsonObject = {}): Promise<JsonObject> {
    return callAt(this.clientPort, path, request);
  }

  /** The same for what may be done twice, again until it is answered: a member without a leader, or time, gives calls up. */
  async callWithRetry(path: string, request: JsonObject = {}): Promise<JsonObject> {
    let response: JsonObject = {};
    const tryCall = (): Promise<boolean> =>
      this.call(path, request).then(
        (given) => ((response = given), true),
        () => false,
      );
    await until(tryCall, `${this.name} responds to ${path} ${JSON.stringify(request)}`);
    return response;
  }

  /** ID, leader and so on, as numbers in texts. */
  status(): Promise<JsonObject> {
    return this.call("Maintenance/Status");
  }

  async id(): Promise<string> {
    const { header } = await this.status();
    return String((header as JsonObject)["member_id"]);
  }
}

interface ClusterOptions {
  /** Lies between the members; it is closed with the cluster. */
  readonly network?: Network;
  /** How members reach each other; the flags have the certificates. */
  readonly peerScheme?: "http" | "https";
  /** Peer URLs have the host NAME.DOMAIN instead of 127.0.0.1. The test provides the DNS server. */
  readonly peerDomain?: string;
  /** Where the folder of all members is made. */
  readonly parent?: string;
  /** Called for each founder before it starts, such as to give it data. */
  readonly prepare?: (founder: ClusterMember) => Promise<unknown>;
  /** The first founder gets a disk of its own, so that it can run full: where the machine lets us mount one. */
  readonly hasSmallDisk?: boolean;
}

export class Cluster {
  readonly members: ClusterMember[] = [];
  readonly #cleanups: (() => void)[] = [];
  #disk: SmallDisk | null = null;
  readonly #network: Network | undefined;
  readonly #dir: { readonly path: string; remove(): Promise<void> };
  readonly #settings: SharedSettings;

  private constructor(
    dir: { readonly path: string; remove(): Promise<void> },
    flags: readonly string[],
    { network, peerScheme: scheme = "http", peerDomain: domain }: ClusterOptions,
  ) {
    this.#dir = dir;
    this.#settings = { flags, scheme, domain };
    this.#network = network;
  }

  /** One member for each command; all serve when it resolves. */
  static async start(
    commands: readonly Command[],
    flags: readonly string[] = [],
    options: ClusterOptions = {},
  ): Promise<Cluster> {
    const cluster = new Cluster(await temporaryDir(options.parent), flags, options);
    for (const _ of commands) {
      const founder = await cluster.#allocateMember();
      if (options.hasSmallDisk === true && cluster.members.length === 1) await cluster.#mountSmallDisk(founder);
      await options.prepare?.(founder);
    }
    const all = cluster.#initialCluster();
    const started = cluster.members.map((each, i) => each.launch(commands[i]!, all));
    try {
      await Promise.all(started.map((member) => member.ready()));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Adds a member by the API of the first one, and starts it; it serves, with a vote, when this resolves. */
  async add(command: Command, { isLearner = false } = {}): Promise<ClusterMember> {
    const added = await this.#join(command, isLearner);
    if (isLearner) await this.promote(added, this.members[0]!);
    return added;
  }

  /** Adds a member that serves, without a vote, when this resolves. */
  addLearner(command: Command): Promise<ClusterMember> {
    return this.#join(command, true);
  }

  async #join(command: Command, isLearner: boolean): Promise<ClusterMember> {
    const [first] = this.members as [ClusterMember];
    const added = await this.#allocateMember();
    const isThere = (peers: readonly JsonObject[]): boolean =>
      peers.some(({ peerURLs }) => (peerURLs as string[]).includes(added.peerUrl));
    await this.#changeMembership(first, "MemberAdd", { peerURLs: [added.peerUrl], isLearner }, isThere);
    await added.launch(command, this.#initialCluster(), "existing").ready();
    return added;
  }

  /** Gives a learner its vote, by the API of `by`, as soon as it has caught up. */
  async promote(learner: ClusterMember, by: ClusterMember): Promise<void> {
    const id = await learner.id();
    const isVoter = (peers: readonly JsonObject[]): boolean =>
      peers.some((each) => each["ID"] === id && each["isLearner"] !== true);
    await this.#changeMembership(by, "MemberPromote", { ID: id }, isVoter);
  }

  /** Takes a member out by the API of another, and ends its process. */
  async remove(member: ClusterMember): Promise<void> {
    await this.removeWithoutKilling(member);
    await member.member!.kill();
  }

  /** Takes a member out by the API of another; its process should end by itself. */
  async removeWithoutKilling(member: ClusterMember): Promise<void> {
    const id = await member.id();
    const other = this.members.find((each) => each !== member)!;
    await this.#changeMembership(other, "MemberRemove", { ID: id }, (peers) =>
      peers.every((each) => each["ID"] !== id),
    );
    this.members.splice(this.members.indexOf(member), 1);
  }

  /**
   * Asks for a change of the members until it is done: a cluster whose last change is fresh may say that it is unhealthy,
   * and one without a leader leaves it open what came of the call. A change that meets another one is dropped without an
   * answer, as by etcd: the client's time-out ends the call.
   */
  async #changeMembership(
    at: ClusterMember,
    method: "MemberAdd" | "MemberPromote" | "MemberRemove",
    request: JsonObject,
    isDone: (members: readonly JsonObject[]) => boolean,
  ): Promise<void> {
    let lastError = "";
    const tried = async (): Promise<boolean> => {
      try {
        await callAt(at.clientPort, `Cluster/${method}`, request, { "grpc-timeout": "5S" });
        return true;
      } catch (error) {
        lastError = (error as Error).message;
        const { members } = await at.call("Cluster/MemberList").catch(() => ({ members: [] }));
        return isDone(members as JsonObject[]) && (members as JsonObject[]).length > 0;
      }
    };
    await until(tried, () => `${method}: ${lastError}`);
  }

  /** The one that leads, once all agree on it. */
  async leader(): Promise<ClusterMember> {
    let leader: ClusterMember | undefined;
    await until(async () => {
      const running = this.members.filter(({ member }) => member !== null);
      const statuses = await Promise.all(running.map((each) => each.status().catch(() => null)));
      const leaders = new Set(statuses.map((status) => String(status?.["leader"] ?? 0)));
      const ids = statuses.map((status) => String((status?.["header"] as JsonObject | undefined)?.["member_id"]));
      leader = leaders.size === 1 ? running[ids.indexOf([...leaders][0]!)] : undefined;
      return leader !== undefined;
    }, "all members agree on a leader");
    return leader!;
  }

  /** Has `to` lead. Somebody else may come to lead meanwhile, and is asked then. */
  async moveLeader(to: ClusterMember): Promise<void> {
    const targetID = await to.id();
    const leads = async (): Promise<boolean> => {
      const leader = await this.leader();
      if (leader === to) return true;
      await leader.call("Maintenance/MoveLeader", { targetID }).catch((error: Error) => {
        if (!/not leader|leader changed|timed out/.test(error.message)) throw error;
      });
      return false;
    };
    await until(leads, `${to.name} is leader`);
  }

  /** HashKV of each member at `revision`, once all have applied it. */
  async hashes(revision: string): Promise<readonly string[]> {
    const responses = this.members.map((each) => each.callWithRetry("Maintenance/HashKV", { revision }));
    return (await Promise.all(responses)).map(({ hash }) => String(hash));
  }

  /** Has `end` called by `stop`, also that of a test that has failed: clients that go on would keep its process. */
  onStop(cleanup: () => void): void {
    this.#cleanups.push(cleanup);
  }

  async stop(): Promise<void> {
    for (const cleanup of this.#cleanups) cleanup();
    for (const { member } of this.members) await member?.kill();
    this.#network?.close();
    this.#disk?.unmount();
    await this.#dir.remove();
  }

  async #allocateMember(): Promise<ClusterMember> {
    const ports = (await freePorts(this.#network === undefined ? 2 : 3)) as [number, number, ...number[]];
    await this.#network?.listen(`http://127.0.0.1:${ports[1]}`, ports[2]!);
    const name = `m${ports[0]}`;
    const member = new ClusterMember(name, ports, this.#dir.path, this.#settings);
    this.members.push(member);
    return member;
  }

  async #mountSmallDisk(founder: ClusterMember): Promise<void> {
    await mkdir(founder.dataDir);
    const disk = SmallDisk.mount(founder.dataDir, diskMegabytes);
    if (typeof disk !== "string") this.#disk = founder.disk = disk;
  }

  #initialCluster(): string {
    return this.members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  }
}
