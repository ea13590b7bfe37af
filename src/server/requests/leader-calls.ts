/**
 * Routes calls that only the leader can serve. A call runs locally on the leader, is forwarded by a follower, waits
 * while no leader is known, and fails after etcd's request timeout.
 *
 * Thread: main. Holds at most one entry per open client call.
 */
import { ErrNoLeader, ErrTimeout, type EtcdError } from "../../proto/errors/index.js";
import type { Member, Membership } from "../../state/membership/index.js";
import type { RaftLoop } from "../raft/raft-loop.js";

/** Delay between forwarding attempts, as in etcd. */
const retryDelayMs = 50;

export interface LeaderCall {
  /** Called if this member is the leader. `LeaderCalls` no longer tracks the call afterwards. */
  runLocally(): void;
  /** Forwards the call to `leader`. Must call `retry` if no response arrives, or `LeaderCalls.end` if one does. */
  forward(leader: Member, retry: () => void): void;
  fail(error: EtcdError): void;
  /**
   * If set, the call is forwarded again after this time without a response, and as soon as another member leads. The
   * first response counts.
   */
  readonly resendMs?: number;
}

interface LeaderCallsOptions {
  readonly nowMs: () => number;
  /** Maximum time for a call to be served by the leader, including retries and waiting for an election. */
  readonly timeoutMs: number;
  readonly raft: Pick<RaftLoop, "isLeader" | "leader">;
  readonly view: Pick<Membership, "members">;
}

interface Waiting {
  readonly call: LeaderCall;
  readonly deadlineMs: number;
  /** Earliest time of the next attempt; Infinity while the only attempt is in flight. */
  nextMs: number;
  /** The leader to which the last attempt was sent. */
  leaderId?: bigint;
}

export class LeaderCalls {
  readonly #options: LeaderCallsOptions;
  readonly #waiting = new Map<LeaderCall, Waiting>();

  constructor(options: LeaderCallsOptions) {
    this.#options = options;
  }

  /** Starts routing a call to the leader. It finishes through `runLocally`, `end` or `fail`. */
  begin(call: LeaderCall): void {
    const now = this.#options.nowMs();
    const waiting = { call, deadlineMs: now + this.#options.timeoutMs, nextMs: now };
    this.#waiting.set(call, waiting);
    this.#try(waiting, now);
  }

  /** Stops tracking a call that has completed or was canceled. Returns false if it had already finished. */
  end(call: LeaderCall): boolean {
    return this.#waiting.delete(call);
  }

  /** Retries or times out the waiting calls. Called on every tick and when the leader changes. */
  tick(): void {
    const now = this.#options.nowMs();
    const waitingNow = [...this.#waiting.values()];
    for (const waiting of waitingNow) {
      const isMisdirected = waiting.call.resendMs !== undefined && waiting.leaderId !== this.#options.raft.leader;
      if (waiting.deadlineMs <= now) this.#timeOut(waiting);
      else if (waiting.nextMs <= now || isMisdirected) this.#try(waiting, now);
    }
  }

  /** The leader, if it is known and in the member list. */
  get #leader(): Member | undefined {
    const { raft, view } = this.#options;
    return view.members.get(raft.leader);
  }

  #timeOut({ call }: Waiting): void {
    this.#waiting.delete(call);
    call.fail(this.#leader === undefined ? new ErrNoLeader() : new ErrTimeout());
  }

  #try(waiting: Waiting, now: number): void {
    const { call } = waiting;
    if (this.#options.raft.isLeader) {
      this.#waiting.delete(call);
      call.runLocally();
      return;
    }
    const leader = this.#leader;
    if (leader === undefined) return;
    waiting.leaderId = this.#options.raft.leader;
    waiting.nextMs = now + (call.resendMs ?? Number.POSITIVE_INFINITY);
    call.forward(leader, () => (waiting.nextMs = Math.max(now, this.#options.nowMs()) + retryDelayMs));
  }
}
