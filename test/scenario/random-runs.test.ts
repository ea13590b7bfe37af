/**
 * Runs clusters under message loss, reordering and duplication, partitions, crashes, slow disks and configuration
 * changes, all derived from a seed. safety.ts checks every step. The faults then end, and every member must catch up.
 *
 * `RAFT_SEED` or `SEED` is the first seed, and `RAFT_SEEDS` the number of runs.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseSeed } from "../../src/platform/base/seed.test-support.js";
import type { ConfState } from "../../src/proto/index.js";
import { applyChange, change } from "./changes.js";
import { Cluster, T } from "./cluster.js";
import type { Member } from "./member.js";

const seeds = Number(process.env["RAFT_SEEDS"] ?? 300);
const firstSeed = Number(process.env["RAFT_SEED"] ?? chooseSeed());
/** Shorter runs often reach fewer leadership transfers than the test requires. */
const stepsPerSeed = 9000;
const ids = [1n, 2n, 3n, 4n, 5n];

/** How often all runs together reached each situation. */
const reached = {
  commits: 0,
  terms: 0,
  reads: 0,
  snapshots: 0,
  walReads: 0,
  transfers: 0,
  duplicates: 0,
  lostWrites: 0,
  stepsInJointConfigurations: 0,
  stepsAheadOfWal: 0,
};

/**
 * Returns whether a change could leave the cluster unable to elect a leader. The remaining voters need the votes of
 * removed ones until they learn that the change is committed. Removed voters that know it do not campaign, and may have
 * longer Raft logs. So the remaining voters must be a majority of the old ones, as in etcd, unless one is left alone.
 */
function mayDeadlock(before: ConfState, after: ConfState): boolean {
  if (before.voters.length <= 2 && after.voters.length === 1) return false;
  return before.voters.filter((id) => after.voters.includes(id)).length * 2 <= before.voters.length;
}

const membersOf = ({ voters, votersOutgoing, learners }: ConfState): bigint[] => [
  ...voters,
  ...votersOutgoing,
  ...learners,
];

class Run {
  readonly cluster: Cluster;
  readonly #changesMembers: boolean;
  /** The fault rates and the frequency of each step depend on the seed, so that runs differ in character. */
  readonly #oneInFor: Readonly<Record<"loss" | "reorder" | "crash" | "partition", number>>;
  readonly #steps: ((member: Member) => void)[];
  #requests = 0;

