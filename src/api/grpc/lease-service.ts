/**
 * etcdserverpb.Lease on main: grants and revokes go into the log, the other calls by way of the leases' clock to
 * apply, which answers them.
 *
 * A keepalive stream is answered request by request in order. One for a lease whose end has been asked for waits until
 * that is done, one for a lease that is not known until that is certain, and with it all that the stream asks later.
 * Where another member leads, it renews the lease.
 * Thread: main.
 */
import { type EtcdError, GrpcCode, ErrTooManyRequests, unmarshalMessageError } from "../../proto/errors/index.js";
import {
  decodeLeaseGrantRequest,
  decodeLeaseKeepAliveRequest,
  decodeLeaseTimeToLiveRequest,
  LeaseKeepAliveRequestDescriptor,
  RequestField,
  validate,
  writeVarint64,
} from "../../proto/index.js";
import type { ErrorSink, LeaseListener, MemberCore } from "../../server/index.js";
import { Fifo } from "./fifo.js";

/** LeaseGrantRequest.ID, a varint. */
const grantIdTag = 0x10;
/**
 * Requests that wait, of all streams together; with one more, the stream that has most of them is ended. A single one
 * may have them all: clientv3 renews all leases of a client on one stream, and sends what is due in one go.
 */
const queuedRequestsMax = 1 << 19;

/** One request of a stream, or its end. */
type QueuedRequest = { readonly low: number; readonly high: number } | { readonly end: EtcdError | null };

interface Stream {
  /** A request that waits and those behind it; empty: nothing waits. */
  readonly queue: Fifo<QueuedRequest>;
  ended: boolean;
  /** The first of `held` is with the leader; ends the wait for it. */
  cancelForward: (() => void) | null;
}

/** A lease's ID in two halves. */
export function lowOf(id: bigint): number {
  return Number(id & 0xffff_ffffn);
}
export function highOf(id: bigint): number {
  return Number((id >> 32n) & 0xffff_ffffn);
}

/** The lease that a LeaseKeepAliveRequest names; of one that does not parse, none. */
export function renewedLease(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly low: number; readonly high: number } {
  if (validate(LeaseKeepAliveRequestDescriptor, bytes, start, end) !== undefined) return { low: 0, high: 0 };
  const { ID } = decodeLeaseKeepAliveRequest(bytes, start, end);
  return { low: lowOf(ID), high: highOf(ID) };
}

/** The member whose leases these are: EtcdServer, or a simulated one. */
interface LeaseServiceOwner {
  readonly core: MemberCore;
  readonly replies: ErrorSink;
}

export class LeaseService implements LeaseListener {
  readonly #server: LeaseServiceOwner;
  readonly #streams = new Map<number, Stream>();
  readonly #waiting = new Set<number>();
  #queuedCount = 0;
  #scratch = new Uint8Array(256);

  constructor(server: LeaseServiceOwner) {
    this.#server = server;
    server.core.leases.subscribe(this);
  }

  /** Proposes a grant, which parses; without an ID it gets one. Returns the error that ends the call at once. */
  grant(bytes: Uint8Array, start: number, end: number, callId: number, caller: number): EtcdError | null {
    const { requests } = this.#server.core;
    if (decodeLeaseGrantRequest(bytes, start, end).ID !== 0n)
      return requests.propose(RequestField.LeaseGrant, bytes, start, end, callId, caller);
    // The last value of a field counts.
    const length = end - start;
    if (length + 11 > this.#scratch.length) this.#scratch = new Uint8Array(2 * length + 11);
    this.#scratch.set(bytes.subarray(start, end));
    this.#scratch[length] = grantIdTag;
    const messageEnd = writeVarint64(requests.newLeaseId(), this.#scratch, length + 1);
    return requests.propose(RequestField.LeaseGrant, this.#scratch, 0, messageEnd, callId, caller);
  }

  timeToLive(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { ID, keys: withKeys } = decodeLeaseTimeToLiveRequest(bytes, start, end);
    this.#server.core.leases.timeToLive({ callId, low: lowOf(ID), high: highOf(ID), withKeys });
  }

  list(callId: number): void {
    this.#server.core.leases.list(callId);
  }

  /** A keepalive stream begins. */
  open(callId: number): void {
    this.#streams.set(callId, { queue: new Fifo(), ended: false, cancelForward: null });
  }

  /** A message of a stream; nothing happens when it is none of these. */
  message(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined || stream.ended) return;
    const text = validate(LeaseKeepAliveRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#handleRequest(callId, stream, { end: unmarshalMessageError(text) });
    const { ID } = decodeLeaseKeepAliveRequest(bytes, start, end);
    this.#handleRequest(callId, stream, { low: lowOf(ID), high: highOf(ID) });
  }

  /** The stream ends with an error, behind what it has asked before. */
  failStream(callId: number, error: EtcdError): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined && !stream.ended) this.#handleRequest(callId, stream, { end: error });
  }

  /** The client has sent all that it will. */
  halfClosed(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined && !stream.ended) this.#handleRequest(callId, stream, { end: null });
  }

