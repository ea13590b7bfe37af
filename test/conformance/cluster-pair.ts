/**
 * Runs operations against two three-member clusters, one of etcd and one of etcd-ts. The seed chooses the member that
 * receives each call. Before each call, every member has applied all committed entries, so a response depends only on
 * the preceding calls and not on timing.
 */
import {
  Cluster,
  encodeMessage,
  GrpcClient,
  Prng,
  stableLeaderFlags,
  until,
  waitForStorageVersion,
  type ClusterMember,
  type JsonObject,
} from "../support/index.js";
import { compareOutcomes, type Difference } from "./compare.js";
import { OutcomeNormalizer } from "./outcome-normalizer.js";
import type { Operation, Outcome, RequestOperation } from "./operation.js";
import { Target } from "./runner.js";
import type { ComparedPair } from "./session.js";

const size = 3;

const read = encodeMessage("etcdserverpb.RangeRequest", { key: "eA==" });

/** One member and the clients connected to it. */
interface Endpoint {
  readonly id: string;
  readonly member: ClusterMember;
  readonly target: Target;
  readonly client: GrpcClient;
}

const idOf = (status: JsonObject): string => String((status["header"] as JsonObject)["member_id"]);

class ComparedCluster {
  readonly #cluster: Cluster;
  /** Sorted by member ID, which is the order that MemberList uses. */
  #endpoints: readonly Endpoint[] = [];
  #normalizer!: OutcomeNormalizer;
  #term = "";

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  static async start(command: readonly string[], leaderIndex: number): Promise<ComparedCluster> {
    const side = new ComparedCluster(
      await Cluster.start(
        Array.from({ length: size }, () => command),
        // Only etcd allows all origins by default, which shows in the headers of its responses.
        [...stableLeaderFlags, "--cors=*"],
      ),
    );
    await side.#settle(leaderIndex);
    return side;
  }

  get ids(): readonly string[] {
    return this.#endpoints.map(({ id }) => id);
  }

  /** Kills all members with SIGKILL and restarts them on their data directories. */
  async restart(leaderIndex: number): Promise<void> {
    this.#disconnect();
    await Promise.all(this.#cluster.members.map(({ member }) => member!.kill()));
    await Promise.all(this.#cluster.members.map((member) => member.relaunch().ready()));
    await this.#settle(leaderIndex);
  }

  async run(operation: RequestOperation, memberIndex: number): Promise<Outcome> {
    await Promise.all(this.#endpoints.map((place) => this.#catchUp(place)));
    return this.#normalizer.normalize(await this.#endpoints[memberIndex]!.target.run(operation));
  }

  /** Returns whether there has been no election since the cluster was last started. */
  async hasKeptLeader(): Promise<boolean> {
    const { raftTerm } = await this.#endpoints[0]!.member.callWithRetry("Maintenance/Status");
    return raftTerm === this.#term;
  }

  log(): string {
    return this.#cluster.members.map(({ name, member }) => `${name}:\n${member!.log.slice(-10).join("\n")}`).join("\n");
  }

  async close(): Promise<void> {
    this.#disconnect();
    await this.#cluster.stop();
  }

  #disconnect(): void {
    for (const { target, client } of this.#endpoints) {
      target.close();
      client.close();
    }
  }

  /** Waits until the member at `leaderIndex` is the leader and the cluster proposes no more entries on its own. */
  async #settle(leaderIndex: number): Promise<void> {
    const { members } = this.#cluster;
    await Promise.all(members.map(({ clientPort }) => waitForStorageVersion(clientPort)));
    const endpoints = await Promise.all(
      members.map(async (member) => {
        const [target, client] = [new Target(member.clientPort), new GrpcClient(member.clientPort)];
        return { id: idOf(await member.callWithRetry("Maintenance/Status")), member, target, client };
      }),
    );
    this.#endpoints = endpoints.toSorted((a, b) => (BigInt(a.id) < BigInt(b.id) ? -1 : 1));
    const { id, member } = this.#endpoints[leaderIndex]!;
    await until(async () => {
      const leader = await this.#cluster.leader();
      // The transfer may fail if the target has only just become a follower. It is then retried.
      if (leader !== member) await leader.call("Maintenance/MoveLeader", { targetID: id }).catch(() => {});
      return leader === member;
    }, `${member.name} is the leader`);
    await Promise.all(this.#endpoints.map((place) => this.#catchUp(place)));
    const status = await member.callWithRetry("Maintenance/Status");
    this.#term = String(status["raftTerm"]);
    this.#normalizer = new OutcomeNormalizer(Number(this.#term), this.#placeholders(status));
  }

  #placeholders(status: JsonObject): [string, string][] {
    const clusterId = String((status["header"] as JsonObject)["cluster_id"]);
    const ofMembers = this.#endpoints.flatMap(({ id, member }, i): [string, string][] => [
      [id, `ID ${i}`],
      [BigInt(id).toString(16), `hexadecimal ID ${i}`],
      [member.peerUrl, `peer URL ${i}`],
      [`http://127.0.0.1:${member.clientPort}`, `client URL ${i}`],
      [`"${member.name}"`, `"name ${i}"`],
    ]);
    return [[clusterId, "cluster ID"], ...ofMembers];
  }

  /**
   * Waits until the member has applied all committed entries. That is the case once a linearizable read succeeds or is
   * rejected because of a CORRUPT alarm.
   */
  async #catchUp({ client }: Endpoint): Promise<void> {
    await until(async () => {
      const { status, message } = await client.unary("/etcdserverpb.KV/Range", read);
      return status === 0 || message.includes("corrupt cluster");
    }, "a linearizable read");
  }
}

