/**
 * Follows a new member until it is a voter, for `member replace` and `member add --promote`. The commands keep no state
 * of their own, and outlast the failure of any member, so they wait without a limit unless --command-timeout is given.
 */
import { setTimeout as delay } from "node:timers/promises";
import { clientText, type EtcdClient } from "../../client/index.js";
import {
  ErrLearnerNotReady,
  ErrMemberNotFound,
  ErrMemberNotLearner,
  ErrNotSupportedForLearner,
  ErrProposalDropped,
  EtcdError,
  GrpcCode,
} from "../../proto/errors/index.js";
import { clusterRpc, encodeMemberAddResponse, replacementRpc } from "../../proto/index.js";
import type { Member, MemberAddResponse, MemberListResponse, ReplaceRequest } from "../../proto/index.js";
import { CommandError, ExitCode, printError } from "../cli/index.js";
import { formatted, type Formatted } from "./display.js";
import { orFail, type Session } from "./session.js";

const pollMs = 250;
const attemptMs = 5000;
/** Number of consecutive polls in which a successor may be missing from the member list. */
const absencesMax = 4;
/** Timeout of a check of readiness. It exceeds the time for which the endpoint waits for a learner that hangs. */
const readinessMs = 10_000;

const manualProcedure =
  "Replace it in separate steps: `member add --learner --promote`, then `member remove` (docs/operation.md)";

const failure = (text: string): CommandError => new CommandError(ExitCode.Error, text);

/** Returns whether a later attempt, possibly at another member, can succeed. */
const isTransient = (error: unknown): boolean =>
  error instanceof EtcdError &&
  (error.code === GrpcCode.Unavailable ||
    error.code === GrpcCode.DeadlineExceeded ||
    [ErrNotSupportedForLearner, ErrProposalDropped].some(({ message }) => message === error.message));

/** What a command needs from its process. The simulation supplies its own. */
export interface JoinHost {
  readonly session: Pick<Session, "endpoints" | "deadline" | "isTimeoutGiven">;
  readonly client: Pick<EtcdClient, "endpoints" | "invoke" | "failOver">;
  readonly nowMs: () => number;
  readonly delay: (delayMs: number) => Promise<void>;
  readonly printError: (text: string) => void;
}

export class Join {
  readonly #host: JoinHost;
  readonly #client: JoinHost["client"];
  readonly #clusterId: bigint;
  /** The members when the command started. */
  readonly members: readonly Member[];
  #reported = "";

  private constructor(host: JoinHost, { header, members }: MemberListResponse) {
    if (header === undefined) throw failure("the endpoint is a proxy that does not list the cluster's members");
    this.#host = host;
    this.#client = host.client;
    this.#clusterId = header.clusterId;
    this.members = members;
  }

  static async of(session: Session): Promise<Join> {
    const client = await session.connect(session.endpoints, session.security, { onFailure: undefined });
    return Join.on({ session, client, nowMs: () => performance.now(), delay, printError });
  }

  static async on(host: JoinHost): Promise<Join> {
    const options = { deadline: host.session.deadline, needsLeader: true };
    return new Join(host, await orFail(host.client.invoke(clusterRpc.MemberList, {}, options)));
  }