  /** The call is gone. */
  cancel(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined) return;
    stream.cancelForward?.();
    this.#queuedCount -= stream.queue.length;
    this.#streams.delete(callId);
    this.#waiting.delete(callId);
  }

  #handleRequest(callId: number, stream: Stream, request: QueuedRequest): void {
    if ("end" in request) stream.ended = true;
    if (stream.queue.length === 0 && this.#tryRespond(callId, stream, request)) return;
    stream.queue.push(request);
    this.#queuedCount++;
    this.#waiting.add(callId);
    if (stream.queue.length === 1) this.#forwardToLeader(callId, stream);
    if (this.#queuedCount <= queuedRequestsMax) return;
    const waiting = (id: number): number => this.#streams.get(id)!.queue.length;
    const longestQueueId = [...this.#waiting].reduce((one, other) => (waiting(other) > waiting(one) ? other : one));
    this.#server.replies.error(longestQueueId, new ErrTooManyRequests());
    this.cancel(longestQueueId);
  }

  /** False: it must wait. */
  #tryRespond(callId: number, stream: Stream, request: QueuedRequest): boolean {
    const { leases } = this.#server.core;
    if ("end" in request) {
      const { code, message } = request.end ?? { code: GrpcCode.OK, message: "" };
      leases.endStream(callId, code, message);
      this.#streams.delete(callId);
      return true;
    }
    if (stream.cancelForward !== null || !this.#server.core.isLeader) return false;
    return leases.keepAlive(callId, request.low, request.high);
  }

  leasesChanged(): void {
    const waiting = [...this.#waiting];
    for (const callId of waiting) if (this.#waiting.has(callId)) this.#drainQueue(callId, this.#streams.get(callId)!);
  }

  #drainQueue(callId: number, stream: Stream): void {
    const { queue } = stream;
    // An answer may need what apply has told meanwhile, and leases that have changed by that let others go on, not this one.
    this.#waiting.delete(callId);
    while (queue.first !== undefined && this.#tryRespond(callId, stream, queue.first)) this.#dropFirst(stream);
    if (queue.length === 0) return;
    this.#waiting.add(callId);
    this.#forwardToLeader(callId, stream);
  }

  /** The first request that waits has been answered. */
  #dropFirst({ queue }: Stream): void {
    queue.dropFirst();
    this.#queuedCount--;
  }

  /** Passes the first request that waits on to the leader, unless this member leads. */
  #forwardToLeader(callId: number, stream: Stream): void {
    const { core } = this.#server;
    const request = stream.queue.first;
    if (stream.cancelForward !== null || core.isLeader || request === undefined || "end" in request) return;
    const { low, high } = request;
    let isDone = false;
    const cancelForward = core.leases.renewAtLeader(low, high, (result) => {
      isDone = true;
      stream.cancelForward = null;
      if (result === "here") return this.#drainQueue(callId, stream);
      if ("error" in result) {
        this.#server.replies.error(callId, result.error);
        return this.cancel(callId);
      }
      core.leases.sendRenewalResponse(callId, low, high, result.ttl);
      this.#dropFirst(stream);
      this.#drainQueue(callId, stream);
      core.requests.calls.flush();
    });
    if (!isDone) stream.cancelForward = cancelForward;
  }
}
