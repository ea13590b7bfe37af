/**
 * Drains batches of call records from the edge and takes each new call through these stages:
 *
 *   tracing (call-observer.ts) → authentication (call-authorizer.ts) → admission (admission.ts) → handler (router.ts)
 *
 * A member that is out of service also asks the client to make its next calls elsewhere (redirector.ts).
 *
 * Admission may hold a call for its token (held-calls.ts). Once the request is known to be valid, its handler may hold it
 * for a permission, a rate limit (call-throttle.ts) or backpressure (write-queue.ts). Every held call resumes in
 * `#resume`, where it passes admission again, because the member's status may have changed.
 *
 * Thread: main. Each batch is one pass and one flush. Its buffer is reused, so nothing may keep a reference to it.
 */
import { bufferBytes, type Logger } from "../../platform/base/index.js";
import type { Metric, Value } from "../../platform/metrics/index.js";
import { CallKind, InboxBuffer } from "../../platform/native/index.js";
import { ErrTooManyRequests } from "../../proto/errors/index.js";
import type { EtcdServer } from "../../server/index.js";
import type { ConcurrencyMessage } from "../http/index.js";
import { LoadAccounts } from "../load/load-accounts.js";
import { admissionOf, statusOf, type MemberStatus } from "./admission.js";
import { CallAuthorizer } from "./call-authorizer.js";
import { CallContext } from "./call-context.js";
import { CallObserver, type CallObserverOptions } from "./call-observer.js";
import { CallThrottle, unthrottled } from "./call-throttle.js";
import { Connections, logRejectedClient } from "./connections.js";
import { HandedOverCalls } from "./handed-over-calls.js";
import { type HeldCall, HeldCalls } from "./held-calls.js";
import { Identities, type NoteUser } from "./identities.js";
import { type RedirectingEdge, Redirector } from "./redirector.js";
import { Router } from "./router.js";
import { WriteQueue } from "./write-queue.js";

/** Maximum number of batches dispatched before yielding to the event loop. */
const batchesPerWakeMax = 4;
/** Size of the edge's queue of calls, plus that of the large requests that it may have admitted. */
const queuedBytesMax = (8 << 20) + bufferBytes("edgeCalls");
/** Maximum size of the unread requests of one connection, which is its HTTP/2 receive window. */
const connectionBytesMax = bufferBytes("connectionWindow");

/** The source of call batches. In production this is the edge. */
interface CallSource extends RedirectingEdge {
  /**
   * Copies whole records into `into` and returns their length in bytes. Returns 0 if there are none, and -n if the
   * first record needs n bytes and does not fit.
   */
  drain(into: Uint8Array): number;
}

interface DispatcherOptions extends CallObserverOptions {
  /** Called with a token and its user when the token is first seen. Null if nothing needs that. */
  readonly noteUser: NoteUser | null;
  /** Counts requests delayed or rejected by --prefix-rates, --user-rates or a tenant's rate limit. */
  readonly rateLimited: Metric<Value>;
  /** The StopGRPCServiceOnDefrag feature gate. */
  readonly stopsOnDefragment: boolean;
  readonly logger: Logger;
  /** Starts the HTTP thread. Called when a client needs it. */
  readonly startHttp: () => void;
  /** Sends a lock or election call to the HTTP thread, which serves those. */
  readonly handOver: (message: ConcurrencyMessage, transfer?: ArrayBuffer) => void;
}

export class Dispatcher {
  readonly #server: EtcdServer;
  readonly #source: CallSource;
  readonly #options: DispatcherOptions;
  readonly #inbox = new InboxBuffer();
  readonly #connections = new Connections();
  readonly #held = new HeldCalls();
  readonly #writes: WriteQueue;
  readonly #call: CallContext;
  readonly #observer: CallObserver;
  readonly #authorizer: CallAuthorizer;
  readonly #throttle: CallThrottle;
  readonly #handedOver: HandedOverCalls;
  readonly #router: Router;
  readonly #redirector: Redirector;
  /** Null with --load-accounting=false. */
  readonly #load: LoadAccounts | null;
  #isWakeScheduled = false;

