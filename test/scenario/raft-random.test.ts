/**
 * Runs a cluster under random message loss, reordering and duplication, crashes, slow disks and membership changes, all
 * derived from one seed. The cluster checks Raft's safety properties at every step. The faults then stop, and every
 * member must catch up.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../src/platform/base/index.js";
import {
  ConfChangeError,
  ConfChangeTransition,
  enterJoint,
  Role,
  type ConfChangeSingle,
} from "../../src/raft/index.js";
import { Cluster, type ClusterMember } from "./cluster.js";
import { encodeConfChangeV1, encodeConfChangeV2 } from "./conf-change-text.js";
import { ConfChangeType, type ConfState } from "../../src/proto/index.js";

const seeds = Number(process.env["RAFT_SEEDS"] ?? 300);
const firstSeed = Number(process.env["RAFT_SEED"] ?? 1);
const stepsPerSeed = 3000;

const changeTypes = [
  ConfChangeType.AddNode,
  ConfChangeType.AddNode,
  ConfChangeType.RemoveNode,
  ConfChangeType.AddLearnerNode,
];

/**
 * Returns whether `changes` could leave the cluster unable to elect a leader.
 * A config change takes effect when it is applied. Remaining members need the votes of removed members until they learn
 * that the change is committed. Removed members that already know this do not campaign, and may have longer logs. The
 * cluster can therefore deadlock if the remaining members are not a majority of the old voters. This is the known
 * limitation of etcd's raft when removing one of two members.
 */
function mayDeadlock(confState: ConfState, changes: readonly ConfChangeSingle[]): boolean {
  if (changes.length === 0 || confState.votersOutgoing.length > 0) return false;
  try {
    const { voters } = enterJoint(confState, changes, true).confState;
    const staying = confState.voters.filter((id) => voters.includes(id)).length;
    return staying * 2 <= confState.voters.length;
  } catch (error) {
    // The change is invalid, so Raft is expected to reject it.
    if (error instanceof ConfChangeError) return false;
    throw error;
  }
}

/** Fault rates and step weights of one run. They are drawn from the seed so that runs behave differently. */
interface RunProfile {
  readonly lossOneIn: number;
  readonly crashOneIn: number;
  readonly partitionOneIn: number;
  readonly reorderOneIn: number;
  /** Weight of each kind of step, out of 40. The remainder goes to network steps. */
  readonly weights: Readonly<Record<"tick" | "append" | "apply" | "client" | "rare" | "ready", number>>;
}

class Run {
  readonly cluster: Cluster;
  readonly #changesMembership: boolean;
  readonly #profile: RunProfile;
  #proposed = 0;

  constructor(seed: number) {
    this.#changesMembership = seed % 2 === 0;
    const config = {
      preVote: seed % 3 !== 0,
      checkQuorum: seed % 5 !== 0,
      stepDownOnRemoval: seed % 7 < 3,
      countReadRequester: seed % 11 < 8,
    };
    const voters = seed % 4 === 1 ? [1n, 2n, 3n, 4n, 5n] : [1n, 2n, 3n];
    this.cluster = new Cluster({ voters, seed, config });
    if (this.#changesMembership) for (const id of [4n, 5n]) this.cluster.add(id);
    this.#profile = this.#drawProfile();
  }

  #drawProfile(): RunProfile {
    const upTo = (bound: number): number => 1 + this.cluster.prng.below(bound);
    return {
      lossOneIn: 3 + upTo(60),
      crashOneIn: 20 + upTo(600),
      partitionOneIn: 20 + upTo(400),
      reorderOneIn: upTo(20),
      weights: { tick: upTo(6), append: upTo(8), apply: upTo(8), client: upTo(6), rare: upTo(4), ready: upTo(12) },
    };
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items.length === 0 ? undefined : items[this.cluster.prng.below(items.length)];
  }

