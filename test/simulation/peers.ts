/**
 * One simulated member's `PeerNetwork`. Raft messages, snapshots and peer RPCs travel over the world's network.
 * Messages are encoded and decoded in the real wire format. Each RPC either gets a response or times out. Clocks of
 * different members are never compared: a connection's age is expressed on the caller's clock.
 */
import { fail } from "node:assert/strict";
import type { Member } from "../../src/state/membership/index.js";
import {
  CommitIndexCoalescer,
  withCommitCanWait,
  type PeerRpcCallback,
  type PeerHandler,
  type PeerNetwork,
  type PeerRpcRequest,
  type PeerTopic,
  type SnapshotBytes,
} from "../../src/peer/index.js";
import { Wire } from "../../src/peer/wire.test-support.js";
import { MessageType, type Message } from "../../src/raft/index.js";
import type { MemoryBackend } from "../../src/storage/backend/index.js";
import type { MemberProcess } from "./process.js";

/** A snapshot file in transit. It carries the backend object itself, because a simulated disk does not read bytes. */
export class SimulatedFile implements SnapshotBytes {
  readonly backend: MemoryBackend;
  /** Called once the file is completely stored on the receiver's disk. */
  stored: () => void = () => {};

  constructor(backend: MemoryBackend) {
    this.backend = backend;
  }

  [Symbol.asyncIterator](): never {
    fail("a simulated snapshot cannot be read as bytes");
  }
}

export class SimulatedPeers implements PeerNetwork {
  readonly #process: MemberProcess;
  readonly #wire = new Wire();
  readonly #deferred: { readonly acknowledgment: Message; readonly walToken: number }[] = [];
  readonly #coalescers = new Map<bigint, CommitIndexCoalescer>();
  #durableToken = -1;
  /** Null before the member starts listening and after it stops. */
  handler: PeerHandler | null = null;

  constructor(process: MemberProcess) {
    this.#process = process;
  }

  attach(handler: PeerHandler): void {
    this.handler = handler;
  }

  announceFounder(): void {}

  setMembers(): void {}

  send(messages: readonly Message[]): void {
    const { member } = this.#process;
    for (const message of messages) {
      member.world.checker.sent(member, message);
      // As in `RemotePeer.send`.
      const coalescer = this.#coalescerOf(message.to);
      if (message.type === MessageType.App && coalescer.tryHold(message)) continue;
      if (message.type === MessageType.ReadIndexResp) coalescer.release();
      this.#transmit(message);
    }
  }

  readonly #transmit = (message: Message): void => {
    const { member } = this.#process;
    member.world.network.send(member, this.#wire.roundTrip(message));
  };

  /** Passes messages that have arrived together to the member. */
  receive(messages: readonly Message[]): void {
    for (const message of messages) this.#coalescers.get(message.from)?.noteReceived(message);
    this.handler!.receive(messages);
  }

  #coalescerOf(id: bigint): CommitIndexCoalescer {
    const { main, member } = this.#process;
    let coalescer = this.#coalescers.get(id);
    if (coalescer === undefined) {
      coalescer = new CommitIndexCoalescer(this.#transmit, (callback) => main.createTimer(callback, member.clock));
      this.#coalescers.set(id, coalescer);
    }
    return coalescer;
  }

  /** Nothing to do, because the simulated WAL calls `walSynced`. */
  followWal(): void {}

  acknowledgeWhenDurable(acknowledgment: Message, walToken: number, canCommitWait: boolean): boolean {
    // Sometimes act as if the stream were closed.
    if (this.#process.member.world.netRandom.oneIn(8)) return false;
    this.#deferred.push({
      acknowledgment: canCommitWait ? withCommitCanWait(acknowledgment) : acknowledgment,
      walToken,
    });
    this.walSynced(this.#durableToken);
    return true;
  }

  /** Sends the acknowledgments that waited for `token` or an earlier one. */
  walSynced(token: number): void {
    this.#durableToken = token;
    while (this.#deferred.length > 0 && this.#deferred[0]!.walToken <= token)
      this.send([this.#deferred.shift()!.acknowledgment]);
  }

  sendSnapshot(message: Message, file: SnapshotBytes, done: (error: Error | null) => void): void {
    const { main, member } = this.#process;
    if (!(file instanceof SimulatedFile)) fail("expected a simulated snapshot file");
    member.world.checker.sent(member, message);
    let isOver = false;
    member.world.network.sendSnapshot(member, this.#wire.roundTripSnapshot(message), file, (delivered) =>
      main.run(0, () => {
        if (isOver) return;
        isOver = true;
        done(delivered ? null : new Error("not delivered"));
      }),
    );
  }

  /** Always false, because simulated disks have no LMDB files. */
  acceptsLmdb(): boolean {
    return false;
  }

  sendRequest<T extends PeerTopic>({ id }: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    const { main, member } = this.#process;
    const { world } = member;
    let isOver = false;
    const end: PeerRpcCallback<T> = (response) => {
      if (isOver) return;
      isOver = true;
      done(response);
    };
    /** Time out if there is no response within an election timeout. */
    main.run(world.config.electionTimeout, () => end(null));
    const to = world.memberOf(id);
    if (to === undefined) return;
    world.network.transmit(member, to, () => {
      const at = to.process;
      const handler = at?.peers.handler ?? null;
      if (at === null || handler === null) return;
      at.main.run(0, () =>
        handler.handleRequest(request, (response) =>
          world.network.transmit(to, member, () => main.run(0, () => end(response))),
        ),
      );
    });
  }

  /** Never needed, because simulated members do not repair a corrupt backend. */
  fetchStore(): Promise<null> {
    return Promise.resolve(null);
  }

  /** Nothing to do, because every simulated member is an etcd-ts member. */
  requireTenants(): void {}

  activeSince(id: bigint): number | null {
    const { member } = this.#process;
    const { network, timeline } = member.world;
    const since = network.connectedSince(member, member.world.memberOf(id));
    return since === null ? null : member.clock.monotonicMs(timeline.now) - (timeline.now - since);
  }

  close(): Promise<void> {
    this.handler = null;
    return Promise.resolve();
  }
}
