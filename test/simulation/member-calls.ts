/**
 * Tracks the calls and streams of one member process from arrival to their single response. It stands in for the real
 * server's edge, dispatcher and `Replies`.
 */
import { LeaseService } from "../../src/api/grpc/index.js";
import type { EntryBatch } from "../../src/platform/base/index.js";
import type { EtcdError } from "../../src/proto/errors/index.js";
import { CallKind, ReplyKind } from "../../src/platform/native/index.js";
import { anonymousCaller, type MemberCore } from "../../src/server/index.js";
import { callRecord, type Reply } from "../../src/platform/native/batches.test-support.js";
import { RequireLeaderChecker } from "./require-leader.js";
import type { SimulatedMember } from "./member.js";
import type { Thread } from "./timeline.js";

/** A unary call that is in transit to a member or being processed by it. */
export interface ServerCall {
  /**
   * For a write, `message` is the value of InternalRaftRequest's `field`. For a read, it is the request for `method`.
   */
  readonly kind: "write" | "read" | "localRead" | "grant" | "timeToLive" | "tenants";
  readonly field: number;
  readonly method: number;
  readonly message: Uint8Array;
  /** Whether the client sends `hasleader`. */
  readonly needsLeader?: boolean;
  /** Index of the call's Raft entry. Set once the entry is committed. */
  index: number;
  /** Called exactly once with the reply, or with null if the member has exited. */
  readonly onReply: (reply: Reply | null) => void;
}

/** A stream that is in transit to a member or being served by it. */
export interface ServerStream {
  readonly kind: "watch" | "keepAlive";
  /** Whether the client sends `hasleader`. */
  readonly needsLeader?: boolean;
  /** Called when the member sends a message. `wantsAck` means that it wants to know when the client has consumed it. */
  readonly message: (bytes: Uint8Array, wantsAck: boolean) => void;
  /** Called exactly once when the stream ends, with null if the member has exited. */
  readonly ended: (reply: Reply | null) => void;
}

/** An event from a stream's client: open, message, writable or cancel. */
interface StreamRecord {
  readonly callId: number;
  readonly kind: CallKind;
  readonly message: Uint8Array;
}

/** The methods that the simulation sends to the apply thread. */
export const methods = [
  "/etcdserverpb.KV/Range",
  "/etcdserverpb.KV/Txn",
  "/etcdserverpb.Maintenance/HashKV",
  "/etcdserverpb.Watch/Watch",
] as const;
const watchMethod = methods.indexOf("/etcdserverpb.Watch/Watch");
const nothing = new Uint8Array(0);

export class MemberCalls {
  readonly #member: SimulatedMember;
  readonly #main: Thread;
  #core: MemberCore | null = null;
  readonly #calls = new Map<number, ServerCall>();
  #nextCall = 1;
  #inbox: ServerCall[] = [];
  readonly #streams = new Map<number, ServerStream>();
  #streamInbox: StreamRecord[] = [];
  /** Streams that have been canceled. */
  readonly #canceled = new Set<number>();
  #leaseService: LeaseService | null = null;
  #requireLeader: RequireLeaderChecker | null = null;
  #woken = false;
  /** Whether the member has stopped accepting calls. */
  #stopping = false;
  readonly #unsent: Reply[] = [];
  /** Collects the replies that the main thread sends to clients. */
  readonly replies = {
    error: (callId: number, { code, message }: EtcdError): void => this.replies.status(callId, code, message),
    status: (callId: number, code: number, text: string): void =>
      void this.#unsent.push({ callId, kind: ReplyKind.End, code, text, message: nothing }),
    message: (callId: number, message: Uint8Array): void =>
      void this.#unsent.push({ callId, kind: ReplyKind.Message, code: 0, text: "", message }),
    flush: (): void => this.replied(this.#unsent.splice(0)),
  };

  constructor(member: SimulatedMember, main: Thread) {
    this.#member = member;
    this.#main = main;
  }

  get open(): number {
    return this.#calls.size + this.#inbox.length;
  }

  /** Starts accepting calls. */
  start(core: MemberCore): void {
    this.#core = core;
    this.#leaseService = new LeaseService({ core, replies: this.replies });
    this.#requireLeader = new RequireLeaderChecker(this.#member, core, (callId, error) =>
      this.#endStream(core, callId, error),
    );
  }

