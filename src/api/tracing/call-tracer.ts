/**
 * Spans of calls, from their request to their answer: one as gRPC's instrumentation makes it, below it etcd's own, and of
 * writes how long the log and its quorum took, and how long apply. The edge decides which calls are traced
 * (`CallFlag.Traced`).
 * Thread: main. Bound: `callsMax` calls are followed at a time.
 */
import { randomBytes } from "node:crypto";
import { nowMs } from "../../platform/base/index.js";
import { grpcCodeNames, type GrpcCode } from "../../proto/errors/index.js";
import { MetadataTag, type CallBatchReader } from "../../platform/native/index.js";
import { SpanKind, type Span } from "./span-exporter.js";

/** Where spans go. */
interface SpanSink {
  add(span: Span): void;
}

interface TracedCall {
  readonly traceId: Uint8Array;
  readonly parentId: Uint8Array;
  /** Main has it. */
  readonly receivedMs: number;
  /** Its entry is committed, and goes to apply. */
  committedMs: number | undefined;
}

/** What is known when it is answered. */
interface TracedCallResult {
  /** "/etcdserverpb.KV/Put" */
  readonly path: string;
  /** "ip:port" */
  readonly remote: string;
  readonly milliseconds: number;
  readonly code: number;
  readonly revision: number;
}

const callsMax = 10_000;
const noParent = new Uint8Array(0);

/** etcd's names of what it does for a call. */
const operations: Readonly<Record<string, string>> = {
  "/etcdserverpb.KV/Range": "range",
  "/etcdserverpb.KV/Put": "put",
  "/etcdserverpb.KV/DeleteRange": "delete_range",
  "/etcdserverpb.KV/Txn": "txn",
  "/etcdserverpb.KV/Compact": "compact",
  "/etcdserverpb.Lease/LeaseGrant": "lease_grant",
  "/etcdserverpb.Lease/LeaseRevoke": "lease_revoke",
};

export class CallTracer {
  readonly #sink: SpanSink;
  readonly #calls = new Map<number, TracedCall>();

  constructor(sink: SpanSink) {
    this.#sink = sink;
  }

  /** The traced call that the reader stands at is taken up. */
  begin(record: CallBatchReader): void {
    const parent = record.metadata(MetadataTag.TraceParent);
    // One whose client has gone is never answered.
    if (this.#calls.size >= callsMax) this.#calls.delete(this.#calls.keys().next().value!);
    this.#calls.set(record.callId, { ...originOf(parent), receivedMs: nowMs(), committedMs: undefined });
  }

  /** Entries go to apply; 0: nobody here waits for one. */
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
    const operation = operations[path];
    if (operation === undefined) return;
    const inner = add(operation, id, receivedMs);
    if (committedMs === undefined) return;
    add("commit", inner, receivedMs, committedMs);
    add("apply", inner, committedMs);
  }
}

/** What a `traceparent` that the edge has let pass says; else a trace begins here. */
function originOf(parent: Uint8Array | undefined): Pick<TracedCall, "traceId" | "parentId"> {
  const [, trace, span] = /^..-([0-9a-f]{32})-([0-9a-f]{16})-/.exec(Buffer.from(parent ?? noParent).toString()) ?? [];
  if (trace === undefined || span === undefined) return { traceId: randomBytes(16), parentId: noParent };
  return { traceId: Buffer.from(trace, "hex"), parentId: Buffer.from(span, "hex") };
}
