/**
 * The one door between a member and its network. Both sides live on main; whoever is called by `done` is called at most
 * once, and later, never from within the call.
 */
import type { Member } from "../state/membership/index.js";
import type { Message, StepResult } from "../raft/index.js";
import type { PeerRpcCallback, PeerRpcRequest, PeerTopic } from "./peer-rpc.js";

/** The bytes of a snapshot's file (bbolt's, or LMDB's for who takes it), in order; to be read once. */
export type SnapshotBytes = AsyncIterable<Uint8Array>;

/** The other members, as the member sees them. */
export interface PeerNetwork {
  /**
   * From now on others are listened to, in the name of `member`. Before, a member that joins may only `ask`: it learns
   * who it is from the answers.
   */
  attach(member: PeerHandler): void;
  /** Whom there is to be connected with; said at the start and after each change. */
  setMembers(peers: readonly Member[]): void;
  /**
   * Sends Raft's messages, all but MsgSnap, in this order. What cannot be carried is dropped, and `unreachable` says so.
   * Nothing is kept of the array; messages are immutable.
   */
  send(messages: readonly Message[]): void;
  /** Sends a MsgSnap and the file that it is about. null: the other member has taken both. */
  sendSnapshot(message: Message, file: SnapshotBytes, done: (error: Error | null) => void): void;
  /** Asks a member by its peer URLs; its ID may not be known yet. */
  sendRequest<T extends PeerTopic>(member: Member, request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void;
  /** The store of `from` as it is now, for a member that has lost its own. null: it gives none, as etcd's members. */
  fetchStore(from: Member, localId: bigint): Promise<SnapshotBytes | null>;
  /** Whether this member deals only with those that know tenants' settings, of which etcd's know nothing. */
  requireTenants(isRequired: boolean): void;
  /** Whether `id`, with whom there is a connection, takes LMDB's file as a snapshot. Members of etcd do not. */
  acceptsLmdb(id: bigint): boolean;
  /** Since when there is a connection with `id` without a break, in ms of `performance.now()`; null: there is none. */
  activeSince(id: bigint): number | null;
  /** Ends all connections: the member hears nothing more. Resolves when its port is free. */
  close(): Promise<void>;
}

/** The member, as its network sees it. */
export interface PeerHandler {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  /** Takes a message of Raft's, all but MsgSnap; anything but "ok" is for the log. */
  receive(message: Message): StepResult;
  /**
   * Takes a MsgSnap and its file. Resolves once the file is on the disk and Raft has the message; rejects when the file
   * is not what it should be, or there is no room: the sender may try again.
   */
  receiveSnapshot(message: Message, file: SnapshotBytes): Promise<void>;
  /** Opens the store as it is now, for a member that has lost its own. Rejects when that cannot be done. */
  openStore(): Promise<SnapshotBytes>;
  /** Messages to `id` were lost: it cannot be reached, or what waits for it is too much. */
  unreachable(id: bigint): void;
  /** The process of `id` has ended: its connections were closed, and its port refuses new ones. */
  peerExited(id: bigint): void;
  /** `id` was a member once. It is told so, and not listened to. */
  isRemoved(id: bigint): boolean;
  /** Another member says that this one was removed from the cluster. */
  removed(): void;
  /** Handles a peer RPC, and calls `done` with the response. */
  handleRequest<T extends PeerTopic>(request: PeerRpcRequest<T>, done: PeerRpcCallback<T>): void;
}
