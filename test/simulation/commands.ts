/** The operator's commands: the RPC of each, the errors with which it may fail, and what its success must mean. */
import {
  clusterRpc,
  maintenanceRpc,
  replacementRpc,
  withdrawalRpc,
  type MemberAddResponse,
  type ReadinessResponse,
} from "../../src/proto/index.js";
import * as errors from "../../src/proto/errors/index.js";
import type { SimulatedMember } from "./member.js";

/** The fields of all commands' requests. Each RPC encodes those that it has. */
export interface CommandRequest {
  readonly ID: bigint;
  readonly targetID: bigint;
  readonly peerURLs: string[];
  readonly isLearner: boolean;
  readonly inPlace: boolean;
}
type CommandResponse = Partial<MemberAddResponse & ReadinessResponse>;

export interface CommandRpc {
  readonly path: string;
  readonly encode: (request: CommandRequest) => Uint8Array;
  readonly decode: (message: Uint8Array) => CommandResponse;
}

export const commandRpcs = {
  addMember: clusterRpc.MemberAdd,
  removeMember: clusterRpc.MemberRemove,
  updateMember: clusterRpc.MemberUpdate,
  promoteMember: clusterRpc.MemberPromote,
  replaceMember: replacementRpc.Replace,
  abandon: replacementRpc.Abandon,
  readiness: replacementRpc.Readiness,
  moveLeader: maintenanceRpc.MoveLeader,
  drain: withdrawalRpc.Drain,
  undrain: withdrawalRpc.Undrain,
  defragment: { ...maintenanceRpc.Defragment, encode: () => new Uint8Array(0) },
} as const;
export type Command = keyof typeof commandRpcs;

export const commandOf = ({ path }: Pick<CommandRpc, "path">): Command | undefined =>
  (Object.keys(commandRpcs) as Command[]).find((command) => commandRpcs[command].path === path);

const expectedErrors = [
  errors.ErrBadLeaderTransferee,
  errors.ErrDiverged,
  errors.ErrLearnerNotReady,
  errors.ErrMemberExists,
  errors.ErrMemberNotEnoughStarted,
  errors.ErrMemberNotFound,
  errors.ErrMemberNotLearner,
  errors.ErrNoLeader,
  errors.ErrNoReplacement,
  errors.ErrNotLeader,
  errors.ErrNotSupportedForLearner,
  errors.ErrPeerUrlExists,
  errors.ErrProposalDropped,
  errors.ErrReplacedNotVoter,
  errors.ErrReplacedRunning,
  errors.ErrReplacementInProgress,
  errors.ErrTimeout,
  errors.ErrUnhealthy,
].map(({ message }) => message);

export function mayFailWith(command: Command, text: string): boolean {
  // A read replica must not prevent a replacement.
  if (text === errors.ErrTooManyLearners.message) return command === "addMember";
  // Some timeouts add their cause to the text.
  return expectedErrors.some((start) => text.startsWith(start)) || text.includes("has already been replaced by");
}

/** Returns whether a command for which member `at` is sending a successful response has had its effect. */
export function hadEffect(
  command: Command,
  { ID, peerURLs }: CommandRequest,
  response: CommandResponse,
  at: SimulatedMember,
): boolean {
  const { members = [], member, missingStep } = response;
  const core = at.process!.core!;
  const target = members.find((each) => each.ID === ID);
  const isAdded = members.some((each) => each.ID === member?.ID && each.peerURLs.join() === peerURLs.join());
  switch (command) {
    case "addMember":
      return isAdded;
    case "replaceMember":
      return isAdded && (target === undefined || target.replacedBy === member?.ID);
    case "abandon":
      return target?.isLearner !== true;
    case "readiness":
      return missingStep !== "" || at.world.checker.hasAppliedOwnAddition(ID);
    case "removeMember":
      return target === undefined;
    case "promoteMember":
      return target?.isLearner === false;
    case "updateMember":
      return target?.peerURLs.join() === peerURLs.join();
    case "moveLeader":
      return core.leader === ID;
    case "drain":
      return !core.isLeader && core.withdrawal.reason !== null;
    case "undrain":
      return core.withdrawal.reason !== "drained";
    case "defragment":
      return true;
  }
}
