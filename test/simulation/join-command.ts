/** One execution of etcdctl's `member replace` or `member add --promote`, with the checks of its outcome. */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ErrMemberExists, ErrPeerUrlExists } from "../../src/proto/errors/index.js";
import type { Member } from "../../src/state/membership/index.js";
import { CommandError } from "../../src/tools/cli/index.js";
import { Join, type JoinHost } from "../../src/tools/etcdctl/member-join.js";
import { memberFor } from "./lease-clients.js";
import type { Execution } from "./operator.js";
import { responseOf } from "./streams.js";
import type { World } from "./world.js";

const callTimeoutMs = 3000;

export class JoinCommand {
  readonly #world: World;
  readonly #execution: Execution;
  /** The membership when the command started. */
  readonly #before: readonly Member[];

  constructor(world: World, execution: Execution) {
    this.#world = world;
    this.#execution = execution;
    this.#before = world.checker.membership;
  }

  /** Never settles if the command is interrupted. */
  async run(): Promise<void> {
    try {
      const join = await Join.on(this.#host());
      await (this.#execution.command.kind === "replaceMember" ? this.#replace(join) : this.#addAndPromote(join));
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (this.#mustHaveResumed(error.message))
        this.#world.fail("an interrupted command can be repeated", error.message);
    }
  }

  async #addAndPromote(join: Join): Promise<void> {
    const { checker, operator } = this.#world;
    const { peerURLs } = this.#execution.request;
    const name = this.#world.members.find(({ firstUrl }) => peerURLs.includes(firstUrl))?.name ?? "";
    const { member } = (await join.addLearner(name, peerURLs)).response;
    operator.added(this.#execution, member!);
    await join.promote(member!.ID);
    if (!checker.hasAppliedOwnAddition(member!.ID) && !operator.promotedIds.has(member!.ID))
      this.#world.fail("a successor is ready to vote", `${member!.ID} is promoted`);
  }

  async #replace(join: Join): Promise<void> {
    const world = this.#world;
    const { ID: oldId } = this.#execution.request;
    const down = new Map(world.members.filter(({ process }) => process === null).map(({ id, starts }) => [id, starts]));
    const { response } = await join.startReplacement(this.#execution.request);
    const newId = response.member!.ID;
    world.operator.added(this.#execution, response.member!);
    await join.finishReplacement(oldId, response);
    const isOld = ({ id }: Member): boolean => id === oldId;
    const wasComplete = !this.#before.some(isOld) && this.#atUrl(this.#before)?.isLearner === false;
    const isDead = wasComplete && down.get(newId) === world.memberOf(newId)!.starts;
    if (isDead || world.checker.membership.some(isOld))
      world.fail("a command that reports success has had its effect", `${newId} does not run in place of ${oldId}`);
  }

  /** Returns whether the command has failed only because an earlier one has taken its first step. */
  #mustHaveResumed(failure: string): boolean {
    const { checker, members } = this.#world;
    const { command, request } = this.#execution;
    if (command.kind === "addMember") {
      const isLearner = [this.#before, checker.membership].every((list) => this.#atUrl(list)?.isLearner === true);
      // Two additions within one second get the same ID.
      return isLearner && [ErrMemberExists, ErrPeerUrlExists].some(({ message }) => failure.includes(message));
    }
    const isUrlFree =
      this.#atUrl(checker.membership) === undefined &&
      members.filter(({ firstUrl }) => request.peerURLs.includes(firstUrl)).length === 1;
    // The member that has responded must have seen that the removal is the last change.
    const { index, nodeId } = checker.lastChange;
    const isKnown = checker.membership.every(
      ({ id }) => (this.#world.memberOf(id)?.process?.core?.raft.node.log.prevIndex ?? Infinity) < index,
    );
    // The removal of a successor leaves the old member in its place, so an addition would be one voter too many.
    const isVacant = nodeId === request.ID && !checker.successorIds.has(nodeId);
    return request.inPlace && isUrlFree && isVacant && isKnown && failure.includes("not found");
  }

  #atUrl(members: readonly Member[]): Member | undefined {
    return members.find(({ peerURLs }) => peerURLs.join() === this.#execution.request.peerURLs.join());
  }

  #host(): JoinHost {
    const world = this.#world;
    const { timeline, faults, operator } = world;
    const endMs = timeline.now + (this.#execution.interruptAfterMs ?? Infinity);
    const resume = (delayMs: number, next: () => void): void =>
      faults.after(delayMs, () => timeline.now < endMs && next());
    let { at } = this.#execution;
    return {
      session: { endpoints: ["old member", "new member"], deadline: Infinity, isTimeoutGiven: false },
      client: {
        endpoints: [],
        failOver: () => void (at = memberFor(world, world.members.indexOf(at) + 1) ?? at),
        invoke: async (rpc, request) => {
          const call = { rpc, message: rpc.encode(request), timeoutMs: Math.min(callTimeoutMs, endMs - timeline.now) };
          const fields = { ...this.#execution.request, ...request };
          const received = await new Promise<Reply | null>((resolve) =>
            operator.call(at, call, fields, (reply) => resume(0, () => resolve(reply))),
          );
          return responseOf(rpc, received);
        },
      },
      nowMs: () => timeline.now,
      // Scenarios scale the election timeout, and last for only a few of them.
      delay: (delayMs) => new Promise((resolve) => resume((delayMs * world.scenario.electionMs) / 1000, resolve)),
      printError: () => {},
    };
  }
}
