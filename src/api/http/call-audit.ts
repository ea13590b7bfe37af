/**
 * Reports one call of the JSON gateway to the audit log, by the same rules as the edge reports gRPC calls
 * (native/core/src/edge/http2/audit_events.rs). Thread: http.
 */
import { copyOf } from "../../platform/base/index.js";
import { GrpcCode } from "../../proto/errors/index.js";
import { MetadataTag, type AuditedCall } from "../../platform/native/index.js";
import { emptyBytes } from "../../proto/index.js";
import { summarizeResponse } from "../request-summary.js";

export type Audit = (call: AuditedCall) => void;

/** The parts of a call that its lines contain. */
export interface CallToAudit {
  readonly method: number;
  readonly metadata: readonly { readonly tag: number; readonly value: Uint8Array }[];
  /** The only request; null if it could not be read. Unused if the client streams. */
  readonly message: Uint8Array | null;
  readonly clientStreams?: boolean;
  readonly remote?: string;
}

/** A stream's messages are logged without waiting for a response once they reach this size. */
const deferredBytesMax = 4096;
/** Size that a deferred message counts for, in addition to its length. */
const deferredOverheadBytes = 64;

export class CallAudit {
  readonly #audit: Audit;
  readonly #call: CallToAudit;
  readonly #token: Uint8Array;
  readonly #startMs = performance.now();
  #revision = 0;
  /** Messages that wait for the next response. By then the main thread has resolved the token to a user. */
  readonly #deferred: Uint8Array[] = [];
  #deferredBytes = 0;

  constructor(audit: Audit, call: CallToAudit) {
    this.#audit = audit;
    this.#call = call;
    this.#token = call.metadata.find(({ tag }) => tag === MetadataTag.Token)?.value ?? emptyBytes;
  }

  /** The client has sent a message on its stream. */
  sent(message: Uint8Array): void {
    this.#deferred.push(copyOf(message));
    this.#deferredBytes += deferredOverheadBytes + message.length;
    if (this.#token.length === 0 || this.#deferredBytes >= deferredBytesMax) this.#logDeferred();
  }

  /** A response has arrived. `isFinal`: it ends the call. */
  received(response: Uint8Array, isFinal: boolean): void {
    if (isFinal) this.#revision = summarizeResponse(response).revision;
    this.#logDeferred();
  }

  ended(code: GrpcCode): void {
    this.#logDeferred();
    if (this.#call.clientStreams !== true) this.#log(this.#call.message, code);
    else if (code !== GrpcCode.OK && code !== GrpcCode.Canceled) this.#log(null, code);
  }

  #logDeferred(): void {
    for (const message of this.#deferred.splice(0)) this.#log(message, null);
    this.#deferredBytes = 0;
  }

  #log(request: Uint8Array | null, code: GrpcCode | null): void {
    const { method, remote = "" } = this.#call;
    const microseconds = (performance.now() - this.#startMs) * 1000;
    this.#audit({ method, remote, token: this.#token, request, code, revision: this.#revision, microseconds });
  }
}
