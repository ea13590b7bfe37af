/** Encodes and decodes gRPC's length-prefixed messages within an HTTP/2 stream. */
import { errorOf, GrpcCode, type EtcdError } from "../proto/errors/index.js";

const prefixBytes = 5;
/** Default size limit, larger than any message that etcd sends. */
const messageBytesMax = 512 << 20;

export function framed(message: Uint8Array): Buffer {
  const bytes = Buffer.alloc(prefixBytes + message.length);
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, prefixBytes);
  return bytes;
}

/** Returns the length of the first message in `chunks`, or 0 if its length prefix is still incomplete. */
export function messageLength(chunks: readonly Buffer[]): number {
  const [first = Buffer.alloc(0)] = chunks;
  if (first.length >= prefixBytes) return first.readUInt32BE(1);
  const start = Buffer.concat(chunks);
  return start.length < prefixBytes ? 0 : start.readUInt32BE(1);
}

export async function* messagesOf(
  call: AsyncIterable<Buffer>,
  bytesMax = messageBytesMax,
): AsyncGenerator<Uint8Array, void, undefined> {
  let chunks: Buffer[] = [];
  let bufferedBytes = 0;
  let neededBytes = prefixBytes;
  for await (const chunk of call) {
    chunks.push(chunk);
    bufferedBytes += chunk.length;
    if (bufferedBytes < neededBytes) continue;
    let rest = Buffer.concat(chunks);
    for (;;) {
      neededBytes = prefixBytes + (rest.length < prefixBytes ? 0 : rest.readUInt32BE(1));
      if (neededBytes - prefixBytes > bytesMax) throw new MessageTooLongError(neededBytes - prefixBytes, bytesMax);
      if (rest.length < prefixBytes || rest.length < neededBytes) break;
      yield rest.subarray(prefixBytes, neededBytes);
      rest = rest.subarray(neededBytes);
    }
    chunks = [rest];
    bufferedBytes = rest.length;
  }
  if (bufferedBytes > 0) throw new Error("the response ended in the middle of a message");
}

export class MessageTooLongError extends Error {
  override readonly name = "MessageTooLongError";

  constructor(bytes: number, bytesMax: number) {
    super(`grpc: received message larger than max (${bytes} vs. ${bytesMax})`);
  }
}

export const readingFailed = (cause: string): EtcdError =>
  errorOf(GrpcCode.Unavailable, `error reading from server: ${cause}`);

export const tooLong = (bytes: number, bytesMax: number): EtcdError =>
  errorOf(GrpcCode.ResourceExhausted, new MessageTooLongError(bytes, bytesMax).message);

type Header = string | string[] | undefined;

/**
 * Returns the single message of a completed unary response, given its grpc-status and grpc-message (if received) and
 * its whole body. Throws EtcdError.
 */
export function onlyMessage(status: Header, text: Header, body: Buffer): Uint8Array {
  if (status === undefined) throw readingFailed("EOF");
  if (Number(status) !== GrpcCode.OK) throw errorOf(Number(status) as GrpcCode, statusText(text));
  if (body.length === 0) throw errorOf(GrpcCode.Internal, "cardinality violation: received no response message");
  if (body.length !== prefixBytes + messageLength([body])) throw readingFailed("unexpected EOF");
  return body.subarray(prefixBytes);
}

/** Percent-decodes the grpc-message header. */
export function statusText(message: Header): string {
  const text = typeof message === "string" ? message : "";
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
