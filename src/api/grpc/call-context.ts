/**
 * The call record being dispatched, and the operations that handlers perform on it: reject it, propose it, or pass it
 * to the apply thread.
 *
 * Thread: main. One instance serves all calls, so that dispatch allocates nothing per call. The record's bytes are valid
 * only until the reader advances; a call that has to wait is copied into `HeldCalls`.
 */
import { CallBatchReader, RecordBuffer } from "../../platform/native/index.js";
import type { EtcdError } from "../../proto/errors/index.js";
import { type MessageDescriptor, validate } from "../../proto/index.js";
import type { EtcdServer } from "../../server/index.js";
import { unmarshalError } from "./methods.js";

export class CallContext {
  /** Positioned at the current record. */
  readonly record = new CallBatchReader();
  readonly #server: EtcdServer;
  /** Records that the apply thread can serve without consensus. They are sent together by `flush`. */
  readonly #applyBatch = new RecordBuffer();

  constructor(server: EtcdServer) {
    this.#server = server;
  }

  /** Makes the only record in `bytes` the current one. */
  select(bytes: Uint8Array): void {
    this.record.reset(bytes, bytes.length);
    this.record.next();
  }

  /** Returns the encoded request, which is `bytes[start, end)`. */
  request(): [bytes: Uint8Array, start: number, end: number] {
    const { bytes, messageStart, messageEnd } = this.record;
    return [bytes, messageStart, messageEnd];
  }

  /** Returns the call ID followed by the encoded request, which is the argument order of the services. */
  idAndRequest(): [callId: number, bytes: Uint8Array, start: number, end: number] {
    const { callId, bytes, messageStart, messageEnd } = this.record;
    return [callId, bytes, messageStart, messageEnd];
  }

  fail(error: EtcdError): void {
    this.#server.replies.error(this.record.callId, error);
  }

  /** Returns true if the request is a well-formed message of this type. Otherwise fails the call. */
  requireWellFormed(type: MessageDescriptor): boolean {
    const { method, bytes, messageStart, messageEnd } = this.record;
    const problem = validate(type, bytes, messageStart, messageEnd);
    if (problem !== undefined) this.fail(unmarshalError(method, problem));
    return problem === undefined;
  }

  /** Proposes the request to Raft as the given field of an InternalRaftRequest. */
  propose(field: number): void {
    const { bytes, messageStart, messageEnd, callId, caller } = this.record;
    const error = this.#server.core.requests.propose(field, bytes, messageStart, messageEnd, callId, caller);
    if (error !== null) this.fail(error);
  }

  /** Passes the record to the apply thread once a ReadIndex has confirmed that its state is current. */
  readLinearizable(): void {
    const { bytes, recordStart, recordEnd } = this.record;
    this.#server.core.requests.readLinearizable(bytes, recordStart, recordEnd);
  }

  /** Passes the record, and any before it from offset `start` on, to the apply thread, which serves from local state. */
  serveLocally(start = this.record.recordStart): void {
    const { bytes, recordEnd } = this.record;
    this.#applyBatch.append(bytes, start, recordEnd);
  }

  /** Sends the proposals, reads and responses that have accumulated. Called once per batch. */
  flush(): void {
    const { requests } = this.#server.core;
    if (this.#applyBatch.length > 0) requests.calls.send(0, this.#applyBatch.bytes, this.#applyBatch.length);
    this.#applyBatch.clear();
    requests.flush();
  }
}
