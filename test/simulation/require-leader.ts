/**
 * Calls and streams whose clients want a leader (`hasleader`), in one run of a member: the real rules on the member's
 * own ticks, and what must hold of them at each tick.
 */
import { LeaderStreams, admissionError } from "../../src/api/grpc/index.js";
import { ErrNoLeader, type EtcdError } from "../../src/proto/errors/index.js";
import { CallFlag } from "../../src/platform/native/index.js";
import type { MemberCore } from "../../src/server/index.js";
import type { SimulatedMember } from "./member.js";

/** etcd ends such streams after so many election timeouts without a leader (v3rpc, maxNoLeaderCnt). */
const electionTimeoutsMax = 3;

const rule = "hasleader: clients that require a leader get an error when there is none";

export class RequireLeaderChecker {
  readonly #member: SimulatedMember;
  readonly #core: MemberCore;
  readonly #streams: LeaderStreams;
  /** Streams that are under way, by the simulation's own account. */
  readonly #open = new Set<number>();
  /** What is to run at a later tick. */
  #timers: { ticks: number; readonly run: () => void }[] = [];
  /** Ticks in a row at which the member knew no leader. */
  #leaderlessTicks = 0;

  /** `end` ends a stream with the error. */
  constructor(member: SimulatedMember, core: MemberCore, end: (callId: number, error: EtcdError) => void) {
    const { electionTimeout, heartbeatInterval } = member.world.config;
    this.#member = member;
    this.#core = core;
    this.#streams = new LeaderStreams({
      electionTimeoutMs: electionTimeout,
      hasLeader: () => core.leader !== 0n,
      end: (callId) => {
        if (core.leader !== 0n) this.#fail(`ends stream ${callId} although ${core.leader} is leader`);
        end(callId, new ErrNoLeader());
      },
      after: (milliseconds, run) => void this.#timers.push({ ticks: Math.ceil(milliseconds / heartbeatInterval), run }),
    });
  }

  /** Why a call or stream is refused as it comes; null: it is taken. */
  admissionError(needsLeader: boolean): EtcdError | null {
    const { clusterVersion, leader } = this.#core;
    const error = admissionError(this.#core, needsLeader ? CallFlag.RequireLeader : 0, false);
    const mustReject = clusterVersion !== null && needsLeader && leader === 0n;
    if (mustReject !== error instanceof ErrNoLeader)
      this.#fail(
        `responds to a call with ${error?.message ?? "nothing yet"}; leader ${leader}, needed: ${needsLeader}`,
      );
    return error;
  }

  /** A stream that needs a leader was taken. */
  opened(callId: number): void {
    this.#open.add(callId);
    this.#streams.add(callId, 0);
  }

  /** A stream has ended, whoever ended it. */
  ended(callId: number): void {
    this.#open.delete(callId);
    this.#streams.delete(callId);
  }

  tick(): void {
    const { electionTimeout, heartbeatInterval } = this.#member.world.config;
    this.#leaderlessTicks = this.#core.leader === 0n ? this.#leaderlessTicks + 1 : 0;
    const later = this.#timers;
    this.#timers = [];
    for (const one of later) {
      if (--one.ticks > 0) this.#timers.push(one);
      else one.run();
    }
    const ticksMax = (electionTimeoutsMax * electionTimeout) / heartbeatInterval;
    if (this.#leaderlessTicks >= ticksMax && this.#open.size > 0)
      this.#fail(`${this.#open.size} streams are open after ${this.#leaderlessTicks} ticks without a leader`);
  }

  #fail(detail: string): never {
    return this.#member.world.fail(rule, `${this.#member.name} ${detail}`);
  }
}
