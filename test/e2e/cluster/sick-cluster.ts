/** A cluster of three in which one member's disk or network can be made slow, stalled or partitioned. */
import { randomBytes } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import {
  base64,
  connectionOwner,
  FaultyNetwork,
  type Cluster,
  type ClusterMember,
  type JsonObject,
} from "../../support/index.js";
import { VolatileCluster } from "../power-loss/volatile-cluster.js";
import type { DiskSettings } from "../power-loss/volatile-disk.js";

export interface Sickness {
  readonly title: string;
  readonly isLeader?: boolean;
  readonly disk?: DiskSettings;
  /** The peers that the member cannot reach, in either direction. */
  readonly cutFrom?: "leader" | "all";
  /** If set, large writes through the leader use up the member's memory for changes within this time. */
  readonly burstMs?: number;
}

/** The size from which a member has its full buffers. */
const volumeBytes = 2 * 1024 ** 3;
const slow: DiskSettings = { syncMsMin: 300, syncMsMax: 300 };
const stalled: DiskSettings = { stalledSyncs: /./ };

export const sicknesses = {
  slowFollower: { title: "follower's fsync takes 300 ms", disk: slow },
  slowLeader: { title: "leader's fsync takes 300 ms", disk: slow, isLeader: true },
  stalledFollower: { title: "follower's disk stalls", disk: stalled },
  stalledDatabase: { title: "follower's database stalls", disk: { stalledSyncs: /\/snap\// } },
  stalledLeader: { title: "leader's disk stalls", disk: stalled, isLeader: true },
  outlastingStall: { title: "stall uses up the memory", disk: stalled, burstMs: 16_000 },
  cutOff: { title: "follower cannot reach the leader", cutFrom: "leader" },
  isolated: { title: "follower is isolated", cutFrom: "all" },
} as const satisfies Record<string, Sickness>;

/** The size of a burst. It exceeds a WAL segment, and the 64 MiB for a stalled disk's changes. */
const burstBytes = 80 << 20;
/** The size of the values that accompany a sickness. On two cores, values of 1 MiB delay requests without any fault. */
const backgroundValueBytes = 128 << 10;
const burstWriters = 4;

/** Spreads large writes over `durationMs`, or longer if the cluster is slow. A write that fails is not repeated. */
export async function writeBurst(
  put: (request: JsonObject) => Promise<unknown>,
  durationMs: number,
  valueBytes = 1 << 20,
): Promise<void> {
  const value = randomBytes(valueBytes).toString("base64");
  const burstWrites = burstBytes / valueBytes;
  const startMs = performance.now();
  const writer = async (first: number): Promise<void> => {
    for (let i = first; i < burstWrites; i += burstWriters) {
      await delay(Math.max(0, startMs + (i * durationMs) / burstWrites - performance.now()));
      await put({ key: base64(`burst/${i}`), value }).catch(() => {});
    }
  };
  await Promise.all(Array.from({ length: burstWriters }, (_, first) => writer(first)));
}

export class SickCluster {
  readonly cluster: Cluster;
  readonly #machines: VolatileCluster;
  readonly #network: FaultyNetwork;

  private constructor(machines: VolatileCluster, network: FaultyNetwork) {
    this.cluster = machines.cluster;
    this.#machines = machines;
    this.#network = network;
    // etcd forwards lease calls without naming itself.
    network.senderOf = (...ports) => {
      const urls = new Map(this.cluster.members.map(({ member, peerUrl }) => [member?.pid ?? 0, peerUrl]));
      const pid = connectionOwner([...urls.keys()], ...ports);
      return pid === undefined ? "" : urls.get(pid)!;
    };
  }

  static async start(
    command: readonly string[],
    flags: readonly string[],
    options: Parameters<typeof Cluster.start>[2] = {},
  ): Promise<SickCluster> {
    const network = new FaultyNetwork();
    return new SickCluster(
      await VolatileCluster.start([command, command, command], flags, 1, { ...options, network, volumeBytes }),
      network,
    );
  }

  /** Makes `member` the leader or a follower, as the sickness requires, and then injects it. */
  async inject(member: ClusterMember, { isLeader = false, disk = {}, cutFrom, burstMs }: Sickness): Promise<void> {
    const peers = this.cluster.members.filter((each) => each !== member);
    const leader = isLeader ? member : peers[0]!;
    await this.cluster.moveLeader(leader);
    await this.configureDisk(member, disk);
    if (cutFrom !== undefined) this.cut(member, { leader: [leader], all: peers }[cutFrom]);
    // The writes continue in the background. After `stop` they fail at once.
    if (burstMs !== undefined)
      void writeBurst((request) => leader.call("KV/Put", request), burstMs, backgroundValueBytes);
  }

  configureDisk(member: ClusterMember, settings: DiskSettings): Promise<void> {
    return this.#machines.diskOf(member).configure(settings);
  }

  /** Blocks the traffic between `member` and `peers`, in both directions. */
  cut(member: ClusterMember, peers: readonly ClusterMember[]): void {
    for (const { peerUrl } of peers) {
      this.#network.cut(member.peerUrl, peerUrl);
      this.#network.cut(peerUrl, member.peerUrl);
    }
  }

  healNetwork(): void {
    this.#network.heal();
  }

  async repair(member: ClusterMember): Promise<void> {
    this.healNetwork();
    await this.configureDisk(member, {});
  }

  stop(): Promise<void> {
    return this.#machines.stop();
  }
}
