/** A cluster in which each member has its own `VolatileDisk`. */
import assert from "node:assert/strict";
import { Cluster, until, type ClusterMember } from "../../support/index.js";
import { VolatileDisk, type PowerLoss, type Survival } from "./volatile-disk.js";

export class VolatileCluster {
  readonly cluster: Cluster;
  readonly #disks: ReadonlyMap<ClusterMember, VolatileDisk>;
  /** Describes the first process that has exited by itself or found corruption. */
  #crash: string | undefined;

  private constructor(cluster: Cluster, disks: ReadonlyMap<ClusterMember, VolatileDisk>) {
    this.cluster = cluster;
    this.#disks = disks;
    for (const member of cluster.members) this.#supervise(member);
  }

  static async start(
    commands: readonly (readonly string[])[],
    flags: readonly string[],
    seed: number,
    options: Parameters<typeof Cluster.start>[2] & { readonly volumeBytes?: number } = {},
  ): Promise<VolatileCluster> {
    const disks = new Map<ClusterMember, VolatileDisk>();
    const prepare = async (member: ClusterMember): Promise<unknown> =>
      disks.set(member, await VolatileDisk.mount(member.dataDir, seed + 1000 * disks.size, options.volumeBytes));
    try {
      return new VolatileCluster(await Cluster.start(commands, flags, { ...options, prepare }), disks);
    } catch (error) {
      for (const disk of disks.values()) await disk.unmount();
      throw error;
    }
  }

  diskOf(member: ClusterMember): VolatileDisk {
    return this.#disks.get(member)!;
  }

  /** Cuts the power of a member's machine, and restores it without starting the member. */
  async cutPower(member: ClusterMember, survival: Survival): Promise<PowerLoss> {
    const disk = this.diskOf(member);
    const loss = await disk.cutPower(survival);
    const running = member.member;
    member.member = null;
    await Promise.all([running?.kill(), disk.powerOn()]);
    return loss;
  }

  /** Starts the members that are not running, without waiting for them. */
  launch(): void {
    for (const member of this.cluster.members) {
      if (member.member !== null) continue;
      member.relaunch();
      this.#supervise(member);
    }
  }

  /** Starts the members that are not running, and waits until all serve clients. */
  async recover(): Promise<void> {
    this.launch();
    await Promise.all(this.cluster.members.map(({ member }) => member!.ready()));
  }

  /** Like `until`, but fails as soon as any member has crashed. */
  until(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    return until(() => (this.#crash === undefined ? condition() : assert.fail(this.#crash)), what);
  }

  async stop(): Promise<void> {
    for (const [{ member }, disk] of this.#disks) {
      member?.signal("SIGKILL");
      await disk.unmount();
    }
    await this.cluster.stop();
  }

  #supervise({ name, member }: ClusterMember): void {
    // A repair from a peer would hide the corruption.
    member!.waitForLog("database is corrupt").then(
      (line) => (this.#crash ??= line),
      () => {},
    );
    void member!.exited.then(({ code, signal }) => {
      if (signal === "SIGKILL" || signal === "SIGTERM") return;
      this.#crash ??= `${name} exited (${code ?? signal})\n${member!.log.slice(-5).join("\n")}`;
    });
  }
}
