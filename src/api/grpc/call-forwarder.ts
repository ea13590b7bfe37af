/**
 * Has a peer serve the calls that this member cannot serve because it applies no entries. The peer authenticates and
 * checks each call as it does its own clients' calls.
 *
 * Invariant: a call is sent to at most one peer, at most once. If no peer accepts a connection, it is handled locally.
 *
 * Thread: main.
 */
import type { Logger } from "../../platform/base/index.js";
import { CallFlag, CallKind, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { CallEventKind } from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import { memberIdText, type Member } from "../../state/membership/index.js";
import { isRejectedAsLearner, isServedWhileWithdrawn } from "./admission.js";
import { CallTunnel } from "./call-tunnel.js";
import type { Connections } from "./connections.js";
import type { HeldCall, HeldCalls } from "./held-calls.js";
import { blockingPaths, servedMethods } from "./methods.js";

/** Time after which a peer that has refused a connection, or has stopped responding, is tried again. */
const retryMs = 5000;
/** Calls that stay local: the member's own probes, calls that a peer has forwarded, and calls that admission rejects. */
const localFlags = CallFlag.Root | CallFlag.Forwarded | CallFlag.BadClientApiVersion;

interface CallForwarderOptions {
  readonly server: EtcdServer;
  readonly connections: Connections;
  readonly held: HeldCalls;
  /** Dispatches held calls again. */
  readonly resume: (calls: readonly HeldCall[]) => void;
  readonly logger: Logger;
}

export class CallForwarder {
  readonly #options: CallForwarderOptions;
  readonly #tunnels = new Map<bigint, CallTunnel>();
  readonly #failedMs = new Map<bigint, number>();
  /** The calls that wait for a connection, or null if none is being made. */
  #waiting: HeldCall[] | null = null;

  constructor(options: CallForwarderOptions) {
    this.#options = options;
  }

  /** Returns true if the call that `record` starts was forwarded, or is held until a connection is made or fails. */
  start(record: CallBatchReader): boolean {
    const { server, held, connections } = this.#options;
    if (!server.core.withdrawal.mayForward) return false;
    const peer = this.#peerFor(record);
    if (peer === undefined) return false;
    const tunnel = this.#tunnels.get(peer.id);
    if (tunnel === undefined ? held.isHalfFull : tunnel.isFull) return false;
    if (tunnel === undefined) {
      (this.#waiting ?? this.#connect(peer)).push(held.hold(record));
      return true;
    }
    tunnel.start(record, {
      kind: CallEventKind.START,
      path: servedMethods[record.method]!.path,
      token: record.metadata(MetadataTag.Token),
      user: Buffer.from(connections.userOf(record)),
      remote: connections.of(record.connectionId).address,
      requiresLeader: (record.flags & CallFlag.RequireLeader) !== 0,
    });
    return true;
  }

  /** Passes on a later record of a forwarded call. Returns false if the record belongs to no such call. */
  deliver(record: CallBatchReader): boolean {
    if (this.#tunnels.size === 0 || record.kind === CallKind.Slow) return false;
    for (const tunnel of this.#tunnels.values()) if (tunnel.deliver(record)) return true;
    return false;
  }

  #peerFor(record: CallBatchReader): Member | undefined {
    const { core } = this.#options.server;
    if ((record.flags & localFlags) !== 0 || core.isDiverged || isServedWhileWithdrawn(record)) return undefined;
    if (isRejectedAsLearner(core, record)) return undefined;
    const { path, serverStreams } = servedMethods[record.method]!;
    const isLasting = serverStreams || blockingPaths.has(path) || (record.flags & CallFlag.Waiter) !== 0;
    const peers = core.withdrawal.peersToForwardTo(isLasting ? "streams" : "calls");
    return peers.find(({ id }) => performance.now() - (this.#failedMs.get(id) ?? -Infinity) >= retryMs);
  }

  /** Starts connecting, and returns the list of the calls to dispatch again afterward. */
  #connect(peer: Member): HeldCall[] {
    const { server, logger, resume } = this.#options;
    const waiting: HeldCall[] = (this.#waiting = []);
    const closed = (hasFailed: boolean): void => {
      this.#tunnels.delete(peer.id);
      if (hasFailed) this.#failedMs.set(peer.id, performance.now());
    };
    void server.connectForCalls(peer).then((connection) => {
      if (connection === null) closed(true);
      else {
        logger.warn("forwarding calls to a peer", { "remote-peer-id": memberIdText(peer.id) });
        this.#tunnels.set(peer.id, new CallTunnel(connection, server.replies, closed));
      }
      this.#waiting = null;
      return resume(waiting);
    });
    return waiting;
  }
}
