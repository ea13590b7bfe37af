/**
 * The main thread's part of etcdserverpb.Lease. Grants and revokes are proposed to Raft. The other calls are served
 * by the `LeaseKeeper`.
 *
 * A keepalive stream gets its responses in request order. A request for a lease that is being revoked waits until the
 * revocation is applied, and one for an unknown lease waits until the lease's absence is confirmed. Later requests on
 * the stream wait too. A follower forwards renewals to the leader.
 * Thread: main.
 */
import { Fifo } from "../../platform/base/index.js";
import { type EtcdError, GrpcCode, ErrTooManyRequests, unmarshalMessageError } from "../../proto/errors/index.js";
import {
  decodeLeaseGrantRequest,
  decodeLeaseKeepAliveRequest,
  decodeLeaseTimeToLiveRequest,
  encodeLeaseGrantRequest,
  highOf,
  LeaseKeepAliveRequestDescriptor,
  lowOf,
  RequestField,
  validate,
} from "../../proto/index.js";
import type { ErrorSink, LeaseListener, MemberCore } from "../../server/index.js";

/**
 * Maximum number of queued requests across all streams. When it is exceeded, the stream with the most is failed. There
 * is no per-stream limit, because clientv3 renews all of a client's leases on one stream and sends those that are due
 * in a burst.
 */
const queuedRequestsMax = 1 << 19;
/** Maximum number of forwarded renewals that a stream remembers. */
const forwardedRenewalsMax = 1024;

/** A renewal that the leader has confirmed. It also serves the requests that had arrived before it was forwarded. */
interface ForwardedRenewal {
  readonly sentMs: number;
  readonly respondedMs: number;
  readonly ttl: number;
}

/** A keepalive request with the two halves of its lease ID, or the end of the stream. */
type QueuedRequest =
  | { readonly low: number; readonly high: number; readonly arrivedMs: number }
  | { readonly end: EtcdError | null };

interface Stream {
  /** The blocked request, followed by later ones. Empty if the stream is not blocked. */
  readonly queue: Fifo<QueuedRequest>;
  ended: boolean;
  /** Set while the first queued request is being forwarded to the leader. Cancels the wait for the response. */
  cancelForward: (() => void) | null;
  /**
   * The last forwarded renewal of each lease, while requests are queued. clientv3 repeats a request every 500 ms until it
   * has a response, so with a slow leader the queue would grow faster than it is forwarded.
   */
  forwarded: Map<string, ForwardedRenewal> | null;
}

/** Returns the lease ID in a LeaseKeepAliveRequest, or 0 if the request is malformed. */
export function renewedLease(
  bytes: Uint8Array,
  start: number,
  end: number,
): { readonly low: number; readonly high: number } {
  if (validate(LeaseKeepAliveRequestDescriptor, bytes, start, end) !== undefined) return { low: 0, high: 0 };
  const { ID } = decodeLeaseKeepAliveRequest(bytes, start, end);
  return { low: lowOf(ID), high: highOf(ID) };
}

/** The member that owns the leases: an EtcdServer, or a simulated member. */
interface LeaseServiceOwner {
  readonly core: MemberCore;
  readonly replies: ErrorSink;
}

export class LeaseService implements LeaseListener {
  readonly #server: LeaseServiceOwner;
  readonly #streams = new Map<number, Stream>();
  readonly #waiting = new Set<number>();
  #queuedCount = 0;

  constructor(server: LeaseServiceOwner) {
    this.#server = server;
    server.core.leases.subscribe(this);
  }

  /**
   * Proposes a well-formed grant request, assigning a lease ID if it has none. Returns an error if it cannot be
   * proposed.
   */
  grant(bytes: Uint8Array, start: number, end: number, callId: number, caller: number): EtcdError | null {
    const { leases, requests } = this.#server.core;
    const { ID, TTL } = decodeLeaseGrantRequest(bytes, start, end);
    // The leader's minimum may be lower than the one that this member reports to the client.
    const grant = encodeLeaseGrantRequest({ ID: ID || requests.newLeaseId(), TTL: Math.max(TTL, leases.ttlMin) });
    return requests.propose(RequestField.LeaseGrant, grant, 0, grant.length, callId, caller);
  }

  timeToLive(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const { ID, keys: withKeys } = decodeLeaseTimeToLiveRequest(bytes, start, end);
    this.#server.core.leases.timeToLive({ callId, low: lowOf(ID), high: highOf(ID), withKeys });
  }

