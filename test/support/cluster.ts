/**
 * A cluster of real processes on this machine. Its members can be etcd-ts, etcd or a mix, and can be added and removed.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { after } from "node:test";
import { temporaryDir, type TemporaryDir } from "../../src/platform/base/temporary-dir.test-support.js";
import { initialClusterOf, memberFlags } from "../../src/testing/member-flags.js";
import { callAt } from "./call.js";
import { freePorts, Member } from "./member.js";
import { base64, type JsonObject } from "./proto.js";
import { SmallDisk } from "./small-disk.js";
import { until } from "./until.js";

/** Initial size of a small disk. It is enough for any test's writes until the test shrinks it. */
const diskMegabytes = 1_000;

type Command = readonly string[];

/** A proxy between the members, such as `FaultyNetwork`. */
interface Network {
  /** Accepts connections at the peer URL and forwards them to the port on which the member listens. */
  listen(url: string, port: number): Promise<void>;
  close(): void;
}

/** Settings common to all members of a cluster. */
interface SharedSettings {
  readonly flags: readonly string[];
  readonly scheme: "http" | "https";
  readonly domain: string | undefined;
}

/** Flags for a cluster whose leader must not change unexpectedly. On a busy machine, a leader may stall for seconds. */
export const stableLeaderFlags: readonly string[] = ["--election-timeout=5000"];

/** A member's name, ports and data directory. Its process can be stopped and restarted. */
export class ClusterMember {
  readonly name: string;
  readonly peerUrl: string;
  readonly clientPort: number;
  readonly dataDir: string;
  readonly #listenUrl: string;
  readonly #flags: readonly string[];
  /** The arguments with which the last process was launched. */
  #launched: [command: Command, initialCluster: string, state: "new" | "existing"] | null = null;
  member: Member | null = null;
  /** The disk that holds the member's data, if it has a dedicated one. */
  disk: SmallDisk | null = null;

  /** Peers dial the first peer port and the member listens on the last, so that a proxy can sit between the two. */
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

