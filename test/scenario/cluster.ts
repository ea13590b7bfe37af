/** Members on an in-memory network. The test, or a seeded random generator, chooses every step. */
import assert from "node:assert/strict";
import { SeededPrng, silentLogger, type Prng } from "../../src/platform/base/index.js";
import { emptyConfState } from "../../src/proto/index.js";
import { none, type Message, type RaftSettings } from "../../src/raft/index.js";
import { change, type Verb } from "./changes.js";
import { Disk } from "./disk.js";
import { Member } from "./member.js";
import { entriesOf, noBytes } from "./messages.js";
import { Safety } from "./safety.js";

/** The election timeout in ticks. */
export const T = 10;

export interface ClusterOptions extends Partial<Omit<RaftSettings, "id" | "prng">> {
  /** The default is 1, 2 and 3. */
  readonly voters?: readonly bigint[];
  readonly learners?: readonly bigint[];
  readonly seed?: number;
  /** The terms of the entries with which members 1, 2 and so on start. None is known to be committed. */
  readonly logs?: readonly (readonly number[])[];
  /** The term in which every member starts. The default is that of its last entry. */
  readonly term?: number;
}

export class Cluster {
  readonly prng: Prng;
  readonly members: Member[] = [];
  /** Every message that has arrived or was lost. */
  readonly traffic: Message[] = [];
  /** Returns whether the network loses a message. */
  loses: (m: Message) => boolean = () => false;
  readonly #byId = new Map<bigint, Member>();
  readonly safety = new Safety(this.#byId);
  readonly #options: ClusterOptions & { voters: readonly bigint[]; learners: readonly bigint[] };

  constructor(options: ClusterOptions = {}) {
    this.#options = { voters: [1n, 2n, 3n], learners: [], ...options };
    this.prng = new SeededPrng(options.seed ?? 1);
    for (const id of [...this.#options.voters, ...this.#options.learners]) this.start(id);
  }

  /** Starts a member with the cluster's first configuration, which need not include it. */
  start(id: bigint): Member {
    const { voters, learners, logs, term, seed: _, ...overrides } = this.#options;
    const disk = new Disk({ index: 0, term: 0, confState: { ...emptyConfState, voters, learners }, data: noBytes });
    const terms = logs?.[Number(id) - 1] ?? [];
    const hardState = { term: term ?? terms.at(-1) ?? 0, vote: none, commit: 0 };
    disk.write({ hardState, entries: entriesOf(1, ...terms), snapshot: null });
    const settings: RaftSettings = {
      id,
      electionTicks: T,
      preVote: true,
      appendBytesMax: 1000,
      windowAppendsMax: 8,
      windowBytesMax: Infinity,
      applyingBytesMax: Infinity,
      unappliedBytesMax: Infinity,
      catchUpBytesMax: Infinity,
      catchUpGraceTicks: 3 * T,
      prng: this.prng,
      logger: silentLogger,
      ...overrides,
    };
    const member = new Member(settings, disk, this.safety);
    this.members.push(member);
    this.#byId.set(id, member);
    return member;
  }

  member(id: bigint): Member {
    return this.#byId.get(id)!;
  }

  /** The running leader with the latest term. */
  get leader(): Member | undefined {
    const leaders = this.members.filter(({ isUp, node }) => isUp && node.role === "leader");
    return leaders.sort((a, b) => b.node.term - a.node.term)[0];
  }

  /** Loses all messages between these members and the others. */
  isolate(...ids: bigint[]): void {
    this.loses = (m) => ids.includes(m.from) !== ids.includes(m.to);
  }

  heal(): void {
    this.loses = () => false;
  }

  /** Passes a message to its recipient, unless it is lost. The sender of a snapshot learns the outcome. */
  deliver(m: Message, isLost = this.loses(m)): void {
    this.traffic.push(m);
    const recipient = this.#byId.get(m.to);
    const arrives = !isLost && recipient?.isUp === true;
    if (arrives) {
      const outcome = recipient.node.receive(m);
      if (m.kind !== "proposal" || outcome === "invalid") assert.equal(outcome, "ok", m.kind);
      this.safety.checkState(recipient);
    }
    if (m.kind === "snapshot" && this.member(m.from).transfers.delete(m))
      this.member(m.from).node.snapshotEnded(m.to, m.term, arrives ? m.snapshot.index : null);
  }

  /** Lets every member work and delivers all messages, until the cluster is idle. No time passes. */
  settle(): void {
    const running = this.members.filter(({ isUp }) => isUp);
    for (let rounds = 0; rounds < 1000; rounds++) {
      for (const member of running) member.work();
      if (this.members.every(({ outbox }) => outbox.length === 0)) for (const { node } of running) node.sendCommit();
      const messages = this.members.flatMap(({ outbox }) => outbox.splice(0));
      if (messages.length === 0) return;
      for (const m of messages) this.deliver(m);
    }
    assert.fail(`the cluster never becomes idle:\n${this.describe()}`);
  }

  /** Delivers one message, applies one entry or completes one write, in this order. Returns false if there is none. */
  step(): boolean {
    const running = this.members.filter(({ isUp }) => isUp);
    for (const member of running) member.flush();
    const sender = running.find(({ outbox }) => outbox.length > 0);
    const applier = running.find(({ applying }) => applying.length > 0);
    const writer = running.find(({ writes }) => writes.length > 0);
    if (sender !== undefined) this.deliver(sender.outbox.shift()!);
    else if (applier !== undefined) applier.applyNext();
    else writer?.completeWrite();
    return (sender ?? applier ?? writer) !== undefined;
  }

  /** Ticks all members at once, and settles after each tick. */
  tick(count = 1): void {
    for (let i = 0; i < count; i++) {
      for (const member of this.members) if (member.isUp) member.tick();
      this.settle();
    }
  }

  campaign(id: bigint): void {
    this.member(id).node.campaign();
    this.settle();
  }

  /** Makes every member forget its leader, and then lets one campaign. */
  reelect(id: bigint): void {
    for (const { node } of this.members) node.stepDown();
    this.campaign(id);
  }

  /** Proposes each value on the leader as an entry of its own, and settles. */
  replicate(...values: string[]): void {
    for (const value of values) assert.equal(this.leader!.propose(value), "ok");
    this.settle();
  }

  /** Proposes a configuration change on the leader, and settles. */
  reconfigure(verb: Verb, ...ids: bigint[]): void {
    assert.equal(this.leader!.node.propose(change(verb, ...ids)), "ok");
    this.settle();
  }

  describe(): string {
    const lines = this.members.map(({ id, isUp, standing, node: { log, commitIndex, appliedIndex, confState } }) => {
      const entries = `entries ${log.prevIndex + 1}..${log.lastIndex} commit ${commitIndex} applied ${appliedIndex}`;
      const members = [confState.voters, confState.votersOutgoing, confState.learners].join(" / ");
      return `${id} ${isUp ? "up" : "down"} ${standing.join(" ")}, ${entries}, members ${members}`;
    });
    const streams = this.leader?.node.progress().map((p) => `to ${p.id}: ${p.mode} match ${p.match} next ${p.next}`);
    return [...lines, ...(streams ?? [])].join("\n");
  }
}

export interface Scene {
  readonly cluster: Cluster;
  readonly one: Member;
  readonly two: Member;
  readonly three: Member;
}

/** Returns a cluster without a leader. */
export function started(options: ClusterOptions = {}): Scene {
  const cluster = new Cluster(options);
  return { cluster, one: cluster.member(1n), two: cluster.member(2n), three: cluster.member(3n) };
}

/** Returns a cluster that member 1 leads. Every member has applied the leader's empty entry. */
export function led(options: ClusterOptions = {}): Scene {
  const scene = started(options);
  scene.cluster.campaign(1n);
  assert.equal(scene.cluster.leader, scene.one);
  scene.cluster.traffic.length = 0;
  return scene;
}

/** Returns a cluster that member 1 leads, and that stays in the joint configuration from 1, 2, 3 to these voters. */
export function joint(voters: readonly bigint[], options: ClusterOptions = {}): Scene {
  const scene = led(options);
  for (const id of voters) if (id > 3n) scene.cluster.start(id);
  scene.cluster.reconfigure("joint", ...voters);
  scene.cluster.tick();
  for (const { node } of scene.cluster.members)
    assert.deepEqual([node.confState.voters, node.confState.votersOutgoing], [voters, [1n, 2n, 3n]]);
  return scene;
}

export const roles = ["follower", "preCandidate", "candidate", "leader"] as const;

/** Returns member 1 in a role, with an empty outbox. All members have applied entry 1 of term 1. */
export function inRole(role: (typeof roles)[number], options: ClusterOptions = {}): Member {
  const { cluster, one } = started({ ...options, preVote: role !== "candidate" });
  cluster.campaign(role === "leader" ? 1n : 2n);
  if (role === "preCandidate" || role === "candidate") one.node.campaign();
  one.drain();
  assert.equal(one.node.role, role);
  return one;
}
