/**
 * The simulated operator, which sends commands during a run. It may interrupt them, repeat them, and give them the wrong
 * member or URL. It starts new members as soon as the cluster has added them. Removed members must stop, and must be
 * rejected if they are restarted.
 */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ErrLearnerNotReady, GrpcCode } from "../../src/proto/errors/index.js";
import { AlarmAction, AlarmType, maintenanceRpc, type Member as ListedMember } from "../../src/proto/index.js";
import { diskAlarmIdOf, quorumOf, type Member } from "../../src/state/membership/index.js";
import {
  commandOf,
  commandRpcs,
  hadEffect,
  mayFailWith,
  type Command,
  type CommandRequest,
  type CommandRpc,
} from "./commands.js";
import { JoinCommand } from "./join-command.js";
import { SimulatedMember } from "./member.js";
import { leader, newest, type OperatorCommand } from "./scenario.js";
import { callUnary, type UnaryCall } from "./streams.js";
import type { World } from "./world.js";

/** Time after which a request without a response is canceled. */
const requestTimeoutMs = 3000;
/** Interval at which the operator polls the membership and the alarms once the faults have ended. */
const pollMs = 100;
/** Mean number of polls before the operator helps a member that cannot rejoin. */
const readmitPolls = 20;
/** Maximum cluster size in the simulation. */
const membersMax = 7;
/** A learner that is not ready gets this many chances to be promoted. */
const triesMax = 6;
const retryDelayMs = 300;

/** One execution of a command. */
export interface Execution {
  readonly command: OperatorCommand;
  readonly request: CommandRequest;
  readonly at: SimulatedMember;
  readonly interruptAfterMs?: number | undefined;
}

export class Operator {
  readonly #world: World;
  /** Number of URLs made up so far. */
  #urlCount = 0;
  /** The members that `addMember` has added. */
  readonly #addedIds = new Set<bigint>();
  /** The members that a command was to remove or replace. */
  readonly #dismissedIds = new Set<bigint>();
  /** The members that `promoteMember` has named. As in etcd, they need only have stored the Raft log. */
  readonly promotedIds = new Set<bigint>();
  done = 0;
  rejected = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Sends a scenario's command to the member `at`. A repetition goes to the leader, unless it concerns that member. */
  run(command: OperatorCommand, at: SimulatedMember): void {
    const world = this.#world;
    const { kind, interruptAfterMs, repeatAfterMs } = command;
    const known = [...(at.process?.core?.cluster.view.members.values() ?? [])];
    if (kind === "addMember" && known.length >= membersMax) return;
    const request = this.#requestOf(command, "target" in command ? this.#targetOf(command, known) : at.id);
    if (kind === "removeMember" || kind === "replaceMember") this.#dismissedIds.add(request.ID);
    if (kind === "promoteMember") this.promotedIds.add(request.ID);
    this.#execute({ command, request, at, interruptAfterMs });
    if (repeatAfterMs === undefined) return;
    world.faults.after(repeatAfterMs, () =>
      this.#execute({ command, request, at: kind === "drain" ? at : world.leader }),
    );
  }

