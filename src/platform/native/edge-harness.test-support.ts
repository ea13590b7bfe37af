/**
 * Test harness for the edge: an edge with a handler in TypeScript, and a node:http2 client that exposes exactly what it
 * received.
 *
 * Thread: main.
 */
import http2 from "node:http2";
import { CallBatchReader, CallKind, MetadataTag } from "./call-batch.js";
import { MethodKind, replyBatch, startEdge, type Edge, type EdgeOptions } from "./edge.js";
import { InboxBuffer } from "./inbox-buffer.js";
import { ReplyBatchWriter, ReplyKind } from "./reply-batch.js";

export const receiveBytesMax = 2 << 20;

export const methods = [
  { path: "/etcdserverpb.KV/Range", kind: MethodKind.Unary },
  { path: "/etcdserverpb.KV/Put", kind: MethodKind.Unary },
  { path: "/etcdserverpb.Watch/Watch", kind: MethodKind.Bidi },
  { path: "/etcdserverpb.Maintenance/Snapshot", kind: MethodKind.ServerStream },
  { path: "/v3lockpb.Lock/Lock", kind: MethodKind.Unary, blocking: true },
];
export const putPath = "/etcdserverpb.KV/Put";
export const watchPath = "/etcdserverpb.Watch/Watch";
export const snapshotPath = "/etcdserverpb.Maintenance/Snapshot";

/** One call record, copied out of its batch. */
interface CallRecord {
  kind: CallKind;
  callId: number;
  method: number;
  flags: number;
  connectionId: number;
  message: Buffer;
  metadata: (tag: number) => string | undefined;
}

/** Runs an edge and passes each call record to `handle`. Replies written to `writer` are sent after each batch. */
export class EdgeHarness {
  readonly writer = new ReplyBatchWriter();
  readonly records: CallRecord[] = [];
  readonly edge: Edge;
  readonly port: number;
  wakes = 0;
  /** While true, wake-ups do not drain the edge, so calls stay queued. */
  paused = false;
  readonly #reader = new CallBatchReader();
  readonly #inbox = new InboxBuffer();
  readonly #handle: (record: CallRecord, harness: EdgeHarness) => void;
  #waiting: (() => void)[] = [];

  constructor(handle: (record: CallRecord, harness: EdgeHarness) => void, options: Partial<EdgeOptions> = {}) {
    this.#handle = handle;
    this.edge = startEdge(
      {
        listeners: [{ address: { host: "127.0.0.1", port: 0 }, grpc: true }],
        methods,
        receiveBytesMax,
        maxConcurrentStreams: 2 ** 32 - 1,
        ...options,
      },
      () => {
        this.wakes++;
        if (!this.paused) this.drain();
      },
    );
    this.port = Number(this.edge.addresses[0]?.split(":").pop());
  }