  list(callId: number): void {
    this.#server.core.leases.list(callId);
  }

  /** Registers a new keepalive stream. */
  open(callId: number): void {
    this.#streams.set(callId, { queue: new Fifo(), ended: false, cancelForward: null, forwarded: null });
  }

  /** Handles a message on a keepalive stream. Unknown streams are ignored. */
  message(callId: number, bytes: Uint8Array, start: number, end: number): void {
    const stream = this.#streams.get(callId);
    if (stream === undefined || stream.ended) return;
    const text = validate(LeaseKeepAliveRequestDescriptor, bytes, start, end);
    if (text !== undefined) return this.#handleRequest(callId, stream, { end: unmarshalMessageError(text) });
    const { ID } = decodeLeaseKeepAliveRequest(bytes, start, end);
    this.#handleRequest(callId, stream, {
      low: lowOf(ID),
      high: highOf(ID),
      arrivedMs: this.#server.core.leases.nowMs,
    });
  }

  /** Fails the stream, after responding to its earlier requests. */
  failStream(callId: number, error: EtcdError): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined && !stream.ended) this.#handleRequest(callId, stream, { end: error });
  }

  /** Called when the client will send no more requests. */
  halfClosed(callId: number): void {
    const stream = this.#streams.get(callId);
    if (stream !== undefined && !stream.ended) this.#handleRequest(callId, stream, { end: null });
  }

  /** Called when the call is canceled. Drops its queued requests. */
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

  /** Handles the request if that is possible now. Returns false if it must wait. */
  #tryRespond(callId: number, stream: Stream, request: QueuedRequest): boolean {
    const { leases } = this.#server.core;
    if ("end" in request) {
      const { code, message } = request.end ?? { code: GrpcCode.OK, message: "" };
      leases.endStream(callId, code, message);
      this.#streams.delete(callId);
      return true;
    }
    if (stream.cancelForward !== null) return false;
    const { low, high, arrivedMs } = request;
    if (this.#server.core.isLeader) return leases.keepAlive(callId, low, high, arrivedMs);
    const renewal = stream.forwarded?.get(`${low} ${high}`);
    if (renewal === undefined || renewal.sentMs <= arrivedMs) return false;
    // Some clients count the TTL from the response.
    const ttl = renewal.ttl - Math.round((leases.nowMs - renewal.respondedMs) / 1000);
    if (ttl > 0) leases.sendRenewalResponse(callId, low, high, ttl);
    return ttl > 0;
  }

  leasesChanged(): void {
    const waiting = [...this.#waiting];
    for (const callId of waiting) if (this.#waiting.has(callId)) this.#drainQueue(callId, this.#streams.get(callId)!);
  }

  #drainQueue(callId: number, stream: Stream): void {
    const { queue } = stream;
    // Responding may process pending events from the apply thread, which can re-enter `leasesChanged`. Remove this
    // stream first, so that the nested call resumes only other streams.
    this.#waiting.delete(callId);
    while (queue.first !== undefined && this.#tryRespond(callId, stream, queue.first)) this.#dropFirst(stream);
    if (queue.length === 0) return void (stream.forwarded = null);
    this.#waiting.add(callId);
    this.#forwardToLeader(callId, stream);
  }

  /** Removes the first queued request, which has received its response. */
  #dropFirst({ queue }: Stream): void {
    queue.dropFirst();
    this.#queuedCount--;
  }

  /** Forwards the first queued request to the leader, unless this member is the leader. */
  #forwardToLeader(callId: number, stream: Stream): void {
    const { core } = this.#server;
    const request = stream.queue.first;
    if (stream.cancelForward !== null || core.isLeader || request === undefined || "end" in request) return;
    const { low, high } = request;
    const sentMs = core.leases.nowMs;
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
      if (stream.queue.length > 0) {
        if (stream.forwarded === null || stream.forwarded.size === forwardedRenewalsMax) stream.forwarded = new Map();
        stream.forwarded.set(`${low} ${high}`, { sentMs, respondedMs: core.leases.nowMs, ttl: result.ttl });
      }
      this.#drainQueue(callId, stream);
      this.#server.replies.flush();
    });
    if (!isDone) stream.cancelForward = cancelForward;
  }
}