  #oneIn(oneIn: number): boolean {
    return this.cluster.prng.below(oneIn) === 0;
  }

  step(): void {
    const { cluster } = this;
    if (this.#oneIn(this.#profile.crashOneIn)) this.#crashOrRestart();
    if (this.#oneIn(this.#profile.partitionOneIn)) this.#partition();
    const member = this.#pick(cluster.members.filter((m) => m.up));
    if (member === undefined) return;
    const { weights } = this.#profile;
    let drawn = cluster.prng.below(40);
    if ((drawn -= weights.tick) < 0) this.#tick(member);
    else if ((drawn -= weights.append) < 0) this.#append(member);
    else if ((drawn -= weights.apply) < 0) this.#apply(member);
    else if ((drawn -= weights.client) < 0) this.#proposeOrRead(member);
    else if ((drawn -= weights.rare) < 0) this.#rareEvent(member);
    else if ((drawn -= weights.ready) < 0) this.#ready(member);
    else this.#network();
  }

  #tick(member: ClusterMember): void {
    // Clocks run at about the same speed.
    if (this.#oneIn(2)) member.node.tick();
    else this.cluster.tickAll();
  }

  #append(member: ClusterMember): void {
    if (member.appends.length > 0) this.cluster.processAppend(member);
  }

  #apply(member: ClusterMember): void {
    if (member.applies.length > 0) this.cluster.processApply(member);
  }

  #ready(member: ClusterMember): void {
    if (member.node.hasReady()) this.cluster.processReady(member);
  }

  /** Cuts some links in one or both directions, or restores all of them. Messages already in flight still arrive. */
  #partition(): void {
    const { cluster } = this;
    if (this.#oneIn(3)) {
      cluster.shouldDrop = () => false;
      return;
    }
    const side = new Map(cluster.members.map(({ id }) => [id, cluster.prng.below(2)]));
    const oneWay = this.#oneIn(4);
    cluster.shouldDrop = (m) => {
      const from = side.get(m.from);
      const to = side.get(m.to);
      return oneWay ? from === 0 && to === 1 : from !== to;
    };
  }

  #network(): void {
    const { network } = this.cluster;
    if (network.length === 0) return;
    // Messages are usually delivered in order, but are sometimes reordered, lost or duplicated.
    const position = this.#oneIn(this.#profile.reorderOneIn) ? this.cluster.prng.below(network.length) : 0;
    if (this.#oneIn(this.#profile.lossOneIn)) this.cluster.drop(position);
    else if (this.#oneIn(15)) network.push(network[position]!);
    else this.cluster.deliver(position);
  }

  #crashOrRestart(): void {
    const down = this.#pick(this.cluster.members.filter((m) => !m.up));
    if (down !== undefined && !this.#oneIn(3)) down.restart();
    else this.#pick(this.cluster.members.filter((m) => m.up))?.crash(this.cluster.prng);
  }

  #proposeOrRead(member: ClusterMember): void {
    this.#proposed += 1;
    if (this.#oneIn(3)) this.cluster.read(member, `read ${this.#proposed}`);
    else
      this.cluster.propose(
        member.id,
        ...Array.from({ length: 1 + this.cluster.prng.below(4) }, (_, i) => `${this.#proposed}.${i} `),
      );
  }

  #rareEvent(member: ClusterMember): void {
    const { cluster } = this;
    const other = this.#pick(cluster.members)!;
    switch (cluster.prng.below(12)) {
      case 0:
        member.node.transferLeader(other.id);
        return;
      case 1:
        member.flush(cluster.prng);
        member.compact();
        return;
      case 2:
        member.node.reportUnreachable(other.id);
        return;
      case 3:
        // A false report, which must be harmless.
        member.node.reportSnapshot(other.id, this.#oneIn(2));
        return;
      case 4:
        member.node.forgetLeader();
        return;
      case 5:
        if (this.#oneIn(4)) member.node.campaign();
        return;
      default:
        if (this.#changesMembership && member.node.role === Role.Leader) this.#proposeConfChange(member);
    }
  }

  #proposeConfChange(member: ClusterMember): void {
    const { prng, members } = this.cluster;
    const v1 = this.#oneIn(2);
    const changes = Array.from({ length: v1 ? 1 : prng.below(4) }, () => ({
      type: this.#pick(changeTypes)!,
      nodeId: this.#pick(members)!.id,
    }));
    if (mayDeadlock(member.node.confState, changes)) return;
    if (v1) {
      member.node.proposeConfChange(EntryType.ConfChange, encodeConfChangeV1(changes[0]!));
      return;
    }
    const transition =
      changes.length === 0 ? ConfChangeTransition.Auto : this.#pick(Object.values(ConfChangeTransition))!;
    member.node.proposeConfChange(EntryType.ConfChangeV2, encodeConfChangeV2({ transition, changes }));
  }

  /**
   * Restarts all members and restores the network, then checks that a leader is elected and that all members catch up.
   */
  heal(): void {
    const { cluster } = this;
    cluster.shouldDrop = () => false;
    for (const member of cluster.members) if (!member.up) member.restart();
    const before = cluster.appliedMax;
    for (let round = 0; round < 400; round++) {
      cluster.tickAll();
      cluster.settle();
      const { leader } = cluster;
      if (leader === undefined || round % 20 !== 19) continue;
      // Without `stepDownOnRemoval`, the server must stop a leader that was removed, as etcd does.
      const { voters, votersOutgoing, learners } = leader.node.confState;
      if (![...voters, ...votersOutgoing, ...learners].includes(leader.id)) leader.crash(cluster.prng);
      if (!leader.up) continue;
      // An explicit joint configuration persists until a proposal leaves it.
      if (leader.node.confState.votersOutgoing.length > 0) {
        leader.node.proposeConfChange(EntryType.ConfChangeV2, new Uint8Array(0));
      }
      cluster.propose(leader.id, "healed");
      cluster.read(leader, `healed ${round}`);
      cluster.settle();
      if (cluster.appliedMax > before && leader.completedReads.has(`healed ${round}`) && this.#caughtUp(leader)) return;
    }
    assert.fail(`the cluster did not recover:\n${cluster.describe()}`);
  }

  #caughtUp(leader: ClusterMember): boolean {
    const { voters, learners } = leader.node.confState;
    return [...voters, ...learners].every((id) => {
      return this.cluster.member(id).state.index === this.cluster.appliedMax;
    });
  }
}

test(`${seeds} random runs preserve Raft's safety properties (§5.2, §5.3, §5.4.3, thesis §6.4)`, () => {
  const totals = { applied: 0, reads: 0, snapshots: 0, terms: 0 };
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    try {
      const run = new Run(seed);
      for (let i = 0; i < stepsPerSeed; i++) run.step();
      run.cluster.checkLogsMatch();
      run.heal();
      run.cluster.checkLogsMatch();
      totals.applied += run.cluster.appliedMax;
      totals.reads += run.cluster.readsCompleted;
      totals.snapshots += run.cluster.snapshotsInstalled;
      totals.terms += Math.max(...run.cluster.members.map((m) => m.node.term));
    } catch (error) {
      throw new Error(`RAFT_SEED=${seed}: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
  }
  // Guard against runs that pass only because nothing happened.
  assert.ok(totals.applied > seeds * 20, JSON.stringify(totals));
  assert.ok(totals.reads > seeds, JSON.stringify(totals));
  assert.ok(totals.terms > seeds * 2, JSON.stringify(totals));
  if (seeds >= 60) assert.ok(totals.snapshots > 0, JSON.stringify(totals));
});