const isBarrier = (operation: RequestOperation): boolean =>
  operation.kind === "grpc" && operation.rpc === "etcdserverpb.KV/Compact" && operation.request["revision"] === "1";

export class ClusterPair implements ComparedPair {
  readonly #etcd: ComparedCluster;
  readonly #other: ComparedCluster;
  readonly #prng: Prng;

  private constructor(etcd: ComparedCluster, other: ComparedCluster, prng: Prng) {
    this.#etcd = etcd;
    this.#other = other;
    this.#prng = prng;
  }

  /** `seed` chooses the leader and the member that receives each call. */
  static async start(etcd: readonly string[], other: readonly string[], seed: number): Promise<ClusterPair> {
    const prng = new Prng(seed);
    const leaderIndex = prng.below(size);
    const [first, second] = await Promise.allSettled([
      ComparedCluster.start(etcd, leaderIndex),
      ComparedCluster.start(other, leaderIndex),
    ]);
    if (first.status === "fulfilled" && second.status === "fulfilled")
      return new ClusterPair(first.value, second.value, prng);
    for (const side of [first, second]) if (side.status === "fulfilled") await side.value.close();
    throw [first, second].find((side) => side.status === "rejected")?.reason;
  }

  /**
   * Returns a random member ID to use in operations. It is an ID from etcd's cluster; `run` translates it for the other
   * cluster.
   */
  memberId(): Promise<string> {
    return Promise.resolve(this.#prng.pick(this.#etcd.ids));
  }

  async run(operation: Operation): Promise<{ etcd: Outcome | null; differences: Difference[] }> {
    if (operation.kind === "restart") {
      const leaderIndex = this.#prng.below(size);
      await Promise.all([this.#etcd.restart(leaderIndex), this.#other.restart(leaderIndex)]);
      return { etcd: null, differences: [] };
    }
    const chosen = this.#prng.below(size);
    // Polls of long-lived watches and compaction barriers go to every member, because each member has its own watches
    // and compacts at its own pace.
    const goesToAllMembers = (operation.kind === "live" && operation.creates.length === 0) || isBarrier(operation);
    const differences: Difference[] = [];
    let last: Outcome | null = null;
    for (const at of goesToAllMembers ? Array.from({ length: size }, (_, i) => i) : [chosen]) {
      const [etcd, other] = await Promise.all([
        this.#etcd.run(operation, at),
        this.#other.run(this.#forOther(operation), at),
      ]);
      const found = compareOutcomes(operation, etcd, other);
      differences.push(...found.map((each) => ({ ...each, path: `member ${at}: ${each.path}` })));
      last = etcd;
    }
    return { etcd: last, differences };
  }

  /** Returns whether both clusters have kept their leaders. If not, the election may explain a difference. */
  async haveKeptLeaders(): Promise<boolean> {
    return (await this.#etcd.hasKeptLeader()) && (await this.#other.hasKeptLeader());
  }

  otherLog(): string {
    return this.#other.log();
  }

  async close(): Promise<void> {
    await Promise.all([this.#etcd.close(), this.#other.close()]);
  }

  #forOther(operation: RequestOperation): RequestOperation {
    let text = JSON.stringify(operation);
    for (const [i, id] of this.#etcd.ids.entries()) text = text.replaceAll(id, this.#other.ids[i]!);
    return JSON.parse(text) as RequestOperation;
  }
}
