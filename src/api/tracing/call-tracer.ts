/**
 * Creates the spans of a call, from request to response. The outer span matches gRPC's instrumentation and has etcd's
 * operation span as its child. A write has two more: "commit" for the WAL write and the quorum, and "apply". The edge
 * decides which calls are traced (`CallFlag.Traced`).
 * Thread: main. At most `callsMax` calls are tracked at a time.
 */
import { randomBytes } from "node:crypto";
import { nowMs } from "../../platform/base/index.js";
import { grpcCodeNames, type GrpcCode } from "../../proto/errors/index.js";
import { servedMethods } from "../grpc/methods.js";
import { MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { SpanKind, type Span } from "./span-exporter.js";

/** Receives finished spans. */
interface SpanSink {
  add(span: Span): void;
}

interface TracedCall {
  readonly traceId: Uint8Array;
  readonly parentId: Uint8Array;
  /** When the main thread received the call. */
  readonly receivedMs: number;
  /** When the call's entry was committed and passed to the apply thread. */
  committedMs: number | undefined;
}

/** The outcome of a traced call. */
interface TracedCallResult {
  /** The method's path, such as "/etcdserverpb.KV/Put". */
  readonly path: string;
  /** The client's address, as "ip:port". */
  readonly remote: string;
  readonly milliseconds: number;
  readonly code: number;
  readonly revision: number;
}

const callsMax = 10_000;
const noParent = new Uint8Array(0);

const operations = new Map(servedMethods.map(({ path, span }) => [path, span]));

export class CallTracer {
  readonly #sink: SpanSink;
  readonly #calls = new Map<number, TracedCall>();

  constructor(sink: SpanSink) {
    this.#sink = sink;
  }

  /** Starts tracking the traced call in the current record. */
  begin(record: CallBatchReader): void {
    const parent = record.metadata(MetadataTag.TraceParent);
    // Evict the oldest call. A call whose client has disconnected never ends, and would stay forever.
    if (this.#calls.size >= callsMax) this.#calls.delete(this.#calls.keys().next().value!);
    this.#calls.set(record.callId, { ...originOf(parent), receivedMs: nowMs(), committedMs: undefined });
  }

  /**
   * Called when entries are passed to the apply thread. A call ID of 0 means that no local call waits for the entry.
   */
  committed(callIds: Uint32Array): void {
    if (this.#calls.size === 0) return;
    for (const callId of callIds) {
      const call = callId === 0 ? undefined : this.#calls.get(callId);
      if (call !== undefined) call.committedMs = nowMs();
    }
  }

  end(callId: number, { path, remote, milliseconds, code, revision }: TracedCallResult): void {
    const call = this.#calls.get(callId);
    if (call === undefined) return;
    this.#calls.delete(callId);
    const { traceId, parentId, receivedMs, committedMs } = call;
    const endMs = nowMs();
    const add = (name: string, parent: Uint8Array, startMs: number, until = endMs): Uint8Array => {
      const id = randomBytes(8);
      this.#sink.add({ traceId, id, parentId: parent, name, kind: SpanKind.Internal, startMs, endMs: until });
      return id;
    };
    const id = randomBytes(8);
    const [, service = "", method = ""] = path.split("/");
    this.#sink.add({
      traceId,
      id,
      parentId,
      name: path.slice(1),
      kind: SpanKind.Server,
      startMs: endMs - milliseconds,
      endMs,
      attributes: {
        "rpc.system.name": "grpc",
        "rpc.method": `${service}/${method}`,
        "rpc.response.status_code": grpcCodeNames[code as GrpcCode] ?? String(code),
        "client.address": remote,
        ...(revision > 0 && { "etcd.revision": revision }),
      },
      hasFailed: code !== 0,
    });
    const operation = operations.get(path);
    if (operation === undefined) return;
    const inner = add(operation, id, receivedMs);
    if (committedMs === undefined) return;
    add("commit", inner, receivedMs, committedMs);
    add("apply", inner, committedMs);
  }
}

/** Parses a `traceparent` header that the edge has forwarded. Without a valid one, starts a new trace. */
function originOf(parent: Uint8Array | undefined): Pick<TracedCall, "traceId" | "parentId"> {
  const [, trace, span] = /^..-([0-9a-f]{32})-([0-9a-f]{16})-/.exec(Buffer.from(parent ?? noParent).toString()) ?? [];
  if (trace === undefined || span === undefined) return { traceId: randomBytes(16), parentId: noParent };
  return { traceId: Buffer.from(trace, "hex"), parentId: Buffer.from(span, "hex") };
}