  tick(): void {
    this.#requireLeader?.tick();
  }

  /** Called when the process dies. Ends all calls and streams without a response. */
  kill(): void {
    for (const call of [...this.#inbox, ...this.#calls.values()]) call.onReply(null);
    this.#calls.clear();
    this.#inbox = [];
    for (const stream of this.#streams.values()) stream.ended(null);
    this.#streams.clear();
  }

  /** Called on graceful shutdown. Ends the calls that have not been dispatched yet. */
  stop(): void {
    this.#stopping = true;
    for (const call of this.#inbox.splice(0)) call.onReply(null);
  }

  /** Called when entries are sent to the apply thread, with the IDs of the calls that wait for them. */
  onEntriesSent(batch: EntryBatch, callIds: Uint32Array): void {
    for (let i = 0; i < callIds.length; i++) {
      const call = this.#calls.get(callIds[i]!);
      if (call === undefined) continue;
      call.index = batch.firstIndex + i;
      if (call.kind !== "write") continue;
      const data = batch.dataOf(call.index);
      if (!Buffer.from(data.buffer, data.byteOffset, data.length).includes(Buffer.from(call.message)))
        this.#failWrongEntry(call);
    }
  }

  /** Reports a call that was matched with an entry that does not contain its request bytes. */
  #failWrongEntry({ index, field }: ServerCall): never {
    const detail = `${this.#member.name} matches entry ${index} with a different request (field ${field})`;
    return this.#member.world.fail("a response belongs to the proposed entry", detail);
  }

  /** Called when a client's call arrives. */
  call(call: ServerCall): void {
    if (this.#stopping) {
      call.onReply(null);
      return;
    }
    this.#inbox.push(call);
    this.wake();
  }

  /** Called when a client opens a stream. Returns the stream's call ID. */
  openStream(stream: ServerStream): number {
    const callId = this.#nextCall++;
    this.#streams.set(callId, stream);
    this.streamRecord(callId, CallKind.Call, nothing);
    return callId;
  }

  /** Called when a stream event arrives from the client. */
  streamRecord(callId: number, kind: CallKind, message: Uint8Array): void {
    if (!this.#streams.has(callId)) return;
    this.#streamInbox.push({ callId, kind, message });
    this.wake();
  }

  /** Schedules dispatching of the pending calls on the main thread. */
  wake(): void {
    if (this.#woken) return;
    this.#woken = true;
    this.#main.run(this.#member.world.threadRandom.around(0.05), () => {
      this.#woken = false;
      this.#dispatchPending();
    });
  }

  /** Dispatches all pending calls and then flushes once, as the real dispatcher does on each wake-up. */
  #dispatchPending(): void {
    const core = this.#core;
    if (core === null || this.#stopping || core.requests.blocked) return;
    if (this.#inbox.length === 0 && this.#streamInbox.length === 0) return;
    const calls = this.#inbox;
    this.#inbox = [];
    const local: Uint8Array[] = [];
    for (const record of this.#streamInbox.splice(0)) this.#dispatchStreamRecord(record, local);
    for (const call of calls) {
      const callId = this.#nextCall++;
      this.#calls.set(callId, call);
      const rejection = this.#requireLeader!.admissionError(call.needsLeader === true);
      if (rejection === null) this.#dispatchCall(core, call, callId, local);
      else this.#fail(callId, rejection);
    }
    if (local.length > 0)
      core.requests.calls.send(
        0,
        new Uint8Array(Buffer.concat(local)),
        local.reduce((sum, { length }) => sum + length, 0),
      );
    core.requests.flush();
  }

  #dispatchCall(core: MemberCore, call: ServerCall, callId: number, local: Uint8Array[]): void {
    const { kind, field, message, method } = call;
    if (kind === "timeToLive") {
      this.#leaseService!.timeToLive(callId, message, 0, message.length);
      return;
    }
    if (kind === "tenants") {
      core.tenants.change(callId, anonymousCaller, message, 0, message.length);
      return;
    }
    if (kind === "write" || kind === "grant") {
      const error =
        kind === "grant"
          ? this.#leaseService!.grant(message, 0, message.length, callId, anonymousCaller)
          : core.requests.propose(field, message, 0, message.length, callId, anonymousCaller);
      if (error !== null) this.#fail(callId, error);
      return;
    }
    const record = callRecord(callId, method, message);
    if (kind === "read") core.requests.readLinearizable(record, 0, record.length);
    else local.push(record);
  }

  #dispatchStreamRecord({ callId, kind, message }: StreamRecord, local: Uint8Array[]): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    if (kind === CallKind.Call) {
      const rejection = this.#requireLeader!.admissionError(stream.needsLeader === true);
      if (rejection !== null) return this.#fail(callId, rejection);
      if (stream.needsLeader === true) this.#requireLeader!.opened(callId);
    } else if (kind === CallKind.Cancel) this.#forgetStream(callId);
    if (stream.kind === "watch") {
      local.push(callRecord(callId, watchMethod, message, kind));
      return;
    }
    if (kind === CallKind.Call) this.#leaseService!.open(callId);
    else if (kind === CallKind.Message) this.#leaseService!.message(callId, message, 0, message.length);
    else if (kind === CallKind.Cancel) this.#leaseService!.cancel(callId);
  }

  #fail(callId: number, { code, message: text }: EtcdError): void {
    this.#deliver({ callId, kind: ReplyKind.End, code, text, message: nothing });
  }

  /** Forgets a stream. Any later replies for it are discarded. */
  #forgetStream(callId: number): void {
    this.#streams.delete(callId);
    this.#canceled.add(callId);
    this.#requireLeader!.ended(callId);
  }

