/** Checks how one process of a member treats the calls and streams that require a leader (`hasleader`). */
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { ReplyKind } from "../../src/platform/native/index.js";
import { isNoLeader } from "./calls.js";
import type { ServerCall } from "./edge.js";
import type { MemberProcess } from "./process.js";

/** etcd ends such streams after this many election timeouts without a leader. */
const electionTimeoutsMax = 3;

export class RequireLeaderChecker {
  readonly #process: MemberProcess;
  /** The calls that were dispatched while the member had no leader. */
  readonly #mustFail = new WeakSet<ServerCall>();
  /** The open streams on which the member has sent a message. */
  readonly #streams = new Set<ServerCall>();
  #leaderlessChecks = 0;
  /** The member's clock when Raft last lost its leader, whatever the member presumed. Null while it has one. */
  #leaderLostMs: number | null = null;

  constructor(process: MemberProcess) {
    this.#process = process;
  }

  get #hasLeader(): boolean {
    return this.#process.core!.presumesLeader;
  }

  dispatched(call: ServerCall): void {
    if (call.needsLeader === true && !this.#hasLeader) this.#mustFail.add(call);
  }

  replied(call: ServerCall, reply: Reply): void {
    if (call.needsLeader !== true) return;
    if (this.#mustFail.has(call) && reply.kind !== ReplyKind.End) this.#fail("serves a call without a leader");
    if (isNoLeader(reply) && this.#hasLeader) this.#fail("reports no leader although it has one");
    if (reply.kind === ReplyKind.Message) this.#streams.add(call);
  }

  ended(call: ServerCall): void {
    this.#streams.delete(call);
  }

  stateChanged(): void {
    if (this.#hasLeader) this.#leaderlessChecks = 0;
    if (this.#process.core!.leader !== 0n) this.#leaderLostMs = null;
    else this.#leaderLostMs ??= this.#process.clock.nowMs();
  }

  /** Must be called once per election timeout. */
  check(): void {
    const { clock, member } = this.#process;
    // etcd notices the loss within two election timeouts. Checks cannot measure that time, because a timer fires
    // early if the clock slows down after it was set.
    const lostMs = this.#leaderLostMs;
    if (lostMs !== null && clock.nowMs() >= lostMs + 2 * member.config.electionTimeout && this.#hasLeader)
      this.#fail(`presumes a leader after ${(clock.nowMs() - lostMs).toFixed(0)} ms without one`);
    if (!this.#hasLeader && ++this.#leaderlessChecks > electionTimeoutsMax + 1 && this.#streams.size > 0)
      this.#fail(`has ${this.#streams.size} open streams after ${this.#leaderlessChecks} checks without a leader`);
  }

  #fail(detail: string): never {
    const { world, name } = this.#process.member;
    return world.fail("hasleader: clients that require a leader get an error when there is none", `${name} ${detail}`);
  }
}