  checkRemoval(voterId: bigint): void {
    const voter = this.#world.memberOf(voterId);
    if (voter?.loss === null && !this.#dismissedIds.has(voterId))
      this.#world.fail("a voter is removed only on request", voter.name);
  }

  restartRemovedMember(): void {
    const member = this.#world.members.find(({ removed }) => removed);
    if (member !== undefined) this.#world.faultCounts.note("rejoin");
    member?.rejoin();
  }

  /**
   * From now on, keeps every member of the cluster running, and disarms the alarms that cannot end by themselves. A
   * change whose response was lost may still be in the Raft log and can be committed or applied at any time. If it adds
   * a second voter, the first can make no progress without it.
   */
  startReconciling(): void {
    this.#startMissing();
    this.#disarm();
    this.#settleDispute();
    for (const member of this.#world.members)
      if (member.current === member && member.recovery === "rejoin") this.#readmit(member);
    this.#world.timeline.after(pollMs, () => this.startReconciling());
  }

  /** Starts members that the cluster has added without the operator receiving a response. */
  #startMissing(): void {
    const { checker, members } = this.#world;
    for (const member of checker.membership) this.#start(member);
    // A removed member that sends nothing would never be notified here. The real transport would reject its
    // connections.
    const isRejected = ({ id }: SimulatedMember): boolean =>
      members.some(({ process }) => process?.peers.handler?.isRemoved(id));
    for (const member of members) if (member.up && isRejected(member)) member.onRemoved();
  }

  /**
   * Helps a member whose rejoin was interrupted after its removal, unless the leader's Raft log names the successor. Runs
   * `member replace --resume` or, where that cannot know the place to be vacant, `member add --learner`.
   */
  #readmit({ id: ID, firstUrl }: SimulatedMember): void {
    const world = this.#world;
    const { membership, vacancyIndex } = world.checker;
    if (vacancyIndex > (world.leader.process?.core?.raft.node.log.prevIndex ?? 0)) return;
    if (membership.some(({ peerURLs }) => peerURLs.includes(firstUrl)) || !world.faultRandom.oneIn(readmitPolls))
      return;
    const cluster = world.leader.process?.core?.cluster;
    if (cluster !== undefined && cluster.view.lastChange?.nodeId !== ID) {
      // The direct call stands for raising --max-learners, which a read replica may have used up.
      const { reconfiguration, replacements } = cluster;
      const learner = reconfiguration.newMember([firstUrl], true);
      return world.leader.process!.main.run(0, () =>
        reconfiguration.addMember(learner, replacements.learnersMax, () => {}),
      );
    }
    const rpc = commandRpcs.replaceMember;
    const message = rpc.encode({ ID, peerURLs: [firstUrl], inPlace: true });
    callUnary(world, world.leader, { rpc, message, timeoutMs: requestTimeoutMs, cancels: true }, () => {});
  }

