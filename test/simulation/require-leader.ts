/**
 * Handles calls and streams that require a leader (`hasleader`) for one process of a member. It runs the server's real
 * admission code on the member's ticks, and checks the expected behavior at every tick.
 */
import { LeaderStreams, admissionError } from "../../src/api/grpc/index.js";
import { ErrNoLeader, type EtcdError } from "../../src/proto/errors/index.js";
import { CallFlag } from "../../src/platform/native/index.js";
import type { MemberCore } from "../../src/server/index.js";
import type { SimulatedMember } from "./member.js";

/** etcd ends such streams after this many election timeouts without a leader (v3rpc, maxNoLeaderCnt). */
const electionTimeoutsMax = 3;

const rule = "hasleader: clients that require a leader get an error when there is none";

type Core = Pick<MemberCore, "clusterVersion" | "leader">;

export class RequireLeaderChecker {
  readonly #member: SimulatedMember;
  readonly #core: Core;
  readonly #streams: LeaderStreams;
  /** Open streams, as tracked independently by the simulation. */
  readonly #open = new Set<number>();
  /** Callbacks scheduled for a later tick. */
  #timers: { ticks: number; readonly run: () => void }[] = [];
  /** Number of ticks since the member was last seen to have a leader. */
  #leaderlessTicks = 0;

  /** `end` terminates a stream with the given error. */
  constructor(member: SimulatedMember, core: Core, end: (callId: number, error: EtcdError) => void) {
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

  /** Returns the error with which a new call or stream is rejected, or null if it is accepted. */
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

  /** Called when a stream that requires a leader is accepted. */
  opened(callId: number): void {
    // The member has a leader now, which it may lose again before the next tick.
    this.#leaderlessTicks = 0;
    this.#open.add(callId);
    this.#streams.add(callId, 0);
  }

  /** Called when a stream has ended, from either side. */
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
