/**
 * The simulated operator, which changes the cluster's membership during a run. It starts new members as soon as the
 * cluster has added them. Removed members must stop, and must be rejected if they are restarted.
 */
import type { ConfChangeOutcome } from "../../src/server/index.js";
import type { Member } from "../../src/state/membership/index.js";
import { SimulatedMember } from "./member.js";
import type { MemberProcess } from "./process.js";
import { leader, type Fault } from "./scenario.js";
import type { World } from "./world.js";

type Change = Extract<
  Fault,
  { kind: "addMember" | "removeMember" | "updateMember" | "promoteMember" | "replaceMember" | "moveLeader" | "rejoin" }
>;

/** Time after which a request without a response is canceled. */
const requestTimeoutMs = 3000;
/** Interval at which the operator polls the membership once all faults have healed. */
const pollMs = 100;
/** Maximum cluster size in the simulation. */
const membersMax = 7;

/** The error for a learner that has not caught up yet. Its promotion is retried up to `triesMax` times. */
const notInSync = "etcdserver: can only promote a learner member which is in sync with leader";
const retryDelayMs = 300;
const triesMax = 5;

/** The errors with which a membership change may legitimately fail. */
const expectedErrors: ReadonlySet<string> = new Set([
  "etcdserver: re-configuration failed due to not enough started members",
  "etcdserver: unhealthy cluster",
  "etcdserver: too many learner members in cluster",
  "etcdserver: can only promote a learner member",
  notInSync,
  "etcdserver: member not found",
  "etcdserver: Peer URLs already exists",
  "etcdserver: can only replace a voting member",
  "etcdserver: a member is being replaced; wait until that is complete, or abandon it by removing the new learner",
  "etcdserver: no leader",
  "etcdserver: not leader",
  "etcdserver: bad leader transferee",
  "etcdserver: request timed out",
  "etcdserver: request timed out, waiting for the applied index took too long",
  "raft proposal dropped",
]);

export class Operator {
  readonly #world: World;
  /** Number of members added so far, used to give each a unique name. */
  #added = 0;
  done = 0;
  rejected = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Sends a scenario's membership change to the member `at`. */
  change(change: Change, at: SimulatedMember): void {
    if (change.kind === "rejoin") {
      const member = this.#world.members.find(({ removed }) => removed);
      if (member !== undefined) this.#world.faultCounts.note(change.kind);
      member?.rejoin();
      return;
    }
    const { process } = at;
    process?.main.run(0, () => {
      if (process.core !== null) this.#request(change, process);
    });
  }

  /**
   * From now on, keeps every member of the cluster running. A change whose response was lost may still be in the Raft
   * log and can be committed or applied at any time. If it adds a second voter, the first can make no progress without
   * it.
   */
  startReconciling(): void {
    this.#startMissing();
    this.#world.timeline.after(pollMs, () => this.startReconciling());
  }

  /** Starts members that the cluster has added without the operator receiving a response. */
  #startMissing(): void {
    const known = this.#world.members.map(({ process }) => process?.core);
    const newest = known.reduce((a, b) => ((b?.commitIndex ?? 0) > (a?.commitIndex ?? 0) ? b : a), null);
    const view = newest?.cluster.view;
    for (const member of view?.members.values() ?? []) this.#start(member);
    // A removed member that sends nothing would never be notified here. The real transport would reject its
    // connections.
    for (const member of this.#world.members) if (view?.removed.has(member.id) === true) member.onRemoved();
  }

  #request(change: Exclude<Change, { kind: "rejoin" }>, process: MemberProcess, triesLeft = triesMax): void {
    const { reconfiguration, transfer, view } = process.core!.cluster;
    const target = "target" in change ? this.#targetOf(change, view.members.values()) : 0n;
    let over = false;
    const done = (outcome: ConfChangeOutcome): void => {
      over = true;
      this.#checkOutcome(change, target, outcome);
      const shouldRetry = outcome.error?.message === notInSync && triesLeft > 0;
      if (shouldRetry) process.main.run(retryDelayMs, () => this.#request(change, process, triesLeft - 1));
    };
    const begin = (): (() => void) => {
      switch (change.kind) {
        case "addMember": {
          if (view.members.size >= membersMax) return () => {};
          const urls = [`http://n${this.#added++}:2380`];
          return reconfiguration.add(urls, change.learner, (outcome, added) => {
            done(outcome);
            if (outcome.error === null) this.#start(added!);
          });
        }
        case "replaceMember":
          return reconfiguration.replace(target, [`http://n${this.#added++}:2380`], (outcome, added) => {
            done(outcome);
            if (outcome.error === null) this.#start(added!);
          });
        case "removeMember":
          return reconfiguration.remove(target, done);
        case "updateMember":
          return reconfiguration.update(target, [`http://u${change.atMs}:2380`], done);
        case "promoteMember":
          return reconfiguration.promote(target, done);
        case "moveLeader":
          return transfer.moveLeader(target, (error) =>
            done({ members: error === null ? [] : null, error } as ConfChangeOutcome),
          );
      }
    };
    const cancel = begin();
    process.main.run(requestTimeoutMs, () => {
      if (!over) cancel();
    });
  }

  /** Returns the ID of a change's target. A promotion targets a learner if there is one. */
  #targetOf({ kind, target }: { kind: Fault["kind"]; target: number }, known: Iterable<Member>): bigint {
    if (target === leader) return this.#world.leader.id;
    const { members } = this.#world;
    const learners = [...known].filter(({ isLearner }) => isLearner);
    const candidates = kind === "promoteMember" && learners.length > 0 ? learners : members;
    return candidates[target % candidates.length]!.id;
  }

  #checkOutcome(change: Change, target: bigint, { members, error }: ConfChangeOutcome): void {
    this.#world.trace?.note(null, "change", `${change.kind}: ${error?.message ?? "done"}`);
    if (error !== null) {
      this.rejected++;
      if (!expectedErrors.has(error.message))
        this.#world.fail("only etcd's errors are returned", `${change.kind}: ${error.message}`);
      return;
    }
    this.done++;
    this.#world.faultCounts.note(change.kind);
    const found = members.find(({ id }) => id === target);
    const isRight =
      change.kind === "removeMember"
        ? found === undefined
        : change.kind === "promoteMember"
          ? found?.isLearner === false
          : change.kind === "updateMember"
            ? found?.peerURLs.length === 1
            : true;
    if (!isRight) this.#world.fail("changes take effect", `${change.kind} of ${target.toString(16)}`);
  }

  #start({ id, peerURLs }: Member): void {
    const world = this.#world;
    if (world.memberOf(id) !== undefined) return;
    const name = /\/\/([^:]*)/.exec(peerURLs[0]!)![1]!;
    const { clusterId } = world.members[0]!.identity;
    world.join(new SimulatedMember(world, name, { memberId: id, clusterId }, true));
  }
}
