/**
 * Simulates a client's connection to one member, for unary calls and streams. A connection delivers in order, and the
 * member may exit at any time.
 */
import { CallKind } from "../../src/platform/native/index.js";
import type { Reply } from "../../src/platform/native/batches.test-support.js";
import { errorOf, GrpcCode } from "../../src/proto/errors/index.js";
import type { Method } from "../../src/proto/index.js";
import type { SimulatedMember } from "./member.js";
import type { ServerCall } from "./edge.js";
import type { MemberProcess } from "./process.js";
import type { World } from "./world.js";

/** Mean one-way delay between a client and a member. */
const oneWayMs = 0.3;

/** The outcome of a unary call: a reply, or none. `rejected` means that the call was certainly not executed. */
type CallOutcome = { readonly reply: Reply } | { readonly reply: null; readonly rejected: boolean };

export interface UnaryCall extends Pick<ServerCall, "rpc" | "needsLeader" | "token"> {
  readonly message: Uint8Array;
  readonly timeoutMs: number;
  /** Whether the client cancels the call at its timeout. Otherwise the member must still respond, and correctly. */
  readonly cancels?: boolean;
  /** Called when the reply leaves the member. `index` is that of the call's committed entry, or 0. */
  readonly onReplySent?: (reply: Reply, index: number) => void;
}

/** Sends a call to a member and calls `done` exactly once with the outcome. */
export function callUnary(
  world: World,
  member: SimulatedMember,
  call: UnaryCall,
  done: (outcome: CallOutcome) => void,
): void {
  const { timeline, netRandom } = world;
  let isOver = false;
  const end = (outcome: CallOutcome): void => {
    if (isOver) return;
    isOver = true;
    done(outcome);
  };
  const onEnd: ServerCall["onEnd"] = (reply, index) => {
    if (reply !== null) call.onReplySent?.(reply, index);
    timeline.after(netRandom.around(oneWayMs), () => end(reply === null ? { reply, rejected: false } : { reply }));
  };
  timeline.after(netRandom.around(oneWayMs), () => {
    if (!member.isListening) return end({ reply: null, rejected: true });
    const { edge } = member.process!;
    const callId = edge.start({ ...call, onEnd });
    timeline.after(call.timeoutMs, () => {
      if (call.cancels === true) edge.send(callId, CallKind.Cancel);
      end({ reply: null, rejected: false });
    });
  });
}

/** Returns the response of a call, or throws the error that a client library would. */
export function responseOf<Response>(rpc: Pick<Method<never, Response>, "decode">, reply: Reply | null): Response {
  if (reply === null) throw errorOf(GrpcCode.Unavailable, "no response");
  if (reply.code !== GrpcCode.OK) throw errorOf(reply.code as GrpcCode, reply.text);
  return rpc.decode(reply.message);
}

interface StreamHandlers {
  readonly message: (bytes: Uint8Array) => void;
  /** Called once when the stream ends, unless the client closed it. The reply is null if the connection was lost. */
  readonly ended: (reply: Reply | null) => void;
}

interface StreamOptions {
  readonly rpc: ServerCall["rpc"];
  /** Whether the client sends `hasleader`. */
  readonly needsLeader?: boolean;
  /** Returns the time that the client currently takes to process each message. */
  readonly readMs?: () => number;
}

/** One stream to one member. */
export class StreamCall {
  readonly #world: World;
  readonly #handlers: StreamHandlers;
  readonly #rpc: ServerCall["rpc"];
  readonly #needsLeader: boolean;
  readonly #readMs: () => number;
  /** Events that have arrived but have not been processed yet, in order. */
  readonly #unread: (() => void)[] = [];
  #process: MemberProcess | null = null;
  #callId = 0;
  #closed = false;
  /** Arrival time of the last record sent in each direction. */
  #toMemberAt = 0;
  #toClientAt = 0;

  constructor(
    world: World,
    member: SimulatedMember,
    { rpc, needsLeader = false, readMs = () => 0 }: StreamOptions,
    handlers: StreamHandlers,
  ) {
    this.#world = world;
    this.#rpc = rpc;
    this.#needsLeader = needsLeader;
    this.#handlers = handlers;
    this.#readMs = readMs;
    this.#toMember(() => this.#open(member));
  }

  send(message: Uint8Array): void {
    this.#toMember(() => this.#process?.edge.send(this.#callId, CallKind.Message, message));
  }

  /** Cancels the stream from the client side. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#toMember(() => this.#process?.edge.send(this.#callId, CallKind.Cancel));
  }

  #open(member: SimulatedMember): void {
    const { process } = member;
    if (process === null || !member.isListening) {
      this.#toClient(() => this.#end(null));
      return;
    }
    this.#process = process;
    this.#callId = process.edge.start({
      rpc: this.#rpc,
      needsLeader: this.#needsLeader,
      onMessage: (bytes, wantsAck) => this.#toClient(() => this.#received(bytes, wantsAck)),
      onEnd: (reply) => this.#toClient(() => this.#end(reply)),
    });
  }

  #received(bytes: Uint8Array, wantsAck: boolean): void {
    if (this.#closed) return;
    if (wantsAck) this.#toMember(() => this.#process?.edge.send(this.#callId, CallKind.Writable));
    this.#handlers.message(bytes);
  }

  #end(reply: Reply | null): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#handlers.ended(reply);
  }

  #toMember(run: () => void): void {
    const { timeline, netRandom } = this.#world;
    this.#toMemberAt = Math.max(this.#toMemberAt, timeline.now + netRandom.around(oneWayMs));
    timeline.at(this.#toMemberAt, run);
  }

  #toClient(run: () => void): void {
    const { timeline, netRandom } = this.#world;
    this.#toClientAt = Math.max(this.#toClientAt, timeline.now + netRandom.around(oneWayMs));
    timeline.at(this.#toClientAt, () => {
      this.#unread.push(run);
      if (this.#unread.length === 1) this.#read();
    });
  }

  #read(): void {
    const processNext = (): void => {
      this.#unread[0]!();
      this.#unread.shift();
      if (this.#unread.length > 0) this.#read();
    };
    const readMs = this.#readMs();
    if (readMs === 0) processNext();
    else this.#world.timeline.after(readMs, processNext);
  }
}
