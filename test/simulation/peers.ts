/**
 * The network as one simulated member has it: messages, snapshots and questions go over the world's. Messages are what the
 * other one reads in the bytes that real members send. Each question is answered, or given up as lost. Clocks of two members
 * are not compared: a connection's age is told by the asker's own.
 */
import { fail } from "node:assert/strict";
import type { Member } from "../../src/state/membership/index.js";
import type {
  PeerRpcCallback,
  PeerHandler,
  PeerNetwork,
  PeerRpcRequest,
  PeerTopic,
  SnapshotBytes,
} from "../../src/peer/index.js";
import { Wire } from "../../src/peer/wire.test-support.js";
import type { Message } from "../../src/raft/index.js";
import type { MemoryBackend } from "../../src/storage/backend/index.js";
import type { MemberProcess } from "./process.js";

/** A snapshot's file on its way: the store itself, of which a simulated disk reads no bytes. */
export class SimulatedFile implements SnapshotBytes {
  readonly backend: MemoryBackend;
  /** It is whole on the other disk. */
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
  /** null: the member does not listen yet, or no longer. */
  handler: PeerHandler | null = null;

  constructor(process: MemberProcess) {
    this.#process = process;
  }

  attach(handler: PeerHandler): void {
    this.handler = handler;
  }

  setMembers(): void {}

  send(messages: readonly Message[]): void {
    const { member } = this.#process;
    for (const message of messages) {
      member.world.checker.sent(member, message);
      member.world.network.send(member, this.#wire.roundTrip(message));
    }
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

  /** Its disks know no files. */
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
    /** After so long without an answer a request is given up. */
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

  /** No simulated member starts with a damaged store. */
  fetchStore(): Promise<null> {
    return Promise.resolve(null);
  }

  /** All members of a simulation are ours. */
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
