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
  /** Number of consecutive checks at which Raft knew no leader, whatever the member presumed. */
  #unknownLeaderChecks = 0;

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
    if (this.#process.core!.leader !== 0n) this.#unknownLeaderChecks = 0;
  }

  /** Must be called once per election timeout. */
  check(): void {
    // Three checks span two election timeouts, after which etcd has noticed the loss too.
    if (this.#process.core!.leader === 0n && ++this.#unknownLeaderChecks >= 3 && this.#hasLeader)
      this.#fail(`presumes a leader after ${this.#unknownLeaderChecks} checks without one`);
    if (!this.#hasLeader && ++this.#leaderlessChecks > electionTimeoutsMax + 1 && this.#streams.size > 0)
      this.#fail(`has ${this.#streams.size} open streams after ${this.#leaderlessChecks} checks without a leader`);
  }

  #fail(detail: string): never {
    const { world, name } = this.#process.member;
    return world.fail("hasleader: clients that require a leader get an error when there is none", `${name} ${detail}`);
  }
}