  constructor(server: EtcdServer, source: CallSource, options: DispatcherOptions) {
    const { core, tokens } = server;
    const { noteUser, stopsOnDefragment, logger } = options;
    const call = new CallContext(server);
    const held = this.#held;
    const writes = new WriteQueue(core.requests, core.space);
    const connections = this.#connections;
    const identities = new Identities({ callers: core.requests.callers, tokens, connections, noteUser });
    const handedOver = new HandedOverCalls(options.handOver);
    const authorizer = new CallAuthorizer({
      core,
      clock: server.clock,
      call,
      identities,
      held,
      resume: (heldCall, next) => this.#releaseHeld([heldCall], next),
    });
    this.#server = server;
    this.#source = source;
    this.#options = options;
    this.#writes = writes;
    this.#call = call;
    this.#observer = new CallObserver(connections, options);
    this.#authorizer = authorizer;
    this.#throttle = new CallThrottle({
      server,
      call,
      held,
      counter: options.rateLimited,
      resume: (calls) => this.#releaseHeld(calls, this.#startUnthrottled),
    });
    this.#handedOver = handedOver;
    const load = server.config.loadAccounting
      ? new LoadAccounts({ identities, leases: core.leases, nowMs: server.clock.nowMs })
      : null;
    this.#load = load;
    this.#router = new Router({
      server,
      load,
      call,
      writes,
      authorizer,
      identities,
      handedOver,
      stopsOnDefragment,
      logger,
    });
    this.#redirector = new Redirector(server, source, this.#router);
  }

  /** Called when the edge has records, or when the server can accept calls again after backpressure. */
  wake(): void {
    if (!this.#writes.isEmpty) this.#releaseWrites();
    for (let i = 0; i < batchesPerWakeMax; i++) if (!this.#dispatchBatch()) return;
    if (this.#isWakeScheduled) return;
    this.#isWakeScheduled = true;
    this.#server.clock.defer(() => {
      this.#isWakeScheduled = false;
      this.wake();
    });
  }

  /** Called when the member's state has changed. */
  stateChanged(): void {
    this.#redirector.stateChanged();
    this.#router.setDiverged(this.#server.core.isDiverged);
  }

  /** Called when the HTTP thread has finished a call that was handed over to it. */
  callEnded(callId: number): void {
    this.#handedOver.ended(callId);
  }

  #releaseWrites(): void {
    this.#writes.release((bytes) => this.#resume(bytes, this.#startUnthrottled));
    this.#call.flush();
  }

  /** Returns false if there was no batch, or if there is no memory for more waiting calls. */
  #dispatchBatch(): boolean {
    const { requests, leases } = this.#server.core;
    if (requests.isSaturated || this.#writes.isFull) {
      leases.unreadCalls.paused(queuedBytesMax + this.#connections.count * connectionBytesMax);
      return false;
    }
    const { record } = this.#call;
    const length = this.#inbox.receive((into) => this.#source.drain(into));
    leases.unreadCalls.read(length);
    if (length > 0) {
      const status = statusOf(this.#server.core);
      for (record.reset(this.#inbox.bytes, length); record.next();) this.#dispatchRecord(status);
      this.#call.flush();
    }
    this.#inbox.done(length);
    record.reset(this.#inbox.bytes, 0);
    return length > 0;
  }

  #dispatchRecord(status: MemberStatus): void {
    const { record } = this.#call;
    if (record.kind === CallKind.Sample) return this.#load?.sampled(record);
    if (!this.#held.isEmpty && this.#held.enqueueIfHeld(record)) return this.#enforceHeldLimit();
    switch (record.kind) {
      case CallKind.Call:
        return this.#startCall(status);
      case CallKind.Message:
        return this.#receiveMessage();
      case CallKind.Cancel:
        return this.#writes.remove(record.callId) ? undefined : this.#router.deliver();
      case CallKind.Connect:
        this.#load?.connected(record);
        return this.#connections.opened(record);
      case CallKind.Disconnect:
        this.#load?.disconnected(record.connectionId);
        return this.#connections.closed(record.connectionId);
      case CallKind.Slow:
        return this.#observer.finished(record);
      case CallKind.HttpWanted:
        return this.#options.startHttp();
      case CallKind.Rejected:
        return logRejectedClient(record, this.#options.logger);
      default:
        return this.#router.deliver();
    }
  }

  #startCall(status: MemberStatus): void {
    const { record } = this.#call;
    this.#redirector.started(record);
    this.#observer.started(record);
    this.#authorizer.identify();
    this.#admit(status, this.#authorizer.mayTokenBePending, this.#start);
  }

  /** A stream's token is checked again for each of its messages. */
  #receiveMessage(): void {
    this.#authorizer.identify();
    if (this.#authorizer.mayTokenBePending) this.#authorizer.holdForToken(this.#deliver);
    else this.#deliver();
  }

  readonly #start = (): void => this.#router.start(this.#throttle);
  readonly #startUnthrottled = (): void => this.#router.start(unthrottled);
  readonly #deliver = (): void => this.#router.deliver();

  #admit(status: MemberStatus, mayTokenBePending: boolean, serve: () => void): void {
    const admission = admissionOf(this.#call.record, status, mayTokenBePending);
    if (admission === "serve") serve();
    else if (admission === "hold") this.#authorizer.holdForToken(serve);
    else this.#call.fail(new admission());
  }

  /** Resumes held calls with `next`, and dispatches the records that have arrived for them in the meantime. */
  #releaseHeld(calls: readonly HeldCall[], next: () => void): void {
    for (const call of calls) {
      this.#held.release(call, (bytes, isFirst) => {
        if (isFirst) return this.#resume(bytes, next);
        this.#call.select(bytes);
        this.#dispatchRecord(statusOf(this.#server.core));
      });
    }
    this.#call.flush();
  }

  /** Continues with `next` where the record in `bytes` was held. It does not wait for its token a second time. */
  #resume(bytes: Uint8Array, next: () => void): void {
    this.#call.select(bytes);
    this.#authorizer.identify();
    if (this.#call.record.kind === CallKind.Call) this.#admit(statusOf(this.#server.core), false, next);
    else next();
  }

  /** Fails a held stream whose client keeps sending after the buffer for held calls is full. */
  #enforceHeldLimit(): void {
    const { callId, kind, method } = this.#call.record;
    if (kind !== CallKind.Message || !this.#held.isFull) return;
    this.#held.drop(callId);
    this.#router.failStream(callId, method, new ErrTooManyRequests());
  }
}
