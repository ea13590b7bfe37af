/** A cluster under test. All members run the same implementation, each as a separate process on this machine. */
import { mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { Cluster, freePorts, type ClusterMember } from "../../test/support/index.js";
import { issueCertificates, listenFlag, type Certificates } from "./certificates.js";
import { DelayedNetwork } from "./delayed-network.js";
import { SystemUnderTest, type Implementation, type Destination, type Target } from "./system-under-test.js";

interface ClusterSettings {
  readonly members: number;
  readonly dir: string;
  readonly flags?: readonly string[];
  /** Use mutual TLS between the members and for the load. */
  readonly hasTls?: boolean;
  /** Round-trip time that is added between the members. */
  readonly peerRttMs?: number;
  /** Called for each member before it starts, for example to mount its disk. */
  readonly prepare?: (member: ClusterMember) => Promise<unknown>;
}

interface ClusterTls extends Certificates {
  readonly dir: string;
  /** The TLS client port of each member, in the order of the cluster's members. */
  readonly ports: readonly number[];
}

export class ServerCluster extends SystemUnderTest {
  readonly implementation: Implementation;
  readonly cluster: Cluster;
  readonly #tls: ClusterTls | null;
  readonly #network: DelayedNetwork | null;
  #leader: ClusterMember;

  private constructor(
    implementation: Implementation,
    cluster: Cluster,
    leader: ClusterMember,
    tls: ClusterTls | null,
    network: DelayedNetwork | null,
  ) {
    super();
    this.implementation = implementation;
    this.cluster = cluster;
    this.#leader = leader;
    this.#tls = tls;
    this.#network = network;
  }

  static async start(
    implementation: Implementation,
    { members, dir, flags = [], hasTls = false, peerRttMs = 0, prepare }: ClusterSettings,
  ): Promise<ServerCluster> {
    const commands = Array.from({ length: members }, () => implementation.command);
    const tls = hasTls ? await prepareTls(dir, members) : null;
    const network = peerRttMs > 0 ? new DelayedNetwork(peerRttMs) : null;
    let cluster: Cluster | undefined;
    try {
      cluster = await Cluster.start(commands, [...flags, ...(tls?.flags ?? [])], {
        parent: dir,
        ...(prepare && { prepare }),
        ...(network !== null && { network }),
        peerScheme: hasTls ? "https" : "http",
        founderFlags: ({ clientPort }, i) =>
          tls === null ? [] : [listenFlag({ clientPort, securePort: tls.ports[i]! })],
      });
      return new ServerCluster(implementation, cluster, await cluster.leader(), tls, network);
    } catch (error) {
      await cluster?.stop();
      if (tls !== null) rmSync(tls.dir, { recursive: true, force: true });
      throw error;
    }
  }

  get name(): string {
    return this.implementation.name;
  }

  get port(): number {
    return this.#leader.clientPort;
  }

  get pids(): readonly number[] {
    return this.cluster.members.flatMap(({ member }) => member?.pid ?? []);
  }

  async leader(): Promise<ClusterMember> {
    return (this.#leader = await this.cluster.leader());
  }

  /** Returns the total size of the leader's WAL files. */
  walMiB(): number {
    const dir = join(this.#leader.member!.options.dataDir, "member", "wal");
    const sizes = readdirSync(dir).map((name) => statSync(join(dir, name)).size);
    return sizes.reduce((sum, size) => sum + size, 0) / 2 ** 20;
  }

  /** Selects the members to load. The CPU time of all members is counted, wherever the requests go. */
  async target(destination: Destination): Promise<Target> {
    const leader = await this.leader();
    const { members } = this.cluster;
    const loaded =
      destination === "all"
        ? members
        : members.filter((each) => (each === leader) === (destination === "leader")).slice(0, 1);
    const ports = loaded.map((each) => this.#tls?.ports[members.indexOf(each)] ?? each.clientPort);
    const address = ports.map((port) => `127.0.0.1:${port}`).join();
    const relayPids = this.#network?.pids ?? [];
    return { address, pids: this.pids, relayPids, ...(this.#tls !== null && { tls: this.#tls.client }) };
  }

  /** Checks that all members have the same data. */
  async check(): Promise<void> {
    const hashes = await this.cluster.hashes(String(await this.revision()));
    if (new Set(hashes).size > 1) throw new Error(`${this.name}: members differ: ${hashes.join(", ")}`);
  }

  async stop(): Promise<void> {
    await Promise.all(this.cluster.members.flatMap(({ member }) => member?.stop() ?? []));
    await this.discard();
  }

  async discard(): Promise<void> {
    await this.cluster.stop();
    if (this.#tls !== null) rmSync(this.#tls.dir, { recursive: true, force: true });
  }
}

async function prepareTls(parent: string, members: number): Promise<ClusterTls> {
  const ports = await freePorts(members);
  const dir = mkdtempSync(join(parent, "etcd-ts-bench-pki-"));
  return { ...issueCertificates(dir), dir, ports };
}
