/** A cluster under test. All members run the same implementation, each as a separate process on this machine. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { Cluster, type ClusterMember } from "../../test/support/index.js";
import { SystemUnderTest, type Implementation, type Destination, type Target } from "./system-under-test.js";

export class ServerCluster extends SystemUnderTest {
  readonly implementation: Implementation;
  readonly cluster: Cluster;
  #leader: ClusterMember;

  private constructor(implementation: Implementation, cluster: Cluster, leader: ClusterMember) {
    super();
    this.implementation = implementation;
    this.cluster = cluster;
    this.#leader = leader;
  }

  static async start(
    implementation: Implementation,
    { members, dir, flags = [] }: { members: number; dir: string; flags?: readonly string[] },
  ): Promise<ServerCluster> {
    const commands = Array.from({ length: members }, () => implementation.command);
    const cluster = await Cluster.start(commands, flags, { parent: dir });
    try {
      return new ServerCluster(implementation, cluster, await cluster.leader());
    } catch (error) {
      await cluster.stop();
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
    return { address: loaded.map(({ clientPort }) => `127.0.0.1:${clientPort}`).join(), pids: this.pids };
  }

  /** Checks that all members have the same data. */
  async check(): Promise<void> {
    const hashes = await this.cluster.hashes(String(await this.revision()));
    if (new Set(hashes).size > 1) throw new Error(`${this.name}: members differ: ${hashes.join(", ")}`);
  }

  async stop(): Promise<void> {
    await Promise.all(this.cluster.members.flatMap(({ member }) => member?.stop() ?? []));
    await this.cluster.stop();
  }

  discard(): Promise<void> {
    return this.cluster.stop();
  }
}
