/**
 * The only interface between a member and its network. Both sides run on the main thread. Every `done` callback is
 * called at most once, except that of a lease RPC, and never synchronously.
 */
import type { WalHandle } from "../platform/native/index.js";
import type { Member } from "../state/membership/index.js";
import type { Acknowledgment, Message, SnapshotMessage } from "../raft/index.js";
import type { MemberView, PeerRpcCallback, PeerRpcRequest, PeerTopic } from "./peer-rpc.js";

/**
 * The bytes of a snapshot file, in bbolt format or, for a peer that supports it, LMDB format. Can be iterated only
 * once.
 */
export type SnapshotBytes = AsyncIterable<Uint8Array>;

/** The member's interface to its peers. */
export interface PeerNetwork {
  /**
   * Starts delivering messages and requests from peers to `member`. Before this, a joining member may only use
   * `sendRequest`, through which it learns its own identity.
   */
  attach(member: PeerHandler): void;
  /** Sets the response to peers that ask for this member's view before `attach`. All other requests wait. */
  announce(view: MemberView): void;
  /** Sets the peers to connect to. Called at startup and after each membership change. */
  setMembers(peers: readonly Member[]): void;
  /** Queues a Raft message, other than a snapshot, for the next `flush`. It is dropped if there is no room for it. */
  send(message: Message): void;
  /** Sends the queued messages in order, with one write for each stream. */
  flush(): void;
  /** Returns whether there is room for an append to peer `id`. */
  hasRoom(id: bigint): boolean;
  /** Sets the WAL whose tokens `acknowledgeWhenDurable` refers to. */
  followWal(wal: WalHandle): void;
  /**
   * Has the WAL's thread send an acknowledgment as soon as the write numbered `walToken` is durable, without waking this
   * thread. Returns false if that is not possible now; the caller must then send it.
   */
  acknowledgeWhenDurable(acknowledgment: Acknowledgment, walToken: number): boolean;
  /** Sends a MsgSnap with its snapshot file. `done` receives null if the peer has accepted both. */
  sendSnapshot(message: SnapshotMessage, file: SnapshotBytes, done: (error: Error | null) => void): void;
  /**
   * Sends a peer RPC to a member's peer URLs. The member's ID need not be known yet. For a lease RPC, `done` receives
   * null when the route to the member changes, and is called again if the response still arrives.
   */
  sendRequest<T extends PeerTopic>(member: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void;
  /**
   * Fetches the current database of `from`, for a member that has lost its own. Resolves with null if the peer does not
   * provide it, as etcd members never do.
   */
  fetchStore(from: Member, localId: bigint): Promise<SnapshotBytes | null>;
  /**
   * Sets whether to reject peers, such as etcd members, that do not support tenant settings (etcd-ts's quotas and rate
   * limits).
   */
  requireTenants(isRequired: boolean): void;
  /** Sets whether to reject and disconnect peers that cannot apply the entries that replace a member. */
  requireReplacement(isRequired: boolean): void;
  /**
   * Returns whether peer `id` ran etcd-ts when it last connected, or null if it has not connected. etcd cannot apply
   * those entries, and ignores the conditions in the context of a membership change.
   */
  runsEtcdTs(id: bigint): boolean | null;
  /** Returns whether peer `id` is connected and accepts an LMDB file as a snapshot. etcd members do not. */
  acceptsLmdb(id: bigint): boolean;
  /**
   * Returns the `performance.now()` time since which peer `id` has been continuously connected, or null if it is not
   * connected.
   */
  activeSince(id: bigint): number | null;
  /** Closes all connections, after which the member receives nothing more. Resolves when the peer port is released. */
  close(): Promise<void>;
}

/** What a member tells a peer about its history and state. A received one is unchecked, and empty for etcd. */
export interface PeerReport {
  readonly claim?: unknown;
  readonly samples?: unknown;
  readonly offline?: unknown;
}

/** Keeps members of different histories apart, and compares their state. The network only carries its data. */
export interface PeerGuard {
  /** Whether this member may be the one that has diverged. A peer that received its snapshot would then confirm it. */
  readonly isDisputed: boolean;
  /** Returns the description of this member's history, as a header value for Raft requests and their responses. */
  claim(): string;
  /** Returns the report to include in the response to a probe. */
  report(): PeerReport;
  /**
   * Returns whether to handle a Raft request with this claim. If the sender's ID has been removed, that means telling it
   * so.
   */
  admits(claim: string | undefined, sender: { readonly isRemoved: boolean }): boolean;
  /** Called with what peer `id` has responded to a probe or to a stream request, before any message of that stream. */
  reported(id: bigint, report: PeerReport): void;
  /** Returns whether to drop the Raft messages to and from peer `id`. */
  excludes(id: bigint): boolean;
}

/** The network's interface to the local member. */
export interface PeerHandler {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly guard?: PeerGuard | undefined;
  /** Whether the member has closed its client listeners. Its peers export this, because it may have no metrics port. */
  readonly isOffline?: boolean;
  /** Handles Raft messages, other than MsgSnap, that arrived together. */
  receive(messages: readonly Message[]): void;
  /**
   * Handles a MsgSnap and its file. Resolves once the file is on disk and Raft has received the message. Rejects if the
   * file is invalid or the disk is full, and the sender may then retry.
   */
  receiveSnapshot(message: SnapshotMessage, file: SnapshotBytes): Promise<void>;
  /** Opens the current database for a peer that has lost its own. Rejects if that is not possible. */
  openStore(): Promise<SnapshotBytes>;
  /** Called when messages to `id` were lost, because the peer is unreachable. Never called from `send`. */
  unreachable(id: bigint): void;
  /** Called when the stream that carries proposals to peer `id` has closed. Never called from `send`. */
  peerDisconnected(id: bigint): void;
  /** Called when etcd-ts peer `id` appears to have exited: its connections and its port are closed. */
  peerExited(id: bigint): void;
  /**
   * Returns whether `id` was removed from the cluster. The network rejects such a peer's requests and notifies it of
   * the removal.
   */
  isRemoved(id: bigint): boolean;
  /** Called when peer `id` reports that this member was removed from the cluster. */
  removed(id: bigint): void;
  /** Handles a peer RPC, and calls `done` with the response. */
  handleRequest<T extends PeerTopic>(request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void;
}
