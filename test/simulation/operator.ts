/**
 * The simulated operator, which changes the cluster's membership during a run. It starts new members as soon as the
 * cluster has added them. Removed members must stop, and must be rejected if they are restarted.
 */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { GrpcCode } from "../../src/proto/errors/index.js";
import { clusterRpc, maintenanceRpc, replacementRpc, type MemberAddResponse } from "../../src/proto/index.js";
import type { Member } from "../../src/state/membership/index.js";
import { SimulatedMember } from "./member.js";
import { leader, type Fault } from "./scenario.js";
import { callUnary } from "./streams.js";
import type { World } from "./world.js";

const commands = {
  addMember: clusterRpc.MemberAdd,
  removeMember: clusterRpc.MemberRemove,
  updateMember: clusterRpc.MemberUpdate,
  promoteMember: clusterRpc.MemberPromote,
  replaceMember: replacementRpc.Replace,
  moveLeader: maintenanceRpc.MoveLeader,
  defragment: { ...maintenanceRpc.Defragment, encode: () => new Uint8Array(0) },
} as const;
type Command = keyof typeof commands;
type Change = Extract<Fault, { kind: Command | "rejoin" }>;

/** The fields of all commands' requests. Each RPC encodes those that it has. */
interface Request {
  readonly ID: bigint;
  readonly targetID: bigint;
  readonly peerURLs: readonly string[];
  readonly isLearner: boolean;
}
type Response = Partial<MemberAddResponse>;

interface CommandRpc {
  readonly path: string;
  readonly encode: (request: Request) => Uint8Array;
  readonly decode: (message: Uint8Array) => Response;
}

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
  "etcdserver: no replacement to abandon; none was started, or the new member has already become a voter",
  "etcdserver: can only promote a learner member",
  notInSync,
  "etcdserver: member not found",
  "etcdserver: Peer URLs already exists",
  "etcdserver: can only replace a voting member",
  "etcdserver: a member is being replaced; wait until that is complete, or abandon it",
  "etcdserver: no leader",
  "etcdserver: not leader",
  "etcdserver: bad leader transferee",
  "etcdserver: request timed out",
  "etcdserver: request timed out, waiting for the applied index took too long",
  "etcdserver: rpc not supported for learner",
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
    const isAddition = change.kind === "addMember" || change.kind === "replaceMember";
    const known = [...(at.process?.core?.cluster.view.members.values() ?? [])];
    if (change.kind === "addMember" && known.length >= membersMax) return;
    const ID = "target" in change ? this.#targetOf(change, known) : at.id;
    const peerURLs = [isAddition ? `http://n${this.#added++}:2380` : `http://u${change.atMs}:2380`];
    this.#send(change.kind, { ID, targetID: ID, peerURLs, isLearner: "learner" in change && change.learner }, at);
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

  #send(kind: Command, request: Request, at: SimulatedMember, triesLeft = triesMax): void {
    const world = this.#world;
    const rpc: CommandRpc = commands[kind];
    const onReplySent = ({ code, message }: Reply): void => {
      if (code === GrpcCode.OK && !hadEffect(kind, request, rpc.decode(message), at))
        world.fail("changes take effect", `${kind} of ${request.ID.toString(16)} at ${at.name}`);
    };
    const call = { rpc, message: rpc.encode(request), timeoutMs: requestTimeoutMs, cancels: true, onReplySent };
    callUnary(world, at, call, ({ reply }) => {
      if (reply === null) return;
      world.trace?.note(null, "change", `${kind}: ${reply.text || "done"}`);
      if (reply.code === GrpcCode.OK) return this.#succeeded(kind, rpc.decode(reply.message));
      this.rejected++;
      if (!expectedErrors.has(reply.text)) world.fail("only etcd's errors are returned", `${kind}: ${reply.text}`);
      if (reply.text === notInSync && triesLeft > 0)
        world.timeline.after(retryDelayMs, () => this.#send(kind, request, at, triesLeft - 1));
    });
  }

  #succeeded(kind: Command, { member }: Response): void {
    this.done++;
    this.#world.faultCounts.note(kind);
    if (member !== undefined) this.#start({ ...member, id: member.ID });
  }

  /** Returns the ID of a change's target. A promotion targets a learner if there is one. */
  #targetOf({ kind, target }: { kind: Fault["kind"]; target: number }, known: Iterable<Member>): bigint {
    if (target === leader) return this.#world.leader.id;
    const { members } = this.#world;
    const learners = [...known].filter(({ isLearner }) => isLearner);
    const candidates = kind === "promoteMember" && learners.length > 0 ? learners : members;
    return candidates[target % candidates.length]!.id;
  }

  #start({ id, peerURLs }: Pick<Member, "id" | "peerURLs">): void {
    const world = this.#world;
    if (world.memberOf(id) !== undefined) return;
    const name = /\/\/([^:]*)/.exec(peerURLs[0]!)![1]!;
    const { clusterId } = world.members[0]!.identity;
    world.join(new SimulatedMember(world, name, { memberId: id, clusterId }, true));
  }
}

/** Returns whether a command for which member `at` is sending a successful response has had its effect. */
function hadEffect(
  kind: Command,
  { ID, peerURLs }: Request,
  { members, member }: Response,
  at: SimulatedMember,
): boolean {
  const target = members?.find((each) => each.ID === ID);
  const isAdded = members?.some((each) => each.ID === member?.ID && each.peerURLs.join() === peerURLs.join()) === true;
  switch (kind) {
    case "addMember":
      return isAdded;
    case "replaceMember":
      return isAdded && (target === undefined || target.replacedBy === member?.ID);
    case "removeMember":
      return target === undefined;
    case "promoteMember":
      return target?.isLearner === false;
    case "updateMember":
      return target?.peerURLs.join() === peerURLs.join();
    case "moveLeader":
      return at.process!.core!.leader === ID;
    case "defragment":
      return true;
  }
}
