/**
 * The client through which locks and elections call the member. Its calls reach the main thread with the original
 * caller's identity, but are not counted as client calls, because etcd's server makes them without gRPC.
 */
import { setTimeout as delay } from "node:timers/promises";
import { assert } from "../../platform/base/index.js";
import type { ConcurrencyClient, Holders, TxnOptions } from "../../client/concurrency/index.js";
import { CallFlag } from "../../platform/native/index.js";
import {
  ErrContextCanceled,
  ErrProposalDropped,
  ErrRequestTooLarge,
  ErrStopped,
  ErrTooManyRequests,
  EtcdError,
  GrpcCode,
} from "../../proto/errors/index.js";
import {
  decodeDeleteRangeResponse,
  decodeLeaseGrantResponse,
  decodeRangeResponse,
  decodeTxnResponse,
  decodeWatchResponse,
  encodeDeleteRangeRequest,
  encodeLeaseGrantRequest,
  encodeRangeRequest,
  encodeTxnRequest,
  encodeWatchRequest,
  type DeleteRangeRequestInit,
  type DeleteRangeResponse,
  type LeaseGrantRequestInit,
  type LeaseGrantResponse,
  type RangeRequestInit,
  type RangeResponse,
  type TxnRequestInit,
  type TxnResponse,
  type WatchCreateRequestInit,
  type WatchResponse,
} from "../../proto/index.js";
import type { Call, CallClient } from "./call-client.js";
import { WatchInbox } from "./watch-inbox.js";

const paths = {
  range: "/etcdserverpb.KV/Range",
  deleteRange: "/etcdserverpb.KV/DeleteRange",
  txn: "/etcdserverpb.KV/Txn",
  leaseGrant: "/etcdserverpb.Lease/LeaseGrant",
  watch: "/etcdserverpb.Watch/Watch",
} as const;

/** The identity with which calls are made. */
type Caller = Pick<Call, "flags" | "metadata" | "connectionId">;

interface MemberClientOptions {
  /** Method indices by path. */
  readonly methods: ReadonlyMap<string, number>;
  readonly caller: Caller;
  readonly holders: Holders;
  /** Aborted when the caller cancels. */
  readonly signal: AbortSignal;
  /** Maximum message size that the main thread accepts. */
  readonly messageBytesMax: number;
}

const emptyMessage: Uint8Array = new Uint8Array(0);
const undoRetryMs = 500;

function isTransient(error: unknown): boolean {
  if (error instanceof ErrProposalDropped || error instanceof ErrTooManyRequests) return true;
  return error instanceof EtcdError && error.code === GrpcCode.Unavailable && !(error instanceof ErrStopped);
}

export class MemberClient implements ConcurrencyClient {
  readonly #calls: CallClient;
  readonly #options: MemberClientOptions;

  constructor(calls: CallClient, options: MemberClientOptions) {
    this.#calls = calls;
    this.#options = options;
  }

  get isCanceled(): boolean {
    return this.#options.signal.aborted;
  }

  get holders(): Holders {
    return this.#options.holders;
  }

  async range(request: RangeRequestInit): Promise<RangeResponse> {
    return decodeRangeResponse(await this.#unary("range", encodeRangeRequest(request)));
  }

  async deleteRange(request: DeleteRangeRequestInit): Promise<DeleteRangeResponse> {
    return decodeDeleteRangeResponse(await this.#unary("deleteRange", encodeDeleteRangeRequest(request)));
  }

  async txn(request: TxnRequestInit, options?: TxnOptions): Promise<TxnResponse> {
    const message = encodeTxnRequest(request);
    return decodeTxnResponse(await (options?.isUndo === true ? this.#undo(message) : this.#unary("txn", message)));
  }

  async grantLease(request: LeaseGrantRequestInit): Promise<LeaseGrantResponse> {
    return decodeLeaseGrantResponse(await this.#unary("leaseGrant", encodeLeaseGrantRequest(request)));
  }

  async *watch(request: WatchCreateRequestInit): AsyncGenerator<WatchResponse> {
    const { signal } = this.#options;
    if (signal.aborted) throw new ErrContextCanceled();
    const inbox = new WatchInbox();
    const message = this.#checkSize(encodeWatchRequest({ requestUnion: { case: "createRequest", value: request } }));
    const stream = this.#calls.open({ ...this.#call("watch", emptyMessage), clientStreams: true }, inbox);
    const cancelWatch = (): void => stream.cancel(new ErrContextCanceled());
    signal.addEventListener("abort", cancelWatch);
    stream.send(message);
    try {
      for (;;) {
        const responses = await inbox.next();
        if (responses === undefined) return;
        for (const bytes of responses) yield decodeWatchResponse(bytes);
        if (inbox.consumeWritableRequest()) stream.writable();
      }
    } finally {
      signal.removeEventListener("abort", cancelWatch);
      cancelWatch();
    }
  }

  /**
   * Runs a transaction as the member, because the caller's token may have expired, and its certificate is forgotten with
   * its connection. After a cancellation, no caller is left to handle a failure, so it is repeated.
   */
  async #undo(message: Uint8Array): Promise<Uint8Array> {
    const call = { ...this.#call("txn", this.#checkSize(message)), flags: CallFlag.Root, metadata: [] };
    for (;;) {
      try {
        return await this.#calls.start(call).reply;
      } catch (error) {
        if (!this.isCanceled || !isTransient(error)) throw error;
      }
      await delay(undoRetryMs, undefined, { ref: false });
    }
  }

  /** Makes a unary call. Like Go's client, it passes errors on with their message but without their code. */
  async #unary(name: keyof typeof paths, message: Uint8Array): Promise<Uint8Array> {
    try {
      return await this.#calls.start(this.#call(name, this.#checkSize(message))).reply;
    } catch (error) {
      throw error instanceof EtcdError ? new EtcdError(GrpcCode.Unknown, error.message) : error;
    }
  }

  /**
   * Throws if the message is too large for the main thread. That can happen because a transaction repeats the name many
   * times.
   */
  #checkSize(message: Uint8Array): Uint8Array {
    if (message.length <= this.#options.messageBytesMax) return message;
    throw new EtcdError(GrpcCode.Unknown, ErrRequestTooLarge.message);
  }

  #call(name: keyof typeof paths, message: Uint8Array): Call {
    const method = this.#options.methods.get(paths[name]);
    assert(method !== undefined, "a method that locks and elections need is not served");
    return { ...this.#options.caller, method, message, isInternal: true };
  }
}