  /**
   * Chooses a side, as docs/corruption.md describes, if the voters that could break a tie need a snapshot. That is a copy
   * of the leader's data, and would confirm a leader that has diverged just as well.
   */
  #settleDispute(): void {
    const { leader: disputed, members } = this.#world;
    const core = disputed.process?.core;
    if (core?.isLeader !== true || !core.isDiverged) return;
    const { log, confState } = core.raft.node;
    const witnesses = members.filter(
      (each) => confState.voters.includes(each.id) && !each.hasDiverged && !each.isFrozen,
    );
    const behind = witnesses.filter(({ process }) => (process?.core?.commitIndex ?? Infinity) < log.prevIndex);
    if (behind.length === 0 || witnesses.length - behind.length >= quorumOf(confState.voters.length)) return;
    for (const member of members) {
      if (member.hasDiverged) member.restartAfter(5 * member.config.electionTimeout);
      else if (!behind.includes(member)) member.restartAfter(0);
    }
  }

  /** A member that has disk space again must clear its own alarm, unless it stays cut off from the leader. */
  #disarm(): void {
    const world = this.#world;
    const rpc = maintenanceRpc.Alarm;
    for (const memberID of world.checker.oracle.noSpaceIds) {
      const member = world.memberOf(memberID) ?? world.memberOf(diskAlarmIdOf(memberID))!;
      const staysCutOff = world.leader.isFrozen && !world.network.isIntact(member, world.leader);
      if (!member.isFrozen && !staysCutOff && !member.hadQuota && world.isActive(member)) continue;
      const message = rpc.encode({ action: AlarmAction.DEACTIVATE, alarm: AlarmType.NOSPACE, memberID });
      callUnary(world, world.leader, { rpc, message, timeoutMs: pollMs, cancels: true }, () => {});
    }
  }

  /** Returns the ID of a command's target. A promotion targets a learner if there is one. */
  #targetOf({ kind, target }: { kind: Command; target: number }, known: readonly Member[]): bigint {
    if (target === leader) return this.#world.leader.id;
    const learners = known.filter(({ isLearner }) => isLearner);
    const candidates = kind === "promoteMember" && learners.length > 0 ? learners : this.#world.members;
    return candidates[target % candidates.length]!.id;
  }

  #requestOf(command: OperatorCommand, ID: bigint): CommandRequest {
    const { members } = this.#world;
    const owner =
      "urlOf" in command ? members.at(command.urlOf === newest ? -1 : command.urlOf % members.length)! : null;
    const peerURLs = [owner?.firstUrl ?? `http://n${this.#urlCount++}:2380`];
    return {
      ID,
      targetID: ID,
      peerURLs,
      isLearner: "learner" in command && command.learner,
      inPlace: owner?.id === ID,
    };
  }

  #execute(execution: Execution): void {
    const { command } = execution;
    if (command.kind !== "replaceMember" && !("promotes" in command)) return this.#send(execution);
    new JoinCommand(this.#world, execution).run().catch((error: unknown) => this.#world.failed(error, command.kind));
  }

  /** Called when a command prints the settings of a new member. */
  added({ command, request }: Execution, { ID: id, peerURLs }: ListedMember): void {
    if (command.kind === "replaceMember") this.#checkSuccessor(id, request);
    else this.#addedIds.add(id);
    if (this.#start({ id, peerURLs }) && "onJoin" in command) this.#world.faults.trigger(command.onJoin);
  }

  /** Checks that a replacement does not pass off a founder or a read replica at the same URL as the new member. */
  #checkSuccessor(id: bigint, { ID: oldId }: CommandRequest): void {
    if (this.#world.memberOf(id)?.joins === false || this.#addedIds.has(id))
      this.#world.fail("a command that reports success has had its effect", `${id} did not replace ${oldId}`);
  }

  #send(execution: Execution, triesLeft = triesMax): void {
    const { command, request, at, interruptAfterMs: timeoutMs = requestTimeoutMs } = execution;
    const rpc: CommandRpc = commandRpcs[command.kind];
    this.call(at, { rpc, message: rpc.encode(request), timeoutMs }, request, (reply) => {
      if (reply?.code === GrpcCode.OK && command.kind === "addMember")
        this.added(execution, rpc.decode(reply.message).member!);
      if (reply?.text === ErrLearnerNotReady.message && triesLeft > 1)
        this.#world.faults.after(retryDelayMs, () => this.#send(execution, triesLeft - 1));
    });
  }

  /** Makes one call of a command, and checks its response. */
  call(at: SimulatedMember, call: UnaryCall, request: CommandRequest, done: (reply: Reply | null) => void): void {
    const world = this.#world;
    const kind = commandOf(call.rpc);
    if (kind === undefined) return callUnary(world, at, { ...call, cancels: true }, ({ reply }) => done(reply));
    const rpc: CommandRpc = commandRpcs[kind];
    const onReplySent = ({ code, message, text }: Reply): void => {
      world.trace?.note(null, "change", `${kind}: ${text || "done"}`);
      if (code !== GrpcCode.OK && !mayFailWith(kind, text))
        world.fail("only expected errors are returned", `${kind}: ${text}`);
      if (code === GrpcCode.OK && !hadEffect(kind, request, rpc.decode(message), at))
        world.fail("a command that reports success has had its effect", `${kind} of ${request.ID} at ${at.name}`);
    };
    callUnary(world, at, { ...call, cancels: true, onReplySent }, ({ reply }) => {
      if (reply?.code === GrpcCode.OK) {
        this.done++;
        world.faultCounts.note(kind);
      } else this.rejected++;
      done(reply);
    });
  }

  /** Returns false if the member has been started before, or if its host starts it by rejoining. */
  #start({ id, peerURLs }: Pick<Member, "id" | "peerURLs">): boolean {
    const world = this.#world;
    if (world.memberOf(id) !== undefined) return false;
    if (world.members.some(({ config, firstUrl }) => config.rejoinAfterLoss && peerURLs.includes(firstUrl)))
      return false;
    world.join(new SimulatedMember(world, world.members.length, { id, peerURLs }));
    return true;
  }
}