  /** Starts a process for this member. Use the result's `ready` to wait until it serves clients. */
  launch(
    command: Command,
    initialCluster: string,
    state: "new" | "existing" = "new",
    flags: readonly string[] = [],
  ): Member {
    this.#launched = [command, initialCluster, state];
    const addresses = memberFlags({
      name: this.name,
      dataDir: this.dataDir,
      listenClientUrl: `http://127.0.0.1:${this.clientPort}`,
      listenPeerUrl: this.#listenUrl,
      advertisePeerUrl: this.peerUrl,
    });
    const options = { command, dataDir: this.dataDir, clientPort: this.clientPort, peerPort: 0 };
    const base = [...addresses, `--initial-cluster=${initialCluster}`, `--initial-cluster-state=${state}`];
    this.member = Member.launchBare(options, [...base, ...this.#flags, ...flags]);
    return this.member;
  }

  /** Starts a new process like the previous one, which must have exited. */
  relaunch(flags: readonly string[] = []): Member {
    return this.launch(...this.#launched!, flags);
  }

  call(path: string, request: JsonObject = {}): Promise<JsonObject> {
    return callAt(this.clientPort, path, request);
  }

  /**
   * Like `call`, but retries until it succeeds, so the request must be idempotent. A member fails calls when it has no
   * leader or times out.
   */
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

  /** Puts a key and returns the revision. */
  async put(key: string, value: string, lease = "0"): Promise<string> {
    const { header } = await this.call("KV/Put", { key: base64(key), value: base64(value), lease });
    return String((header as JsonObject)["revision"]);
  }

  /** Returns the value of a key, or "" if it does not exist. */
  async get(key: string): Promise<string> {
    const { kvs } = await this.call("KV/Range", { key: base64(key) });
    return Buffer.from(String((kvs as JsonObject[])[0]?.["value"] ?? ""), "base64").toString();
  }

  /** Returns the Maintenance/Status response. IDs and other 64-bit numbers are decimal strings. */
  status(): Promise<JsonObject> {
    return this.call("Maintenance/Status");
  }

  async id(): Promise<string> {
    const { header } = await this.status();
    return String((header as JsonObject)["member_id"]);
  }
}

interface ClusterOptions {
  /** A proxy between the members. It is closed with the cluster. */
  readonly network?: Network;
  /** Scheme of the peer URLs. For https, pass the certificates as flags. */
  readonly peerScheme?: "http" | "https";
  /** Peer URLs have the host NAME.DOMAIN instead of 127.0.0.1. The test provides the DNS server. */
  readonly peerDomain?: string;
  /** Directory in which the cluster's temporary directory is created. */
  readonly parent?: string;
  /** Called for each initial member before it starts, for example to populate its data directory. */
  readonly prepare?: (founder: ClusterMember) => Promise<unknown>;
  /** Returns additional flags for the first process of an initial member. */
  readonly founderFlags?: (founder: ClusterMember, index: number) => readonly string[];
  /**
   * Whether the first member gets a dedicated disk that the test can fill. Ignored if the machine does not allow
   * mounting one.
   */
  readonly hasSmallDisk?: boolean;
}

export class Cluster {
  readonly members: ClusterMember[] = [];
  readonly #cleanups: (() => void)[] = [];
  #disk: SmallDisk | null = null;
  readonly #network: Network | undefined;
  readonly #dir: TemporaryDir;
  readonly #settings: SharedSettings;

  private constructor(
    dir: TemporaryDir,
    flags: readonly string[],
    { network, peerScheme: scheme = "http", peerDomain: domain }: ClusterOptions,
  ) {
    this.#dir = dir;
    this.#settings = { flags, scheme, domain };
    this.#network = network;
  }

  /** Starts one member per command, and resolves when all of them serve clients. */
  static async start(
    commands: readonly Command[],
    flags: readonly string[] = [],
    options: ClusterOptions = {},
  ): Promise<Cluster> {
    const cluster = new Cluster(await temporaryDir(options.parent), flags, options);
    for (const _ of commands) {
      const founder = await cluster.allocateMember();
      if (options.hasSmallDisk === true && cluster.members.length === 1) await cluster.#mountSmallDisk(founder);
      await options.prepare?.(founder);
    }
    const all = initialClusterOf(cluster.members);
    const started = cluster.members.map((each, i) =>
      each.launch(commands[i]!, all, "new", options.founderFlags?.(each, i)),
    );
    try {
      await Promise.all(started.map((member) => member.ready()));
    } catch (error) {
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Adds a member through the first member's API and starts it. Resolves when it is serving as a voter. */
  async add(command: Command, { isLearner = false } = {}): Promise<ClusterMember> {
    const added = await this.#join(command, isLearner);
    if (isLearner) await this.promote(added, this.members[0]!);
    return added;
  }

  /** Adds a learner and starts it. Resolves when it is serving. */
  addLearner(command: Command): Promise<ClusterMember> {
    return this.#join(command, true);
  }

  async #join(command: Command, isLearner: boolean): Promise<ClusterMember> {
    const [first] = this.members as [ClusterMember];
    const added = await this.allocateMember();
    const isThere = (peers: readonly JsonObject[]): boolean =>
      peers.some(({ peerURLs }) => (peerURLs as string[]).includes(added.peerUrl));
    await this.#changeMembership(first, "MemberAdd", { peerURLs: [added.peerUrl], isLearner }, isThere);
    await added.launch(command, initialClusterOf(this.members), "existing").ready();
    return added;
  }

  /** Promotes a learner through the API of `by`, as soon as it has caught up. */
  async promote(learner: ClusterMember, by: ClusterMember): Promise<void> {
    const id = await learner.id();
    const isVoter = (peers: readonly JsonObject[]): boolean =>
      peers.some((each) => each["ID"] === id && each["isLearner"] !== true);
    await this.#changeMembership(by, "MemberPromote", { ID: id }, isVoter);
  }

  /** Removes a member through another member's API, and kills its process. */
  async remove(member: ClusterMember): Promise<void> {
    await this.removeWithoutKilling(member);
    await member.member!.kill();
  }

  /** Removes a member through another member's API. Its process is expected to exit by itself. */
  async removeWithoutKilling(member: ClusterMember): Promise<void> {
    const id = await member.id();
    const other = this.members.find((each) => each !== member)!;
    await this.#changeMembership(other, "MemberRemove", { ID: id }, (peers) =>
      peers.every((each) => each["ID"] !== id),
    );
    this.members.splice(this.members.indexOf(member), 1);
  }

  /**
   * Retries a membership change until it has taken effect. A cluster may report itself as unhealthy shortly after a
   * change, and without a leader the outcome of a call is unknown. As in etcd, a change that overlaps another one is
   * dropped without a response, so the call needs a client timeout.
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

  /** Returns the leader, once all running members agree on it. */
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

  /** Transfers leadership to `to`. If a third member becomes leader first, the request is sent to that member. */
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

  /** Returns the log lines in which the members' current processes report a divergence. */
  get divergenceLines(): readonly string[] {
    return this.members.flatMap(({ member }) => member?.log.filter((line) => line.includes("has diverged")) ?? []);
  }

  /** Returns each member's HashKV at `revision`, waiting until all have applied it. */
  async hashes(revision: string): Promise<readonly string[]> {
    const responses = this.members.map((each) => each.callWithRetry("Maintenance/HashKV", { revision }));
    return (await Promise.all(responses)).map(({ hash }) => String(hash));
  }

  /**
   * Registers a function for `stop` to call, even after a failed test. Clients left running would keep the test process
   * alive.
   */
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

  /** Adds a member to `members`, without telling the cluster or starting it. */
  async allocateMember(): Promise<ClusterMember> {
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
}

/** Returns a function like `Cluster.start`, whose clusters are stopped after the last test of the calling file. */
export function clusterStarter(): typeof Cluster.start {
  const started: Cluster[] = [];
  after(() => Promise.all(started.map((cluster) => cluster.stop())));
  return async (...args) => {
    const cluster = await Cluster.start(...args);
    started.push(cluster);
    return cluster;
  };
}
