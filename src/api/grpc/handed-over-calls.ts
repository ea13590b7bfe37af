/**
 * Tracks the calls that the HTTP thread serves: locks and elections, which may wait for hours. The main thread forwards
 * each call and its later events.
 * Invariant: their total memory is bounded. Beyond the limit, calls are rejected as by an overloaded etcd.
 * Thread: main.
 */
import { bufferBytes, copyOf } from "../../platform/base/index.js";
import { ErrTooManyRequests, type EtcdError } from "../../proto/errors/index.js";
import { CallFlag, MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { validate } from "../../proto/index.js";
import type { ConcurrencyCall, ConcurrencyMessage } from "../http/index.js";
import { servedMethods, unmarshalError } from "./methods.js";

/** Limit on the estimated memory of all calls. It allows about 65,000 calls with short names. */
const bytesMax = bufferBytes("handedOverCalls");
/** Estimated fixed cost of a waiting call: its promises and its watch, on the HTTP and apply threads. */
const callBytes = 4 << 10;
/**
 * Estimated number of copies of a request: the request itself, the names and keys derived from it, and the watched key.
 */
const messageCopies = 4;

export class HandedOverCalls {
  readonly #post: (message: ConcurrencyMessage, transfer?: ArrayBuffer) => void;
  /** Estimated size of each call, by call ID. */
  readonly #calls = new Map<number, number>();
  #bytes = 0;

  /** `post` sends a message to the HTTP thread and transfers ownership of `transfer`. */
  constructor(post: (message: ConcurrencyMessage, transfer?: ArrayBuffer) => void) {
    this.#post = post;
  }

  /**
   * Hands the record's call over. Returns an error instead if the request is malformed or the memory limit is reached.
   */
  start(record: CallBatchReader): EtcdError | null {
    const { callId: id, method, connectionId, bytes, messageStart, messageEnd } = record;
    const { request, serverStreams } = servedMethods[method]!;
    const text = validate(request, bytes, messageStart, messageEnd);
    if (text !== undefined) return unmarshalError(method, text);
    const size = callBytes + messageCopies * (messageEnd - messageStart);
    if (this.#bytes + size > bytesMax) return new ErrTooManyRequests();
    this.#calls.set(id, size);
    this.#bytes += size;
    const message = copyOf(bytes, messageStart, messageEnd);
    const flags = (record.flags & CallFlag.Gateway) | (serverStreams ? 0 : CallFlag.Waiter);
    const call: ConcurrencyCall = {
      id,
      method,
      flags,
      connectionId,
      token: record.metadata(MetadataTag.Token),
      message,
    };
    this.#post({ kind: "call", call }, message.buffer);
    return null;
  }

  /** Called when the client has canceled the call. */
  cancel(callId: number): void {
    if (this.#calls.has(callId)) this.#post({ kind: "cancelCall", id: callId });
  }

  /** Called when the call's send buffer has drained. */
  writable(callId: number): void {
    if (this.#calls.has(callId)) this.#post({ kind: "writableCall", id: callId });
  }

  /** Called when the HTTP thread has finished the call. */
  ended(callId: number): void {
    this.#bytes -= this.#calls.get(callId) ?? 0;
    this.#calls.delete(callId);
  }
}