  constructor(seed: number) {
    this.#changesMembers = seed % 2 === 0;
    this.cluster = new Cluster({
      seed,
      voters: ids.slice(0, seed % 4 === 1 ? 5 : 3),
      preVote: seed % 3 !== 0,
      appendBytesMax: seed % 5 === 0 ? 1 : 200,
      windowAppendsMax: seed % 7 === 0 ? 1 : 8,
      windowBytesMax: 200,
      applyingBytesMax: 100,
      unappliedBytesMax: 2000,
      catchUpBytesMax: 10,
    });
    if (this.#changesMembers) for (const id of ids.slice(3)) this.cluster.start(id);
    for (const member of this.cluster.members) member.sendsAcknowledgments = this.#oneIn(2);
    const upTo = (bound: number): number => 1 + this.cluster.prng.below(bound);
    this.#oneInFor = { loss: 3 + upTo(60), reorder: upTo(20), crash: 20 + upTo(600), partition: 20 + upTo(400) };
    const weights: [number, (member: Member) => void][] = [
      [upTo(4), (member) => this.#tick(member)],
      [upTo(4), (member) => this.#request(member)],
      [upTo(3), (member) => this.#rareEvent(member)],
      [2 + upTo(10), (member) => member.flush()],
      [upTo(10), (member) => member.writes.length > 0 && member.completeWrite()],
      [2, (member) => this.#completeRead(member)],
      [upTo(8), (member) => this.#apply(member)],
      [8 + upTo(16), () => this.#transmit()],
    ];
    this.#steps = weights.flatMap(([weight, step]) => Array.from({ length: weight }, () => step));
    this.cluster.campaign(1n);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.cluster.prng.below(items.length)]!;
  }

  #oneIn(count: number): boolean {
    return this.cluster.prng.below(count) === 0;
  }

  step(): void {
    if (this.#oneIn(this.#oneInFor.partition)) this.#partition();
    const member = this.#pick(this.cluster.members);
    if (!member.isUp) {
      if (this.#oneIn(30)) member.restart();
    } else if (this.#oneIn(this.#oneInFor.crash)) {
      reached.lostWrites += member.writes.length;
      member.crash();
    } else {
      this.#pick(this.#steps)(member);
      this.cluster.safety.checkState(member);
      if (member.node.confState.votersOutgoing.length > 0) reached.stepsInJointConfigurations += 1;
      if (member.state.index > member.disk.lastIndex) reached.stepsAheadOfWal += 1;
    }
  }

  /** Clocks run at about the same speed. */
  #tick(member: Member): void {
    for (const each of this.#oneIn(2) ? [member] : this.cluster.members) if (each.isUp) each.tick();
  }

  #apply(member: Member): void {
    for (let count = 1 + this.cluster.prng.below(8); count > 0 && member.applying.length > 0; count--)
      member.applyNext();
  }

  #completeRead(member: Member): void {
    // A follower that is catching up then needs entries that only the WAL has.
    if (member.node.neededIndex !== Infinity) member.compact();
    if (member.walReads.length === 0) return;
    reached.walReads += 1;
    if (this.#oneIn(20)) member.node.entriesRead(member.walReads.shift()!, []);
    else member.completeRead();
  }

  #request(member: Member): void {
    const name = `${++this.#requests}`;
    if (this.#oneIn(3)) member.read(name);
    else member.propose(...Array.from({ length: 1 + this.cluster.prng.below(3) }, (_, i) => `${name}.${i}`));
  }

  /** Cuts some links in one or both directions, or restores all of them. */
  #partition(): void {
    const side = ids.filter(() => this.#oneIn(2));
    if (this.#oneIn(2)) this.cluster.heal();
    else if (this.#oneIn(4)) this.cluster.loses = (m) => side.includes(m.from) && !side.includes(m.to);
    else this.cluster.isolate(...side);
  }

  /** Cuts the leader off, and makes the others replace it before it has noticed. */
  #abandonLeader(): void {
    const { leader, members } = this.cluster;
    if (leader === undefined) return;
    this.cluster.isolate(leader.id);
    for (const { isUp, node } of members) if (isUp) node.leaderExited();
    this.cluster.settle();
  }

  /** Delivers, loses or duplicates a few messages of one sender, which may have crashed since. */
  #transmit(): void {
    const { outbox } = this.#pick(this.cluster.members);
    for (let count = 1 + this.cluster.prng.below(4); count > 0 && outbox.length > 0; count--) {
      const position = this.#oneIn(this.#oneInFor.reorder) ? this.cluster.prng.below(outbox.length) : 0;
      const m = outbox.splice(position, 1)[0]!;
      if (m.kind !== "proposal" && this.#oneIn(15)) {
        outbox.push(m);
        reached.duplicates += 1;
      }
      if (m.kind === "voteRequest" && m.isTransfer) reached.transfers += 1;
      this.cluster.deliver(m, this.cluster.loses(m) || this.#oneIn(this.#oneInFor.loss));
    }
  }

  #rareEvent(member: Member): void {
    const { node } = member;
    const other = this.#pick(this.cluster.members).id;
    const events = [
      () => node.transferLeadership(other),
      () => node.unreachable(other),
      () => this.#oneIn(3) && node.leaderExited(),
      () => this.#oneIn(4) && node.campaign(),
      () => this.#oneIn(8) && node.stepDown(),
      () => this.#oneIn(8) && this.#abandonLeader(),
      () => member.save(),
      () => member.compact(),
      () => (member.isAheadOfWal = !member.isAheadOfWal),
      () => (this.#oneIn(4) ? member.congested.add(other) : member.congested.clear()),
      () => node.sendCommit(),
      () => {
        member.flush();
        node.saveCommit();
      },
    ];
    if (this.#changesMembers && node.role === "leader" && this.#oneIn(2)) this.#reconfigure(member);
    else this.#pick(events)();
  }

  #reconfigure({ node }: Member): void {
    const verb = this.#pick(["add", "add", "learner", "remove", "replace", "replace", "joint", "leave"] as const);
    const isJoint = verb === "replace" || verb === "joint";
    const entry = change(verb, ...(isJoint ? ids.filter(() => !this.#oneIn(3)) : [this.#pick(ids)]));
    if (!mayDeadlock(node.confState, applyChange(node.confState, entry))) node.propose(entry);
  }

  /** Ends all faults. A leader must then commit, confirm reads, end a joint configuration and update every member. */
  heal(): void {
    const { cluster } = this;
    cluster.heal();
    for (const member of cluster.members) {
      member.congested.clear();
      if (!member.isUp) member.restart();
    }
    for (let round = 0; round < 40; round++) {
      cluster.tick(T);
      const { leader } = cluster;
      if (leader === undefined) continue;
      const { confState } = leader.node;
      // The server stops a member that has been removed.
      if (!membersOf(confState).includes(leader.id)) leader.restart();
      else if (confState.votersOutgoing.length > 0 && !confState.autoLeave) leader.node.propose(change("leave"));
      else if (confState.votersOutgoing.length === 0 && this.#serves(leader, `healed ${round}`)) return;
    }
    assert.fail(`the cluster did not recover:\n${cluster.describe()}`);
  }

  #serves(leader: Member, name: string): boolean {
    const members = membersOf(leader.node.confState).map((id) => this.cluster.member(id));
    leader.propose(name);
    for (const member of members) member.read(`${name} at ${member.id}`);
    this.cluster.settle();
    return members.every(({ id, values, reads }) => values.at(-1) === name && reads.has(`${name} at ${id}`));
  }
}

test(`${seeds} random runs keep every invariant, and recover once the faults end`, (t) => {
  for (let seed = firstSeed; seed < firstSeed + seeds; seed++) {
    try {
      const run = new Run(seed);
      for (let i = 0; i < stepsPerSeed; i++) run.step();
      const { safety, members } = run.cluster;
      reached.commits += safety.commitIndex;
      reached.terms += Math.max(...members.map(({ node }) => node.term));
      for (const member of members) {
        reached.reads += member.reads.size;
        reached.snapshots += member.snapshotsInstalled;
      }
      run.heal();
    } catch (cause) {
      throw new Error(`RAFT_SEED=${seed} RAFT_SEEDS=1 repeats this failure`, { cause });
    }
  }
  t.diagnostic(JSON.stringify(reached));
  // Guards against runs that pass only because nothing happened. A few seeds need not reach everything.
  if (seeds < 100) return;
  assert.ok(reached.commits > seeds * 20 && reached.terms > seeds * 2 && reached.reads > seeds);
  for (const [name, count] of Object.entries(reached)) assert.ok(count > seeds / 4, name);
});