  /** Starts the replacement of member `ID`, or finds the one that an earlier command has started. */
  startReplacement(request: ReplaceRequest): Promise<Formatted<MemberAddResponse>> {
    const { ID, peerURLs } = request;
    // The old member cannot report the end of its own replacement, and may be the only endpoint.
    const others = this.members.flatMap((member) => (member.ID === ID ? [] : member.clientURLs));
    this.#client.endpoints = [...this.#host.session.endpoints, ...others];
    const inPlace = this.#isInPlace(ID, peerURLs);
    if (this.#client.endpoints.length === 1 && !inPlace)
      throw failure("the only endpoint is the member to replace: add the new member's client URL to --endpoints");
    return this.#repeat(async (deadline) => {
      try {
        return await this.#client.invoke(
          formatted(replacementRpc.Replace),
          { ID, peerURLs, inPlace: inPlace || request.inPlace },
          { deadline },
        );
      } catch (error) {
        if (error instanceof EtcdError && error.code === GrpcCode.Unimplemented)
          throw failure(`cannot replace the member in one step: ${clientText(error)}. ${manualProcedure}`);
        if (!(error instanceof ErrMemberNotFound)) throw error;
      }
      const advice = request.inPlace
        ? "It never existed, or the members may have changed since its removal, so check `member list`"
        : "If an interrupted replacement at the same URL has removed it, add --resume";
      throw failure(
        `member ${ID.toString(16)} not found. ${advice}. To add a member, run \`member add --learner --promote\``,
      );
    });
  }

  /** Returns whether member `id` had one of these URLs when the command started. */
  #isInPlace(id: bigint, urls: readonly string[]): boolean {
    return this.members.some(({ ID, peerURLs }) => ID === id && peerURLs.some((url) => urls.includes(url)));
  }

  /** Adds a learner, or returns the member that an interrupted `member add --promote` with these arguments has added. */
  async addLearner(name: string, peerURLs: readonly string[]): Promise<Formatted<MemberAddResponse>> {
    const { deadline } = this.#host.session;
    const added = await this.#findAdded(name, peerURLs);
    return (
      added ?? orFail(this.#client.invoke(formatted(clusterRpc.MemberAdd), { peerURLs, isLearner: true }, { deadline }))
    );
  }

  async #findAdded(name: string, peerURLs: readonly string[]): Promise<Formatted<MemberAddResponse> | null> {
    const { deadline } = this.#host.session;
    const { header, members } = await orFail(
      this.#client.invoke(clusterRpc.MemberList, { linearizable: true }, { deadline }),
    );
    const member = members.find((each) => each.peerURLs.toSorted().join() === peerURLs.toSorted().join());
    if (member === undefined || (member.name !== "" && member.name !== name)) return null;
    // A voter that is down is more likely a failed member, which the operator has forgotten to remove.
    if (!member.isLearner && (await orFail(this.#missingStep(member))) !== "") return null;
    return formatted(clusterRpc.MemberAdd).decode(encodeMemberAddResponse({ header, member, members }));
  }

  /** Promotes the learner `newId` once it is ready to vote. */
  async promote(newId: bigint): Promise<void> {
    await this.#repeat(async (deadline) => {
      const added = (await this.#currentMembers(deadline)).find(({ ID }) => ID === newId);
      if (added === undefined) throw failure(`member ${newId.toString(16)} has been removed`);
      if (!added.isLearner) return true;
      if (!(await this.#isReady(added))) return null;
      try {
        return await this.#client.invoke(clusterRpc.MemberPromote, { ID: newId }, { deadline });
      } catch (error) {
        if (error instanceof ErrLearnerNotReady) this.#report(`Waiting for member ${newId.toString(16)} to catch up`);
        // In the second case, an earlier attempt has succeeded.
        if (error instanceof ErrLearnerNotReady || error instanceof ErrMemberNotLearner) return null;
        throw error;
      }
    });
  }

  /** Follows a replacement to its end, given the response of `startReplacement`. */
  finishReplacement(oldId: bigint, { member, members }: MemberAddResponse): Promise<void> {
    return members.some(({ ID }) => ID === oldId) ? this.#awaitSwap(oldId, member!) : this.promote(member!.ID);
  }

  /**
   * Waits until the cluster has made the member at the URLs of `successor` a voter, and has removed `oldId`. A successor
   * that loses its data and rejoins is absent for a moment, and returns with another ID.
   */
  async #awaitSwap(oldId: bigint, successor: Member): Promise<void> {
    let absences = 0;
    await this.#repeat(async (deadline) => {
      const members = await this.#currentMembers(deadline);
      const added = members.find(
        ({ ID, peerURLs }) => ID === successor.ID || peerURLs.join() === successor.peerURLs.join(),
      );
      absences = added === undefined ? absences + 1 : 0;
      if (absences > absencesMax) throw failure(`member ${successor.ID.toString(16)} has been removed`);
      if (added === undefined) return null;
      const old = members.find(({ ID }) => ID === oldId);
      if (old === undefined && !added.isLearner) return true;
      if (old?.replacedBy !== added.ID)
        throw failure("another membership change has ended the replacement; check `member list`");
      if (added.isLearner) await this.#isReady(added);
      return null;
    });
  }

  /** Throws if the endpoint in use, which may be any URL that a member advertises, is not part of this cluster. */
  async #currentMembers(deadline: number): Promise<readonly Member[]> {
    const { header, members } = await this.#client.invoke(clusterRpc.MemberList, { linearizable: true }, { deadline });
    if (header?.clusterId !== this.#clusterId) throw failure("an endpoint belongs to another cluster");
    return members;
  }

  /** Returns whether the member is ready to vote, and otherwise prints what it still has to do. */
  async #isReady(member: Member): Promise<boolean> {
    const step = await this.#missingStep(member);
    if (step) this.#report(`Waiting for member ${member.ID.toString(16)} to ${step}`);
    return !step;
  }

  /** Returns "" if the member is ready, and null if the endpoint runs etcd, which cannot tell. */
  async #missingStep({ ID, name }: Member): Promise<string | null> {
    if (name === "") return "start";
    const deadline = Math.min(this.#endMs, this.#host.nowMs() + readinessMs);
    try {
      return (await this.#client.invoke(replacementRpc.Readiness, { ID }, { deadline })).missingStep;
    } catch (error) {
      if (error instanceof EtcdError && error.code === GrpcCode.Unimplemented) return null;
      throw error;
    }
  }

  #report(text: string): void {
    if (text !== this.#reported) this.#host.printError(`${text}\n`);
    this.#reported = text;
  }

  get #endMs(): number {
    return this.#host.session.isTimeoutGiven ? this.#host.session.deadline : Infinity;
  }

  /** Repeats `attempt` while it returns null, or fails for a reason that can pass. */
  async #repeat<T>(attempt: (deadline: number) => Promise<T | null>): Promise<T> {
    const endMs = this.#endMs;
    while (this.#host.nowMs() < endMs) {
      try {
        const result = await attempt(Math.min(endMs, this.#host.nowMs() + attemptMs));
        if (result !== null) return result;
      } catch (error) {
        if (!isTransient(error)) throw error instanceof EtcdError ? failure(clientText(error)) : error;
        this.#report(`Retrying: ${clientText(error)}`);
        this.#client.failOver();
      }
      await this.#host.delay(pollMs);
    }
    throw failure("timed out before the change was complete; check `member list`");
  }
}
