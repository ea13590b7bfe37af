/** gRPC's messages within an HTTP/2 stream: each with its length before it. */
import { errorOf, GrpcCode, type EtcdError } from "../proto/errors/index.js";

const prefixBytes = 5;
/** Longer than any message of etcd's. */
const messageBytesMax = 512 << 20;

export function framed(message: Uint8Array): Buffer {
  const bytes = Buffer.alloc(prefixBytes + message.length);
  bytes.writeUInt32BE(message.length, 1);
  bytes.set(message, prefixBytes);
  return bytes;
}

/** Of the message that begins these pieces; 0 while its prefix is not whole. */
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

/** The one message of an answer that has ended, by its status, if one came, and all its bytes. Throws EtcdError. */
export function onlyMessage(status: Header, text: Header, body: Buffer): Uint8Array {
  if (status === undefined) throw readingFailed("EOF");
  if (Number(status) !== GrpcCode.OK) throw errorOf(Number(status) as GrpcCode, statusText(text));
  if (body.length === 0) throw errorOf(GrpcCode.Internal, "cardinality violation: received no response message");
  if (body.length !== prefixBytes + messageLength([body])) throw readingFailed("unexpected EOF");
  return body.subarray(prefixBytes);
}

/** The grpc-message header as it was meant. */
export function statusText(message: Header): string {
  const text = typeof message === "string" ? message : "";
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
