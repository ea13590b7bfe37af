/** gRPC's length-prefixed messages and its status, independent of the transport. */
import { errorOf, GrpcCode, type EtcdError } from "../../proto/errors/index.js";

const prefixBytes = 5;

export function framed(message: Uint8Array, isCompressed = false): Buffer {
  const bytes = Buffer.allocUnsafe(prefixBytes + message.length);
  bytes[0] = isCompressed ? 1 : 0;
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, prefixBytes);
  return bytes;
}

export const readingFailed = (cause: string): EtcdError =>
  errorOf(GrpcCode.Unavailable, `error reading from server: ${cause}`);

export const noResponse = (): EtcdError =>
  errorOf(GrpcCode.Internal, "cardinality violation: received no response message");

/** Returns the error that the grpc-status and grpc-message headers describe, or null for success. */
export function statusError(status: string | undefined, message = ""): EtcdError | null {
  if (status === "0") return null;
  if (status === undefined) return readingFailed("EOF");
  const code = Object.values(GrpcCode).find((known) => String(known) === status) ?? GrpcCode.Unknown;
  try {
    return errorOf(code, decodeURIComponent(message));
  } catch {
    return errorOf(code, message);
  }
}

/** Reassembles the messages of one call from arbitrary pieces. */
export class MessageReader {
  readonly #bytesMax: number;
  /** The incomplete length prefix or message, allocated at its full size, and how much of it has arrived. */
  #partial: Buffer | null = null;
  #filled = 0;
  #isPrefix = false;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get isInsideMessage(): boolean {
    return this.#partial !== null;
  }

  /** Passes each completed message to `receiver`. Returns an error, and stops, at one that cannot be accepted. */
  read(piece: Buffer, receiver: { message(bytes: Uint8Array): void }): EtcdError | null {
    for (let at = 0; at < piece.length;) {
      let prefix: Buffer | null = null;
      let prefixAt = 0;
      if (this.#partial === null && piece.length - at >= prefixBytes) {
        prefix = piece;
        prefixAt = at;
        at += prefixBytes;
      } else {
        const partial = this.#partial ?? this.#await(prefixBytes, true);
        const copied = piece.copy(partial, this.#filled, at);
        at += copied;
        if ((this.#filled += copied) < partial.length) break;
        this.#partial = null;
        if (this.#isPrefix) prefix = partial;
        else receiver.message(partial);
      }
      if (prefix === null) continue;
      const length = prefix.readUInt32BE(prefixAt + 1);
      if (prefix[prefixAt] !== 0) return errorOf(GrpcCode.Internal, "grpc: the response is compressed");
      if (length > this.#bytesMax) return this.#tooLong(length);
      if (at + length > piece.length) this.#await(length, false);
      else receiver.message(piece.subarray(at, (at += length)));
    }
    return null;
  }

  #await(length: number, isPrefix: boolean): Buffer {
    this.#filled = 0;
    this.#isPrefix = isPrefix;
    return (this.#partial = Buffer.allocUnsafe(length));
  }

  #tooLong(length: number): EtcdError {
    const text = `grpc: received message larger than max (${length} vs. ${this.#bytesMax})`;
    return errorOf(GrpcCode.ResourceExhausted, text);
  }
}
