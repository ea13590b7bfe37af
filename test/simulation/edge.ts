/**
 * Models the edge of one member process. It queues the clients' calls as records for the real dispatcher, and passes
 * the replies of the main and apply threads to the clients. It checks that each call gets one response, which for a
 * write belongs to the call's own entry.
 */
import { callRecord } from "../../src/api/grpc/call-record.test-support.js";
import { servedMethods } from "../../src/api/grpc/index.js";
import type { EntryBatch } from "../../src/platform/base/index.js";
import { ReplyJoiner, type Reply } from "../../src/platform/native/batches.test-support.js";
import { CallFlag, CallKind, MetadataTag, ReplyKind } from "../../src/platform/native/index.js";
import { kvRpc, leaseRpc } from "../../src/proto/index.js";
import type { MemberProcess } from "./process.js";

/** A call or stream that is in transit to a member or being served by it. */
export interface ServerCall {
  readonly rpc: { readonly path: string };
  /** The request. A stream has none. */
  readonly message?: Uint8Array;
  /** Whether the client sends `hasleader`. */
  readonly needsLeader?: boolean;
  /** Without a token, the client's certificate identifies it as root. */
  readonly token?: string;
  /** Called for each message of a stream. With `wantsAck`, the member wants to know when the client has consumed it. */
  readonly onMessage?: (bytes: Uint8Array, wantsAck: boolean) => void;
  /**
   * Called once, unless the client cancels: with the final reply, or with null if the connection was closed. `index` is
   * that of the call's committed entry, or 0.
   */
  readonly onEnd: (reply: Reply | null, index: number) => void;
}

interface OpenCall {
  readonly call: ServerCall;
  index: number;
}

const methodPaths = servedMethods.map(({ path }) => path);
export const applyMethods = servedMethods.map(({ applyHandler }) => applyHandler);
/** The RPCs whose entries contain the request's bytes. */
const proposedVerbatim = new Set<object>([
  kvRpc.Put,
  kvRpc.DeleteRange,
  kvRpc.Txn,
  kvRpc.Compact,
  leaseRpc.LeaseRevoke,
]);
const nothing = new Uint8Array(0);
const flagsOffset = 9;

export class SimulatedEdge {
  readonly #process: MemberProcess;
  readonly #calls = new Map<number, OpenCall>();
  /** The unary calls to which the member has responded. */
  readonly #responded = new Set<number>();
  /** The records that the dispatcher has not read. `starts` is set for the first record of a call. */
  readonly #unread: { readonly record: Uint8Array; readonly starts?: ServerCall }[] = [
    { record: callRecord(0, nothing, 0, CallKind.Connect, "root", MetadataTag.CommonName) },
  ];
  readonly #replies = new ReplyJoiner((callId) => this.#calls.get(callId)?.call.rpc !== kvRpc.RangeStream);
  #nextCallId = 1;
  #isWoken = false;
  #isOffline = false;
  #isClosed = false;

  constructor(process: MemberProcess) {
    this.#process = process;
  }

  get isListening(): boolean {
    return !this.#isOffline && !this.#isClosed;
  }

  /** Number of unary calls that wait for a response. */
  get openCalls(): number {
    let count = 0;
    for (const { call } of this.#calls.values()) if (call.message !== undefined) count++;
    return count;
  }

  /** Called when a call arrives, which requires `isListening`. Returns its ID. */
  start(call: ServerCall): number {
    const callId = this.#nextCallId++;
    const record = callRecord(
      callId,
      call.message ?? nothing,
      methodPaths.indexOf(call.rpc.path),
      CallKind.Call,
      call.token,
    );
    if (call.needsLeader === true) record[flagsOffset] = CallFlag.RequireLeader;
    this.#calls.set(callId, { call, index: 0 });
    this.#unread.push({ record, starts: call });
    this.#wake();
    return callId;
  }

  /** Called when a later event of a call arrives from its client. */
  send(callId: number, kind: CallKind, message: Uint8Array = nothing): void {
    const call = this.#calls.get(callId)?.call;
    if (call === undefined) return;
    if (kind === CallKind.Cancel) {
      this.#calls.delete(callId);
      this.#process.requireLeader.ended(call);
    }
    this.#unread.push({ record: callRecord(callId, message, methodPaths.indexOf(call.rpc.path), kind) });
    this.#wake();
  }

  /** Like the real edge, wakes the main thread again only after it has found the queue empty. */
  #wake(): void {
    if (this.#isWoken) return;
    const { main, member } = this.#process;
    this.#isWoken = true;
    main.run(member.world.threadRandom.around(0.05), () => this.#process.dispatcher?.wake());
  }

  drain(into: Uint8Array): number {
    let length = 0;
    this.#isWoken &&= this.#unread.length > 0;
    while (this.#unread.length > 0) {
      const { record, starts } = this.#unread[0]!;
      if (length + record.length > into.length) return length > 0 ? length : -record.length;
      into.set(record, length);
      length += record.length;
      this.#unread.shift();
      if (starts !== undefined) this.#process.requireLeader.dispatched(starts);
    }
    return length;
  }

  /** Simulated clients ignore handshake delays and GOAWAY, so that they keep testing a sick member. */
  setHandshakeDelay(): void {}
  redirectClients(): void {}

  goOffline(): void {
    this.#isOffline = true;
    this.#disconnect();
  }

  goOnline(): void {
    this.#isOffline = false;
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
  }

  #disconnect(): void {
    for (const [callId, { call, index }] of this.#calls) {
      this.send(callId, CallKind.Cancel);
      call.onEnd(null, index);
    }
  }

  /** Called when entries are sent to the apply thread, with the IDs of the calls that wait for them. */
  onEntriesSent(batch: EntryBatch, callIds: Uint32Array): void {
    for (let i = 0; i < callIds.length; i++) {
      const open = this.#calls.get(callIds[i]!);
      if (open === undefined) continue;
      const { rpc, message = nothing } = open.call;
      open.index = batch.firstIndex + i;
      if (proposedVerbatim.has(rpc) && !Buffer.from(batch.dataOf(open.index)).includes(Buffer.from(message)))
        this.#fail("a response belongs to the proposed entry", `matches entry ${open.index} with another ${rpc.path}`);
    }
  }

  readonly sendReplies = (bytes: Uint8Array, length: number): void => {
    for (const reply of this.#replies.parse(bytes, length)) if (reply.kind !== ReplyKind.GoAway) this.#deliver(reply);
  };

  #deliver(reply: Reply): void {
    const { callId, kind, message, code } = reply;
    if (this.#responded.has(callId)) this.#fail("one response per call", `responds to call ${callId} again`);
    const open = this.#calls.get(callId);
    if (open === undefined) return;
    const { call, index } = open;
    this.#process.requireLeader.replied(call, reply);
    if (kind === ReplyKind.Message) return call.onMessage?.(message, code === 1);
    // The end of a stream is reported to the dispatcher, whichever side has ended it.
    if (call.message === undefined) this.send(callId, CallKind.Cancel);
    else this.#responded.add(callId);
    this.#calls.delete(callId);
    call.onEnd(reply, index);
  }

  #fail(kind: string, detail: string): never {
    const { world, name } = this.#process.member;
    return world.fail(kind, `${name} ${detail}`);
  }
}
