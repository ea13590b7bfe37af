/**
 * One member's end of its link to a peer, in a scenario with relays. The real `Route` chooses the paths, and the real
 * `ProposalSender` and `ProposalFilter` let proposals be resent. This class takes the place of `RemotePeer`, which
 * connects those to sockets.
 */
import { ProposalFilter, ProposalSender, Route, type Path } from "../../src/peer/index.js";
import type { Message } from "../../src/raft/index.js";
import { requestTimeoutMs } from "../../src/server/index.js";
import type { MemberProcess } from "./process.js";

export class RelayedLink {
  /** The path of all messages other than heartbeats and their responses. */
  path: Path = null;
  readonly #process: MemberProcess;
  readonly #id: bigint;
  readonly #silenceMs: number;
  readonly #route: Route;
  readonly #sender: ProposalSender;
  readonly #filter: ProposalFilter;
  #mustResend = false;
  #resentMs = -Infinity;

  constructor(process: MemberProcess, id: bigint) {
    const { member, peers, clock } = process;
    const candidates = (): bigint[] => peers.connectedIds.filter((other) => other !== id);
    this.#process = process;
    this.#id = id;
    this.#silenceMs = member.config.electionTimeout / 2;
    this.#route = new Route({ silenceMs: this.#silenceMs, candidates, nowMs: clock.nowMs });
    this.#sender = new ProposalSender(requestTimeoutMs(member.config));
    this.#filter = new ProposalFilter(member.starts);
  }

  send(message: Message): void {
    const { member, peers, clock } = this.#process;
    if (message.kind === "heartbeat") {
      const paths = this.#route.heartbeatPaths();
      for (const path of paths) peers.transmitIfRoom(this.#filter.confirmIn(message, this.#route.isLinkBroken), path);
    } else if (message.kind === "heartbeatResponse") {
      for (const path of this.#route.responsePaths()) peers.transmitIfRoom(message, path);
    } else {
      const isOwnProposal = message.kind === "proposal" && message.from === member.id;
      peers.transmit(isOwnProposal ? this.#sender.number(message, clock.nowMs()) : message, this.path);
    }
    this.#followRoute();
  }

  /** Handles a message that the peer has sent on `path`. Returns what Raft must receive, or null for nothing. */
  accept(message: Message, path: Path): Message | null {
    const { kind } = message;
    if (kind === "proposal") return this.#filter.accept(message);
    if (kind === "append" || kind === "heartbeat") this.#sender.noteTerm(message.term);
    if (kind === "heartbeat" || kind === "heartbeatResponse") this.#route.received(message, path);
    this.#followRoute();
    if (kind === "heartbeat") {
      this.#sender.noteHeartbeat(message, this.#process.clock.nowMs());
      this.#resendIfDue();
    }
    return this.#route.admits(message, path) ? message : null;
  }

  snapshotFailed(term: number): void {
    this.#route.snapshotFailed(term);
  }

  #followRoute(): void {
    const { main, peers } = this.#process;
    if (this.#route.path === this.path) return;
    this.path = this.#route.path;
    this.#mustResend = true;
    main.run(0, () => peers.handler?.unreachable(this.#id));
  }

  /** A real direct link loses messages only with its connection. Here, an overdue proposal stands for that event. */
  #resendIfDue(): void {
    const { member, peers, clock } = this.#process;
    const isOverdue = clock.nowMs() - Math.max(this.#sender.oldestSentMs, this.#resentMs) > this.#silenceMs;
    if (!this.#mustResend && !isOverdue) return;
    this.#mustResend = false;
    this.#resentMs = clock.nowMs();
    for (const proposal of this.#sender.unconfirmed) {
      member.world.faultCounts.note("proposal resent");
      peers.transmit(proposal, this.path);
    }
  }
}
