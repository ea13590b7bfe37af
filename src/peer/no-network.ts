/** A `PeerNetwork` for a member that runs without networking. Every peer is unreachable. */
import type { Logger } from "../platform/base/index.js";
import { memberIdText, type Member } from "../state/membership/index.js";
import type { Message } from "../raft/index.js";
import type { PeerNetwork, SnapshotBytes } from "./network.js";
import type { PeerRpcCallback, PeerRpcRequest, PeerTopic } from "./peer-rpc.js";

export class NoNetwork implements PeerNetwork {
  readonly #logger: Logger;
  readonly #warned = new Set<bigint>();

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  attach(): void {}

  announce(): void {}

  setMembers(): void {}

  followWal(): void {}

  acknowledgeWhenDurable(): boolean {
    return false;
  }

  send({ to }: Message): void {
    if (this.#warned.has(to)) return;
    this.#warned.add(to);
    this.#logger.warn("dropped messages to a peer: peer networking is disabled", { to: memberIdText(to) });
  }

  flush(): void {}

  hasRoom(): boolean {
    return true;
  }

  sendSnapshot({ to }: Message, _file: SnapshotBytes, done: (error: Error | null) => void): void {
    queueMicrotask(() => done(new Error(`cannot reach member ${memberIdText(to)}: peer networking is disabled`)));
  }

  sendRequest<T extends PeerTopic>(_member: Member, _request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void {
    queueMicrotask(() => done(null));
  }

  fetchStore(): Promise<null> {
    return Promise.resolve(null);
  }

  requireTenants(): void {}

  requireReplacement(): void {}

  runsEtcdTs(): null {
    return null;
  }

  acceptsLmdb(): boolean {
    return false;
  }

  activeSince(): null {
    return null;
  }

  close(): Promise<void> {
    return Promise.resolve();
  }
}