  /**
   * Fails a stream from the server side. As with the real dispatcher, its handler sees this as a client cancellation.
   */
  #endStream(core: MemberCore, callId: number, error: EtcdError): void {
    this.#leaseService!.cancel(callId);
    const record = callRecord(callId, watchMethod, nothing, CallKind.Cancel);
    core.requests.calls.send(0, record, record.length);
    this.#fail(callId, error);
    this.#forgetStream(callId);
  }

  /** Delivers replies to their clients. */
  replied(replies: readonly Reply[]): void {
    for (const reply of replies) this.#deliver(reply);
  }

  /**
   * Delivers a reply to its stream, and returns false if it does not belong to one. Replies to a canceled stream are
   * discarded.
   */
  #deliverToStream(reply: Reply): boolean {
    if (reply.kind === ReplyKind.Message) {
      this.#streams.get(reply.callId)?.message(reply.message, reply.code === 1);
      return true;
    }
    const stream = this.#streams.get(reply.callId);
    if (stream === undefined) return this.#canceled.has(reply.callId);
    this.#streams.delete(reply.callId);
    this.#requireLeader?.ended(reply.callId);
    stream.ended(reply);
    return true;
  }

  /** Delivers a reply, and checks that each call gets only one. */
  #deliver(reply: Reply): void {
    const call = this.#calls.get(reply.callId);
    if (call === undefined && this.#deliverToStream(reply)) return;
    if (call === undefined)
      this.#member.world.fail("one response per call", `${this.#member.name} responds to call ${reply.callId} again`);
    this.#calls.delete(reply.callId);
    call.onReply(reply);
  }
}