  drain(): void {
    for (;;) {
      const length = this.#inbox.receive((into) => this.edge.drain(into));
      if (length === 0) break;
      const reader = this.#reader;
      reader.reset(this.#inbox.bytes, length);
      while (reader.next()) this.#handleRecord(reader);
      this.#inbox.done(length);
      this.flush();
    }
    for (const wake of this.#waiting.splice(0)) wake();
  }

  #handleRecord(reader: CallBatchReader): void {
    const metadata = new Map<number, string>();
    for (const tag of Object.values(MetadataTag)) {
      const value = reader.metadata(tag);
      if (value !== undefined) metadata.set(tag, Buffer.from(value).toString("latin1"));
    }
    const record: CallRecord = {
      kind: reader.kind,
      callId: reader.callId,
      method: reader.method,
      flags: reader.flags,
      connectionId: reader.connectionId,
      message: Buffer.from(reader.bytes.subarray(reader.messageStart, reader.messageEnd)),
      metadata: (tag) => metadata.get(tag),
    };
    this.records.push(record);
    this.#handle(record, this);
  }

  flush(): void {
    if (this.writer.length === 0) return;
    replyBatch(this.writer.bytes, this.writer.length);
    this.writer.clear();
  }

  /** Resolves to the first record that satisfies `matches`, including records that were received earlier. */
  async until(matches: (record: CallRecord) => boolean): Promise<CallRecord> {
    for (;;) {
      const found = this.records.find(matches);
      if (found !== undefined) return found;
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    }
  }

  connect(options: http2.ClientSessionOptions = {}): Client {
    return new Client(this.port, options);
  }

  close(): Promise<void> {
    return this.edge.close(0);
  }
}

/** A handler that responds to every call with its request message. */
export function echo(record: CallRecord, harness: EdgeHarness): void {
  if (record.kind !== CallKind.Call) return;
  harness.writer.message(record.callId, ReplyKind.MessageAndEnd, record.message);
}

/** Returns `message` with gRPC's 5-byte prefix. */
export function framed(message: Uint8Array, flag = 0, length = message.length): Buffer {
  const prefix = Buffer.alloc(5);
  prefix[0] = flag;
  prefix.writeUInt32BE(length, 1);
  return Buffer.concat([prefix, message]);
}

/** Splits a stream's bytes into gRPC messages. Throws if the last one is truncated. */
export function unframed(bytes: Buffer): Buffer[] {
  const messages: Buffer[] = [];
  for (let at = 0; at < bytes.length;) {
    const end = at + 5 + bytes.readUInt32BE(at + 1);
    if (end > bytes.length) throw new Error("truncated message");
    messages.push(bytes.subarray(at + 5, end));
    at = end;
  }
  return messages;
}

/** The result of a call as the client saw it. */
interface Outcome {
  http: number | undefined;
  /** Whether the response was Trailers-Only: the first header block also ended the call. */
  trailersOnly: boolean;
  code: number | undefined;
  text: string | undefined;
  headers: http2.IncomingHttpHeaders;
  data: Buffer;
  resetCode: number;
}

/** One HTTP/2 connection of a gRPC client. */
export class Client {
  readonly session: http2.ClientHttp2Session;
  goaway: number | undefined;

  constructor(port: number, options: http2.ClientSessionOptions) {
    // Node counts unsent data against the session's memory limit, which is 10 MB by default.
    this.session = http2.connect(`http://127.0.0.1:${port}`, { maxSessionMemory: 1000, ...options });
    this.session.on("error", () => {});
    this.session.on("goaway", (code: number) => {
      this.goaway = code;
    });
  }

  open(path: string, headers: http2.OutgoingHttpHeaders = {}): http2.ClientHttp2Stream {
    const all = { ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers", ...headers };
    const stream = this.session.request(all, { endStream: false });
    stream.on("error", () => {});
    return stream;
  }

  /** Sends `chunks`, half-closes the stream, and waits for the call to finish. */
  async call(path: string, chunks: readonly Uint8Array[], headers: http2.OutgoingHttpHeaders = {}): Promise<Outcome> {
    const stream = this.open(path, headers);
    for (const chunk of chunks) stream.write(chunk);
    stream.end();
    return await outcome(stream);
  }

  destroy(): void {
    this.session.destroy();
  }
}

/** Collects the response on `stream` until it closes. */
export function outcome(stream: http2.ClientHttp2Stream): Promise<Outcome> {
  return new Promise((resolve) => {
    const chunks: Buffer[] = [];
    let first: http2.IncomingHttpHeaders = {};
    let last: http2.IncomingHttpHeaders = {};
    stream.on("response", (headers) => (first = headers));
    stream.on("trailers", (headers: http2.IncomingHttpHeaders) => {
      last = headers;
    });
    stream.on("data", (chunk: Buffer) => chunks.push(chunk));
    stream.on("close", () => {
      const trailersOnly = first["grpc-status"] !== undefined;
      const status = trailersOnly ? first : last;
      const code = status["grpc-status"];
      const text = status["grpc-message"];
      resolve({
        http: first[":status"] as number | undefined,
        trailersOnly,
        code: code === undefined ? undefined : Number(code),
        text: text === undefined ? undefined : decodeURIComponent(String(text)),
        headers: first,
        data: Buffer.concat(chunks),
        resetCode: stream.rstCode,
      });
    });
  });
}
